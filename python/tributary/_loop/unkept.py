"""Looks after the numbers of a loop that no job keeps step by step: under DiLoCo, and after the job's end."""

import torch

from .._base.findings import Refusals
from .._base.guard import guarded
from .._base.syntax import word_of
from .._checks.world.counts import is_in_trainer
from .carried import Role
from .loop_search import LoopSearch
from .lost import steering_number
from .places import Frames
from .replay import VARIABLES, final_snapshot
from .variables import RATES, Number


@guarded
def load_final_numbers(job: str, notes: dict, device: torch.device, refuse: Refusals, saves: bool) -> None:
    """Gives the loop that finds its job finished the numbers that the last step() saw.

    The code after that step() does not run, so a process that `saves` may only display them.
    """
    last = final_snapshot(notes)
    saved = {label: text for label, text in (last.fields.get(VARIABLES, {}) if last else {}).items() if label != RATES}
    if not saved:
        return
    frames = Frames()
    search = LoopSearch(frames, (), ())
    found = {**search.unset, **search.numbers}
    if missing := saved.keys() - found.keys():  # `keep=` may have named them.
        found = {**LoopSearch(frames, (), missing).numbers, **found}
    for label in sorted(saved.keys() & found.keys()):
        Number(found[label], Role.VALUE, travels=True).load(saved[label], device)
        if saves and found[label].key in search.carried.used_later:
            refuse(
                "lost-with-number",
                f"job {job!r} has finished without this process, so {word_of(found[label].key)} lacks what the loop "
                "does after the last step(), and the code after the loop uses it: use opt.version or a saved file "
                "there, or train one more step",
            )


@guarded
def refuse_steering_numbers(job: str, refuse: Refusals) -> None:
    """Refuses a loop of DiLoCo whose result would change when a restart resets one of its numbers."""
    if is_in_trainer():
        return
    search = LoopSearch(Frames(), (), ())
    if name := steering_number(search.carried, {x.key for x in search.numbers.values()}):
        refuse(
            "learner-numbers",
            f"job {job!r}: DiLoCo keeps no numbers, so a restart would reset the {name}, which decides on a file, a "
            "rate or the loss: compute a schedule from sync.progress, and compare a score with that of the saved file",
        )
