"""Lets `clip_grad_norm_` and `clip_grad_value_` in a loop clip the mean of the ranks' gradients, as they do under DDP.

A call leaves the rank's gradient as it is, and its bound travels with the push. So it does not matter which process
computes a rank, or how often. The bounds of a step's lowest rank count. `clip_grad_norm_` returns the norm of the
rank's own gradient, because the mean does not exist yet.
"""

import contextlib
import functools
import inspect
import math
import threading
import types
import weakref
from typing import Any, Callable, Iterable, Iterator, Sequence

import torch

from .._base.imports import after_import
from .._base.inspection import words_in
from .._base.threads import listed
from .description import JobDescription
from .member import Member
from .overlap import Overlap
from .tensors import ModelTensors

FINDING = "rank-clipping"
NORM = "clip_norm"
VALUE = "clip_value"

# A call in a form for JSON: `name`, `value`, the `order` of a norm, and the indexes of its `tensors`, or None for all.
Call = dict[str, Any]

_open: "weakref.WeakSet[Clipping]" = weakref.WeakSet()
_thread = threading.local()


def may_clip(codes: Iterable[types.CodeType]) -> bool:
    """Reports whether the script's code has a call that clips. The servers must know from a job's start of bounds."""
    return any("clip_grad" in word for code in codes for word in words_in(code))


@contextlib.contextmanager
def on_the_mean() -> Iterator[None]:
    """Lets torch clip within the block, where the parameters have the mean gradient."""
    _thread.has_mean = True
    try:
        yield
    finally:
        _thread.has_mean = False


def repeat(calls: Iterable[Call], tensors: Sequence[torch.Tensor]) -> float | None:
    """Makes the calls on the job's tensors within `on_the_mean`. Returns the first norm over all of them, if any."""
    norms = []
    for call in calls:
        chosen = tensors if call["tensors"] is None else [tensors[i] for i in call["tensors"]]
        chosen = [p for p in chosen if p.grad is not None]
        if chosen and call["name"] == VALUE:
            torch.nn.utils.clip_grad_value_(chosen, call["value"])
        elif chosen:
            norm = torch.nn.utils.clip_grad_norm_(chosen, call["value"], float(call["order"]))
            norms += [float(norm)] if call["tensors"] is None else []
    return norms[0] if norms else None


class Clipping:
    """Collects the calls that concern a job's parameters in the unit that is due."""

    def __init__(self, member: Member, description: JobDescription, tensors: ModelTensors, overlap: Overlap) -> None:
        self._member = member
        self._overlap = overlap
        self._tensors = tensors
        self._has_tables = bool(description.tables.modules)
        self._anchors = description.tables.anchors
        self._ids = set(map(id, (*tensors.parameters, *self._anchors)))
        self._calls: list[Call] = []
        self._turn = -1  # that of the calls
        self._stamps: list[tuple[int, int]] = []  # of the gradients at the last call
        has_mean = member.ranks > 1 and description.options["settings"].get("staleness", 0) >= 0
        if has_mean and member.kind.runs_backward and not member.refuse.allows(FINDING):
            _intercept()
            _open.add(self)

    @property
    def calls(self) -> list[Call]:
        """The calls of the unit that is due."""
        return self._calls if self._turn == self._member.due.turn else []

    def defer(self, given: Sequence[torch.Tensor], name: str, bound: float, order: float) -> bool:
        """Notes a call, and reports whether it concerns this job."""
        ids = set(map(id, given))
        if self._ids.isdisjoint(ids):  # Torch crashes if one thread reads a gradient while another clears it.
            return False
        own = {id(p) for p in (*self._tensors.parameters, *self._anchors) if p.grad is not None}
        if not self._member.trains or own.isdisjoint(ids) or self._overlap.begun:  # `Overlap` reports the change.
            return False
        self.check_unchanged()
        indexes = [i for i, p in enumerate(self._tensors.all) if id(p) in ids and self._tensors.trained[i]]
        is_whole = len(indexes) == len(self._tensors.parameters) or own <= ids and not self._member.is_external
        call = {"name": name, "value": bound, "order": str(order), "tensors": None if is_whole else indexes}
        if why := self._why_not(call, any(p.grad is not None and id(p) not in own for p in given)):
            self._refuse(why)
        self._calls, self._turn, self._stamps = [*self.calls, call], self._member.due.turn, self._stamp()
        return True

    def _why_not(self, call: Call, has_others: bool) -> str:
        """Says what keeps the job from making a call on the mean, and what to do, or returns ""."""
        member = self._member
        if has_others:
            return "it also gets gradients that the job does not train: pass it only the optimizer's parameters"
        if member.is_external:
            return ""
        if self._has_tables or member.needs_closure:
            has = "embedding tables, whose rows it cannot clip" if self._has_tables else member.rule
            return f"the job has {has}: pass clip= instead"
        follows_norm = call["name"] == VALUE and any(earlier["name"] == NORM for earlier in self.calls)
        if call["tensors"] is not None or float(call["order"]) != 2 or follows_norm:
            return (
                "the servers bound only all values and then their 2-norm: "
                'start a new job with wrap(…, rule="external"), or give parameter groups a clip of their own'
            )
        if not member.takes_bounds:
            return f"the job was made without clipping: also pass clip={call['value']:g} to wrap()"
        return ""

    def _refuse(self, why: str) -> None:
        text = f"job {self._member.job!r}: the loop would clip each rank's gradient and not their mean, because {why}"
        self._member.refuse(FINDING, text)

    def _stamp(self) -> list[tuple[int, int]]:
        return [(id(p.grad), p.grad._version) for p in self._tensors.parameters if p.grad is not None]

    def check_unchanged(self) -> None:
        """Refuses gradients that have changed since a call, because the job clips only their final mean."""
        if self.calls and self._stamps != self._stamp():
            self._refuse("the gradients change after that: clip just before step(), and after a scaler's unscale_()")

    def overrides(self) -> list[dict]:
        """Returns the calls as the overrides of a push. An optimizer in the workers gets them as they are."""
        if self._member.is_external:
            return self.calls
        bounds = {name: [call["value"] for call in self.calls if call["name"] == name] for name in (VALUE, NORM)}
        return [{"group": 0, "name": name, "value": min(values)} for name, values in bounds.items() if values]


