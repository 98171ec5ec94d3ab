"""Reads the local variables of running functions."""

import inspect
import types
from typing import Any


def locals_of(frame: types.FrameType) -> dict[str, Any]:
    """Returns a copy of a function's variables, or nothing for the frame of a module."""
    return dict(frame.f_locals) if frame.f_code.co_flags & inspect.CO_OPTIMIZED else {}
