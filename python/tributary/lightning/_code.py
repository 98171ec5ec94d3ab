"""Finds the script's code that some methods of a module or of callbacks may run, by the names in that code."""

import inspect
import types
from typing import Any, Iterable, Iterator, NamedTuple

from .._base.inspection import attributes_of, file_of, operands_in, words_in
from .._base.reach import Variable
from .._base.script_files import is_library, is_pythons


class Reached(NamedTuple):
    """Code of the script, and the ids of the objects whose attributes it may use."""

    codes: set[types.CodeType]
    owners: set[int]

    @property
    def words(self) -> set[str]:
        """All names in the code."""
        return {word for code in self.codes for word in words_in(code)}

    @property
    def arguments(self) -> set[str]:
        """The names of the functions' positional arguments."""
        return {name for code in self.codes for name in code.co_varnames[: code.co_argcount]}

    def operands(self, operation: str) -> set[str]:
        """Returns the names on which the code performs an operation, such as STORE_ATTR."""
        return {name for code in self.codes for name in operands_in(code, operation)}


def is_scripts(x: Any) -> bool:
    """Reports whether a function or a class is not a library's."""
    module = getattr(x, "__module__", None) or "builtins"
    return module != "builtins" and not is_library(module)


def members_of(owner: Any) -> Iterator[tuple[str, Any]]:
    """Yields the names and values in an object, its submodules, and those of its classes that the script has made."""
    attributes = attributes_of(owner)
    yield from [*attributes.items(), *attributes.get("_modules", {}).items()]
    for cls in filter(is_scripts, type(owner).__mro__):
        yield from vars(cls).items()


def function_in(x: Any) -> Any:
    """Returns the script's function behind a member, or None."""
    x = x.fget if type(x) is property else x.__func__ if type(x) in (staticmethod, classmethod, types.MethodType) else x
    x = inspect.unwrap(x) if type(x) is types.FunctionType else None
    return x if type(x) is types.FunctionType and is_scripts(x) else None


def reached(owners: Iterable[Any], methods: Iterable[str]) -> Reached:
    """Follows the names from some methods. It does not enter installed packages, except for the owners' classes."""
    found = {id(x): x for x in owners}
    given = set(found)
    first, words = set(methods), set[str]()
    codes: set[types.CodeType] = set()
    size = None
    while size != (len(found), len(codes)):
        size = len(found), len(codes)
        members = ((key in given, *member) for key, owner in found.items() for member in members_of(owner))
        named = [(x, is_given) for is_given, name, x in members if name in words or is_given and name in first]
        while named:
            x, is_given = named.pop()
            f = function_in(x)
            if f is None and _has_scripts_code(x):
                found[id(x)] = x
            elif f is not None and f.__code__ not in codes and (is_given or not is_pythons(f.__code__.co_filename)):
                codes.add(f.__code__)
                words |= words_in(f.__code__)
                named += [(f.__globals__.get(name), False) for name in words_in(f.__code__)]
                named += [(Variable(cell, "cell_contents").value, False) for cell in f.__closure__ or ()]
    return Reached(codes, set(found))


def _has_scripts_code(x: Any) -> bool:
    if type(x) is types.ModuleType:
        file = file_of(x)
        return bool(file) and not is_pythons(file) and not is_library(x.__name__)
    return is_scripts(type(x))