def _is_deferred(given: Sequence[torch.Tensor], name: str, bound: float, order: float = 2.0) -> bool:
    if getattr(_thread, "has_mean", False) or not 0 <= bound < math.inf:
        return False
    return any(clipping.defer(given, name, bound, order) for clipping in listed(_open))


def _as_list(parameters: Any) -> list[torch.Tensor]:
    return [parameters] if isinstance(parameters, torch.Tensor) else list(parameters)


def _clip_norm(own: Callable, parameters: Any, max_norm: Any, norm_type: Any = 2.0, *args: Any, **options: Any) -> Any:
    given = _as_list(parameters)
    if not _is_deferred(given, NORM, float(max_norm), float(norm_type)):
        return own(given, max_norm, norm_type, *args, **options)
    gradients = [p.grad.detach() for p in given if p.grad is not None]
    return torch.nn.utils.get_total_norm(gradients, float(norm_type), *args, **options)


def _clip_value(own: Callable, parameters: Any, clip_value: Any, *args: Any, **options: Any) -> None:
    given = _as_list(parameters)
    if not _is_deferred(given, VALUE, float(clip_value)):
        own(given, clip_value, *args, **options)


def _intercept_accelerate(module: types.ModuleType) -> None:
    """`Accelerator.clip_grad_norm_` scales the gradients without torch's function. An infinite bound only measures."""
    own = getattr(module.Accelerator, "_clip_grad_norm_dtensor_aware", None)
    if own is None:  # If it still has a way of its own, `GradientCheck` refuses that.
        return

    @functools.wraps(own)
    def clip(self: Any, parameters: Any, max_norm: Any, norm_type: Any = 2.0, **options: Any) -> Any:
        is_deferred = _is_deferred(parameters, NORM, float(max_norm), float(norm_type))
        return own(self, parameters, math.inf if is_deferred else max_norm, norm_type, **options)

    module.Accelerator._clip_grad_norm_dtensor_aware = clip


def _forward(*args: Any, _tributary_target: Callable, **options: Any) -> Any:
    return _tributary_target(*args, **options)


@functools.cache
def _intercept() -> None:
    """Replaces the code of torch's functions, because scripts and frameworks may have imported them by name."""
    after_import("accelerate.accelerator", _intercept_accelerate)
    utils = torch.nn.utils
    replacements: list[tuple[Any, Callable]] = [
        (utils.clip_grad_norm_, _clip_norm),
        (utils.clip_grad_value_, _clip_value),
    ]
    for function, replacement in replacements:
        f = inspect.unwrap(function)
        if not isinstance(f, types.FunctionType) or f.__closure__:  # `GradientCheck` then refuses the calls.
            continue
        own = types.FunctionType(f.__code__, f.__globals__, f.__name__, f.__defaults__)
        own.__kwdefaults__ = f.__kwdefaults__
        setattr(f, "__signature__", inspect.signature(f))
        f.__kwdefaults__ = {"_tributary_target": functools.partial(replacement, own)}
        f.__code__ = _forward.__code__
        f.__defaults__ = None
