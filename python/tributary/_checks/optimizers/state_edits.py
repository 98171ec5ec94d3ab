"""Notices that a loop changes the `state` of an optimizer in the workers between two updates.

The servers get that state with each update, so a restart before the next one loses the change.

Changes of numbers, writes through `.data`, and changes in optimizers with `eval()` are not noticed.
"""

import itertools
from typing import Sequence

import torch

from ..._base.guard import guarded


class StateEdits:
    """Compares the tensors in optimizers' `state` with those after the last update, without reading their values."""

    def __init__(self, optimizers: Sequence[torch.optim.Optimizer]) -> None:
        self._optimizers = optimizers
        self._versions: list[dict[int, int]] = []  # for each optimizer, or empty if no update has made the state

    @guarded
    def remember(self) -> None:
        """Takes note of the state that an update has left."""
        self.forget()  # Older versions must not stay if the next line fails.
        self._versions = [_versions(optimizer) for optimizer in self._optimizers]

    def forget(self) -> None:
        """Takes note that the job has replaced the state."""
        self._versions = []

    @guarded
    def find_write(self) -> str | None:
        """Is like `find` for tensors that have changed in place. Other ones may only have moved to another device."""
        for optimizer, versions in zip(self._optimizers, self._versions):
            now = _versions(optimizer)
            if now.keys() == versions.keys() and now != versions:
                return type(optimizer).__name__
        return None

    @guarded
    def find(self) -> str | None:
        """Returns the class of an optimizer whose state has changed since its last update, or None."""
        for optimizer, versions in zip(self._optimizers, self._versions):
            if _versions(optimizer) != versions:
                return type(optimizer).__name__
        return None


def _versions(optimizer: torch.optim.Optimizer) -> dict[int, int]:
    """Returns torch's count of in-place writes for the id of each tensor in the state."""
    state = getattr(optimizer, "state", None)
    entries = [entry for entry in state.values() if isinstance(entry, dict)] if isinstance(state, dict) else []
    values = list(itertools.chain.from_iterable(map(dict.values, entries)))
    kinds = {k for k in set(map(type, values)) if issubclass(k, torch.Tensor) and not issubclass(k, torch.nn.Parameter)}
    return {id(x): x._version for x in values if type(x) in kinds and not x.is_inference()}
