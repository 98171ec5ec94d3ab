"""Notices that an evaluation runs under autocast, whose float32 results hide the rounding of a 16-bit type."""

import contextlib
import functools
from typing import Any, Iterator

import torch


class AutocastWatch:
    """Sets `seen` if autocast is on at some time within `watching`."""

    def __init__(self) -> None:
        self.seen = False

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Surrounds a batch. A hook or a mode of torch would change which kernels run, and so the batch's result."""
        own = torch.autocast.__enter__

        @functools.wraps(own)
        def __enter__(autocast: Any) -> Any:
            entered = own(autocast)
            self.seen |= _is_enabled()
            return entered

        self.seen |= _is_enabled()
        setattr(torch.autocast, "__enter__", __enter__)
        try:
            yield
        finally:
            setattr(torch.autocast, "__enter__", own)


def _is_enabled() -> bool:
    try:
        return torch.is_autocast_enabled("cpu") or torch.is_autocast_enabled("cuda")
    except TypeError:  # Before 2.4, torch has one function for each device.
        return torch.is_autocast_cpu_enabled() or torch.is_autocast_enabled()
