"""Lets the processes of a job wait for the leading one, so that they find the files that it has written."""

import collections
import logging
import os
import time
import weakref

from .._base import run_folder
from .._base.watchdog import say_waiting
from .leading import LeadFile

log = logging.getLogger("tributary")

POLL = 0.02  # seconds
# A leading process that stays in step() for this many seconds must be waiting for this one, as after a rollback.
STALLED = 5.0
NOTICE = 60.0  # seconds of waiting that are logged


class Barrier:
    """A barrier at which processes wait until the leading one has come as far as they have, or has ended.

    Processes come and go, and run different numbers of iterations, so they cannot be counted. The leading process
    instead writes its step, and the barriers that it has passed in that step, to a `LeadFile`. A process that does not
    share the folder finds no lock and does not wait.

    `key` tells the file from those of other jobs of that name. `grace` is the time in seconds that the leading process
    may take to appear.
    """

    def __init__(self, folder: str, job: str, key: str, grace: float = 0.0) -> None:
        self._job = job
        self._path = os.path.abspath(os.path.join(folder, f".tributary-{job}-{key}.lead"))
        self._file = LeadFile(self._path, temporary=True)
        self._expected = time.monotonic() + grace
        self._step = 0
        self._passed = collections.Counter[str]()
        self._leads = True
        self._has_led = False

    def move(self, step: int, leads: bool, stepping: bool = False) -> None:
        """Says at which step this process is, and whether it leads.

        `stepping` says that it has no more barriers to pass in that step.
        """
        if step != self._step:
            self._step = step
            self._passed = collections.Counter()
        self._leads = leads
        if leads and not self._has_led:  # Processes of this launch that come after its exit must not wait for it.
            self._has_led = True
            weakref.finalize(self, run_folder.is_first_time, "left", self._path)
        if leads:
            self._file.hold()
            self._file.write({"step": step, "stepping": stepping, "passed": self._passed})
        else:
            self._file.release()

    def end_grace(self) -> None:
        """Says that the leading process has appeared, so that a missing lock means that it has ended."""
        self._expected = 0.0

    def _is_expected(self) -> bool:
        return time.monotonic() < self._expected and not run_folder.has_happened("left", self._path)

    def wait(self, name: str = "") -> None:
        """Returns when the leading process has passed as many barriers of this name in this step."""
        self._passed[name] += 1
        if self._leads:
            self.move(self._step, True)
            return
        began = since = time.monotonic()
        last = None
        told = False
        while (notice := self._file.read()).held or self._is_expected():
            state = notice.content if notice.held else None
            now = time.monotonic()
            if state != last:
                last = state
                since = now
            if state:
                self.end_grace()
                reached = state["stepping"] or state["passed"].get(name, 0) >= self._passed[name]
                if (state["step"], reached) >= (self._step, True) or (state["stepping"] and now - since > STALLED):
                    return
            if now - began > NOTICE and not told:
                told = True
                log.warning("job %r: waiting for the leading process to reach this point of the script", self._job)
            say_waiting()
            time.sleep(POLL)
