"""Work that visits all objects of the process, which takes tenths of a second once a framework is imported."""

import functools
import gc
import itertools
import operator
from typing import Any, Callable, Iterator


def collect_if_near() -> None:
    """Does the next full garbage collection now, if the imports and the script's setup have gone half the way to it.

    Before a job, all its processes collect at the same time. Later, each of them would delay a step of all the others.
    """
    if gc.isenabled() and 2 * gc.get_count()[2] >= gc.get_threshold()[2]:
        gc.collect()


def instances_of(cls: type) -> list[Any]:
    """Returns the instances of a class and of its subclasses that the garbage collector knows."""
    if not type.__subclasses__(cls):
        return direct_instances_of(cls)
    return _select(gc.get_objects, functools.partial(type.__subclasscheck__, cls))  # issubclass() may run Python code.


def direct_instances_of(cls: type) -> list[Any]:
    """Like `instances_of` without subclasses. An instance refers to its class, which makes this over twice as fast."""
    return _select(functools.partial(gc.get_referrers, cls), functools.partial(operator.is_, cls))


def _select(candidates: Callable[[], list], has_type: Callable[[type], bool]) -> list[Any]:
    """Returns the candidates of some types. Neither function may run Python code.

    The collector also lists the tuples that other threads are still building. If such a thread runs while the list
    exists, its `tuple(...)` raises SystemError. Python switches threads only between bytecodes, so the list is filled,
    searched and emptied by lazy iterators within a single call of `list`.
    """
    objects: list[Any] = []
    fill = map(objects.extend, _lazily(candidates))
    search = itertools.compress(objects, map(has_type, map(type, objects)))
    empty = _lazily(objects.clear)
    return list(itertools.chain(filter(None, fill), search, filter(None, empty)))


def _lazily(function: Callable[[], Any]) -> Iterator[Any]:
    """Returns an iterator that calls a function once, and yields its result."""
    return itertools.starmap(function, [()])
