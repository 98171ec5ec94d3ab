"""Remembers where the best checkpoint was saved, for a later leader whose machine lacks it."""

import logging
import os
from typing import NamedTuple

from .._launch import machines

log = logging.getLogger("tributary")


class BestPlace(NamedTuple):
    """The step of a checkpoint, and where it was written."""

    step: int
    machine: str
    path: str

    @staticmethod
    def here(step: int, path: str) -> "BestPlace":
        """Returns the place of a checkpoint that this process has written."""
        return BestPlace(step, machines.name(), os.path.abspath(path))

    def warn_of_absence(self, job: str, outcome: str) -> None:
        """Says that this machine lacks the checkpoint, and what the script gets instead."""
        if self.machine == machines.name() and os.path.isdir(os.path.dirname(self.path)):
            log.warning(
                "job %r: the best checkpoint, %s of step %d, is gone, so %s", job, self.path, self.step, outcome
            )
            return
        log.warning(
            "job %r: the best checkpoint, of step %d, was saved on %s as %s and is absent here, so %s: "
            "copy it from there, or give all machines a shared output folder",
            job,
            *self,
            outcome,
        )
