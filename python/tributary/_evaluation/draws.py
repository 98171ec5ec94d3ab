"""Notices that code draws random numbers, and undoes that."""

import collections
import random
import types
from typing import Any, Callable, Iterator, Sequence

import numpy as np
import torch

from .._base.generators import OF_PYTHON, States, global_states
from .._base.inspection import attributes_of
from .._base.public import is_of_this_package
from .._base.reach import CALLABLES, Reach, value_of
from .._core.seeds import seed_all

GENERATORS = (torch.Generator, random.Random, np.random.RandomState, np.random.Generator)
GLOBAL = (torch.default_generator, *OF_PYTHON)
SEARCHED = 5000  # objects in which generators are looked for, the nearest first
LONGEST = 50  # A longer container holds data.
METHODS = ("__call__", "__getitem__", "__getitems__", "forward")
HOLD_NOTHING = {type(None), bool, int, float, str, types.MethodWrapperType, types.WrapperDescriptorType}
HAVE_NO_FIELDS = {list, tuple, dict, set, types.CellType, types.MethodType}
OFTEN_EMPTY = {dict, collections.OrderedDict, set}  # Each module has a dozen of these for its hooks.


def has_drawn_since_seeding() -> bool:
    """Reports whether a global generator of the CPU has drawn since `seed_all`, and repeats that call."""
    states = global_states([torch.default_generator])
    seed_all(torch.initial_seed())
    return states.have_changed()


def _held_by(x: Any, reach: Reach) -> Iterator[Any]:
    """Yields the objects that an object holds. `Reach` says which ones code holds."""
    kind = type(x)
    if issubclass(kind, (list, tuple, dict)):
        if len(x) <= LONGEST:
            yield from list(dict.values(x) if isinstance(x, dict) else x)  # Other threads may change it.
    elif issubclass(kind, CALLABLES):
        yield from map(value_of, reach.of(x).values())
        if kind is types.FunctionType:  # A library's closures count too.
            yield from x.__closure__ or ()
    elif kind is types.CellType:
        try:
            yield x.cell_contents
        except ValueError:  # The variable has no value yet.
            pass
    elif not issubclass(kind, (type, types.ModuleType, torch.Tensor)) and kind.__module__ != "logging":
        yield from list(attributes_of(x).values())
        yield from map(value_of, reach.of(x).values())
        yield from (getattr(kind, name, None) for name in METHODS)


def is_machinery(kind: type) -> bool:
    """Reports whether a class is of this package alone, unlike our subclass of a library's `Trainer`.

    A model leads to thousands of such objects through its trainer or its optimizer. Its steps draw from none of them.
    """
    return is_of_this_package(kind) and all(map(is_of_this_package, kind.__mro__[:-1]))


def _reachable(roots: Sequence[Any], skips: Callable[[type], bool]) -> list[Any]:
    found = list(roots)
    reach = Reach()
    seen = set(map(id, (*found, *GLOBAL)))
    for x in found:
        if len(found) > SEARCHED:
            break
        for held in _held_by(x, reach):
            kind = type(held)
            if kind in HOLD_NOTHING or kind in OFTEN_EMPTY and not held:
                continue
            if (identity := id(held)) not in seen:
                seen.add(identity)
                if not skips(kind):
                    found.append(held)
    return found


def _is_generator(x: object) -> bool:
    return issubclass(type(x), GENERATORS) and type(x) is not random.SystemRandom


class OwnGenerators(States):
    """The states of the generators that some objects hold, such as that of a collator with a seed."""

    def __init__(self, *roots: Any, skips: Callable[[type], bool] = lambda _: False) -> None:
        """The search leaves out the objects whose class `skips` selects."""
        found = _reachable(roots, skips)
        super().__init__(list(filter(_is_generator, found)))
        # A collator of transformers makes its generator for its first batch.
        objects = (x for x in found if type(x) not in HAVE_NO_FIELDS)
        holders = (attributes_of(x) for x in objects if not issubclass(type(x), (type, types.ModuleType)))
        self._unset = [(fields, name) for fields in holders for name, x in list(fields.items()) if x is None]

    def _made(self) -> list[tuple[dict, str]]:
        return [(d, name) for d, name in self._unset if d.get(name) is not None and _is_generator(d[name])]

    def have_changed(self) -> bool:
        return super().have_changed() or bool(self._made())

    def restore(self) -> None:
        super().restore()
        for fields, name in self._made():
            fields[name] = None
