"""Derives from source code the private names that it uses, and those that it defines."""

import ast
import functools
import pathlib
import re
from typing import Iterator, NamedTuple

PRIVATE = re.compile(r"_[A-Za-z]\w*")
LISTS = ("_contract.py", "private_names.py")  # A name in a contract is not a use.


class Names(NamedTuple):
    """Private names. A method counts as used and as defined, because it may override another."""

    used: set[str]
    defined: set[str]


@functools.lru_cache(maxsize=None)
def in_folder(folder: pathlib.Path) -> Names:
    """Returns the names of all modules in a folder. The modules' own names count as defined."""
    paths = list(folder.rglob("*.py"))
    found = [in_file(path) for path in paths if path.name not in LISTS]
    modules = {part for path in paths for part in path.relative_to(folder).with_suffix("").parts}
    return Names(set().union(*(x.used for x in found)), modules.union(*(x.defined for x in found)))


@functools.lru_cache(maxsize=None)
def in_file(path: pathlib.Path) -> Names:
    return in_text(path.read_text(encoding="utf-8"))


def in_text(source: str) -> Names:
    nodes = list(ast.walk(ast.parse(source)))
    used = {name for node in nodes for name in _used(node) if PRIVATE.fullmatch(name)}
    used |= {node.attr for node in nodes if isinstance(node, ast.Attribute) and _is_private_part_of_torch(node.value)}
    return Names(used, {name for node in nodes for name in _defined(node) if PRIVATE.fullmatch(name)})


def _used(node: ast.AST) -> Iterator[str]:
    if isinstance(node, ast.Attribute):
        yield node.attr
    elif isinstance(node, ast.Constant) and isinstance(node.value, str) and re.fullmatch(r"[\w.]+", node.value):
        yield from node.value.split(".")
    elif isinstance(node, ast.keyword):
        yield node.arg or ""
    elif isinstance(node, ast.ClassDef) and node.bases:
        yield from (x.name for x in node.body if isinstance(x, ast.FunctionDef))
    elif isinstance(node, ast.Import) or (isinstance(node, ast.ImportFrom) and not node.level):
        yield from ".".join([getattr(node, "module", ""), *(alias.name for alias in node.names)]).split(".")


def _defined(node: ast.AST) -> Iterator[str]:
    if isinstance(node, (ast.FunctionDef, ast.ClassDef)):
        yield node.name
    elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        yield node.id
    elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self":
        yield node.attr


def _is_private_part_of_torch(node: ast.AST) -> bool:
    """Reports whether an expression is like `torch._C`, whose members are private whatever their names."""
    return isinstance(node, ast.Attribute) and bool(PRIVATE.fullmatch(node.attr)) and ast.unparse(node).startswith("torch.")
