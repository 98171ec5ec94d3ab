"""Refuses a loop in which the index of `enumerate(batches)` decides on step() or on a learning rate.

That index begins anew in a restarted process, and counts the batches of all ranks that a process has. Only its
remainder by the batches of a step is the same everywhere. What the source does not show for certain is accepted.
"""

import ast
import types
from typing import Any, Iterator, Sequence

import torch

from ..._base.frames import locals_of
from ..._base.guard import guarded
from ..._base.inspection import attributes_of
from ..._base.reach import Reach
from ..._base.script_files import shown
from ..._base.syntax import UNKNOWN, assignments, calls_in, key_of, keys_in, loop_at, own_nodes, tree_of, value_in
from ..._loop.calling_code import user_frames
from ..._loop.member import Member

STEP, RATE = "step()", "the learning rate"


def refuse_shifting_index(member: Member, optimizer: torch.optim.Optimizer, every: int | None, way: str) -> None:
    """Looks at the loop that is asking for its first batch. A step has `every` batches; `way` is the right index."""
    if finding := _finding(optimizer, every):
        member.refuse(
            "shifting-index",
            f"job {member.job!r}: {finding}, and that index shifts when a process restarts or takes over a rank: "
            f"to accumulate, call step() after a step's last batch, as in `if i % 4 == 3`; "
            f"for anything else, compute with {way}",
        )


@guarded
def _finding(optimizer: torch.optim.Optimizer, every: int | None) -> str:
    for frame in user_frames(Reach()):
        tree = tree_of(frame.f_code)
        loop = None if tree is None else loop_at(tree, frame.f_lineno)
        if tree is None or loop is None:
            return ""
        names = {**frame.f_globals, **locals_of(frame)}
        start = _start_of(loop, tree, names)
        if start is not None and isinstance(loop.target, ast.Tuple):
            index = key_of(loop.target.elts[0])
            for node, what in _Index(index, start, loop, names, optimizer, every).decisions(loop.body):
                return f"the index {index} of enumerate() decides on {what} in {shown(frame.f_code.co_filename)}:{node}"
        if not any(isinstance(x, (ast.Yield, ast.YieldFrom)) for x in own_nodes(loop)):
            break
    return ""


def _start_of(loop: ast.For, tree: ast.AST, names: dict[str, Any]) -> int | None:
    """Returns the first index of a loop over `enumerate`, unless the script computes it."""
    earlier = (pair for x in own_nodes(tree) if getattr(x, "lineno", 0) < loop.lineno for pair in assignments(x))
    source = [loop.iter, *(value for x, value in earlier if isinstance(x, ast.Name) and x.id == key_of(loop.iter))][-1]
    while isinstance(source, ast.Call) and source.args and key_of(source.func).strip(".") == "tqdm":
        source = source.args[0]
    if not isinstance(source, ast.Call) or key_of(source.func) != "enumerate":
        return None
    start = [ast.Constant(0), *source.args[1:], *(x.value for x in source.keywords)][-1]
    return start.value if isinstance(start, ast.Constant) and isinstance(start.value, int) else None


