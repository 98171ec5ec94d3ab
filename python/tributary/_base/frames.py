"""Reads and writes the local variables of running functions."""

import ctypes
import inspect
import sys
import types
from typing import Any

_HAS_PROXY = sys.version_info >= (3, 13)  # Before that, `f_locals` is a copy, which the frame keeps.


def locals_of(frame: types.FrameType) -> dict[str, Any]:
    """Returns a copy of a function's variables, or nothing for the frame of a module."""
    if not frame.f_code.co_flags & inspect.CO_OPTIMIZED:
        return {}
    values = frame.f_locals
    copy = dict(values)
    # The frame's copy would keep the batch's tensors alive. A further reference is the script's, from locals().
    if not _HAS_PROXY and sys.getrefcount(values) <= 3:
        values.clear()
    return copy


def set_local(frame: types.FrameType, name: str, value: Any) -> None:
    """Assigns to a variable of a function that has called this one."""
    frame.f_locals[name] = value
    if not _HAS_PROXY:
        ctypes.pythonapi.PyFrame_LocalsToFast(ctypes.py_object(frame), ctypes.c_int(0))
        locals_of(frame)
