"""Keeps the random numbers of the code after a loop equal in all processes, whichever ranks they have served."""

import threading
import weakref
from typing import Any, Iterable

import torch

from .._base import run_seed
from .._base.generators import States, global_states
from .due import Due


class OutsideGenerators(threading.local):
    """The global generators as they were before a thread's loop gave each rank or process its own numbers.

    The script continues from there when its jobs have ended, as it does in a process that finds them finished.
    """

    def __init__(self) -> None:
        self._states: States | None = None
        self._given: set = set()
        self._jobs: list[weakref.ref] = []  # that share the loop

    def keep(self, due: Due, generators: Iterable[Any] = (torch.default_generator,)) -> None:
        """Is called before a job's loop changes the generators. Only the first call of a loop reads them."""
        if any(job() is due for job in self._jobs):
            return
        if not self._is_training():
            self._states, self._given = global_states(generators), set(run_seed.given)
            self._jobs = []
        self._jobs.append(weakref.ref(due))

    def _is_training(self) -> bool:
        return any(due is not None and not due.ended and not due.closed for due in (job() for job in self._jobs))

    def restore(self, due: Due) -> None:
        """Is called when a job has ended, and again after the last iteration of its loop."""
        if self._states is None or self._is_training() or not any(job() is due for job in self._jobs):
            return
        self._states.restore()
        run_seed.given.update(self._given)


outside = OutsideGenerators()
