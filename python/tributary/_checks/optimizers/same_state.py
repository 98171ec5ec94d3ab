"""Checks that all workers have the same state of an optimizer, since the servers store only a share from each rank.

Each share travels with a `Report`, which others can read before the step commits. A worker in whose state other values
have become NaN or infinite holds its share back until it has seen the report of another worker. So a step with a
spoiled state does not commit, and a normal step needs no further message.

If all workers have such a change, all wait. The worker of rank 0 gives up first, and the others compare with it.
A worker that has given up compares after the step.

Rank 0 waits about 3 s, and the other ranks 30 s. If the halt follows the step, a checkpoint with that state is refused.
"""

import time
from typing import Callable, Sequence

from ..._base.findings import Refusals
from ...errors import Invalid
from .state_reports import NotFinite, Report

PATIENCE = 3.0  # seconds that the worker of rank 0 waits, beyond the time that the last step took to commit
OF_OTHERS = 10  # The other workers wait this many times as long.
POLL = 0.01  # seconds

DIVIDED = "the optimizer divides its state among the processes of a process group that the job does not know"
UNDIVIDED = "keep the model in DistributedDataParallel over that group, or use an optimizer with an undivided state"

Read = Callable[[int], Report | None]  # returns a rank's report of the step, or None if the servers have none


class SameState:
    """Compares this worker's reports with those of other ranks.

    Attributes:
        divided: Whether the last comparison has found that the workers divide the state among them.
    """

    def __init__(self, job: str, ranks: int, refuse: Refusals) -> None:
        self._job = job
        self._ranks = ranks
        self._refuse = refuse
        self.divided = False
        self._agreed = {NotFinite(0, 0)}  # what all workers had after the last step
        self._vain_waits = 0  # Each halves the next wait, because some optimizers make new infinities in every step.
        self._pushed_at = 0.0
        self._commit_seconds = 0.0

    def before_push(self, own: Report, is_replicated: bool, ranks: Sequence[int], read: Read) -> str | None:
        """Returns why the job must halt instead of storing the shares of `ranks`, or None.

        `is_replicated` says that the processes of this worker should have the same state.
        """
        if is_replicated and len(set(own.not_finite)) > 1:
            return _spoiled(own)
        if set(own.not_finite) != self._agreed and not self.divided:
            other = self._await_other(ranks, read)
            if other is not None and own.is_spoiled_beside(other):
                return _spoiled(own, other)
        self._pushed_at = time.monotonic()
        return None

    def _await_other(self, ranks: Sequence[int], read: Read) -> Report | None:
        others = self._others(ranks)
        seconds = (PATIENCE + self._commit_seconds) * (1 if 0 in ranks else OF_OTHERS) * 0.5**self._vain_waits
        deadline = time.monotonic() + seconds
        while others:
            if report := next(filter(None, map(read, others)), None):
                return report
            if time.monotonic() > deadline:
                self._vain_waits += 1
                break
            time.sleep(POLL)
        return None

    def committed(self, own: Report, ranks: Sequence[int], read: Read) -> str | None:
        """Refuses a divided state once a step has committed. Returns why the job must halt, or None."""
        self._commit_seconds = time.monotonic() - self._pushed_at
        if own.samples is not None:
            for other in filter(None, map(read, self._others(ranks)[:1])):
                self.divided = own.divides_with(other)
        if self.divided:
            text = f"job {self._job!r}: {DIVIDED}, so it could not continue after a restart: {UNDIVIDED}"
            self._refuse("divided-state", text)
        if set(own.not_finite) == self._agreed:
            return None
        self._agreed = set(own.not_finite)
        reports = filter(None, map(read, self._others(ranks)))
        return next((_spoiled(own, other) for other in reports if own.is_spoiled_beside(other)), None)

    def before_load(self, reports: Sequence[Report]) -> None:
        """Refuses shares that do not make up one state. Releases before 0.8.0 have stored no reports."""
        for other in reports[1:]:
            if reports[0].divides_with(other):
                raise Invalid(
                    f"job {self._job!r} cannot be continued, because {DIVIDED}, so the servers have only pieces of "
                    f"it: for a new job, {UNDIVIDED}"
                )
            if reports[0].is_spoiled_beside(other):
                raise Invalid(
                    f"job {self._job!r} can continue only from an earlier checkpoint, because "
                    + _spoiled(reports[0], other)
                )
        self._agreed = set(reports[0].not_finite if reports else [NotFinite(0, 0)])

    def _others(self, ranks: Sequence[int]) -> list[int]:
        return [rank for rank in range(self._ranks) if rank not in ranks]


def _spoiled(*reports: Report) -> str:
    """Names the process that has the most values which are not finite."""
    most, name = max((x.values, name) for report in reports for x, name in zip(report.not_finite, report.processes))
    least = min(x.values for report in reports for x in report.not_finite)
    return (
        f"the optimizer's state has {most} NaN or infinite value{'s' * (most > 1)} in {name}, and {least or 'none'}"
        f"{' at other places' * (least == most)} in another process with the same gradients: check that device"
    )
