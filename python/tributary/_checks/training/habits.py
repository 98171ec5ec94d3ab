"""Finds things that a loop does which work with a torch optimizer, but not in a job."""

import sys

import torch

from ..._base.exits import has_failed
from ..._loop.description import JobDescription
from ..._loop.member import Member
from ..._loop.rates import Rates
from ..._loop.tensors import ModelTensors
from ..._core.seeds import Draws, generators
from .check import Check, UnguardedCheck


class EvaluatedWeights(UnguardedCheck):
    """Refuses a step() while the model has the weights that `Optimizer.eval` put there."""

    def __init__(self, member: Member, tensors: ModelTensors) -> None:
        self._member = member
        self._tensors = tensors

    def computed(self, follows: bool) -> None:
        if self._tensors.evaluated and not self._tensors.match_work():
            self._member.refuse(
                "evaluated-weights",
                f"job {self._member.job!r}: step() after opt.eval() would push a gradient at the evaluated weights, "
                "not at the trained ones: call opt.train() before the forward pass",
            )


class Habits(Check):
    """Looks at the loop in each step(), and when the script leaves it."""

    def __init__(self, member: Member, tensors: ModelTensors, rates: Rates) -> None:
        self._member = member
        self._tensors = tensors
        self._rates = rates

    def computed(self, follows: bool) -> None:
        warn = self._member.warn
        job = self._member.job
        thawed = [n for n, p in self._tensors.frozen.items() if p.grad is not None]
        if thawed:
            self._member.refuse(
                "unfrozen",
                f"job {job!r}: {thawed[0]} was frozen when the job was joined, so the job cannot train it: "
                "give it to the optimizer and freeze it only after wrap(), or make another job for what comes after",
            )
        if not follows:
            warn(
                "job %r: this loop follows neither opt.loader nor opt.unit: "
                "make the job with recompute=False, or a process that takes over computes other gradients",
                job,
            )
        if self._rates.overwritten():
            self._member.refuse(
                "ignored-rates",
                f"job {job!r}: the learning rate is the servers', so a scheduler of torch would change nothing: "
                "leave it out of the loop, and make the job with schedule=lambda optimizer: …, which returns it",
            )

    def left(self, loads: bool, closing: bool) -> None:
        member = self._member
        failed = sys.exc_info()[0] is not None or has_failed()
        if not member.pushed or failed:
            return
        if not loads:
            member.warn(
                "job %r has made %d of %d steps, and this loop ends: start the script again to go on; "
                "a loop lasts as long as the job with: while not opt.ended",
                member.job,
                member.due.step,
                member.steps,
            )
        elif not closing and member.kind.checks_changes:
            member.warn(
                "job %r: this process left the loop at step %d of %d, and other processes or the next run train on: "
                "to end the job early, call opt.stop() instead of break",
                member.job,
                member.due.step,
                member.steps,
            )


class UnseededUnits(Check):
    """Warns of a unit that draws random numbers without a seed of its own."""

    def __init__(self, member: Member, description: JobDescription, tensors: ModelTensors) -> None:
        self._member = member
        self.draws = Draws(generators(p.device for p in (*tensors.parameters, *description.tables.anchors))[-1])
        if not description.recomputes:
            self.draws.seeded()

    def placed(self, devices: set[torch.device]) -> None:
        self.draws.watch(generators(devices)[-1])

    def beginning(self, late: bool) -> None:
        self.draws.begin()

    def seeded(self) -> None:
        self.draws.seeded()

    def computed(self, follows: bool) -> None:
        if self.draws.unseeded():
            self._member.warn(
                "job %r: this loop draws random numbers that depend on the process: "
                "call opt.seed_unit() first, or a process that takes over computes other gradients",
                self._member.job,
            )
