"""Finds the code of the training loop that is beginning, and the places of the numbers that this code can reach."""

import ast
import collections
import inspect
import linecache
import types
from typing import Any, Collection, Iterator, NamedTuple

import torch

from .._base.frames import locals_of
from .._base.inspection import attributes_of, words_in
from .._base.reach import CALLABLES, Reach, Variable, value_of
from .._base.syntax import (
    FUNCTIONS,
    UNKNOWN,
    Loop,
    assignments,
    calls_in,
    key_of,
    keys_in,
    loop_at,
    loops_around,
    own_nodes,
    tree_of,
)
from .calling_code import user_frames
from .carried import Carried, Role
from .places import Attribute, Entry, Frames, Local, Place, is_number

MOST_ITEMS = 64  # A longer list or dictionary is data.
MOST_OBJECTS = 5000
_DICTIONARIES = (dict, collections.defaultdict, collections.OrderedDict, collections.Counter)
_PARTIAL = {"islice", "zip", "range"}  # A loop over these may take only some of the batches.


class Found(NamedTuple):
    """A number that the loop can reach."""

    label: str  # its path from a variable, which is the same in all processes
    key: str  # its name in the source; see `syntax.key_of`
    place: Place


class LoopSearch:
    """Follows the names that the loop uses from its frames, through the script's functions and objects.

    It leaves out optimizers, schedulers and data, whose state the job keeps in other ways, and a module's `forward`,
    which may count the calls of its process.

    Attributes:
        carried: The code of the loop.
        numbers: The numbers that exist now.
        passed: The counters and scores of functions that the loop will call with an epoch's batches.
        unset: The variables of the loop that have no value yet, by name.
        stored: The last names of the objects that are left out.
        optimizers: The optimizers that the loop uses.
        has_plateau: Whether it uses a `ReduceLROnPlateau`.
        loop: The loop, if it has been found.
        has_source: Whether the source of the calling code could be read.
    """

    def __init__(self, frames: Frames, taken: Collection[int], wanted: Collection[str]) -> None:
        """`taken` has the ids of objects to leave out. `wanted` has labels to look for, even if no code has them."""
        self.carried = Carried()
        self.passed: list[Found] = []
        self.has_plateau = False
        self.loop: Loop | None = None
        self._frames = frames
        self._taken = taken
        self._reach = Reach()
        stack = list(user_frames(self._reach))
        self.has_source = not stack or bool(linecache.getlines(stack[0].f_code.co_filename))
        self._read = {frame.f_code for frame in stack}
        self._stack = self._add_loops(stack) if not wanted else stack
        for label in wanted:
            self.carried.words.update(label.split("."), *(words_in(frame.f_code) for frame in stack))
        while True:  # A function that is found has further names, which lead to further objects.
            known = len(self._read), len(self.carried.words)
            self._search()
            if known == (len(self._read), len(self.carried.words)):
                break
        self._stack = []

    def _add_loops(self, stack: list[types.FrameType]) -> list[types.FrameType]:
        """Reads the loop that takes the batches, and returns the frames up to that of the loop."""
        for i, frame in enumerate(stack):
            tree = tree_of(frame.f_code)
            if tree is None or frame.f_code.co_flags & inspect.CO_GENERATOR:
                continue
            self.loop = _training_loop(tree, frame.f_lineno)
            if self.loop is not None:
                self.carried.add_loop(self.loop, frame.f_code.co_filename)
                later = (x for x in own_nodes(tree) if getattr(x, "lineno", 0) > (self.loop.end_lineno or 0))
                self.carried.add_later(later)
                return stack[i : i + 1]
        return []

    def _search(self) -> None:
        self.numbers: dict[str, Found] = {}
        self.unset: dict[str, Found] = {}
        self.optimizers: list[object] = []
        self.stored: set[str] = set()
        self._queue: list[tuple[str, Any]] = []
        self._seen: set[Any] = set(self._taken)
        for frame in self._stack:
            code = frame.f_code
            own = {*code.co_varnames, *code.co_cellvars, *code.co_freevars} if locals_of(frame) else set()
            for name in sorted(self.carried.words & own):
                self._note(name, name, Local(self._frames, code, name))
            for name in sorted(self.carried.words.intersection(frame.f_globals) - own):
                self._seen.add((id(frame.f_globals), name))
                self._note(name, name, Entry(frame.f_globals, name))
            for name in filter(str.isidentifier, self.carried.read_later):
                place = Local(self._frames, code, name) if name in own else Entry(frame.f_globals, name)
                if place.read() is UNKNOWN:
                    self.unset[name] = Found(name, name, place)
        for label, x in self._queue:
            if id(x) in self._taken:
                self.stored.add(label.rpartition(".")[2])
            if id(x) not in self._seen and len(self._seen) < MOST_OBJECTS:
                self._seen.add(id(x))
                self._open(label, x)
        self._queue = []

    def _note(self, label: str, key: str, place: Place, may_keep: bool = True) -> None:
        value = place.read()
        if not is_number(value):
            self._queue.append((label, value))
        elif may_keep and id(value) not in self._taken:
            self.numbers.setdefault(label, Found(label, key, place))

    def _open(self, label: str, x: Any) -> None:
        kind = type(x)
        if kind is types.FunctionType:
            self._open_function(x)
        elif issubclass(kind, CALLABLES):
            self._queue += [(label, inner) for inner in self._code_in(x)]
        elif issubclass(kind, torch.optim.Optimizer) or "param_groups" in attributes_of(x):
            self.optimizers.append(x)
        elif issubclass(kind, torch.optim.lr_scheduler.ReduceLROnPlateau):
            self.has_plateau = True
        elif kind in (list, tuple) and len(x) <= MOST_ITEMS:
            self._queue += [(f"{label}.{i}", item) for i, item in enumerate(x)]
        elif kind in _DICTIONARIES and len(x) <= MOST_ITEMS and "params" not in x:
            for name in sorted(name for name in x if type(name) is str):
                self._note(f"{label}.{name}", f"[{name}]", Entry(x, name))
        elif kind is types.ModuleType:
            for name in sorted(self.carried.words.intersection(vars(x))) if self._reach.is_users(x.__name__) else ():
                self._note(f"{label}.{name}", f".{name}", Entry(vars(x), name))
        elif not _is_kept_otherwise(kind):
            self._open_object(label, x)

    def _code_in(self, x: Any) -> Iterator[Any]:
        """Yields what a class, a method or a partial function leads to. Of a class, the loop must name the method."""
        is_class = issubclass(type(x), type)
        for name, inner in self._reach.of(x).items():
            if not is_class or (name in self.carried.words and name != "forward" and name[:2] != "__"):
                yield value_of(inner)
            elif name in ("__bases__", "__call__", "__enter__", "__exit__"):
                yield inner

    def _open_function(self, function: types.FunctionType) -> None:
        code = function.__code__
        if code not in self._read and self._reach.is_users(function.__globals__.get("__name__")):
            self._read.add(code)
            self.carried.words |= words_in(code)
            if isinstance(tree := tree_of(code), FUNCTIONS):
                self.carried.add_function(tree, code.co_filename)
                for name in _passed_to(tree):
                    self.passed.append(Found(f"{code.co_name}.{name}", name, Local(self._frames, code, name)))
        for name, inner in self._reach.of(function).items():
            if not issubclass(type(inner), Variable):
                self._queue.append((name, inner))
            elif inner.place not in self._seen:
                self._seen.add(inner.place)
                is_other = name in self.numbers and name not in code.co_freevars
                key = name if "." not in name else f".{name.rpartition('.')[2]}"
                self._note(f"{code.co_name}.{name}" if is_other else name, key, inner)

    def _open_object(self, label: str, x: Any) -> None:
        is_users = self._reach.is_users(type(x).__module__)
        attributes = attributes_of(x)
        children = attributes.get("_modules", {}) if issubclass(type(x), torch.nn.Module) else {}
        defaults = {name: value for kind in reversed(type(x).__mro__) for name, value in vars(kind).items()}
        for name in sorted(self.carried.words.intersection([*attributes, *children, *(defaults if is_users else ())])):
            owners = self.carried.owners(f".{name}")
            is_named = not owners or label.rpartition(".")[2] in owners
            if name in children:
                self._queue.append((f"{label}.{name}", children[name]))
            elif name in attributes or type(defaults[name]) is types.MemberDescriptorType:
                self._note(f"{label}.{name}", f".{name}", Attribute(x, name), is_users or is_named)
            elif is_number(defaults[name]) and (is_named or "self" in owners):
                self._note(f"{label}.{name}", f".{name}", Attribute(x, name))
        self._queue.append((label, type(x)))


