"""Turns the values that callbacks remember into texts, and back. Pickles never travel between processes."""

import collections
import copy
import enum
import itertools
from typing import Any, Callable

import numpy as np
import torch

from .._loop.fields import leaves
from .._loop.objects import from_text, is_plain, to_text
from ..errors import Invalid
from ._changes import WHOLE, change, changed, copied, frozen
from ._places import Places
from ._value_files import BASED, FIRST, ValueFiles, split

MOST_BYTES = 64 << 10  # of a text in a push. A longer one goes to a file, and later texts have the change since.
MOST_TENSOR_BYTES = 16 << 10
MOST_FIRST_ITEMS = 1024  # A value that begins with more may be a data set, so only its changes are encoded.
OBJECT = "tributary.object"  # begins a tuple that stands for an object
_NUMBERS_AND_TEXT = {type(None), bool, int, float, str}
_ERRORS = (Invalid, RuntimeError, TypeError)  # These include a cycle, and a tensor without a form in numpy.


class Lacking(Exception):
    """This process cannot make a value. The text says what it lacks, and what to try."""


def _rebuilt(x: Any, function: Callable[[Any], Any]) -> Any:
    """Returns a container of Python with other items."""
    if isinstance(x, dict):
        result = copy.copy(x)
        for key, item in list(x.items()):
            result[key] = function(item)
        return result
    items = map(function, x)
    return collections.deque(items, x.maxlen) if type(x) is collections.deque else type(x)(items)


def _is_container(x: Any) -> bool:
    return (
        type(x) in (list, tuple, dict)
        or isinstance(x, (dict, collections.deque))
        and type(x).__module__ == "collections"
    )


class Values:
    """Encodes plain data, small tensors, and the objects of the script's classes that consist of those."""

    def __init__(self, places: Places, files: ValueFiles, device: torch.device) -> None:
        self._places = places
        self._files = files
        self._device = device
        self._bases: dict[str, tuple[str, Any]] = {}  # by key, the name of a long value, and a copy of it
        self._firsts: dict[str, Any] = {}
        self._tensors: list[Any] = []  # those in the value that is being encoded
        self._bytes = 0

    def begin(self, key: str, x: Any) -> None:
        """Takes note of the value with which this process begins."""
        self._bases.pop(key, None)
        try:
            found = [leaf for _, leaf in itertools.islice(leaves(x), MOST_FIRST_ITEMS + 1)]
        except _ERRORS:
            return
        if len(found) > MOST_FIRST_ITEMS and all(type(leaf) in _NUMBERS_AND_TEXT for leaf in found):
            self._firsts[key] = copied(x)
            self._bases[key] = FIRST, self._firsts[key]

    def text(self, key: str, x: Any) -> str:
        """Returns "" for a value that cannot travel."""
        self._tensors, self._bytes = [], 0
        name, base = self._bases.get(key, ("", None))
        try:
            by = change(base, x) if name else [WHOLE, x]
            is_whole = by is not None and by[0] == WHOLE
            text = to_text(self._tagged(x if is_whole else by), key)
            text = text if is_whole else f"{BASED}{name} {text}"
            if len(text) <= MOST_BYTES:
                return text
            if any(t.ndim for t in self._tensors):  # A copy would miss writes through `.data`.
                return ""
            self._bases[key] = self._files.add(text), frozen(x)
            return f"{BASED}{self._bases[key][0]} null"
        except _ERRORS:
            return ""
        finally:
            self._tensors = []

    def _tagged(self, x: Any) -> Any:
        """Returns plain data, or raises `Invalid`."""
        places = self._places
        if type(x) in _NUMBERS_AND_TEXT:
            return x
        if label := places.labels.get(id(x)):
            return OBJECT, label, None
        if places.is_of_job(x):
            raise Invalid("the job has it")
        if isinstance(x, (torch.Tensor, np.ndarray)):
            self._tensors.append(x)
            self._bytes += x.nbytes if x.ndim else 0
            if self._bytes > MOST_TENSOR_BYTES:
                raise Invalid("too large")
            return x
        if _is_container(x):
            return _rebuilt(x, self._tagged)
        if is_plain(x):
            return x
        if isinstance(x, enum.Enum):
            return OBJECT, places.name_of(type(x)), x.name
        if isinstance(x, tuple) and hasattr(x, "_fields"):
            return OBJECT, places.name_of(type(x)), self._tagged(list(x))
        if places.is_own(x):
            return OBJECT, places.name_of(type(x)), self._tagged(vars(x))
        raise Invalid("no data")

    def value(self, key: str, text: str, waits: bool) -> Any:
        """Returns the value for a result of `text`, or raises `Lacking`. It `waits` for a process with a file."""
        changes = []
        name, rest = split(text)
        while name not in ("", FIRST):
            changes.append(rest)
            if not (base := self._files.read(name, waits)):
                raise Lacking("no process in reach has its file: use an output_dir that all machines share")
            name, rest = split(base)
        if name and key not in self._firsts:
            raise Lacking("it has begun with another value: give it the same one in all processes")
        x = changed(copied(self._firsts[key]), self._decoded(rest)) if name else self._decoded(rest)
        for by in reversed(changes):
            x = changed(x, self._decoded(by))
        return x

    def _decoded(self, text: str) -> Any:
        x = from_text(text, self._device)
        return self._untagged(x) if OBJECT in text else x

    def _untagged(self, x: Any) -> Any:
        if not (type(x) is tuple and len(x) == 3 and type(x[0]) is str and x[0] == OBJECT):
            return _rebuilt(x, self._untagged) if _is_container(x) else x
        _, name, content = x
        found = self._places.owner_of(name) if content is None else self._places.classes.get(name)
        if found is None:
            raise Lacking(f"it has no {name}: create that object in __init__")
        if content is None or isinstance(content, str):
            return found if content is None else found[content]
        if isinstance(content, list):
            return found(*self._untagged(content))
        made = found.__new__(found)
        vars(made).update(self._untagged(content))
        return made
