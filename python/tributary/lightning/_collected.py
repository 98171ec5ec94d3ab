"""Finds values that training batches collect in an attribute, and that the end of the epoch combines over processes.

The ranks' notes cannot carry them: the attribute has the batches of whichever ranks its process has computed.
"""

import inspect
import re
from typing import Any

import torch

from .._base.guard import guarded
from .._base.script_files import is_library

COMBINES = re.compile(r"^[^#\n]*(\bsync_dist\s*=\s*True|\.all_gather\(|strategy\.reduce\()", re.MULTILINE)


def _mark_of(x: Any) -> object:
    """Returns a value that changes when a batch adds to `x`."""
    if isinstance(x, dict):
        return [_mark_of(value) for value in x.values()]
    if isinstance(x, torch.Tensor):
        return id(x), x.is_inference() or x._version
    return len(x) if isinstance(x, list) else x if type(x) in (int, float) else None


@guarded
def _combined_attributes(owner: Any) -> list[str]:
    hook = owner.on_train_epoch_end
    if is_library(getattr(hook, "__module__", None) or ""):
        return []
    try:
        source = inspect.getsource(hook)
    except OSError, TypeError:
        return []
    return re.findall(r"\bself\.(\w+)", source) if COMBINES.search(source) else []


class Collected:
    """Watches the first step of a process. Without a trainer it finds nothing."""

    def __init__(self, trainer: Any) -> None:
        owners = [] if trainer is None else [trainer.lightning_module, *trainer.callbacks]
        named = [(owner, name) for owner in owners for name in _combined_attributes(owner) or ()]
        self._before = [(owner, name, _mark_of(vars(owner).get(name))) for owner, name in named]

    def finding(self) -> str:
        """Describes an attribute that has changed since the step began, or returns ""."""
        for owner, name, mark in self._before:
            if _mark_of(vars(owner).get(name)) != mark:
                return (
                    f"{type(owner).__name__}.on_train_epoch_end combines self.{name} over processes, and would get "
                    "only its own batches: log in training_step with on_epoch=True and sync_dist=True, or update a "
                    "metric of torchmetrics there"
                )
        return ""

    def end(self) -> None:
        """Is called after the step."""
        self._before = []