class _Index:
    """Follows the index through the body of its loop."""

    def __init__(
        self, name: str, start: int, loop: ast.For, names: dict[str, Any], optimizer: object, every: int | None
    ) -> None:
        self._name = name
        self._start = start
        self._optimizer = optimizer
        self._every = every
        pairs = [pair for node in own_nodes(*loop.body) for pair in assignments(node)]
        self._values = {x.id: value for x, value in pairs if isinstance(x, ast.Name)}
        self._names = {key: x for key, x in names.items() if key not in self._values and key != name}

    def decisions(self, block: Sequence[ast.stmt]) -> Iterator[tuple[int, str]]:
        """Yields the lines in which the index decides, and on what."""
        for i, node in enumerate(block):
            if isinstance(node, ast.If):
                if not self._is_off(node.test):
                    skipped = block[i + 1 :] if isinstance(node.body[-1], ast.Continue) else ()
                    effects = {what for x in own_nodes(*node.body, *node.orelse, *skipped) for what in self._effects(x)}
                    if effects and self._shifts(node.test, STEP in effects):
                        yield node.lineno, min(effects)
                    yield from self.decisions(node.body)
                yield from self.decisions(node.orelse)
            elif hasattr(node, "body"):
                yield from self.decisions(getattr(node, "body"))
            else:
                for x in own_nodes(node):
                    inputs = [*x.args, *x.keywords] if isinstance(x, ast.Call) else [v for _, v in assignments(x)]
                    if RATE in self._effects(x) and any(self._shifts(value, False) for value in inputs):
                        yield node.lineno, RATE

    def _is_off(self, test: ast.expr) -> bool:
        """Reports whether a setting switches a branch off."""
        if isinstance(test, ast.BoolOp) and isinstance(test.op, ast.And):
            return any(map(self._is_off, test.values))
        if isinstance(test, ast.Compare) and isinstance(test.ops[0], ast.IsNot):
            return value_in(test.left, self._names) is value_in(test.comparators[0], self._names) is None
        value = value_in(test, self._names)
        return value is None or (type(value) in (bool, int, str) and not value)

    def _effects(self, node: ast.AST) -> Iterator[str]:
        if any(key_of(target) == "[lr]" and "param_groups" in self._around(target) for target, _ in assignments(node)):
            yield RATE
        if not isinstance(node, ast.Call):
            return
        function = value_in(node.func, self._names)
        if key_of(node.func) in (".step", ".step_update"):
            owner, *arguments = (value_in(x, self._names) for x in (getattr(node.func, "value"), *node.args))
            is_scheduler = "sched" in str(type(owner).__mro__).lower()
            wrapped = None if is_scheduler else attributes_of(owner).get("optimizer")  # as by Accelerate
            if any(x is self._optimizer for x in (owner, wrapped, *arguments)):
                yield STEP
            elif is_scheduler and {"optimizer", "optimizers"} & attributes_of(owner).keys():
                yield RATE
        elif type(function) is types.FunctionType and _only_sets_rates(function):
            yield RATE

    def _around(self, target: ast.expr) -> str:
        """Returns the text of a dictionary's expression. A plain variable is taken for a group, unless it is known."""
        owner = getattr(target, "value")
        known = value_in(owner, self._names)
        is_other = key_of(owner) in self._values or (type(known) is dict and "params" not in known)
        return "param_groups" if isinstance(owner, ast.Name) and not is_other else ast.unparse(self._expanded(owner))

    def _expanded(self, node: ast.expr) -> ast.expr:
        return self._values.get(key_of(node), node)

    def _shifts(self, node: ast.AST, steps: bool, seen: frozenset[str] = frozenset()) -> bool:
        """Reports whether a value depends on where the index began. `steps` says that it decides on step()."""
        if isinstance(node, ast.Name):
            is_derived = node.id in self._values and node.id not in seen
            return self._shifts(self._values[node.id], steps, seen | {node.id}) if is_derived else node.id == self._name
        if isinstance(node, ast.Compare) and steps:
            if isinstance(node.left, ast.BinOp) and isinstance(node.left.op, ast.Mod):
                return self._steps_early(node, node.left)
            if isinstance(node.ops[0], (ast.Eq, ast.NotEq, ast.GtE)) and not self._is_fixed(node):
                return False  # as in `or i + 1 == len(batches)`, which is the last batch of a step too
        if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Mod):
            period = value_in(node.right, self._names)
            if steps or type(period) is not int or not period or (self._every or period) % period == 0:
                return False
        if isinstance(node, ast.Call) and seen and not calls_in([node]) & {"min", "max", "int", "float", "interp"}:
            # A loss or a batch that has seen the index is no position.
            return any("lr" in name.lower() or "rate" in name for name in seen) and self._any_shifts(node, steps, seen)
        return self._any_shifts(node, steps, seen)

    def _any_shifts(self, node: ast.AST, steps: bool, seen: frozenset[str]) -> bool:
        return any(self._shifts(x, steps, seen) for x in ast.iter_child_nodes(node))

    def _is_fixed(self, test: ast.Compare) -> bool:
        return not keys_in(test) - {self._name}

    def _steps_early(self, test: ast.Compare, remainder: ast.BinOp) -> bool:
        """Reports whether `(i + a) % n == b` holds for another batch than the last of n."""
        period, wanted = value_in(remainder.right, self._names), value_in(test.comparators[0], self._names)
        if type(period) is not int or not period or self._name not in keys_in(remainder.left):
            return False
        last = value_in(remainder.left, {**self._names, self._name: self._start + period - 1})
        is_known = last is not UNKNOWN and type(wanted) is int and isinstance(test.ops[0], (ast.Eq, ast.NotEq))
        return is_known and last % period != wanted


def _only_sets_rates(function: types.FunctionType) -> bool:
    """Reports whether a function writes the rates of an optimizer, and does not train."""
    tree = tree_of(function.__code__) if "param_groups" in function.__code__.co_names else None
    if tree is None or "backward" in calls_in([tree]):
        return False
    return any(key_of(target) == "[lr]" for node in own_nodes(tree) for target, _ in assignments(node))
