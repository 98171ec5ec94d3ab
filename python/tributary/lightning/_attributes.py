"""Gives the job the values that the script's hooks and steps keep in attributes, such as the weight of a loss."""

import ast
import collections
import contextlib
import copy
import dis
import inspect
import operator
import textwrap
from typing import Any, Iterable

import torch

from .._base.inspection import attributes_of, operands_in
from .._loop.objects import from_text, is_plain, to_text
from ..errors import Invalid
from ._code import function_in, is_scripts, members_of

MOST_ITEMS = 1024  # of a container or a tensor. Each step encodes it, so a larger one is left out.
MOST_BYTES = 16 << 10  # of the text of one value. All of them together may have four times as much.
CONTAINERS = (list, dict, set, collections.deque, collections.defaultdict)
HARMLESS = {"print", "log", "log_dict", "debug", "info", "warning", "append", "clear"}  # calls that set nothing up
ABSENT = object()


def _is_small(x: Any) -> bool:
    if isinstance(x, torch.Tensor):
        return type(x) is torch.Tensor and x.layout == torch.strided and x.numel() <= MOST_ITEMS
    return type(x) not in CONTAINERS or len(x) <= MOST_ITEMS


def _is_value(x: Any) -> bool:
    if isinstance(x, torch.Tensor):
        return _is_small(x) and not (x.requires_grad and x.is_leaf)
    return type(x) in (*CONTAINERS, tuple) or is_plain(x) and getattr(x, "size", 0) <= MOST_ITEMS


def _copy(x: Any, depth: int = 2) -> Any:
    """Returns a value that changes in place do not reach. The items of a list stay the same objects."""
    if type(x) is torch.Tensor and _is_small(x):
        return x.detach().clone()
    copied = copy.copy(x) if type(x) in CONTAINERS or type(x).__name__ == "ndarray" else x
    if depth and type(x) in CONTAINERS and isinstance(x, dict) and _is_small(x):
        copied.update({key: _copy(item, depth - 1) for key, item in x.items()})
    return copied


def _is_same(a: Any, b: Any) -> bool:
    if a is b or type(a) is not type(b):
        return a is b
    if isinstance(a, torch.Tensor):
        return _is_small(a) and (a.dtype, a.device) == (b.dtype, b.device) and torch.equal(a, b)
    if isinstance(a, dict):
        return a.keys() == b.keys() and all(_is_same(x, b[key]) for key, x in a.items())
    if isinstance(a, (list, tuple, collections.deque)):
        return len(a) == len(b) and (all(map(operator.is_, a, b)) or all(map(_is_same, a, b)))
    return a.tobytes() == b.tobytes() if hasattr(a, "tobytes") else is_plain(a) and bool(a == b)


def changes(before: dict[str, Any], after: dict[str, Any]) -> dict[str, Any]:
    """Returns the values that lead from one result of `values` to another."""
    return {key: x for key, x in after.items() if not _is_same(before.get(key, ABSENT), x)}


def _read_before_written(f: Any) -> set[str]:
    first: dict[str, str] = {}
    for x in dis.get_instructions(f):
        if x.opname in ("LOAD_ATTR", "STORE_ATTR"):
            first.setdefault(x.argval, x.opname)
    return {name for name in operands_in(f.__code__, "STORE_ATTR") if first.get(name) == "LOAD_ATTR"}


def _may_set_up(f: Any) -> bool:
    """Reports whether a function makes a call for its effect, or keeps the result of one in an attribute."""
    with contextlib.suppress(OSError, TypeError, SyntaxError):
        nodes = ast.walk(ast.parse(textwrap.dedent(inspect.getsource(f))))
        kept = (
            x for x in nodes if type(x) is ast.Expr or type(x) is ast.Assign and type(x.targets[0]) is ast.Attribute
        )
        called = (x.value.func for x in kept if isinstance(x.value, ast.Call))
        return any(getattr(x, "attr", getattr(x, "id", "")) not in HARMLESS for x in called)
    return True


