"""Looks into objects and code without running or importing anything."""

import annotationlib
import dis
import functools
import inspect
import types
from typing import Any, Callable


def words_in(code: types.CodeType) -> set[str]:
    """Returns the names that code uses, with the dotted names of imports split."""
    words = {word for name in code.co_names for word in name.split(".")}
    return words.union(*(words_in(inner) for inner in code.co_consts if isinstance(inner, types.CodeType)))


@functools.lru_cache(maxsize=4096)
def _named_operands(code: types.CodeType) -> frozenset[tuple[str, str]]:
    """Returns each operation on a name with that name. Disassembling is slow, so all operations share this result."""
    own = frozenset((x.opname, x.argval) for x in dis.get_instructions(code) if isinstance(x.argval, str))
    return own.union(*(_named_operands(x) for x in code.co_consts if isinstance(x, types.CodeType)))


@functools.lru_cache(maxsize=4096)
def operands_in(code: types.CodeType, operation: str) -> frozenset[str]:
    """Returns the names on which code performs an operation, such as LOAD_GLOBAL."""
    return frozenset(name for opname, name in _named_operands(code) if opname == operation)


def signature_of(function: Callable) -> inspect.Signature:
    """Returns a function's signature, even if its annotations have names that only a type checker imports."""
    return inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)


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


def is_torch_client(client: object) -> bool:
    """Reports whether the client is a `TorchClient`, without importing torch."""
    return hasattr(client, "_frozen_digests")
