"""Runs the calls of `simulate(processes=…)` in processes that have a copy of the clients' code."""

import logging
import os
import sys
from typing import Any

from ..._worker import _anonymous
from ..clients import Clients
from . import outcomes
from .interpreters import Interpreters
from .snapshot import Snapshot


class Processes:
    """Runs each call in an idle process, and starts one if there is none. So a finished run starts no process."""

    def __init__(self, clients: Clients, snapshot: Snapshot, memory: int) -> None:
        """`memory` is the file that the Go worker shares."""
        self._snapshot: Snapshot | None = snapshot
        self._classes = snapshot.classes
        self._file = _anonymous()
        self._interpreters = Interpreters(
            f"{__package__}.client_process",
            greeting=lambda: (memory, self._file, sys.argv, _log_levels()),
            where=clients.where,
            files=(memory, self._file),
        )

    def start(self, call: dict) -> None:
        """Starts a call."""
        if self._snapshot:
            with open(self._file, "wb", closefd=False) as file:
                self._snapshot.write(file)
            self._snapshot = None
        self._interpreters.start(call)

    def waitables(self) -> list[Any]:
        """Returns what becomes readable when a call has ended."""
        return self._interpreters.waitables()

    def finished(self, ready: list[Any]) -> list[tuple[dict, outcomes.Outcome]]:
        """Returns the calls that have ended, and repeats those whose process has died."""
        return [(call, outcomes.loads(data, self._classes)) for call, data in self._interpreters.finished(ready)]

    def close(self, finished: bool) -> None:
        """Ends the processes and their loaders, which happens at once unless the run has finished."""
        try:
            self._interpreters.close(finished)
        finally:
            os.close(self._file)


def _log_levels() -> dict[str, int]:
    loggers = {"": logging.root, **logging.root.manager.loggerDict}
    return {name: x.level for name, x in loggers.items() if isinstance(x, logging.Logger) and (x.level or not name)}
