"""Finds the syntax trees of running code, and reads the values of simple expressions without running that code."""

import ast
import functools
import inspect
import linecache
import operator
import types
from typing import Any, Callable, Iterable, Iterator, Mapping, Union

from .inspection import attributes_of
from .threads import without_warnings

Function = Union[ast.FunctionDef, ast.AsyncFunctionDef]
Loop = Union[ast.For, ast.While]
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
UNKNOWN = object()

_OPERATORS: dict[type, Callable] = {ast.Add: operator.add, ast.Sub: operator.sub, ast.Mult: operator.mul}


@functools.lru_cache(maxsize=32)
def _parsed(text: str) -> dict[tuple[str, int], ast.Module | Function]:
    """Returns a file and its functions by the name and the first line that their code has."""
    try:
        with without_warnings():  # Python has reported invalid escapes when it compiled the file.
            tree = ast.parse(text)
    except SyntaxError, ValueError, RecursionError:
        return {}
    functions = (node for node in ast.walk(tree) if isinstance(node, FUNCTIONS))
    return {("<module>", 0): tree, **{(f.name, min(x.lineno for x in (f, *f.decorator_list))): f for f in functions}}


def tree_of(code: types.CodeType) -> ast.Module | Function | None:
    """Returns the tree of a function, a file or a notebook's cell, or None if its source cannot be read."""
    text = "".join(linecache.getlines(code.co_filename))
    line = 0 if code.co_name == "<module>" else code.co_firstlineno
    return _parsed(text).get((code.co_name, line)) if text else None


def own_nodes(*roots: ast.AST) -> Iterator[ast.AST]:
    """Yields some nodes and those below them, without the functions and classes that they define."""
    for root in roots:
        yield root
        inner = ast.iter_child_nodes(root)
        yield from own_nodes(*(node for node in inner if not isinstance(node, (*FUNCTIONS, ast.ClassDef))))


def loops_around(tree: ast.AST, line: int) -> list[Loop]:
    """Returns the loops that contain a line, beginning with the outermost."""
    loops = (node for node in own_nodes(tree) if isinstance(node, (ast.For, ast.While)))
    return [loop for loop in loops if loop.lineno <= line <= (loop.end_lineno or 0)]


def loop_at(tree: ast.AST, line: int) -> ast.For | None:
    """Returns the `for` loop that takes its next item in a line."""
    loops = (loop for loop in loops_around(tree, line) if isinstance(loop, ast.For))
    return next((loop for loop in loops if line <= (loop.iter.end_lineno or 0)), None)


def key_of(node: ast.AST) -> str:
    """Returns `x` for a variable, `.x` for an attribute, `[x]` for an entry with that text as its key, or else ""."""
    if isinstance(node, ast.Subscript) and isinstance(node.slice, ast.Constant) and isinstance(node.slice.value, str):
        return f"[{node.slice.value}]"
    return f".{node.attr}" if isinstance(node, ast.Attribute) else node.id if isinstance(node, ast.Name) else ""


def keys_in(*nodes: ast.AST) -> set[str]:
    """Returns the keys of all variables, attributes and entries in some nodes."""
    return {key_of(inner) for node in nodes for inner in ast.walk(node)} - {""}


def word_of(key: str) -> str:
    """Returns the name in a result of `key_of`."""
    return key.strip(".[]")


def calls_in(nodes: Iterable[ast.AST]) -> set[str]:
    """Returns the last names of the functions that some nodes call."""
    return {word_of(key_of(x.func)) for node in nodes for x in ast.walk(node) if isinstance(x, ast.Call)}


def assignments(node: ast.AST) -> Iterator[tuple[ast.expr, ast.expr]]:
    """Yields the targets of a statement with their values. The value of `x += 1` is `x + 1`."""
    if isinstance(node, ast.AugAssign):
        yield node.target, ast.BinOp(node.target, node.op, node.value)
    elif isinstance(node, (ast.Assign, ast.AnnAssign)) and node.value is not None:
        for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
            targets = getattr(target, "elts", [target])
            values = getattr(node.value, "elts", []) if hasattr(target, "elts") else []
            yield from zip(targets, values if len(values) == len(targets) else [node.value] * len(targets))


def value_in(node: ast.AST, names: Mapping[str, Any]) -> Any:
    """Returns the value of a constant, a variable, an attribute, an entry, or a sum or product, or else `UNKNOWN`."""
    if isinstance(node, ast.Constant):
        return node.value
    if isinstance(node, ast.Name):
        return names.get(node.id, UNKNOWN)
    if isinstance(node, ast.Attribute):
        owner = value_in(node.value, names)
        return attributes_of(owner).get(node.attr, inspect.getattr_static(owner, node.attr, UNKNOWN))
    if isinstance(node, ast.Subscript) and key_of(node):
        owner = value_in(node.value, names)
        return owner.get(word_of(key_of(node)), UNKNOWN) if type(owner) is dict else UNKNOWN
    if isinstance(node, ast.BinOp) and type(node.op) in _OPERATORS:
        left, right = value_in(node.left, names), value_in(node.right, names)
        return _OPERATORS[type(node.op)](left, right) if type(left) is type(right) is int else UNKNOWN
    return UNKNOWN
