"""Refuses a process group whose members have different gradients, because the job gets only those of the first."""

from ..._base.guard import guarded
from ..._loop.member import Member
from ..._loop.tensors import ModelTensors
from ..samples import Outline, outline_of, outlines_differ
from .check import Push, UnguardedCheck

UNITS = 4  # A group compares this many of its first units that have gradients.


class GroupGradients(UnguardedCheck):
    """Compares samples of the gradients in step(). Under DDP they are equal by then."""

    def __init__(self, member: Member, tensors: ModelTensors) -> None:
        self._member = member
        self._tensors = tensors
        self._left = UNITS if member.site.size > 1 and not member.site.sharded and member.kind.runs_backward else 0

    def before_push(self, push: Push) -> None:
        site = self._member.site
        if not self._left or site.any(push.null):
            return
        self._left -= 1
        outlines = site.all(guarded(outline_of)(p.grad for p in self._tensors.parameters if p.grad is not None))
        if None not in outlines:
            self._compare(*outlines)

    @guarded
    def _compare(self, first: Outline, *others: Outline) -> None:
        if any(outlines_differ(first, other) for other in others):
            self._member.refuse(
                "group-gradients",
                f"job {self._member.job!r}: the {self._member.site.size} processes of the group have different "
                "gradients in step(), and the job would train only with those of the first, even if the optimizer "
                "averages them: keep the model in DistributedDataParallel, or average the gradients before step()",
            )
