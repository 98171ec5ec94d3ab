"""Warns of a tensor whose first gradient comes late, because torch would count its updates from there.

This concerns Adam, AdamW, Adamax, NAdam, RAdam, Adafactor, and Adagrad with `lr_decay`.
"""

from typing import Optional, Sequence

import torch

from ..._loop.description import JobDescription
from ..._loop.member import Member
from .check import Check

LATE = 10  # steps
# Torch counts the updates of these rules for each tensor, whereas the servers use the job's step.
COUNTING = ("adam", "adamw", "amsgrad", "adamax", "nadam", "radam", "adafactor", "torch_adafactor")


class LateGradients(Check):
    """Watches the tensors for which this process has not pushed a gradient yet."""

    def __init__(self, member: Member, description: JobDescription, tensors: Sequence[torch.Tensor]) -> None:
        self._member = member
        counted = {
            id(p) for g in description.param_groups if _counts({**description.options, **g}) for p in g["params"]
        }
        self._waiting = {i for i, t in enumerate(tensors) if id(t) in counted}
        self._first_step: Optional[int] = None

    def written(self, unused: Sequence[int]) -> None:
        """Takes note of a push that has gradients for all tensors except `unused`."""
        if not self._waiting:
            return
        step = self._member.due.step
        if self._first_step is None:
            self._first_step = step
        started = self._waiting.difference(unused)
        self._waiting -= started
        if started and step - self._first_step >= LATE:
            self._member.warn(
                "job %r: %s gets its first gradient in this process at step %d; the servers count the job's steps "
                "for every tensor and torch counts each tensor's own, so its next updates may differ from torch's: "
                "if they are too large, give it a parameter group whose rate warms up",
                self._member.job,
                self._member.names[min(started)],
                step,
            )


def _counts(options: dict) -> bool:
    """Reports whether the updates of a parameter group depend on their number."""
    return options.get("base", options["rule"]) in COUNTING or bool(options.get("lr_decay"))
