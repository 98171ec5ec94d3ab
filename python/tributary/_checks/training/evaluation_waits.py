"""Tells users when the job's steps wait long for an evaluation that is not divided."""

import sys
import threading
import time
import traceback
import weakref

from ..._base.guard import guarded
from ..._loop.member import Member
from ..._loop.tensors import ModelTensors
from .check import Check, Push

SHARE = 0.1  # of a run's time
LEAST = 3.0  # seconds of evaluation below which nothing is said
REGULAR = 3  # So many evaluations show the share of those that follow.
SAMPLE_EVERY = 0.2  # seconds
MESSAGE = "job %r: steps have waited for evaluation during %.0f of %.0f s; %s"


class Tally:
    """Adds up the seconds of evaluation between the units of a run."""

    def __init__(self, now: float, step: int, steps: int) -> None:
        self.began = now
        self.seconds = 0.0
        self._first = step
        self._steps = steps
        self._evaluations = 0

    def add(self, seconds: float, now: float, step: int) -> bool:
        """Counts an evaluation, and reports whether evaluations take more than their share of the whole run."""
        self.seconds += seconds
        self._evaluations += 1
        run = now - self.began
        if self._evaluations < REGULAR:  # No further one may follow.
            run += (run - self.seconds) * (self._steps - step) / max(1, step - self._first)
        return self.seconds > max(LEAST, SHARE * run)


class EvaluationWaits(Check):
    """Samples in a thread of the leader whether the model is evaluated. A hook would be pickled and compiled with it.

    Attributes:
        advice: How to divide the evaluation, or "" if there is nothing to say.
    """

    def __init__(self, member: Member, tensors: ModelTensors) -> None:
        self.advice = "to divide it, call results = opt.map(function, loader) in all processes, outside of if opt.leads"
        self._member = member
        self._tensors = tensors
        self._trainer = threading.get_ident()
        self._is_sampling = False
        self._was_training = False  # whether the model was in training mode at the last push
        self._announces = False  # whether the loop says when a unit begins
        self._samples = 0  # since the last push
        self._is_excused = False

    def excuse(self) -> None:
        """Leaves out the time since the last push, in which an evaluation was divided."""
        self._is_excused = True

    def beginning(self, late: bool) -> None:
        self._announces = not late

    def before_push(self, push: Push) -> None:
        member = self._member
        seconds = 0 if self._is_excused else self._samples * SAMPLE_EVERY
        self._samples = 0
        self._is_excused = False
        self._was_training = self._tensors.model.training
        if not member.due.leads or len(member.due.ranks) == member.ranks:
            return
        if not self._is_sampling:
            self._start()
        elif seconds > SAMPLE_EVERY and self.advice:  # A single sample may be a part of the training, as in a GAN.
            self._count(seconds)

    def _start(self) -> None:
        member = self._member
        if member.site.size == 1 and member.kind.checks_changes:
            self._is_sampling = True
            self._tally = Tally(time.monotonic(), member.due.step, member.steps)
            threading.Thread(target=_sample, args=(weakref.ref(self),), name="tributary-waits", daemon=True).start()

    def _count(self, seconds: float) -> None:
        member, tally, now = self._member, self._tally, time.monotonic()
        if tally.add(seconds, now, member.due.step):
            member.warn.in_launch(MESSAGE, MESSAGE, member.job, tally.seconds, now - tally.began, self.advice)

    @guarded
    def sample(self) -> bool:
        """Looks at the training thread, and reports whether further samples are needed."""
        due = self._member.due
        if not self._member.trains or MESSAGE in self._member.warn:
            return False
        in_eval_mode = self._was_training and not self._tensors.model.training
        self._samples += in_eval_mode or self._announces and due.begun != due.turn and self._runs_model()
        return True

    def _runs_model(self) -> bool:
        forward = getattr(self._tensors.model.forward, "__code__", None)
        frames = traceback.walk_stack(sys._current_frames().get(self._trainer) or sys._getframe())
        return any(frame.f_code is forward for frame, _ in frames)


def _sample(reference: "weakref.ref[EvaluationWaits]") -> None:
    while (waits := reference()) is not None and waits.sample():
        del waits  # A script that drops its optimizer must give up its ranks.
        threading.Event().wait(SAMPLE_EVERY)
