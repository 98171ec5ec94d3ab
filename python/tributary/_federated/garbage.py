"""Frees the models of earlier calls that are in a reference cycle, as a LightningModule is with its Trainer."""

import contextlib
import gc
import time
import weakref
from typing import Any, Iterator

SHARE = 0.05  # Collections that may free no model take at most this share of the time.
FROZEN_AT_START = 2000  # Some versions of Python count their immortal objects as frozen.


class Collector:
    """Collects garbage between the calls of clients.

    That is cheap because the objects that existed before, such as those of torch's modules, are frozen.
    """

    def __init__(self) -> None:
        self._watched: weakref.ref | None = None  # the latest client's model
        self._frees_models = True  # whether a collection freed the watched model when it last had the chance
        self._due = 0.0
        self._calls = 0
        self._may_freeze = False

    def watch(self, client: Any) -> None:
        """Notes the model of a new client, or else the client."""
        try:
            self._watched = weakref.ref(getattr(client, "__dict__", {}).get("model", client))
        except TypeError:
            self._watched = None

    @contextlib.contextmanager
    def freezing(self) -> Iterator[None]:
        """Freezes the existing objects within the block, unless the script has frozen some itself."""
        self._may_freeze = gc.get_freeze_count() < FROZEN_AT_START
        if self._is_alive():
            gc.collect()  # Frozen garbage would stay for the whole run.
        self._freeze()
        try:
            yield
        finally:
            self._collect_if_due()
            if self._may_freeze:
                gc.unfreeze()

    def collect(self) -> None:
        """Frees what earlier calls have left. Call it before each call."""
        self._calls += 1
        if self._calls == 2:  # The first call has imported what it needs.
            gc.collect()
            self._freeze()
        elif self._calls > 2:
            self._collect_if_due()

    def _collect_if_due(self) -> None:
        was_alive = self._is_alive()
        if not (was_alive and self._frees_models) and time.monotonic() < self._due:
            return
        began = time.thread_time()
        gc.collect()
        self._due = time.monotonic() + (time.thread_time() - began) / SHARE
        if was_alive:
            self._frees_models = not self._is_alive()

    def _freeze(self) -> None:
        if self._may_freeze:
            gc.freeze()

    def _is_alive(self) -> bool:
        return self._watched is not None and self._watched() is not None
