"""Describes a list or a dictionary by its change since an earlier copy, so that a growing one stays cheap to send."""

import collections
import copy
import itertools
from typing import Any

import torch

from .._base.inspection import attributes_of

WHOLE = "whole"  # A change is None, [WHOLE, value], or [PARTS, the changes of some items, the added items].
PARTS = "parts"
COPIED = 256  # `copied` shares the items of a longer container with the original


class _Seen:
    """Equals a tensor or an object as long as that is unchanged."""

    def __init__(self, x: Any) -> None:
        self._x = x
        self._state = frozen(self._read())

    def _read(self) -> Any:
        x = self._x
        return (0 if x.is_inference() else x._version) if isinstance(x, torch.Tensor) else attributes_of(x)

    def __eq__(self, other: object) -> bool:
        return other is self._x and self._state == self._read()


def _mapped(x: Any, function: Any) -> Any:
    if type(x) is list:
        return list(map(function, x))
    if not isinstance(x, (dict, set, collections.deque)):
        return x
    result = copy.copy(x)
    for key in x if isinstance(x, dict) else ():
        result[key] = function(x[key])  # type: ignore[index]
    return result


def frozen(x: Any) -> Any:
    """Returns a copy that is only good for `change`, which then notices every change of the original."""
    if isinstance(x, torch.Tensor) or type(x).__new__ is object.__new__:
        return _Seen(x)
    return _mapped(x, frozen)


def copied(x: Any) -> Any:
    """Returns a copy of a value that may be as large as a data set."""
    return copy.copy(x) if isinstance(x, (list, dict)) and len(x) > COPIED else _mapped(x, copied)


def _is_same(old: Any, new: Any) -> bool:
    try:
        return old is new or type(old) in (type(new), _Seen) and bool(old == new)
    except RuntimeError, ValueError:  # Arrays have no truth value.
        return False


def change(old: Any, new: Any) -> Any:
    """Returns what leads from a copy to a value."""
    if _is_same(old, new):
        return None
    if type(old) is not type(new) or not isinstance(new, (list, dict)) or len(new) < len(old):
        return [WHOLE, new]
    keys: Any
    added: Any
    if isinstance(new, list):
        keys = () if _is_same(old, new[: len(old)]) else range(len(old))
        added = new[len(old) :]
    elif (keys := list(old)) == list(itertools.islice(new, len(old))):
        added = dict(itertools.islice(new.items(), len(old), None))
    else:
        return [WHOLE, new]
    changes = {key: found for key in keys if (found := change(old[key], new[key]))}
    replaced = sum(found[0] == WHOLE for found in changes.values())
    return [WHOLE, new] if replaced > max(8, len(old) // 2) else [PARTS, changes, added]


def changed(old: Any, by: Any) -> Any:
    """Returns the value to which a result of `change` leads. It leaves `old` as it is."""
    if by is None or by[0] == WHOLE:
        return old if by is None else by[1]
    _, changes, added = by
    new = copy.copy(old)
    for key, inner in changes.items():
        new[key] = changed(old[key], inner)
    if isinstance(new, list):
        return new + added
    for key, x in added.items():
        new[key] = x
    return new
