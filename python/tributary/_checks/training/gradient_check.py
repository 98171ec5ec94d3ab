"""Refuses a loop that changes gradients between backward() and step(), where DDP would change their mean.

It watches a process's first 8 iterations, or all if the script's code looks as if it changes gradients. A mask, a fixed
factor and a GradScaler's change are accepted. A group without FSDP may average its gradients there, so it only warns.
"""

import contextlib
import functools
import math
import weakref
from typing import Callable, NamedTuple

import torch

from ..._base.guard import guarded
from ..._loop.description import JobDescription
from ..._loop.member import Member
from ..._loop.scaling import calling_scaler, writes_of_unscaling
from ..._loop.unused import register_hook
from ..._core.model import Named, is_sharded
from .check import Check
from .gradient_edits import Edits, Summary

FINDING = "gradient-edit"
UNITS = 8  # A process checks this many of its first units.


class _Stamp(NamedTuple):
    """Identifies a gradient and the writes to it that torch has counted."""

    identity: int
    version: int


class GradientCheck(Check):
    """Compares the gradients in step() with those at the end of the last backward pass.

    Versions show a clip that has had no effect yet. Norms show writes through `.data`, which torch does not count.
    """

    def __init__(self, member: Member, description: JobDescription, parameters: Named) -> None:
        self._member = member
        has_mean = member.ranks > 1 and description.options["settings"].get("staleness", 0) >= 0
        is_allowed = member.refuse.allows("rank-clipping") or member.refuse.allows(FINDING)
        self._parameters = parameters if has_mean and member.kind.runs_backward and not is_allowed else {}
        self._units_left = math.inf if description.changes.gradients else UNITS
        self._edits: dict[str, Edits] = {}
        self._reached: dict[str, _Stamp | None] = {}  # the gradients as the running backward pass found them
        self._left: dict[str, tuple[_Stamp | None, Summary]] = {}  # the gradients after the last pass
        self._hooks = [
            register_hook(p, functools.partial(_hook, weakref.ref(self), name)) for name, p in self._parameters.items()
        ]

    @guarded
    def reached(self, name: str) -> None:
        """Takes note that a backward pass has reached a parameter."""
        if not self._reached:  # Queueing twice puts the call after those in which DDP and FSDP finish the gradients.
            _after_backward(lambda: _after_backward(self._remember))
        p = self._parameters[name]
        self._reached.setdefault(name, None if is_sharded(p) else _stamp(p.grad))

    @guarded
    def _remember(self) -> None:
        # torch.autograd.grad() calls the hooks too, but leaves no gradients.
        written = [name for name, before in self._reached.items() if _stamp(self._parameters[name].grad) != before]
        self._reached.clear()
        for name in dict.fromkeys([*self._left, *written] if written else []):
            grad = self._parameters[name].grad
            if grad is not None:
                self._left[name] = _stamp(grad), Summary.of(grad)

    def computed(self, follows: bool) -> None:
        if not self._hooks:
            return
        changed = self._find_changed()
        self._units_left -= 1
        self._reached.clear()
        self._left.clear()
        if changed or not self._units_left:
            self.close()
        if changed:
            member = self._member
            text = (
                f"job {member.job!r}: the loop changes the gradient of {changed} after backward(), which acts on each "
                "rank's gradient and not on their mean as under DDP: use a step pre-hook, or add a penalty to the "
                "loss; if a wrapper of the optimizer does that, such as LARC, pass the wrapper to wrap()"
            )
            if member.site.size == 1 or member.site.sharded:
                member.refuse(FINDING, text)
            member.warn.about(FINDING, "%s", text)

    def _find_changed(self) -> str | None:
        """Returns the name of a gradient whose change does not commute with the mean."""
        grads = {name: grad for name in self._left if (grad := self._parameters[name].grad) is not None}
        if not grads:
            return None
        device = next(iter(grads.values())).device
        scaler = calling_scaler()
        scale = scaler.get_scale() if scaler else 1.0
        writes = writes_of_unscaling(device) if scaler else 0
        summaries = {name: Summary.of(grad) for name, grad in grads.items()}
        pairs = [torch.stack([self._left[name][1].norm, now.norm]).to(device) for name, now in summaries.items()]
        for (name, grad), (before, now) in zip(grads.items(), torch.stack(pairs).tolist()):
            stamp, summary = self._left[name]
            same = any(math.isclose(now, before / factor, rel_tol=1e-4, abs_tol=1e-15) for factor in (1, scale))
            is_written = stamp not in (_stamp(grad), _stamp(grad, earlier=writes))
            if is_written or not same or name in self._edits:
                if not self._edits.setdefault(name, Edits()).commutes(summary, summaries[name], scale):
                    return name
        return None

    def close(self) -> None:
        """Removes the hooks, which ends the checks."""
        while self._hooks:
            self._hooks.pop().remove()


def _stamp(grad: torch.Tensor | None, earlier: int = 0) -> _Stamp | None:
    """Returns the stamp that a gradient had a number of writes ago."""
    return None if grad is None else _Stamp(id(grad), grad._version - earlier)


def _after_backward(callback: Callable[[], None]) -> None:
    with contextlib.suppress(RuntimeError):  # FSDP can call hooks outside of a backward pass.
        torch.autograd.Variable._execution_engine.queue_callback(callback)


def _hook(check: "weakref.ref[GradientCheck]", name: str, grad: torch.Tensor) -> None:
    alive = check()
    if alive is not None:
        alive.reached(name)
