"""Tells the user's code from that of libraries, and finds the names that it uses."""

import dis
import functools
import sys
import sysconfig
import types
from typing import Any


def words_in(code: types.CodeType) -> set[str]:
    """Returns the names that code uses, with the dotted names of imports split."""
    words = {word for name in code.co_names for word in name.split(".")}
    return words.union(*(words_in(inner) for inner in code.co_consts if isinstance(inner, types.CodeType)))


@functools.lru_cache(maxsize=4096)
def operands_in(code: types.CodeType, operation: str) -> frozenset[str]:
    """Returns the names on which code performs an operation, such as LOAD_GLOBAL."""
    names = frozenset(x.argval for x in dis.get_instructions(code) if x.opname == operation)
    return names.union(*(operands_in(x, operation) for x in code.co_consts if isinstance(x, types.CodeType)))


def attributes_of(x: Any) -> dict:
    """Returns an object's `__dict__`, without calling its `__getattr__`, which would import a lazy module."""
    try:
        return object.__getattribute__(x, "__dict__")
    except AttributeError:
        return {}


def file_of(module: Any) -> str:
    """Returns the path of a module's file, or "" if it has none."""
    file = attributes_of(module).get("__file__")
    return file if isinstance(file, str) else ""


def is_pythons(file: str) -> bool:
    """Reports whether a file is in the standard library or in a folder of installed packages."""
    return "/site-packages/" in file or "/dist-packages/" in file or file.startswith(_standard_library())


def is_own(module: Any) -> bool:
    """Reports whether the module with the given name is the script, or other code of the user's."""
    if not isinstance(module, str) or module.partition(".")[0] == "tributary":
        return False
    if module in ("__main__", "__mp_main__") or module not in sys.modules:
        return True
    file = file_of(sys.modules[module])
    return file.endswith(".py") and not is_pythons(file)


@functools.lru_cache(maxsize=None)
def _standard_library() -> str:
    return sysconfig.get_path("stdlib") + "/"
