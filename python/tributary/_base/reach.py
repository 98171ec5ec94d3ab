"""Finds the variables and objects that the script's code can reach, without running that code.

Every search of the script's objects takes its steps from here: those of evaluations, of a loop's numbers and code, and
of a federated client's state. They differ only in what they collect, and in where they stop.
"""

import functools
import sys
import types
from typing import Any, Iterator

from .inspection import attributes_of, operands_in, words_in
from .script_files import UserCode

_BOUND = (types.MethodType, types.BuiltinMethodType)
_METHODS = (types.FunctionType, staticmethod, classmethod, property)
CALLABLES = (type, functools.partial, *_BOUND, *_METHODS)
_UNSET = object()


class Variable:
    """An attribute that no watched dict holds, as of a closure's cell, and its value when this object is made."""

    def __init__(self, holder: Any, name: str) -> None:
        self._holder = holder
        self._name = name
        self.place = id(holder), name
        self.value = self.read()

    def read(self) -> Any:
        """Returns the present value."""
        try:
            return object.__getattribute__(self._holder, self._name)
        except AttributeError, ValueError:  # An empty cell raises ValueError.
            return _UNSET

    def write(self, value: Any) -> None:
        """Assigns a value, to which `restore` returns from now on."""
        self.value = value
        self.restore()

    def restore(self) -> None:
        """Undoes an assignment."""
        if self.value is _UNSET:
            delattr(self._holder, self._name)
        else:
            setattr(self._holder, self._name, self.value)


class _OfClass(Variable):
    def read(self) -> Any:
        return vars(self._holder).get(self._name, _UNSET)


class _Global(Variable):
    def read(self) -> Any:
        return self._holder.get(self._name, _UNSET)

    def restore(self) -> None:
        if self.value is _UNSET:
            del self._holder[self._name]
        else:
            self._holder[self._name] = self.value


def value_of(x: Any) -> Any:
    """Returns the object behind an entry of `Reach.of`."""
    return x.value if issubclass(type(x), Variable) else x


def own_variables(function: Any) -> dict[str, Any]:
    """Returns a function's default arguments, and the variables of its closure."""
    code = function.__code__
    found = dict(zip(reversed(code.co_varnames[: code.co_argcount]), reversed(function.__defaults__ or ())))
    found.update(function.__kwdefaults__ or {})
    for name, cell in zip(code.co_freevars, function.__closure__ or ()):
        found[name] = Variable(cell, "cell_contents")
    return found


def globals_of(function: Any, operations: tuple[str, ...] = ("LOAD_GLOBAL", "STORE_GLOBAL")) -> dict[str, Variable]:
    """Returns the global variables on which a function performs some operations."""
    names = {name for operation in operations for name in operands_in(function.__code__, operation)}
    return {name: _Global(function.__globals__, name) for name in sorted(names)}


def modules_of(function: Any) -> dict[str, Any]:
    """Returns the loaded modules that a function imports."""
    names = operands_in(function.__code__, "IMPORT_NAME")
    return {name: sys.modules[name] for name in sorted(names) if name in sys.modules}


def existing(found: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yields the names and values of the entries that have a value."""
    return ((name, value_of(x)) for name, x in found.items() if value_of(x) is not _UNSET)


def _by_type(*objects: Any) -> dict[str, Any]:
    return {type(x).__name__: x for x in objects}


class Reach:
    """Follows the script's own functions and classes. Of a library's function, it follows only what that wraps."""

    def __init__(self, code: UserCode | None = None) -> None:
        self.is_users = functools.lru_cache(maxsize=None)((code or UserCode()).has_module)

    def of(self, x: Any) -> dict[str, Any]:
        """Returns the variables and objects that are one step from `x`. Their names are the same in all processes."""
        kind = type(x)
        if kind is types.FunctionType:
            return self._of_function(x)
        if kind in _BOUND:
            return _by_type(getattr(x, "__func__", None), x.__self__)
        if issubclass(kind, functools.partial):
            return {**_by_type(x.func), "args": x.args, **x.keywords}
        if issubclass(kind, _METHODS):
            return _by_type(x.fget if issubclass(kind, property) else x.__func__)
        if issubclass(kind, type):
            return dict(self._of_class(x)) if self.is_users(x.__module__) else {}
        return dict(self._of_instance(x))

    def _of_instance(self, x: Any) -> Iterator[tuple[str, Any]]:
        yield "__class__", type(x)
        yield from self.slots_of(x)

    def slots_of(self, x: Any) -> Iterator[tuple[str, Variable]]:
        """Yields the slots that the script's classes give an object, each as `Class.name`."""
        for kind in type(x).__mro__:
            if "__slots__" in vars(kind) and self.is_users(kind.__module__):
                slots = (name for name, slot in vars(kind).copy().items() if type(slot) is types.MemberDescriptorType)
                yield from ((f"{kind.__name__}.{name}", Variable(x, name)) for name in slots)

    def _of_class(self, kind: type) -> Iterator[tuple[str, Any]]:
        yield "__bases__", kind.__bases__
        torch: Any = sys.modules.get("torch")
        is_model = torch and issubclass(kind, torch.nn.Module)  # It may count the calls of its process in its class.
        for name, x in vars(kind).copy().items():
            if issubclass(type(x), _METHODS):
                yield name, x
            elif not name.startswith("__"):
                yield f"{kind.__name__}.{name}", x if is_model else _OfClass(kind, name)

    def _of_function(self, function: Any) -> dict[str, Any]:
        if not self.is_users(function.__globals__.get("__name__")):  # functools.wraps changes __module__.
            return _by_type(vars(function).get("__wrapped__"))
        code = function.__code__
        found = {f"{code.co_name}.__dict__": vars(function), **modules_of(function), **globals_of(function)}
        found.update(own_variables(function))
        return {**found, **dict(self.in_modules(list(map(value_of, found.values())), words_in(code)))}

    def in_modules(self, values: list, words: set[str]) -> Iterator[tuple[str, Variable]]:
        """Yields the globals with some names, of the script's modules among `values` and of the modules in those."""
        seen: set[int] = set()
        for x in values:
            names = attributes_of(x) if type(x) is types.ModuleType else {}
            if id(x) not in seen and self.is_users(names.get("__name__")):
                seen.add(id(x))
                for name in sorted(words & names.keys()):
                    values.append(names[name])
                    yield f"{x.__name__}.{name}", _Global(names, name)