class Attributes:
    """The plain values in the module, in its parts, and in callbacks without a `state_dict`.

    A flag is left out if it guards a setup, as in `if not self.done: watch(self); self.done = True`, because a
    restarted process has to make that again.
    """

    def __init__(self, of_all_callbacks: bool = False) -> None:
        """`of_all_callbacks` includes those with a `state_dict`, except for their containers."""
        self._of_all = of_all_callbacks
        self.places: dict[str, tuple[Any, str]] = {}
        self._first: dict[str, Any] = {}
        self._guards: set[str] = set()
        self._flat: set[int] = set()  # the ids of owners whose containers are left out
        self._left_out: set[str] = set()
        self._carried: dict[str, tuple[tuple, int]] = {}  # a mark of each value, and its changes in a row

    def begin(self, module: Any, callbacks: list) -> None:
        """Is called after `on_train_start`. Values that stay as they are then belong to this process."""
        members = (x for owner in (module, *callbacks) for name, x in members_of(owner) if name != "__init__")
        functions = [f for f in map(function_in, members) if f]
        assigned = {name for f in functions for name in operands_in(f.__code__, "STORE_ATTR")} - {"training"}
        used = {name for f in functions for name in operands_in(f.__code__, "LOAD_ATTR")} - {*vars(torch.nn.Module())}
        carried = {f: _read_before_written(f) for f in functions}
        self._guards = {name for f, names in carried.items() if names and _may_set_up(f) for name in names}
        own = [c for c in callbacks if is_scripts(type(c)) and (self._of_all or not _has_state_dict(c))]
        own = [c for c in own if not hasattr(c, "monitor") or not _has_state_dict(c)]
        self._flat = {id(c) for c in own if _has_state_dict(c)}
        self.places = {}
        for label, owner in {"self": module, **{f"{type(c).__name__} {i}": c for i, c in enumerate(own)}}.items():
            found = attributes_of(owner).items()
            mutable = {name for name, x in found if type(x) in (*CONTAINERS, torch.Tensor) and _is_small(x)}
            self.places.update({f"{label}.{name}": (owner, name) for name in assigned | used & mutable})
        for label, part in module.named_modules(prefix="self"):
            self.places.update({f"{label}.{name}": (part, name) for name in assigned & vars(part).keys()})
        names = set().union(*carried.values())
        self._carried = {key: ((None,), 0) for key, (_, name) in self.places.items() if name in names}
        self._carried = {key: x for key, x in self._carried.items() if id(self.places[key][0]) not in self._flat}
        self._first = self.values()

    def _get(self, key: str) -> Any:
        owner, name = self.places[key]
        x = attributes_of(owner).get(name, ABSENT)
        return getattr(type(owner), name, ABSENT) if x is ABSENT else x

    def _counts(self, key: str, x: Any) -> bool:
        owner, name = self.places[key]
        is_guard = type(x) is bool and name in self._guards
        return _is_value(x) and not is_guard and not (id(owner) in self._flat and type(x) in CONTAINERS)

    def values(self, keys: Iterable[str] | None = None) -> dict[str, Any]:
        """Returns copies of the present values."""
        found = ((key, self._get(key)) for key in (self.places if keys is None else keys))
        return {key: _copy(x) for key, x in found if x is not ABSENT and self._counts(key, x)}

    def assign(self, values: dict[str, Any]) -> None:
        """Sets some values. A container changes in place, since the script may share it, and an object stays."""
        for key in values.keys() & self.places.keys():
            owner, name = self.places[key]
            old, new = self._get(key), _copy(values[key])
            if old is not ABSENT and not self._counts(key, old) or _is_same(old, new):
                continue
            if type(old) is type(new) and type(new) in CONTAINERS:
                old.clear()
                (old.update if isinstance(new, (dict, set)) else old.extend)(new)
            else:
                attributes_of(owner)[name] = new

    def state_dict(self) -> dict[str, str]:
        """Returns the texts of the values that have changed. That of a value which cannot travel is ""."""
        texts = dict.fromkeys(self._left_out, "")
        room = 4 * MOST_BYTES
        for key, x in sorted(changes(self._first, self.values(self.places.keys() - self._left_out)).items()):
            texts[key] = ""
            with contextlib.suppress(Invalid, RecursionError, TypeError):
                texts[key] = to_text(x, key) if _is_small(x) else ""
            if not texts[key] or len(texts[key]) > max(64, min(room, MOST_BYTES)):
                self._left_out.add(key)
                texts[key] = ""
            room -= len(texts[key])
        return texts

    def load(self, texts: dict[str, str], device: torch.device, keys: set[str] | None = None) -> None:
        """Returns to a result of `state_dict`, or only does so for some keys."""
        values = {key: x for key, x in self._first.items() if key not in texts}
        values.update({key: from_text(text, device) for key, text in texts.items() if text})
        self.assign({key: x for key, x in values.items() if keys is None or key in keys})

    def large_and_carried(self) -> str:
        """Is called after each step. Returns a large tensor that steps keep computing from its last value, or ""."""
        for key, (mark, count) in self._carried.items():
            x = self._get(key)
            if type(x) is torch.Tensor and not _is_small(x) and not x.is_inference():
                now = x.shape, x.data_ptr(), x._version  # One that grows only collects the batches.
                self._carried[key] = now, (count + 1) * (mark[0] == x.shape and mark != now)
                if self._carried[key][1] == 3:
                    return key
        return ""


def _has_state_dict(callback: Any) -> bool:
    return sum("state_dict" in vars(cls) for cls in type(callback).__mro__) > 1
