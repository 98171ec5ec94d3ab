"""Keeps a launch with another number of processes from changing how many epochs an existing job trains."""

import contextlib
import os
from typing import Optional

from .._base.arguments import launcher_ranks
from ..errors import Invalid, TributaryError
from .job_queries import Description, describe

_CLUSTER = ("TRIBUTARY_NATS", "TRIBUTARY_JOIN", "TRIBUTARY_CREDS", "PS_NATS", "PS_JOIN", "PS_CREDS")

_assumed = 0  # The ranks that `epoch_steps` has assumed since this process last came to a job, or 0.
_assumed_for: tuple = ()  # The launcher's job, ranks and cluster at that time.


def _launch() -> tuple:
    return os.environ.get("TRIBUTARY_JOB"), launcher_ranks(), tuple(map(os.environ.get, _CLUSTER))


def _first_assumed(found: Description) -> int:
    """Returns the ranks that `epoch_steps` assumed when the job was created, or 0 if they are unknown.

    They are not the job's ranks if its script has set those, or has made a process group one worker.
    """
    return found.launch_ranks or (0 if "WORLD_SIZE" in os.environ else found.ranks)


def assume_ranks() -> int:
    """Returns the ranks of the launcher's job if that exists, or else the launcher's.

    It notes that the length of the next job may depend on them.
    """
    global _assumed, _assumed_for
    if _assumed and _assumed_for == _launch():
        return _assumed
    _assumed_for = job, ranks, cluster = _launch()
    _assumed = ranks
    with contextlib.suppress(TributaryError):  # The script may name another job or cluster.
        found = describe(job, {"wait": "10s"}) if job and any(cluster) else None
        # A job of an earlier release that waited for as many workers had this launcher's ranks.
        if found and (found.launch_ranks or found.workers != ranks):
            _assumed = _first_assumed(found) or ranks
    return _assumed


def take_assumed() -> int:
    """Returns the ranks on which the length of the job that this process is about to join may depend, or 0."""
    global _assumed
    assumed = _assumed if _assumed and _assumed_for == _launch() else 0
    _assumed = 0
    return assumed


def check_length(job: str, steps: Optional[int], ranks: int, assumed: int, connection: dict) -> int:
    """Returns the ranks for a job whose script names none, given the launcher's and those that `epoch_steps` assumed.

    Raises `Invalid` if `steps` was computed for other ranks than the job has, and would change it.
    """
    if not assumed or steps is None:
        return ranks
    found = describe(job, connection)
    fitting = assumed if ranks == launcher_ranks() else ranks
    if found is None:
        return fitting
    if found.steps != steps and found.ranks != fitting and found.launch_ranks != assumed:
        flag = f"--ranks {found.ranks}" if assumed == launcher_ranks() else f"--job {job}"
        raise Invalid(
            f"job {job!r} keeps its ranks={found.ranks}, but tributary.epoch_steps assumed this launch's {fitting}, so "
            f"steps={steps} would be another number of epochs: use tributary run {flag}, "
            "or pass ranks= to epoch_steps and to the optimizer"
        )
    return ranks
