"""Tells built-in losses whether their gradient serves only to find a worse point nearby, as in SAM's first phase."""

import contextlib
from typing import Iterator

_probing = False  # This is not local to a thread, because autograd's threads run checkpointed forward passes.


def is_probing() -> bool:
    """Reports whether the closure that is running computes such a gradient."""
    return _probing


@contextlib.contextmanager
def probing(probes: bool) -> Iterator[None]:
    """Makes `is_probing` return `probes` within the block."""
    global _probing
    before = _probing
    _probing = probes
    try:
        yield
    finally:
        _probing = before
