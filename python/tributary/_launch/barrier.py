"""A barrier at which the other processes of a job wait for the one that leads, so that they find the files that it has
written.
"""

import collections
import contextlib
import errno
import fcntl
import json
import logging
import os
import time
import weakref
from typing import Optional

log = logging.getLogger("tributary")

POLL = 0.02  # seconds
# seconds after which a leading process that stays in step() must be waiting for this one, as after a rollback
STALLED = 5.0
NOTICE = 60.0  # seconds of waiting that are logged


class Barrier:
    """Processes come and go, and run different numbers of iterations, so they cannot be counted.

    The leading process instead writes its step and the barriers that it has passed in that step to a file, which it
    keeps locked. The others wait until it has come as far as they have, or has ended. A process that does not share the
    folder finds no lock and does not wait.

    `key` tells the file from those of other jobs of that name. `grace` is the time in seconds that the leading process
    may take to appear.
    """

    def __init__(self, folder: str, job: str, key: str, grace: float = 0.0) -> None:
        self._job = job
        self._path = os.path.join(os.path.abspath(folder), f".tributary-{job}-{key}.lead")
        self._expected = time.monotonic() + grace
        self._step = 0
        self._passed = collections.Counter[str]()
        self._fd: Optional[int] = None
        self._leads = True

    def move(self, step: int, leads: bool, stepping: bool = False) -> None:
        """Says at which step this process is, and whether it leads.

        `stepping` says that it has no more barriers to pass in that step.
        """
        if step != self._step:
            self._step = step
            self._passed = collections.Counter()
        if leads and self._fd is None:
            with contextlib.suppress(OSError):  # in a folder that cannot be written there are no files to wait for
                os.makedirs(os.path.dirname(self._path), exist_ok=True)
                self._fd = os.open(self._path, os.O_RDWR | os.O_CREAT, 0o666)
                self._release = weakref.finalize(self, _release, self._fd, self._path, os.getpid())
                fcntl.lockf(self._fd, fcntl.LOCK_SH)  # shared, since two processes may lead while rank 0 moves
        elif not leads and self._fd is not None:
            self._release.detach()
            os.close(self._fd)
            self._fd = None
        self._leads = leads
        if self._fd is not None:
            state = json.dumps({"step": step, "stepping": stepping, "passed": self._passed}).encode() + b"\n"
            os.pwrite(self._fd, state, 0)

    def wait(self, name: str = "") -> None:
        """Returns when the leading process has passed as many barriers of this name in this step."""
        self._passed[name] += 1
        if self._leads:
            self.move(self._step, True)
            return
        began = since = time.monotonic()
        last = None
        told = False
        while (state := self._read()) is not None or time.monotonic() < self._expected:
            now = time.monotonic()
            if state != last:
                last = state
                since = now
            if state:
                self._expected = 0.0
                reached = state["stepping"] or state["passed"].get(name, 0) >= self._passed[name]
                if (state["step"], reached) >= (self._step, True) or (state["stepping"] and now - since > STALLED):
                    return
            if now - began > NOTICE and not told:
                told = True
                log.warning("job %r: waiting for the leading process to reach this point of the script", self._job)
            time.sleep(POLL)

    def _read(self) -> Optional[dict]:
        """Returns what the leading process has written, which is empty while it writes, or None if no process leads."""
        try:
            with open(self._path, "r+b") as file:
                try:
                    fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    return None
                except OSError as e:
                    # some file systems have no locks
                    return json.loads(file.readline()) if e.errno in (errno.EACCES, errno.EAGAIN) else None
        except OSError:
            return None
        except ValueError:
            return {}


def _release(fd: int, path: str, pid: int) -> None:
    if os.getpid() == pid:
        with contextlib.suppress(OSError):
            os.unlink(path)
    os.close(fd)
