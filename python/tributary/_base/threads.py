"""Replaces calls of the standard library that are unsafe while the script has other threads."""

import contextlib
import re
import sys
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
