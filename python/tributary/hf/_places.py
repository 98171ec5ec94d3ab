"""Finds the attributes and variables in which a Trainer's callbacks may remember something."""

import argparse
import collections
import inspect
import types
from typing import Any, Iterator

import torch
import transformers

from .._base.inspection import attributes_of, operands_in
from .._base.reach import Reach, Variable
from .._base.script_files import is_library
from .._loop.fields import is_data
from .._loop.store import Stored
from ._code import OwnCode

EVENTS = [name for name in dir(transformers.TrainerCallback) if name.startswith("on_")]
MOST_ENTRIES = 64  # of a container in which objects are looked for
MOST_OWNERS = 1024
_NAMESPACES = (types.SimpleNamespace, argparse.Namespace)


def by_label(callbacks: list) -> dict[str, Any]:
    """Gives callbacks names that are the same in all processes."""
    count = collections.Counter[str]()
    found = {}
    for callback in callbacks:
        name = type(callback).__name__
        count[name] += 1
        found[f"{name} {count[name]}"] = callback
    return found


def _entries(owner: Any) -> dict:
    return owner if type(owner) is dict else attributes_of(owner)


def _memory_of(t: torch.Tensor) -> int:
    try:
        return t.untyped_storage().data_ptr() or id(t)
    except RuntimeError:  # It is sparse, or wraps other tensors.
        return id(t)


