"""Tells built-in losses whether their gradient serves only to find a worse point nearby, as in SAM's first phase."""

import contextlib
import threading
from typing import Iterator

_probes: dict[int, bool] = {}  # by the id of each thread that runs a closure


def is_probing() -> bool:
    """Reports whether the closure that is running computes such a gradient."""
    # Autograd's threads have no closure of their own, and run checkpointed forward passes.
    return _probes.get(threading.get_ident(), any(_probes.copy().values()))


@contextlib.contextmanager
def probing(probes: bool) -> Iterator[None]:
    """Makes `is_probing` return `probes` within the block."""
    thread = threading.get_ident()
    before = _probes.get(thread)
    _probes[thread] = probes
    try:
        yield
    finally:
        if before is None:
            del _probes[thread]
        else:
            _probes[thread] = before
