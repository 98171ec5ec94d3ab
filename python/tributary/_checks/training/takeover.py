"""The last part of a drill: the leading process is killed alone, stays away for some steps, and rejoins.

It stays away until the next epoch has begun or 50 steps have passed; with `Optimizer.loader` only the steps count.
Until three steps after it has rejoined, a crash, a refusal or a warning about rates fails the run. The takeover is
skipped with one process, fewer than four steps left, a process group, two jobs in one loop, or `on_loss: wait`.
"""

import json
import logging
import os
import signal
import time
import weakref
from typing import Callable, NamedTuple

from ..._base import launchers
from ..._base.threads import listed
from ..._base.watchdog import say_waiting
from ..._loop.member import Member
from ..._loop.rates import Rates
from .drill_folder import DrillFolder

log = logging.getLogger("tributary")

MOST_AWAY = 50  # steps
REJOIN = 3  # steps that the drill watches after the process has joined again
POLL = 0.05  # seconds
HAND_OVER = 0.3  # seconds that the job is given to move a rank, since short steps could otherwise finish it first

_all: "weakref.WeakSet[Takeover]" = weakref.WeakSet()


class Plan(NamedTuple):
    """Which process is away, and for which steps of its job."""

    job: str
    process: int
    first: int
    back: int


class Takeover:
    """Plays this process's part in the one takeover of a run.

    Attributes:
        pending: Whether `before_push` has anything left to do.
        epoch_of: Returns the epoch of a step, if the loop does not use `Optimizer.epochs`.
    """

    def __init__(self, member: Member, rates: Rates, folder: DrillFolder, steps: list[int], settings: dict) -> None:
        """The takeover follows the drill's `steps`. Without any, there is none."""
        self._member = member
        self._due = member.due
        self._rates = rates
        self._folder = folder
        self._after = max(steps, default=0)
        self._ranks_move = settings.get("on_loss") != "wait"
        self.pending = bool(steps)
        self.epoch_of: Callable[[int], int] | None = None
        if steps:
            folder.write(f"present-{folder.index}", member.job)
            _all.add(self)

    def _plan(self) -> Plan | None:
        text = self._folder.read("takeover")
        return Plan(*json.loads(text)) if text else None

    def before_push(self) -> None:
        """Kills the leading process when its time has come, and lets it return later."""
        doubt = self._rates.take_doubt()
        if self._due.step <= self._after:
            return
        plan = self._plan()
        if (self._folder / "takeover-over").exists():
            self.pending = False
        elif plan is None and self._due.rank == 0 and not self._due.phase:
            self._begin()
        elif plan is not None and plan.job == self._member.job:
            if doubt:
                self._fail(doubt)
            self._follow(plan)

    def job_ended(self) -> None:
        """Reports the takeover, if the job has ended before or within it."""
        if not self.pending or self._due.steps_done <= self._after:
            return
        plan = self._plan()
        if plan is None:
            self._skip("too few steps are left: drill an earlier step")
        elif plan.job == self._member.job:
            self._conclude(plan)

    def _begin(self) -> None:
        if reason := self._obstacle():
            self._skip(reason)
            return
        step = self._due.step
        latest = self._member.steps - REJOIN
        if self._begins_epoch(step):  # What the leader has noted after the epoch reaches the job only with this push.
            return
        if len(self._due.ranks) == self._member.ranks > 1 and step + 2 < latest:
            time.sleep(HAND_OVER)
            return
        back = next((s + 1 for s in range(step + 1, step + MOST_AWAY) if self._begins_epoch(s)), step + MOST_AWAY)
        plan = Plan(self._member.job, self._folder.index, step, min(back, latest))
        log.warning("job %r: drill: the leading process %d is killed at step %d, and stays away until step %d", *plan)
        (self._folder / f"away-{plan.process}").touch()
        self._folder.announce_kill()
        self._folder.write("takeover", json.dumps(plan))
        os.kill(os.getpid(), signal.SIGKILL)

    def _obstacle(self) -> str:
        """Returns why there can be no takeover, or "" once the other processes are ready for one."""
        processes = launchers.count(launchers.TRIBUTARY_RUN.processes) or 1
        if self._member.site.size > 1:
            return "the processes of a group cannot be killed alone"
        if processes == 1:
            return "the run has one process: start two or more"
        if self._due.step + REJOIN >= self._member.steps:
            return "too few steps are left: drill an earlier step"
        if not self._ranks_move:
            return "the job waits for a lost process"
        if any(other is not self and not other._due.ended and not other._member.closed for other in listed(_all)):
            return "two jobs share the loop"
        if [self._wait_for(i) for i in range(processes)].count(self._member.job) < 2:
            return "no other process trains the job"
        return ""

    def _begins_epoch(self, step: int) -> bool:
        epochs = self._rates.epochs()
        epoch_of = self.epoch_of if epochs is None else epochs.epoch_of
        return epoch_of is not None and epoch_of(step) != epoch_of(step - 1)

    def _wait_for(self, process: int) -> str:
        """Waits until a process has joined a job, and returns that job. Returns "" if some process has exited."""
        while not (self._folder / "exited").exists():
            if job := self._folder.read(f"present-{process}"):
                return job
            say_waiting()
            time.sleep(POLL)
        return ""

    def _follow(self, plan: Plan) -> None:
        if self._due.step >= plan.back + REJOIN:
            self._conclude(plan)
        elif self._due.step >= plan.back and not self._folder.read(f"present-{plan.process}"):
            (self._folder / f"away-{plan.process}").unlink(missing_ok=True)
            self._wait_for(plan.process)
            time.sleep(HAND_OVER)

    def _conclude(self, plan: Plan) -> None:
        rejoined = self._folder.read(f"present-{plan.process}")
        outcome = "the killed one has rejoined" if rejoined else "the loop ended before the killed one could rejoin"
        self._end(f"another process took over at step {plan.first}, and {outcome}")
        (self._folder / "takeover").unlink(missing_ok=True)
        (self._folder / f"away-{plan.process}").unlink(missing_ok=True)

    def _skip(self, reason: str) -> None:
        self._end(f"the takeover is skipped, because {reason}")

    def _end(self, outcome: str) -> None:
        self.pending = False
        if not self._folder.read("differs") and self._folder.claim("takeover-over"):
            log.warning("job %r: drill: %s", self._member.job, outcome)

    def _fail(self, doubt: str) -> None:
        self._folder.write(
            "differs",
            f"job {self._member.job!r}: drill: after the leading process was killed, {doubt}, so a takeover changes "
            "the result: count steps with opt.version or batches.step, and not with the loop's iterations",
        )
        self._member.pushed = False  # The launcher says why the loop ends.
        raise SystemExit(1)
