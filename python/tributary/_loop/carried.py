"""Reads from a loop's source which of its names carry the training's progress from one iteration to the next.

Those are counters, sums and best scores. A latch is different: in `if stage != applied: applied = stage; set_up()`, it
says what this process has set up, so a restarted process must not get it. Names are the keys of `syntax.key_of`.
"""

import ast
import collections
import enum
import math
import re
from typing import Iterable, Iterator, NamedTuple, Sequence

from .._base.syntax import FUNCTIONS, Function, assignments, calls_in, key_of, keys_in, own_nodes, word_of

_CLOCK = re.compile(r"(time|monotonic|perf_counter|process_time|default_timer|timer|now)(_ns)?")
_SHOWS = re.compile("print|log|info|debug|warn")
_BY_SIZE = (ast.Lt, ast.LtE, ast.Gt, ast.GtE)


class Role(enum.Enum):
    """What a loop does with a number."""

    COUNTER = enum.auto()  # It adds to the number.
    VALUE = enum.auto()  # It scales the number, or sets it now and then.
    SCORE = enum.auto()  # It compares the number by size and replaces it. A whole number of this kind is a latch.


class Write(NamedTuple):
    """An assignment that the loop may run."""

    target: ast.expr
    value: ast.expr
    tests: tuple[ast.expr, ...]  # those on which it depends
    block: Sequence[ast.stmt]  # the statements beside it
    function: str  # the called function that has it, or "" for the loop itself
    file: str

    @property
    def key(self) -> str:
        return key_of(self.target)

    @property
    def updates(self) -> bool:
        """Whether the new value depends on the old one."""
        return self.key in keys_in(self.value)

    @property
    def adds(self) -> bool:
        return self.updates and isinstance(getattr(self.value, "op", None), (ast.Add, ast.Sub))


class Carried:
    """Collects the code of a loop and of the functions that it calls, and then judges names.

    Attributes:
        words: The names that this code uses.
        read_later: The names that the code after the loop reads before it assigns them.
        used_later: Those of them that it does not only print or log.
        writes: The assignments, by the key of their target.
        nodes: All nodes of the code.
    """

    def __init__(self) -> None:
        self.words: set[str] = set()
        self.read_later: set[str] = set()
        self.used_later: set[str] = set()
        self.writes: dict[str, list[Write]] = collections.defaultdict(list)
        self.nodes: list[ast.AST] = []
        self._by_size: set[str] = set()
        self._tested: set[str] = set()

    def add_loop(self, loop: ast.stmt, file: str) -> None:
        """Adds a loop, or another statement of a function that is running."""
        self._add([loop], "", file, None)

    def add_later(self, nodes: Iterable[ast.AST]) -> None:
        """Adds the nodes of the code after the loop."""
        nodes = list(nodes)
        calls = (x for x in nodes if isinstance(x, ast.Call) and _SHOWS.search(word_of(key_of(x.func))))
        shown = {node for call in calls for node in ast.walk(call)}
        assigned: dict[str, int] = {}
        for statement in nodes:
            for target, value in assignments(statement):
                if isinstance(target, ast.Name) and target.id not in keys_in(value):
                    assigned.setdefault(target.id, target.lineno)
        for x in nodes:
            if type(getattr(x, "ctx", None)) is ast.Load and getattr(x, "lineno") <= assigned.get(key_of(x), math.inf):
                self.read_later.add(key_of(x))
                self.used_later.update(() if x in shown else [key_of(x)])

    def add_function(self, function: Function, file: str) -> None:
        """Adds a function that the loop calls. Its own variables do not outlast the call."""
        declared = (x for x in own_nodes(function) if isinstance(x, (ast.Global, ast.Nonlocal)))
        self._add(function.body, function.name, file, {name for x in declared for name in x.names})

    def _add(self, block: Sequence[ast.stmt], function: str, file: str, variables: set[str] | None) -> None:
        for target, value, tests, beside in _writes_in(block, (), in_for=False):
            if variables is None or not isinstance(target, ast.Name) or target.id in variables:
                self.writes[key_of(target)].append(Write(target, value, tests, beside, function, file))
        self.writes.pop("", None)
        nodes = [node for statement in block for node in ast.walk(statement)]
        self.nodes += nodes
        self.words |= {word_of(key_of(node)) for node in nodes}
        for node in nodes:
            if isinstance(node, ast.Compare) and isinstance(node.ops[0], _BY_SIZE):
                self._by_size |= _operands(node)
            elif isinstance(node, (ast.If, ast.IfExp)):
                self._tested |= _operands(node.test)

    def owners(self, key: str) -> set[str]:
        """Returns the last names of the objects whose attribute or entry the code assigns to."""
        return {word_of(key_of(getattr(w.target, "value"))) for w in self.writes.get(key, ())}

    def gets_numbers(self, key: str) -> bool:
        """Reports whether a name that begins as None seems to get numbers."""
        values = [w.value for w in self.writes.get(key, ())]
        is_plain = all(calls_in([x]) <= {"item", "float", "int", "min", "max"} for x in values)
        has_text = any(isinstance(x, (ast.JoinedStr, ast.List, ast.Dict, ast.Tuple, ast.DictComp)) for x in values)
        return key in self._by_size or (is_plain and not has_text)

    def depends_on_past(self, key: str) -> bool:
        """Reports whether some assignment is not simply made again in each iteration."""
        return any(w.updates or w.tests for w in self.writes.get(key, ()))

    def roles(self) -> dict[str, Role]:
        """Returns the names that carry progress."""
        clocks = self._clocks()
        roles = {key: self._role(key, writes) for key, writes in self.writes.items() if key not in clocks}
        repeated = self.repeated()
        return {key: role for key, role in roles.items() if role is not None and key not in repeated}

    def _role(self, key: str, writes: list[Write]) -> Role | None:
        anew = [w for w in writes if not (w.updates or w.tests or w.function)]
        if anew:  # The last epoch's score is carried, and a sum that begins in each epoch is not.
            is_previous = key in self._by_size and not any(w.updates or _is_constant(w.value) for w in writes)
            return Role.SCORE if is_previous else None
        if self._is_latch(key):
            return Role.SCORE if key in self._by_size and not any(w.adds for w in writes) else None
        return Role.COUNTER if any(w.adds for w in writes) else Role.VALUE

    def _is_latch(self, key: str) -> bool:
        """Reports whether a name changes only after a test of itself."""
        writes = self.writes[key]
        if additions := [w for w in writes if w.adds]:
            return all(key in keys_in(*w.tests) for w in additions)
        if any(w.updates for w in writes):  # as in `if lr > least: lr /= 2`
            return False
        return all(
            any(key in _operands(test) for test in w.tests) or (bool(w.function) and key in self._tested)
            for w in writes
        )

    def repeated(self) -> set[str]:
        """Returns the names that change along with a latch. A restarted process makes those changes again."""
        latches = [key for key in self.writes if self._is_latch(key) and not self._seems_score(key)]
        blocks = [w.block for key in latches for w in self.writes[key]]
        nodes = {node for block in blocks for node in own_nodes(*block)}
        called = calls_in(statement for block in blocks for statement in block)
        updates = {key: [w for w in writes if w.updates] for key, writes in self.writes.items()}
        return {key for key, of in updates.items() if of and all(w.target in nodes or w.function in called for w in of)}

    def _seems_score(self, key: str) -> bool:
        is_score = self._role(key, self.writes[key]) is Role.SCORE
        return is_score and bool(re.search("best|loss|acc|score|metric", key, re.IGNORECASE))

    def _clocks(self) -> set[str]:
        """Returns the names that have a clock's reading, or a sum of such."""
        clocks: set[str] = set()
        while True:
            found = {key for key, of in self.writes.items() if any(is_time(w.value, clocks) for w in of)}
            if found == clocks:
                return clocks
            clocks = found

    def beside_score(self, key: str) -> list[Write]:
        """Returns the assignments that the loop makes when a score has improved."""
        blocks = [w.block for w in self.writes.get(key, ()) if w.tests and key in self._by_size and not w.adds]
        return [w for of in self.writes.values() for w in of if any(w.block is block for block in blocks)]


