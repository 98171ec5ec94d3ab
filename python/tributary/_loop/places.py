"""The places in which a script has its numbers. None of them keeps a frame alive, which would keep the optimizer."""

import sys
import threading
import types
import weakref
from typing import Any, Callable, Protocol

import numpy as np
import torch

from .._base.frames import locals_of
from .._base.syntax import UNKNOWN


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


class Frames:
    """The running functions of the loop's thread. Autograd may ask from another thread."""

    def __init__(self) -> None:
        self._thread = threading.get_ident()
        self._read: dict[int, dict] | None = None  # by the id of a function's code

    def follow_thread(self) -> None:
        """Makes the calling thread the loop's."""
        self._thread = threading.get_ident()

    def of(self, code: types.CodeType) -> types.FrameType | None:
        """Returns the innermost frame of a function, if it is running."""
        frame: Any = (
            sys._getframe(1) if threading.get_ident() == self._thread else sys._current_frames().get(self._thread)
        )
        while frame is not None and frame.f_code is not code:
            frame = frame.f_back
        return frame

    def variables(self, code: types.CodeType) -> dict:
        """Returns the variables of that frame."""
        read = {} if self._read is None else self._read
        if id(code) not in read:
            frame = self.of(code)
            read[id(code)] = {} if frame is None else locals_of(frame)
        return read[id(code)]

    def __enter__(self) -> None:
        """Begins a block in which no variable changes, so that each frame is read only once."""
        self._read = {}

    def __exit__(self, *error: object) -> None:
        self._read = None


class Local:
    """A variable of a function, while that is running."""

    def __init__(self, frames: Frames, code: types.CodeType, name: str) -> None:
        self._frames = frames
        self._code = code
        self._name = name

    def read(self) -> Any:
        return self._frames.variables(self._code).get(self._name, UNKNOWN)

    def write(self, value: Any) -> None:
        if (frame := self._frames.of(self._code)) is not None:
            frame.f_locals[self._name] = value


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
