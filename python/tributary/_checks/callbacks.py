"""Warns of Lightning's callbacks whose state follows the training batches."""

import logging
from typing import Any, Optional

from .._base.guard import guarded
from .._base.script_files import is_library
from .samples import Prints, prints_of

log = logging.getLogger("tributary")


@guarded
def _has_own_state(callback: Any) -> bool:
    return not is_library(callback.state_dict.__module__)


class CallbackWatch:
    """Compares the state of the script's callbacks within each run of batches between two validations or epochs.

    It looks after 1, 2, 4, … batches of the process and at the end of each such run, since a state may be large.
    """

    def __init__(self, job: str, callbacks: list[Any]) -> None:
        self._job = job
        self._watched = [c for c in callbacks if _has_own_state(c)]
        self._before: Optional[list[Prints]] = None
        self._batches = 0

    def forget(self) -> None:
        """Takes note that the state may change for another reason than a training batch."""
        self._before = None

    @guarded
    def before_batch(self) -> None:
        """Takes the fingerprints at the start of a run of batches."""
        if self._before is None:
            self._before = [prints_of(c.state_dict()) for c in self._watched]

    @guarded
    def after_batch(self, last: bool) -> None:
        """Names the callbacks that have changed. `last` says that a validation or the end of the epoch follows."""
        self._batches += 1
        if self._before is None or (not last and self._batches & (self._batches - 1)):
            return
        for callback in [c for c, before in zip(self._watched, self._before) if prints_of(c.state_dict()) != before]:
            self._watched.remove(callback)
            log.warning(
                "job %r: the state of the callback %s changes with the training batches, so it counts once for "
                "each rank of a process, and a restart may lose updates: "
                "update it in on_train_batch_start, and pass the callback to adopt as store=",
                self._job,
                type(callback).__name__,
            )
        self.forget()
