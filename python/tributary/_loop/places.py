"""The places in which a script has its numbers. None of them keeps a frame alive, which would keep the optimizer."""

import types
import weakref
from typing import Any, Callable, Optional, Protocol

import numpy as np
import torch

from .._base.frames import locals_of, set_local
from .._base.syntax import UNKNOWN

Frames = Callable[[types.CodeType], Optional[types.FrameType]]


class Place(Protocol):
    """A variable, an attribute or an entry."""

    def read(self) -> Any:
        """Returns the value, or some object that is no number if there is none."""

    def write(self, value: Any) -> None:
        """Assigns a value."""


def is_number(x: object) -> bool:
    """Reports whether a value is None or a single number that is not trained. A flag is no number."""
    kind = type(x)
    if kind is torch.Tensor:
        return isinstance(x, torch.Tensor) and x.numel() == 1 and not (x.requires_grad or x.is_meta or x.is_sparse)
    return x is None or kind in (int, float) or issubclass(kind, np.number)


class Local:
    """A variable of a function, while that is running."""

    def __init__(self, frames: Frames, code: types.CodeType, name: str) -> None:
        self._frames = frames
        self._code = code
        self._name = name

    def read(self) -> Any:
        frame = self._frames(self._code)
        return UNKNOWN if frame is None else locals_of(frame).get(self._name, UNKNOWN)

    def write(self, value: Any) -> None:
        if (frame := self._frames(self._code)) is not None:
            set_local(frame, self._name, value)


class Entry:
    """An entry of a dictionary, or a global variable."""

    def __init__(self, entries: dict, name: str) -> None:
        self._entries = entries
        self._name = name

    def read(self) -> Any:
        return self._entries.get(self._name, UNKNOWN)

    def write(self, value: Any) -> None:
        self._entries[self._name] = value


class Attribute:
    """An attribute of an object, which may still have the default of its class."""

    def __init__(self, owner: object, name: str) -> None:
        self._owner: Callable[[], object] = weakref.ref(owner) if type(owner).__weakrefoffset__ else lambda: owner
        self._name = name

    def read(self) -> Any:
        try:
            return object.__getattribute__(self._owner(), self._name)
        except AttributeError:
            return UNKNOWN

    def write(self, value: Any) -> None:
        object.__setattr__(self._owner(), self._name, value)
