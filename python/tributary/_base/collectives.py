"""Keeps a process from aborting if it exits right after one of this package's collectives.

A thread of gloo drops a collective's tensors after the caller has gone on, and needs the GIL for that. If the
interpreter is shutting down by then, the process ends with SIGABRT. So the exit waits until those tensors are back.
"""

from __future__ import annotations

import atexit
import os
import sys
import time
from typing import TYPE_CHECKING

from .exits import has_failed

if TYPE_CHECKING:
    import torch

PATIENCE = 10  # The seconds for which an exit waits at most.

_lent: list[object] = []


def lend(tensor: torch.Tensor) -> torch.Tensor:
    """Returns an alias of a tensor. Pass it to one collective, and keep no reference to it."""
    if tensor.device.type != "cpu":
        return tensor
    _forget_returned()
    alias = tensor.detach()
    _lent.append(alias)
    return alias


def _forget_returned() -> None:
    """Drops the aliases to which only the list refers. Native code that holds a tensor counts as a reference."""
    candidates = [object(), *_lent]
    _lent.clear()
    counts = [sys.getrefcount(candidate) for candidate in candidates]
    _lent.extend(candidate for candidate, count in zip(candidates, counts) if count > counts[0])


@atexit.register
def _await_returns() -> None:
    if has_failed():  # Its traceback may refer to an alias.
        return
    deadline = time.monotonic() + PATIENCE
    _forget_returned()
    while _lent and time.monotonic() < deadline:
        time.sleep(0.001)
        _forget_returned()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_lent.clear)
