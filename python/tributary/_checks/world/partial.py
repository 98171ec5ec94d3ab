"""Finds the lines that combine a job's size with something that Accelerate and Fabric give for one process alone.

A script reads the job's size as `num_processes`, but its `process_index` is no rank, and `gather` returns only the
process's own value. The search follows names through the source, so it misses a value that travels in a container.
"""

import ast
import re
from typing import Callable, Iterable, Iterator, NamedTuple

from ..._base.syntax import FUNCTIONS, assignments, key_of, own_nodes, word_of
from ..._base.threads import without_warnings
from .lines import Place

_INDEXES = {".process_index", ".local_process_index", ".global_rank"}
_SIZES = {".num_processes", ".world_size"}
_GATHERS = re.compile(r"gather(_for_metrics|_object)?|reduce|all_gather|all_reduce")
_OWNER = re.compile("acc|fabric", re.IGNORECASE)  # Tensors and functools have functions of those names too.
_HARMLESS = re.compile(
    r"print|log|info$|debug$|warn|format$|write$|seed|rng|generator|^dict$|init_process_group|device|gpu|cuda|^env",
    re.IGNORECASE,
)
_ROUNDINGS = {"int", "float", "min", "max", "ceil", "floor", "round"}


class Partial(NamedTuple):
    """A line whose result would cover one process."""

    place: Place
    divides_data: bool  # Otherwise it computes with a gathered value.


def find_partial(sources: Iterable[tuple[str, str]]) -> Iterator[Partial]:
    """Yields the findings in some files, given by path and text."""
    for path, text in sources:
        if not re.search("process_index|global_rank|gather|reduce", text):
            continue
        try:
            with without_warnings():  # Python has reported invalid escapes when it compiled the file.
                file = _File(ast.parse(text))
        except SyntaxError, ValueError, RecursionError:
            continue
        yield from (Partial((path, line), True) for line in file.divisions())
        yield from (Partial((path, line), False) for line in file.gathered())


class _File:
    """The syntax tree of one file, and the names that it computes from the index and from the size."""

    def __init__(self, tree: ast.Module) -> None:
        self._nodes = list(_relevant(tree))
        functions = [node for node in ast.walk(tree) if isinstance(node, FUNCTIONS)]
        self._scopes: list[ast.AST] = [tree, *functions]
        self._functions = {function.name: function for function in functions}
        self._indexes = self._with_derived(_INDEXES)
        self._sizes = self._with_derived(_SIZES)

    def _with_derived(self, keys: set[str]) -> set[str]:
        pairs = [pair for node in self._nodes for pair in assignments(node)]
        while True:
            found = {key_of(target) for target, value in pairs if _terms(value) & keys} - keys - {""}
            found = {key for key in found if not _HARMLESS.search(key)}
            if not found:
                return keys
            keys = keys | found

    def divisions(self) -> Iterator[int]:
        """Yields the lines like `data[index::size]`, `data.shard(size, index)` and `i % size == index`."""
        for node in self._nodes:
            if isinstance(node, ast.Subscript):
                is_read = isinstance(node.ctx, ast.Load) and not _HARMLESS.search(word_of(key_of(node.value)))
                if is_read and _terms(node.slice) & self._indexes:
                    yield node.lineno
            elif isinstance(node, ast.Call) and word_of(key_of(node.func)) not in _ROUNDINGS:
                if self._has_both([*node.args, *(keyword.value for keyword in node.keywords)]):
                    yield node.lineno
            elif isinstance(node, ast.Compare):
                sides = [node.left, *node.comparators]
                if any(isinstance(getattr(x, "op", None), ast.Mod) for x in sides) and self._has_both(sides):
                    yield node.lineno

    def _has_both(self, values: list[ast.expr]) -> bool:
        terms = {key for value in values for key in _terms(value)}
        return bool(terms & self._indexes and terms & self._sizes)

    def gathered(self) -> Iterator[int]:
        """Yields the lines that gather a value for the loss, or one that is then divided by the size."""
        for scope in self._scopes:
            for node in own_nodes(scope):
                if isinstance(node, ast.Call) and key_of(node.func) == ".backward":
                    loss = node.args[0] if node.args else getattr(node.func, "value")
                    yield from self._gathers_of(loss, scope, node.lineno, set())
                elif isinstance(node, (ast.BinOp, ast.AugAssign)) and isinstance(node.op, (ast.Div, ast.FloorDiv)):
                    left, right = (node.left, node.right) if isinstance(node, ast.BinOp) else (node.target, node.value)
                    if _terms(right) & self._sizes:
                        yield from self._gathers_of(left, scope, node.lineno, set())

    def _gathers_of(self, value: ast.AST, scope: ast.AST, line: int, seen: set[ast.AST]) -> Iterator[int]:
        """Yields the lines of the gathers from which a value in some line is computed."""
        if value in seen:
            return
        seen.add(value)
        for node in ast.walk(value):
            if isinstance(node, ast.Call) and _is_gather(node):
                yield node.lineno
            elif isinstance(node, ast.Call) and (function := self._functions.get(word_of(key_of(node.func)))):
                for end in (x for x in own_nodes(function) if isinstance(x, ast.Return)):
                    yield from self._gathers_of(end, function, end.lineno, seen)
            elif key := key_of(node):
                for statement in _reaching(scope, line, lambda target: key_of(target) == key):
                    if statement not in seen:
                        seen.add(statement)
                        for target, earlier in assignments(statement):
                            if key_of(target) == key:
                                yield from self._gathers_of(earlier, scope, statement.lineno, seen)


def _reaching(scope: ast.AST, line: int, matches: Callable[[ast.AST], bool]) -> Iterator[ast.stmt]:
    """Yields the assignments whose value a line may read. One that is indented further may have been skipped."""
    earlier = sorted((x for x in own_nodes(scope) if isinstance(x, ast.stmt) and x.lineno <= line), key=_line_of)
    column = earlier[-1].col_offset if earlier else 0
    for statement in reversed(earlier[:-1]):
        column = min(column, statement.col_offset)
        if any(matches(target) for target, _ in assignments(statement)):
            yield statement
            if statement.col_offset == column:
                return


def _line_of(statement: ast.stmt) -> int:
    return statement.lineno


def _is_gather(call: ast.Call) -> bool:
    if not _GATHERS.fullmatch(word_of(key_of(call.func))):
        return False
    if isinstance(call.func, ast.Attribute):
        return bool(_OWNER.search(key_of(call.func.value)))
    return len(call.args) == 1  # imported from accelerate.utils


def _relevant(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the nodes of a tree, except for texts and for calls that only log, seed or choose a device."""
    if isinstance(node, ast.JoinedStr) or (isinstance(node, ast.Call) and _HARMLESS.search(word_of(key_of(node.func)))):
        return
    yield node
    for child in ast.iter_child_nodes(node):
        yield from _relevant(child)


def _terms(node: object) -> set[str]:
    """Returns the names from which an expression computes a number or a slice."""
    if isinstance(node, ast.Call):
        if key_of(node.func) == ".world_size":
            return {".world_size"}
        inner: list = node.args if word_of(key_of(node.func)) in _ROUNDINGS else []
    elif isinstance(node, ast.IfExp):
        inner = [node.body, node.orelse]
    elif isinstance(node, (ast.BinOp, ast.UnaryOp, ast.Slice, ast.Tuple)):
        inner = list(ast.iter_child_nodes(node))
    else:
        return {key_of(node)} - {""} if isinstance(node, ast.AST) else set()
    return {key for x in inner for key in _terms(x)}
