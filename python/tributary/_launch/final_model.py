"""Refuses the weights of a finished job where its script has ended with other ones."""

import json

from .._base.findings import Refusals
from .._base.rank_states import read_heads
from ..errors import TributaryError
from .job_queries import connected

FINDINGS = ("last-write", "training-weights")  # `tributary model` refuses them too.


def final_notes(job: str, connection: dict) -> dict:
    """Returns the last notes of rank 0. They are empty if the job goes on, or if no torch loop has trained it."""
    try:
        with connected(connection) as worker:
            heads, _ = read_heads(worker, 1, name=job)
        state = json.loads(heads[0].rpartition("\n")[2])  # An optimizer in the workers has a line before them.
    except TributaryError, ValueError:
        return {}
    return state.get("notes") or {} if isinstance(state, dict) and "tributary.common" in state else {}


def refuse_last_write(job: str, notes: dict, refuse: Refusals, way: str) -> None:
    """Refuses the weights of a job whose loop writes to them, since no push follows the write after the last step."""
    if notes.get("writes", {}).get("after"):
        refuse("last-write", f"job {job!r} lacks what its loop writes to the parameters after the last step: {way}")


def refuse_other_model(job: str, connection: dict, refuse: Refusals) -> None:
    """Refuses to load a finished job whose weights are not those that its script would save."""
    notes = final_notes(job, connection)
    refuse_last_write(job, notes, refuse, "save model.state_dict() from the script")
    if notes.get("own_eval"):
        refuse(
            "training-weights",
            f"job {job!r} has the weights for training, and its optimizer evaluates other ones: "
            "call opt.eval(), and save model.state_dict() from the script",
        )
