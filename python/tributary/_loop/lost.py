"""Reads from a loop's source what a restarted process would lack, although it gets the job's numbers."""

import ast
import re
from typing import Container, Iterator, NamedTuple

from .._base.script_files import shown
from .._base.syntax import assignments, calls_in, key_of, keys_in, own_nodes, word_of
from .carried import Carried, Role, Write, is_time

_COPIES = {"state_dict", "deepcopy"}
_KEPT_OTHERWISE = {"[lr]", "[momentum]", "[weight_decay]", "[betas]", ".data", ".grad"}
_DETACHES = re.compile("detach|repackage")
_SAVES = re.compile("save|dump")


class Loss(NamedTuple):
    """Something that the loop makes along with a number, and that a restarted process would lack."""

    number: str
    write: Write

    def describe(self, job: str) -> str:
        """Returns the text of the refusal."""
        return (
            f"job {job!r} keeps {word_of(self.number)}, so a restarted process would lack the {_named(self.write)}: "
            "save what belongs to the best score to a file with a fixed name, or in store=; set things up before the "
            "loop, when they are None, or under >= in place of ==; or choose numbers with keep="
        )


def _named(w: Write) -> str:
    return f"{word_of(w.key)} of {shown(w.file)}:{w.target.lineno}"


class Losses:
    """Judges the assignments of a loop."""

    def __init__(self, carried: Carried, safe: Container[str], stored: set[str]) -> None:
        """`safe` has the keys of numbers, and `stored` the names of the objects in `store=`."""
        self._carried = carried
        self._nodes = carried.nodes
        writes = (w for of in carried.writes.values() for w in of if w.key not in _KEPT_OTHERWISE)
        self._writes = [w for w in writes if not stored.intersection(map(word_of, keys_in(w.target)))]
        self._safe = safe

    def find(self, certain: set[str], kept: set[str], progress: set[str]) -> Iterator[Loss]:
        """Yields what a process would lack that gets the numbers `kept`, and the job's step and epoch as `progress`.

        Those that are not `certain` may turn out to be latches.
        """
        writes = [w for w in self._writes if w.key not in kept and not self._is_renewed(w)]
        counters = set(progress)
        for key in sorted(certain):
            for w in filter(writes.__contains__, self._carried.beside_score(key)):
                is_copy = calls_in([w.value]) & _COPIES and self._is_read(w)
                if is_copy or (w.key not in self._safe and self.outlasts_loop(w)):
                    yield Loss(key, w)
            own = self._carried.writes[key]
            if all(w.adds and isinstance(getattr(w.value, "right"), ast.Constant) for w in own):
                counters.add(key)
        for key in sorted(counters):
            for test, inside in self._moments(key):
                yield from (Loss(key, w) for w in writes if self._sets_up(w, test, inside, key in progress))

    def outlasts_loop(self, w: Write) -> bool:
        """Reports whether the code after the loop uses the value of an assignment."""
        later = self._carried.read_later
        is_part = not w.key.isidentifier() and (
            "best" in w.key.lower() or w.key[0] == "[" and keys_in(w.target) & later
        )
        is_flag = isinstance(w.value, ast.Constant)
        return w in self._writes and not is_flag and not is_time(w.value, ()) and bool(w.key in later or is_part)

    def _is_renewed(self, w: Write) -> bool:
        """Reports whether each iteration assigns a name anew, perhaps in both branches of an `if`."""
        anew = [other for other in self._carried.writes[w.key] if not other.updates]
        blocks = {id(other.block) for other in anew}
        in_both = any(isinstance(x, ast.If) and {id(x.body), id(x.orelse)} <= blocks for x in self._nodes)
        return in_both or any(not (other.tests or other.function) for other in anew)

    def _moments(self, counter: str) -> Iterator[tuple[ast.expr, set[ast.AST]]]:
        """Yields the values for which the loop waits with `==`, each with the code that then runs."""
        blocks: dict[str, tuple[ast.expr, set[ast.AST]]] = {}
        for x in self._nodes:
            if isinstance(x, ast.If) and (value := _awaited(counter, x.test)) is not None and not _leaves(x.body):
                blocks.setdefault(ast.dump(value), (value, set()))[1].update(own_nodes(*x.body))
        return iter(blocks.values())

    def _sets_up(self, w: Write, value: ast.expr, inside: set[ast.AST], is_jobs: bool) -> bool:
        """Reports whether later iterations need an assignment that runs only in the code `inside`."""
        outside = [x for x in self._nodes if x not in inside]
        called = {word_of(key_of(x.func)) for x in inside if isinstance(x, ast.Call)}
        called -= {word_of(key_of(x.func)) for x in outside if isinstance(x, ast.Call)}
        if (w.target not in inside and w.function not in called) or is_time(w.value, ()):
            return False
        if isinstance(value, ast.Constant) and value.value in (0, 1) and not is_jobs:
            return w.key[0] == "." or self._is_read(w)
        ends = {node for x in self._nodes for node in _ending_test(x)}
        reads = (x for x in outside if key_of(x) == w.key and isinstance(getattr(x, "ctx"), ast.Load))
        return w.key[0] == "." or any(x not in ends for x in reads)

    def _is_read(self, w: Write) -> bool:
        """Reports whether an assignment's block is not the only user of the value."""
        inside = set(own_nodes(*w.block))
        reads = [x for x in self._nodes if key_of(x) == w.key and isinstance(getattr(x, "ctx"), ast.Load)]
        return not reads or w.key in self._carried.read_later or any(x not in inside for x in reads)

    def carried_state(self) -> str | None:
        """Names a state that a model passes from the batch of one step to that of the next, as an RNN does."""
        loops = [x for x in self._nodes if isinstance(x, (ast.For, ast.While)) and "step" in calls_in(x.body)]
        for loop in loops:
            nodes = list(own_nodes(*loop.body))
            if any(inner in loops for inner in nodes):
                continue
            for w in self._writes:
                if w.target in nodes and w.key.isidentifier() and _passes_through(w):
                    own = [x for x in self._carried.writes[w.key] if x.target in nodes]
                    is_reset = any(not x.updates and x.block is loop.body for x in own)
                    if not is_reset and any(x.updates and any(map(_DETACHES.search, calls_in([x.value]))) for x in own):
                        return _named(w)
        return None


