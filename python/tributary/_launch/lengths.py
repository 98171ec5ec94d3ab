"""Keeps a launch with another number of processes from changing how many epochs an existing job trains."""

from typing import Optional

from .._base.arguments import launcher_ranks
from ..errors import Invalid
from .job_queries import describe

_assumed = False  # Whether `epoch_steps` has used the launcher's ranks since this process last came to a job.


def assume_ranks() -> int:
    """Returns the launcher's ranks, and notes that the length of the next job may depend on them."""
    global _assumed
    _assumed = True
    return launcher_ranks()


def check_length(job: str, steps: Optional[int], ranks: int, connection: dict) -> None:
    """Raises `Invalid` if `steps` was computed for the launcher's `ranks`, and would change a job with other ranks."""
    global _assumed
    found = describe(job, connection) if _assumed and steps is not None else None
    if found and found.ranks != ranks and found.steps != steps:
        raise Invalid(
            f"job {job!r} keeps its ranks={found.ranks}, but tributary.epoch_steps assumed this launch's {ranks}, so "
            f"steps={steps} would be another number of epochs: use tributary run --ranks {found.ranks}, "
            "or pass ranks= to epoch_steps and to the optimizer"
        )
    _assumed = False
