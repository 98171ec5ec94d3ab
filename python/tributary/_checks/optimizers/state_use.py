"""Notices that a script uses `optimizer.state` although the servers have the state.

That dict is empty or outdated, so a reset of the moments, as in ReLoRA, has no effect and leaves no trace in it.
"""

import collections
import os
import sys
from typing import Any, Callable, Sequence

import torch

from .own_code import KNOWN


def _noting_caller(method: Callable) -> Any:
    def noting(state: "WatchedState", *args: Any, **options: Any) -> Any:
        caller = sys._getframe(1)
        package = str(caller.f_globals.get("__name__")).partition(".")[0]
        if state.used_at is None and package not in KNOWN:
            state.used_at = f"{os.path.basename(caller.f_code.co_filename)}:{caller.f_lineno}"
        return method(state, *args, **options)

    return noting


class WatchedState(collections.defaultdict):
    """An optimizer's `state` that remembers the first line outside of torch and the frameworks that has used it."""

    used_at: str | None = None

    __contains__ = _noting_caller(dict.__contains__)
    __delitem__ = _noting_caller(dict.__delitem__)
    __getitem__ = _noting_caller(dict.__getitem__)
    __iter__ = _noting_caller(dict.__iter__)
    __setitem__ = _noting_caller(dict.__setitem__)
    clear = _noting_caller(dict.clear)
    get = _noting_caller(dict.get)
    items = _noting_caller(dict.items)
    keys = _noting_caller(dict.keys)
    pop = _noting_caller(dict.pop)
    setdefault = _noting_caller(dict.setdefault)
    update = _noting_caller(dict.update)
    values = _noting_caller(dict.values)

    def __reduce__(self) -> Any:
        """Makes a pickle of the optimizer readable without this package."""
        return collections.defaultdict(dict, self).__reduce__()


def watch_state(optimizer: torch.optim.Optimizer) -> None:
    """Gives an optimizer a `WatchedState` with the same entries."""
    optimizer.state = WatchedState(dict, optimizer.state)


def unwatch_state(optimizer: Any) -> None:
    """Undoes `watch_state`, and leaves all other objects alone."""
    if isinstance(getattr(optimizer, "__dict__", {}).get("state"), WatchedState):
        optimizer.state = collections.defaultdict(dict, optimizer.state)


def find_state_use(optimizers: Sequence[torch.optim.Optimizer]) -> str | None:
    """Says how the script has used the state of watched optimizers, or returns None."""
    for optimizer in optimizers:
        if not isinstance(optimizer.state, WatchedState):
            return "replacing optimizer.state after wrap() has no effect"
        if optimizer.state.used_at:
            return f"{optimizer.state.used_at} uses optimizer.state, which is not the state that trains"
    return None
