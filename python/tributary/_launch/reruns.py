"""Keeps a new launch from taking the result of a completed one (cmd/internal/launcher/launch/completed.go)."""

import json
import os
from typing import Callable

from .._base import run_folder
from ..errors import Invalid


def _completed(job: str) -> dict | None:
    return json.loads(os.environ.get("TRIBUTARY_RUN_COMPLETED") or "{}").get(job)


def has_completed(job: str) -> bool:
    """Reports whether this script has completed a job in an earlier launch, with any arguments."""
    return bool((_completed(job) or {}).get("same_script"))


def check_rerun(job: str, identify: Callable[[], tuple[str, int]], advice: str, trains: bool) -> None:
    """Is called when a job has no steps for this script. If an earlier launch has completed it, this does not return.

    The script then ends, so that its launcher starts over, or it is refused. Another command than the job's may only
    want to read the model, so nothing happens to it until it `trains`. `identify` returns the job's submission and
    length.
    """
    completed = _completed(job)
    if completed is None or not (trains or completed["same"]):
        return
    if identify() != (completed["submission"], completed["steps"]):
        return  # This launch has replaced or continued the job.
    if not completed["refusal"]:
        run_folder.exit_for_restart("trains again", job)
    raise Invalid(
        f"job {job!r} has finished in an earlier launch, so nothing would be trained, and {completed['refusal']}: "
        f"give more steps to continue it, or {advice}"
    )
