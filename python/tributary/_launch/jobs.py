"""Deletes jobs, and keeps the list of this process's sessions, which have to be closed first."""

import logging
import os
import threading
import weakref
from typing import Any

from .._base import launchers, run_folder
from .._base.arguments import job_name
from .._base.threads import listed
from .._worker import Worker, flags

log = logging.getLogger("tributary")

# The Session, Optimizer and DiLoCo objects of this process, with their jobs and threads.
_members: "weakref.WeakKeyDictionary[Any, tuple[str, int]]" = weakref.WeakKeyDictionary()


def register(member: Any, job: str) -> None:
    """Notes an object that `delete` has to close."""
    _members[member] = job, threading.get_ident()


def members() -> list[Any]:
    """Returns the objects that `register` has noted."""
    return listed(_members)


def say_resumed(job: str, step: int, steps: int) -> None:
    """Logs that the parameters are those of an existing job.

    It is a warning, since Python shows nothing lower by default. Under `tributary run`, it is said once.
    """
    if not run_folder.is_first_time("resumed", job, step):
        return
    if launchers.is_restarted():  # Nobody has asked for a new start, and following the advice would delete the job.
        advice = ""
    elif os.environ.get("TRIBUTARY_RUN") == "own":
        advice = "; to start over, use tributary run --fresh"
    else:
        advice = f"; to start over, call tributary.delete({job!r}) first"
    log.warning("job %r exists: resuming at step %d of %d with its parameters%s", job, step, steps, advice)


def delete(
    job: str | None = None,
    *,
    force: bool = False,
    nats: str | None = None,
    join: str | None = None,
    token: str | None = None,
    creds: str | None = None,
    ca: str | None = None,
) -> bool:
    """Deletes a job with its parameters, checkpoints and metrics, so that the script starts over.

    Returns whether the job existed. If the calling thread has an open optimizer for the job, `delete` closes that
    optimizer first.

    Args:
        job: The job's name. Under `tributary run` it defaults to the value of `--job`, or else the script's name.
        force: Whether to delete the job even while other processes train it.
        nats, join, token, creds, ca: The cluster's address and credentials, as for `Optimizer`.
    """
    job = job_name(job)
    for member in reversed(listed(_members)):  # a learner closes before its session
        if _members[member] == (job, threading.get_ident()):
            member.close()
    worker = Worker(flags(nats=nats, join=join, token=token, creds=creds, ca=ca))
    try:
        worker.greet()
        return bool(worker.ask("delete", name=job, force=force).get("deleted"))
    finally:
        worker.close()