def steering_number(carried: Carried, keys: Container[str]) -> str | None:
    """Names one of some numbers that decides on a saved file, on a learning rate or on the loss."""
    losses = {"[lr]"}
    for x in carried.nodes:
        if isinstance(x, ast.Call) and key_of(x.func) == ".backward":
            losses.add(key_of(x.args[0] if x.args else getattr(x.func, "value")))
    for key, role in sorted(carried.roles().items()):
        if key not in keys:
            continue
        writes = carried.writes[key]
        if role is Role.SCORE and any(_SAVES.search(name) for w in writes for name in calls_in(w.block)):
            return _named(writes[0])
        derived = {key}
        while role is Role.COUNTER and not derived & losses:
            more = {k for k, of in carried.writes.items() for w in of if keys_in(w.value) & derived} - derived
            if not more:
                break
            derived |= more
        if derived & losses:
            return _named(writes[0])
    return None


def _passes_through(w: Write) -> bool:
    """Reports whether an assignment is like `output, hidden = model(x, hidden)`."""
    has_several = any(len(list(assignments(x))) > 1 and getattr(x, "value", None) is w.value for x in w.block)
    return has_several and isinstance(w.value, ast.Call) and w.updates


def _awaited(counter: str, test: ast.expr) -> ast.expr | None:
    """Returns the one value of a counter for which a test can hold, if there is one."""
    if isinstance(test, ast.BoolOp):
        values = (_awaited(counter, value) for value in test.values if isinstance(test.op, ast.And))
        return next(filter(None, values), None)
    if isinstance(test, ast.UnaryOp):
        return ast.Constant(0) if isinstance(test.op, ast.Not) and key_of(test.operand) == counter else None
    if not isinstance(test, ast.Compare) or not isinstance(test.ops[0], ast.Eq):
        return None
    for own, other in (test.left, test.comparators[0]), (test.comparators[0], test.left):
        if counter == key_of(own.left if isinstance(own, ast.BinOp) and isinstance(own.op, ast.Add) else own):
            return other
    return None


def _leaves(block: list[ast.stmt]) -> bool:
    return isinstance(block[-1], (ast.Break, ast.Return, ast.Raise)) or bool(calls_in(block) & {"exit", "stop"})


def _ending_test(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the nodes of a test that only ends the loop."""
    if isinstance(node, ast.While) or (isinstance(node, ast.If) and _leaves(node.body)):
        yield from ast.walk(node.test)
