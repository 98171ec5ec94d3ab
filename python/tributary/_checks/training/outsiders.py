"""Refuses a torch optimizer that trains parameters beside a job, so that each process has a copy of its own.

In a job of several ranks, that happens once such an optimizer has stepped the same parameters in three of the job's
steps. It does not concern optimizers that the loop creates for each batch, those of other jobs, clients and DiLoCo, or
a compiled step(). Parameters with the shapes of the job's may be a baseline for comparison, and only get a warning.
"""

import functools
import sys
import threading
import types
import weakref
from typing import Any, Sequence

import torch

from ..._base.guard import guarded
from ..._loop.member import Member
from .check import Check

FINDING = "outside-optimizer"
STEPS = 3  # of the job. An optimizer that is made for one batch can step both before and after step(), and so sees two.
# These modules step DiLoCo's inner optimizers, federated clients' optimizers, and the rule `external`'s optimizer.
# Those that only call the script's closure are not among them.
_OWNERS = ("tributary._loop.inner.", "tributary._federated.", "tributary._wrap.local_optimizers.")


class _Threads(threading.local):
    def __init__(self) -> None:
        self.jobs: weakref.WeakSet[Outsiders] = weakref.WeakSet()


_thread = _Threads()


class _Record:
    """In which steps of a job an optimizer has changed one parameter."""

    def __init__(self, parameter: torch.Tensor) -> None:
        self.parameter = weakref.ref(parameter)
        self.steps: set[int] = set()


class Outsiders(Check):
    """Watches the other optimizers of the thread that trains a job. Torch 1 has no hooks for that.

    Attributes:
        watches: Whether a finding may still come.
    """

    def __init__(self, member: Member, tensors: Sequence[torch.Tensor]) -> None:
        """`tensors` are those that the job keeps equal in all processes. The caller keeps them alive."""
        self._member = member
        self._tensors = {id(t) for t in tensors}
        self._trained_shapes = sorted(t.shape for t in tensors if t.requires_grad)
        self._records: weakref.WeakKeyDictionary[torch.optim.Optimizer, _Record] = weakref.WeakKeyDictionary()
        self.watches = member.ranks > 1 and member.session is not None and not member.refuse.allows(FINDING)
        _thread.jobs.add(self)
        if self.watches:
            _install_hook()

    @property
    def trains(self) -> bool:
        """Whether the job is still running, and this process has not left it."""
        return self._member.trains

    def has(self, tensor: torch.Tensor) -> bool:
        """Reports whether the job keeps a tensor."""
        return id(tensor) in self._tensors

    def note_step(self, optimizer: torch.optim.Optimizer, changed: list[torch.Tensor]) -> None:
        """Takes note that an optimizer has changed parameters which no job has."""
        record = self._records.get(optimizer)
        if record is None or not any(p is record.parameter() for p in changed):
            record = self._records[optimizer] = _Record(changed[0])
        record.steps.add(self._member.due.step)
        if len(record.steps) < STEPS:
            return
        member = self._member
        call, more = ("wrap", ", and step only the result") if member.kind.checks_changes else ("DiLoCo", "")
        text = (
            f"job {member.job!r}: {type(optimizer).__name__} trains parameters outside of the job, so each process "
            "trains a private copy from its own batches, and a restart loses it: pass both optimizers, as in "
            f"tributary.{call}(torch.nn.ModuleList([model, other]), [first, second]){more}"
        )
        shapes = [p.shape for group in optimizer.param_groups for p in group["params"] if p.requires_grad]
        if sorted(shapes) != self._trained_shapes:
            member.refuse(FINDING, text)
        member.warn.about(FINDING, "%s", text)


@functools.cache
def _install_hook() -> None:
    """Adds the hook for good, since another thread may be iterating over the hooks when a job ends.

    A hook before the step would switch `Overlap` off.
    """
    register = getattr(sys.modules["torch.optim.optimizer"], "register_optimizer_step_post_hook", None)
    if register is not None:
        register(_after_step)


def _after_step(optimizer: torch.optim.Optimizer, *_: Any) -> None:
    # A compiled step() has to stay one graph.
    if torch.compiler.is_compiling() or type(optimizer).__module__.startswith("tributary."):
        return
    _note_step(optimizer)


@guarded
def _note_step(optimizer: torch.optim.Optimizer) -> None:
    jobs = [job for job in _thread.jobs if job.trains]
    watching = [job for job in jobs if job.watches]
    if not watching or _is_ours(sys._getframe()):
        return
    moved = (p for group in optimizer.param_groups if not _has_no_rate(group) for p in group["params"])
    changed = [p for p in moved if p.grad is not None and not any(job.has(p) for job in jobs)]
    if changed and type(optimizer).__hash__ is not None:
        for job in watching:  # Some may be open without making steps.
            job.note_step(optimizer, changed)


def _has_no_rate(group: dict) -> bool:
    rate = group.get("lr")
    return isinstance(rate, (int, float)) and rate == 0  # Reading a tensor would wait for its device.


def _is_ours(frame: types.FrameType | None) -> bool:
    """Reports whether this package has called the step() that runs in a frame."""
    while frame is not None:
        if f"{frame.f_globals.get('__name__')}.".startswith(_OWNERS):
            return True
        frame = frame.f_back
    return False