def _training_loop(tree: ast.AST, line: int) -> Loop | None:
    """Returns the loop for which a line asks for a batch. With next(), it may do so before that loop."""
    loop = loop_at(tree, line)
    if loop is not None and not calls_in([loop.iter]) & _PARTIAL:
        return loop
    around = loops_around(tree, line)
    later = (x for x in own_nodes(tree) if isinstance(x, ast.While) and x.lineno > line)
    return next(iter([*(x for x in around if isinstance(x, ast.While)), *around, *later]), None)


def _is_kept_otherwise(kind: type) -> bool:
    """Reports whether the objects of a class are data, torch's schedulers, or this package's."""
    if issubclass(kind, torch.nn.Module):
        return False
    packages = {str(base.__module__) for base in kind.__mro__}
    is_data = any(name in vars(base) for base in kind.__mro__ for name in ("__iter__", "__next__", "__getitem__"))
    return is_data or "torch.optim.lr_scheduler" in packages or any(x.startswith("tributary.") for x in packages)


def _passed_to(function: Any) -> Iterator[str]:
    """Yields the numbers that a function carries through its loop over an argument, and does not begin anew."""
    arguments = {x.arg for x in ast.walk(function.args) if isinstance(x, ast.arg)}
    loop: ast.For | None = None
    for x in own_nodes(function):
        if isinstance(x, ast.For) and loop is None and keys_in(x.iter) & arguments:
            loop = x if calls_in([x]) & {"step", "backward", *arguments} else None
    if loop is None:
        return
    carried = Carried()
    carried.add_loop(loop, "")
    before = (pair for x in own_nodes(function) if getattr(x, "lineno", 0) < loop.lineno for pair in assignments(x))
    derived = {key_of(x) for x, value in before if isinstance(value, (ast.BinOp, ast.Name)) and keys_in(value)}
    for key, role in sorted(carried.roles().items()):
        if key in arguments or (key in derived and key.isidentifier() and role is Role.COUNTER):
            yield key