class Places:
    """A place has the key `LABEL.NAME` for an attribute of an owner, or `NAME (NUMBER)` for a variable.

    The owners are the script's callbacks, and the objects of its own classes to which they and their code refer. Of the
    model and the trainer's other parts, only the attributes count that this code assigns. `store=` keeps its own.

    Attributes:
        labels: The labels of the owners all of whose attributes count, by their ids.
        classes: The classes whose objects this process can make, by name.
    """

    def __init__(self, trainer: Any, store: Stored) -> None:
        self._trainer = trainer
        self._store = store
        self._reach = Reach()
        self._memory: set[int] | None = None
        self.classes: dict[str, Any] = {kind.__qualname__: kind for kind in _NAMESPACES}
        self.search()

    def search(self) -> None:
        """Finds the places anew."""
        trainer = self._trainer
        self.labels: dict[int, str] = {}
        self._owners: dict[str, tuple[Any, set[str] | None]] = {}  # with the names that count, or None for all
        self._variables: dict[str, Variable] = {}
        self._of_job = {id(x) for x in (trainer, trainer.args, *trainer.model.modules())} | self._store.ids
        own = {
            k: c for k, c in by_label(trainer.callback_handler.callbacks).items() if not is_library(type(c).__module__)
        }
        codes = [OwnCode(callback, EVENTS) for callback in own.values()]
        functions = [f for code in codes for f in code.functions]
        classes = [kind for code in codes for kind in code.classes]
        self.classes.update({kind.__qualname__: kind for kind in classes})
        for label, callback in own.items():
            self._add_owner(label, callback)
        self._add_variables([*functions, *classes])
        self._add_objects()
        self._add_assigned({name for f in functions for name in operands_in(f.__code__, "STORE_ATTR")} - {"training"})

    def _add_owner(self, label: str, x: Any) -> bool:
        if is_new := id(x) not in self.labels and id(x) not in self._of_job:
            self.labels[id(x)] = label
            self._owners[label] = x, None
        return is_new

    def _add_variables(self, code: list) -> None:
        count = collections.Counter[str]()
        known = set()
        for name, x in (item for holder in code for item in self._reach.of(holder).items()):
            if issubclass(type(x), Variable) and x.place not in known:
                known.add(x.place)
                count[name] += 1
                self._variables[f"{name} ({count[name]})"] = x

    def _add_objects(self) -> None:
        found = collections.deque(self.values())
        while found and len(self._owners) < MOST_OWNERS:
            key, x = found.popleft()
            is_mixed = type(x) in (list, tuple, dict) and len(x) <= MOST_ENTRIES and _has_objects(x)
            if self.is_own(x) or is_mixed and type(x) is dict and all(type(k) is str and "." not in k for k in x):
                found += ((f"{key}.{k}", y) for k, y in _entries(x).items()) if self._add_owner(key, x) else ()
            elif is_mixed:
                found += ((f"{key}[{i}]", y) for i, y in enumerate(x.values() if type(x) is dict else x))

    def _add_assigned(self, assigned: set[str]) -> None:
        trainer = self._trainer
        parts = {"model": trainer.model, "trainer": trainer, "config": getattr(trainer.model, "config", None)}
        parts.update({name: getattr(trainer, name) for name in ("compute_loss_func", "data_collator", "train_dataset")})
        inner = {f"model.{name}": module for name, module in trainer.model.named_modules()} if assigned else {}
        inner.update((key, x) for key, x in self.values() if key not in self._variables)
        parts.update({label: x for label, x in inner.items() if assigned & attributes_of(x).keys()})
        taken = {*self.labels, *self._store.ids, id(trainer.state), id(trainer.control)}
        for label, x in parts.items() if assigned else ():
            if id(x) not in taken and not inspect.ismodule(x) and not inspect.isclass(x) and type(x) is not dict:
                taken.add(id(x))
                self._owners[label] = x, assigned

    def values(self) -> Iterator[tuple[str, Any]]:
        """Yields the key and the present value of each place."""
        for label, (owner, names) in self._owners.items():
            yield from ((f"{label}.{k}", x) for k, x in list(_entries(owner).items()) if names is None or k in names)
        yield from ((key, variable.read()) for key, variable in self._variables.items())

    def has(self, key: str) -> bool:
        """Reports whether this process has a place, which may be empty."""
        return key in self._variables or key.rpartition(".")[0] in self._owners

    def read(self, key: str) -> Any:
        """Returns the value of a place, or None."""
        label, _, name = key.rpartition(".")
        return self._variables[key].read() if key in self._variables else _entries(self.owner_of(label)).get(name)

    def write(self, key: str, value: Any) -> None:
        """Assigns a value."""
        label, _, name = key.rpartition(".")
        if key in self._variables:
            self._variables[key].write(value)
        else:
            _entries(self.owner_of(label))[name] = value

    def clear(self, key: str) -> None:
        """Deletes an attribute."""
        label, _, name = key.rpartition(".")
        _entries(self.owner_of(label)).pop(name, None)

    def owner_of(self, label: str) -> Any:
        """Returns the object with a label, or None."""
        return self._owners.get(label, (None,))[0]

    def name_of(self, kind: type) -> str:
        """Returns the name of a class in `classes`."""
        self.classes.setdefault(kind.__qualname__, kind)
        return kind.__qualname__

    def is_own(self, x: Any) -> bool:
        """Reports whether an object consists of its attributes, which only the script's code has given it."""
        kind = type(x)
        modules = {base.__module__ for base in kind.__mro__[:-1]} - {"abc", "typing"}
        is_users = bool(modules) and all(map(self._reach.is_users, modules))
        return kind in _NAMESPACES or is_users and kind.__new__ is object.__new__ and hasattr(x, "__dict__")

    def is_of_job(self, x: Any) -> bool:
        """Reports whether something is a part of the trainer, of its model or of `store=`."""
        if not issubclass(type(x), torch.Tensor):
            return id(x) in self._of_job
        if self._memory is None:
            modules = self._trainer.model, self._trainer._trained
            tensors = [t for m in modules for t in (*m.parameters(), *m.buffers())]
            self._memory = set(map(_memory_of, (*tensors, *self._store.tensors.values())))
        return _memory_of(x) in self._memory

    def forget_memory(self) -> None:
        """Is called when the job's tensors may have moved."""
        self._memory = None


def _has_objects(container: Any) -> bool:
    try:
        return not is_data(container)
    except RecursionError:
        return False