def _writes_in(
    block: Sequence[ast.stmt], tests: tuple[ast.expr, ...], in_for: bool
) -> Iterator[tuple[ast.expr, ast.expr, tuple[ast.expr, ...], Sequence[ast.stmt]]]:
    for node in block:
        yield from ((target, value, tests, block) for target, value in assignments(node))
        if isinstance(node, ast.For):
            yield from ((x, ast.Constant(0), (), block) for x in ast.walk(node.target) if isinstance(x, ast.Name))
        if not isinstance(node, (*FUNCTIONS, ast.ClassDef)):
            parts = [node, *getattr(node, "handlers", ()), *getattr(node, "cases", ())]
            for inner in (getattr(part, name, []) for part in parts for name in ("body", "orelse", "finalbody")):
                yield from _writes_in(inner, tests + _test_of(node, in_for), in_for or isinstance(node, ast.For))


def _test_of(node: ast.stmt, in_for: bool) -> tuple[ast.expr, ...]:
    """Returns the test of a statement. One that only ends the training counts as a test of no name."""
    if isinstance(node, ast.If):
        ends = any(isinstance(branch[-1], ast.Break) for branch in (node.body, node.orelse) if branch)
        return (ast.Constant(True) if ends else node.test,)
    if isinstance(node, ast.While) and in_for:  # A loop that catches up with the epoch trains nothing.
        trains = calls_in([node]) & {"next", "step", "backward"} or any(type(x) is ast.For for x in ast.walk(node))
        return () if trains else (node.test,)
    return ()


def _operands(test: ast.expr) -> set[str]:
    """Returns the names that a test compares as they are, or whose truth it asks for."""
    if isinstance(test, ast.BoolOp):
        return {key for value in test.values for key in _operands(value)}
    if isinstance(test, ast.UnaryOp):
        return _operands(test.operand)
    return set(map(key_of, (test.left, *test.comparators) if isinstance(test, ast.Compare) else (test,)))


def _is_constant(value: ast.expr) -> bool:
    return not keys_in(value) - {"float", "torch", ".zeros", ".tensor", "device"}


def is_time(value: ast.expr, clocks: Iterable[str]) -> bool:
    """Reports whether a value is computed from a clock's reading, or from one of the names `clocks`."""
    if isinstance(value, ast.BinOp):
        return is_time(value.left, clocks) or is_time(value.right, clocks)
    if isinstance(value, ast.Call):
        return not value.args and bool(_CLOCK.fullmatch(word_of(key_of(value.func))))
    return key_of(value) in clocks
