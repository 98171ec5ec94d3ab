"""Keeps a new launch from taking a completed one's result, where no `tributary run` records that.

The last leader adds a line to a file of its user when it exits without an exception, or leaves `tributary.local`.
Another machine reads that line only if it shares the home folder.
"""

import atexit
import contextlib
import functools
import json
import os
import pathlib
import time
from typing import Iterator, NamedTuple

from .._base import launchers
from .._base.exits import has_failed

BLOCK = "TRIBUTARY_LOCAL_SINCE"  # the time at which the present `tributary.local` began
MOST = 1000  # the lines that are kept when the file has twice as many

_imported = time.time()
_led: dict[tuple[int, str, int], str] = {}  # the launch by the pid, and by the submission and length of a finished job


class Completion(NamedTuple):
    """The end of the process that has led a job's last step."""

    submission: str
    steps: int
    launch: str
    at: float

    @property
    def is_of_this_launch(self) -> bool:
        """Whether this process may be a late or restarted one of that launch."""
        if _began() <= self.at:
            return True
        if launchers.TORCHRUN in launchers.active():  # Two of its launches can have one identity.
            return os.environ.get("TORCHELASTIC_RESTART_COUNT", "0") != "0"
        return self.launch == _launch()


def _path() -> pathlib.Path:
    return pathlib.Path(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"), "tributary/completed")


def _launch() -> str:
    return launchers.identity() + os.environ.get(BLOCK, "")


def _began() -> float:
    """Returns when this process or its block of `tributary.local` began. Importing torch may have taken seconds."""
    began = _imported
    with contextlib.suppress(OSError, ValueError, AttributeError):
        ticks = int(pathlib.Path("/proc/self/stat").read_text().rpartition(")")[2].split()[19])
        began = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + ticks / os.sysconf("SC_CLK_TCK")
    return max(began, float(os.environ.get(BLOCK) or 0))


def note_leader(submission: str, steps: int, ranks: int) -> None:
    """Takes note that this process leads a finished job.

    Without a launcher, nothing tells a new launch from a late process, unless the job needs only one process.
    """
    if "TRIBUTARY_RUN" not in os.environ and (_launch() or ranks == 1):
        # A process that is started by hand is its own launch.
        _led[os.getpid(), submission, steps] = _launch() or f"process {os.getpid()}"
        _record_at_exit()


@functools.cache
def _record_at_exit() -> None:
    atexit.register(lambda: _record([] if has_failed() else list(_led)))


@contextlib.contextmanager
def block() -> Iterator[None]:
    """Records the jobs that this process leads to their end within a block, unless that raises."""
    earlier = set(_led)
    try:
        yield
        _record([key for key in _led if key not in earlier])
    finally:
        for key in _led.keys() - earlier:
            del _led[key]


def _record(keys: list[tuple[int, str, int]]) -> None:
    lines = [json.dumps([*key[1:], _led[key], time.time()]) + "\n" for key in keys if key[0] == os.getpid()]
    if not lines:
        return
    with contextlib.suppress(OSError):  # A later launch then says that it has found the job finished.
        _path().parent.mkdir(parents=True, exist_ok=True)
        with _path().open("a+") as file:
            file.seek(0)
            if len(known := file.readlines()) > 2 * MOST:
                file.truncate(0)
                lines = known[-MOST:] + lines
            file.write("".join(lines))


def completion_of(submission: str, steps: int) -> Completion | None:
    """Returns the first record of a job with that length."""
    with contextlib.suppress(OSError, ValueError, TypeError):
        for line in _path().read_text().splitlines():
            if line.startswith(json.dumps([submission, steps])[:-1] + ","):
                return Completion(*json.loads(line))
    return None
