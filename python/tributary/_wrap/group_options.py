"""Divides the entries of parameter groups into options, which the loop sets, and state, which step() changes."""

import contextlib
from typing import Any, Iterator, Sequence

import numpy as np
import torch

from .._loop.objects import from_text, to_text

Texts = list[dict[str, str]]  # the options of each group, as JSON
MOST_ITEMS = 16  # of an option that is a list; a longer one is state


def _is_option(x: Any) -> bool:
    if type(x) in (list, tuple):
        return len(x) <= MOST_ITEMS and all(map(_is_option, x))
    if type(x) is torch.Tensor:
        return x.numel() == 1
    return x is None or type(x) in (bool, int, float, str) or isinstance(x, (np.number, np.bool_))


class GroupOptions:
    """Learns which keys of the groups belong to the optimizer's state, such as Prodigy's `d`."""

    def __init__(self, groups: Sequence[dict]) -> None:
        self._groups = groups
        self._state_keys: list[set[str]] = [set() for _ in groups]
        self._note_changes(self.texts())

    def texts(self) -> Texts:
        """Returns all small values in the groups."""
        return [
            {key: to_text(x, key) for key, x in group.items() if key != "params" and _is_option(x)}
            for group in self._groups
        ]

    def with_own_rate(self) -> list[int]:
        """Returns the indexes of the groups whose learning rate step() has changed."""
        return [i for i, keys in enumerate(self._state_keys) if "lr" in keys]

    def _note_changes(self, before: Texts) -> None:
        for group, keys, old, new in zip(self._groups, self._state_keys, before, self.texts()):
            keys.update(key for key in (*group, *old) if key not in new or old.get(key) != new[key])
            keys.discard("params")

    @contextlib.contextmanager
    def stepping(self, wanted: Texts, device: torch.device) -> Iterator[None]:
        """Gives the groups a rank's options for the steps within the block, and notes the keys that these change.

        A process that joins between the phases has not run the loop's code that sets the rates of this step.
        """
        own = [dict(group) for group in self._groups]
        for group, have, want in zip(self._groups, self.texts(), wanted):
            group.update({key: from_text(text, device) for key, text in want.items() if have.get(key) != text})
        before = self.texts()
        try:
            yield
        finally:
            self._note_changes(before)
            for group, keys, values in zip(self._groups, self._state_keys, own):
                for key in group.keys() - keys:
                    _put(group, key, values)

    def state(self) -> list[dict]:
        """Returns the groups' state. It has the options too, for a process that has seen step() change more of them."""
        return [
            {"keys": sorted(keys), "state": {key: group[key] for key in sorted(keys & group.keys())}, "options": texts}
            for group, keys, texts in zip(self._groups, self._state_keys, self.texts())
        ]

    def load(self, state: list[dict], device: torch.device) -> None:
        """Takes a result of `state`."""
        for group, keys, saved in zip(self._groups, self._state_keys, state):
            options = {key: from_text(text, device) for key, text in saved["options"].items() if key in keys}
            keys.update(saved["keys"])
            for key in keys:
                _put(group, key, {**options, **saved["state"]})
            keys.intersection_update(saved["keys"])


def _put(group: dict, key: str, values: dict) -> None:
    """Gives a key of a group its entry in `values`, or removes the key if that has none."""
    if key in values:
        group[key] = values[key]
    else:
        group.pop(key, None)
