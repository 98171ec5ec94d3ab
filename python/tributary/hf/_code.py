"""Finds the code that a callback's hooks may run, without running it."""

import types
from typing import Any, Iterable, Iterator

from .._base.inspection import attributes_of, words_in
from .._base.reach import CALLABLES, Reach, value_of
from .._base.script_files import UserCode, is_library

LEAD_WORDS = {"is_world_process_zero", "is_local_process_zero", "is_main_process", "is_local_main_process"}


def has_own_hook(callback: Any, event: str) -> bool:
    """Reports whether a callback handles an event with code that is not a library's."""
    return not is_library(getattr(getattr(callback, event, None), "__module__", None) or "")


class OwnCode:
    """The user's code that some hooks of a callback reach. A method counts if any of that code has its name.

    Attributes:
        functions: Its functions, in the same order in all processes.
        classes: The classes of the objects that it reaches, and those that it names.
        words: The names that it uses.
    """

    def __init__(self, callback: Any, events: Iterable[str]) -> None:
        self.functions: list[types.FunctionType] = []
        self.classes: list[type] = []
        self.words = {*events, "__call__"}
        self._reach = Reach(UserCode(callback))
        self._objects: list[Any] = []
        self._seen: dict[int, Any] = {}
        self._add(callback)
        known = 0
        while known != (known := len(self._seen)):
            for x in list(self._members()):
                self._add(x)

    def _members(self) -> Iterator[Any]:
        for holder in (*self._objects, *self.classes):
            members = attributes_of(holder)
            yield from (members[name] for name in sorted(self.words.intersection(members)))

    def _add(self, x: Any) -> None:
        if id(x) in self._seen:
            return
        self._seen[id(x)] = x
        kind = type(x)
        if issubclass(kind, type):
            self.classes += [x] if self._reach.is_users(x.__module__) else []
            inner = x.__bases__
        elif issubclass(kind, CALLABLES):
            if kind is types.FunctionType and self._reach.is_users(x.__globals__.get("__name__")):
                self.functions.append(x)
                self.words |= words_in(x.__code__)
            inner = map(value_of, self._reach.of(x).values())
        else:
            self._objects += [x] if self._reach.is_users(kind.__module__) else []
            inner = [kind]
        for y in inner:
            self._add(y)


def uses(callback: Any, event: str, words: set[str]) -> bool:
    """Reports whether a hook has own code with one of some names."""
    return has_own_hook(callback, event) and not words.isdisjoint(OwnCode(callback, [event]).words)
