"""Replaces calls of the standard library that are unsafe while the script has other threads."""

import contextlib
import gc
import operator
import re
import sys
import types
import warnings
from typing import Any, Iterable, Iterator, TypeVar

T = TypeVar("T")

# Its pattern matches every message, and makes it differ from the script's own filters.
_IGNORE_ALL = ("ignore", re.compile("(?#tributary)"), Warning, None, 0)


def listed(weak: Iterable[T]) -> list[T]:
    """Returns the members of a weak set or the keys of a weak dictionary, to which other threads may add."""
    while True:
        with contextlib.suppress(RuntimeError):  # It has changed its size.
            return list(weak)


@contextlib.contextmanager
def without_warnings() -> Iterator[None]:
    """Ignores warnings within the block.

    `warnings.catch_warnings` restores all filters, so two threads that overlap in it can leave them off for good.
    """
    if getattr(sys.flags, "context_aware_warnings", False):  # Each thread then has filters of its own.
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            yield
        return
    filters: Any = warnings.filters
    filters.insert(0, _IGNORE_ALL)
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # The block may have reset the filters.
            filters.remove(_IGNORE_ALL)


def current_frames() -> dict[int, types.FrameType]:
    """Returns the running frame of each thread, by the thread's id.

    Python 3.11 can deadlock if it collects garbage within `sys._current_frames`. The three calls have no bytecode
    between them, so no other thread finds the collector disabled.
    """
    if sys.version_info[:2] != (3, 11) or not gc.isenabled():
        return sys._current_frames()
    calls: list[Any] = [gc.disable, sys._current_frames, gc.enable]
    return list(map(operator.methodcaller("__call__"), calls))[1]
