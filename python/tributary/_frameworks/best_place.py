"""Remembers where the best checkpoint was saved, for a later leader whose machine lacks it."""

import os
from typing import NamedTuple

from .._launch import machines


class BestPlace(NamedTuple):
    """The step of a checkpoint, and where it was written."""

    step: int
    machine: str
    path: str

    @staticmethod
    def here(step: int, path: str) -> "BestPlace":
        """Returns the place of a checkpoint that this process has written."""
        return BestPlace(step, machines.name(), os.path.abspath(path))

    def absence(self, job: str, outcome: str) -> str:
        """Says that this machine lacks the checkpoint, and what the script gets instead."""
        if self.machine == machines.name() and os.path.isdir(os.path.dirname(self.path)):
            return (
                f"job {job!r}: the best checkpoint, {self.path} of step {self.step}, is gone, so {outcome}: put it back"
            )
        return (
            f"job {job!r}: the best checkpoint, of step {self.step}, was saved on {self.machine} as {self.path} and is "
            f"absent here, so {outcome}: copy it from there, or give all machines a shared output folder"
        )
