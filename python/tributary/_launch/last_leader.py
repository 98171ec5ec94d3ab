"""Gives a launch one last leader for each job, so that a restarted process does not replace that leader's results.

The leader's lock ends with its process. A mark in a file therefore says that the leader has exited with success.

A process that comes after the job's end leads only if it is its launcher's first, no leader still runs, and no leader
of its launch has exited with success. Under torchrun, success means that Python exited without an uncaught exception.
Under `tributary run`, a restarted process also does not lead if the job has finished on another machine, unless it has
only a worker's credentials. Under torchrun, that holds if the other machine shares the home folder.
"""

import atexit
import contextlib
import os
import tempfile
import zlib

from .._base import launchers
from .._base.exits import has_failed
from .._base.once import WarnOnce
from .._base.run_folder import tell_launcher
from . import machines
from .completions import completion_of
from .job_queries import Description, describe
from .leading import claim_folder, keep_lead, leads_late, unsaved_job

_warn = WarnOnce()


def _process() -> str:
    """Names this process of the launch. The programs that one wrapper script starts in turn have the same name."""
    torchrun = (os.environ.get(name, "") for name in ("RANK", "TORCHELASTIC_RESTART_COUNT"))
    return " ".join((os.environ.get("TRIBUTARY_LOCAL_RANK", ""), *torchrun))


def _agent() -> str:
    """Names this machine's torchrun. Two launches can have one identity, and two attempts can have two ports."""
    own_folder = os.environ.get("TORCHELASTIC_ERROR_FILE", "").rpartition(f"{os.sep}attempt_")[0]
    return own_folder or f"{launchers.identity()} {os.getppid()}"


def _mark(job: str) -> str:
    """Returns the path of the job's mark, or "" if the launcher restarts no process."""
    if folder := os.environ.get("TRIBUTARY_RUN_FOLDER"):
        return os.path.join(folder, f"led-{job}")
    if int(os.environ.get("TORCHELASTIC_MAX_RESTARTS") or 0) > 0:
        launch = zlib.crc32(_agent().encode())
        return os.path.join(tempfile.gettempdir(), f"tributary-{os.getuid()}-{launch:08x}-led-{job}")
    return ""


def _write_mark(path: str, pid: int) -> None:
    if os.getpid() == pid and not has_failed():
        with contextlib.suppress(OSError):
            with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "w") as file:
                file.write(_process())


class LastLead:
    """Decides whether this process leads a job after its last step, and tells the other processes and the launcher."""

    def __init__(self, job: str, connection: dict | None = None, known: Description | None = None) -> None:
        """`known` describes the job, if the caller has read that."""
        self._known = known
        self._job = job
        self._connection = connection or {}

    def allow_repeat(self) -> None:
        """Lets `tributary run` start the script once more if the job's leader is lost after the last step."""
        tell_launcher("repeatable", self._job)

    @property
    def is_repeat(self) -> bool:
        """Whether this process was started for that reason."""
        return unsaved_job() == self._job

    def take(self, folder: str | None = None) -> bool:
        """Takes the lead of a job that had finished before this process came, and reports whether it did.

        With an output folder, any process may lead, but only one for each folder. Otherwise only the first may.
        """
        if unsaved_job():
            leads = self.is_repeat
        elif folder is None:
            leads = not machines.follows() and leads_late(self._job, self._connection) and not self._has_had_leader()
        else:  # A process that may not lead must leave the claim to the one that may.
            leads = not self._has_had_leader() and claim_folder(folder)
        if leads:
            self._announce()
        return leads

    def keep(self, folder: str | None = None, finished: bool = True) -> None:
        """Keeps the lead for the process that has led the last step before the job finished or was stopped."""
        if folder is None:
            keep_lead(self._job, self._connection)
        else:  # A process that arrives now must not save at the same time.
            claim_folder(folder)
        if finished:
            self._announce()

    def _announce(self) -> None:
        if "TRIBUTARY_RUN_FOLDER" in os.environ:  # tributary run removes the mark if the process fails.
            tell_launcher("led", self._job)
            _write_mark(_mark(self._job), os.getpid())
        elif path := _mark(self._job):
            atexit.register(_write_mark, path, os.getpid())

    def _has_had_leader(self) -> bool:
        """Reports whether another process of this launch has led the finished job."""
        job = self._job
        try:
            with open(_mark(job)) as file:
                led = file.read() != _process()
        except OSError:
            led = self._was_led_elsewhere()
        if led:
            text = "job %r: another process of this launch has led to the end, so this one does not lead"
            _warn.about(job, text, job)
        return led

    def _was_led_elsewhere(self) -> bool:
        """Reports whether the job finished under another launcher while this process was restarted."""
        known = self._known
        if known and os.environ.get("TORCHELASTIC_RESTART_COUNT", "0") != "0" and "TRIBUTARY_RUN" not in os.environ:
            is_elsewhere = known.led_by[1:] not in ((), (launchers.task(),))
            return is_elsewhere and completion_of(known.submission, known.steps) is not None
        restarted = "TRIBUTARY_RUN_RESTARTED" in os.environ
        found = describe(self._job, self._connection) if restarted else None
        return found is not None and found.led_by not in ((), (launchers.identity(), launchers.task()))
