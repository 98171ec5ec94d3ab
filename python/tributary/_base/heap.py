"""Finds objects of the process by their class, without disturbing its other threads."""

import functools
import gc
import itertools
from typing import Any, Callable, Iterator


def instances_of(cls: type) -> list[Any]:
    """Returns the instances of a class and of its subclasses that the garbage collector knows.

    The collector also lists the tuples that other threads are still building. If such a thread runs while the list
    exists, its `tuple(...)` raises SystemError. Python switches threads only between bytecodes, so the list is filled,
    searched and emptied by lazy iterators within a single call of `list`.
    """
    objects: list[Any] = []
    is_subclass = functools.partial(type.__subclasscheck__, cls)  # issubclass() may run a metaclass's Python code.
    # An instance refers to its class. For one class, finding those references is over twice as fast.
    candidates = gc.get_objects if type.__subclasses__(cls) else functools.partial(gc.get_referrers, cls)
    fill = map(objects.extend, _lazily(candidates))
    search = itertools.compress(objects, map(is_subclass, map(type, objects)))
    empty = _lazily(objects.clear)
    return list(itertools.chain(filter(None, fill), search, filter(None, empty)))


def _lazily(function: Callable[[], Any]) -> Iterator[Any]:
    """Returns an iterator that calls a function once, and yields its result."""
    return itertools.starmap(function, [()])
