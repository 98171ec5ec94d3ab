"""Ends a job, or a step of it, without further gradients from this process."""

import os
import sys
from typing import Iterable

from .._base.exits import has_failed
from .._base.run_folder import tell_launcher
from ..errors import Done, Stopped
from .._core.session import Session


def pass_ranks(session: Session, step: int, ranks: Iterable[int]) -> None:
    """Lets a step commit without some ranks of the work that was pulled last. They keep their place in the data."""
    for rank in ranks:
        session.push(rank, null=True, state=session.state(rank, step))


def announce_leaving(session: Session, step: int) -> None:
    """Tells `tributary run` that the leader leaves its unfinished job, which it stops if the script succeeds.

    Only the launcher sees the exit status. Until then the process keeps its ranks, or the next leader would train on.
    """
    if "TRIBUTARY_RUN_JOURNAL" not in os.environ or os.getpid() != session._worker.pid:
        return
    tell_launcher("leaves", session.job, step=step)
    if sys.exc_info()[0] in (None, SystemExit) and not has_failed():
        session._worker.hold()


def finish(session: Session, step: int) -> None:
    """Finishes the job at a step, and waits for its end.

    It returns earlier if a rollback has taken the job back before that step.

    A job whose steps do not wait for this process may have passed the step. It then finishes as soon as it can.
    """
    try:
        while True:
            last = session._finish(step)
            work = session.pull()
            if work.step < step:
                return
            if work.step < last:
                pass_ranks(session, work.step, work.ranks)
    except Stopped:
        raise
    except Done:
        return
