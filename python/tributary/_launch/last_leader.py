"""Gives a launch one last leader for each job, so that a restarted process does not replace that leader's results.

The leader's lock ends with its process. A mark in a file therefore says that the leader has exited with success.

A process that comes after the job's end leads only if it is its launcher's first, no leader still runs, and no leader
of its launch has exited with success. Under torchrun, success means that Python exited without an uncaught exception.
Under `tributary run`, a restarted process also does not lead if the job has finished on another machine, unless it has
only a worker's credentials.
"""

import atexit
import contextlib
import os
import sys
import tempfile
import zlib

from .._base import launchers
from .._base.once import WarnOnce
from .._base.run_folder import tell_launcher
from . import machines
from .job_queries import describe
from .leading import keep_lead, leads_late, unsaved_job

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
    if os.getpid() == pid and not hasattr(sys, "last_type"):  # Python sets that for an exception which ends the script.
        with contextlib.suppress(OSError):
            with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "w") as file:
                file.write(_process())


def note_lead(job: str) -> None:
    """Takes note that this process leads a job that has finished."""
    if "TRIBUTARY_RUN_FOLDER" in os.environ:  # tributary run removes the marks of a process that fails.
        _write_mark(_mark(job), os.getpid())
        tell_launcher("led", job)
        machines.note_lead(True)
    elif path := _mark(job):
        atexit.register(_write_mark, path, os.getpid())


def allow_repeat(job: str) -> None:
    """Lets `tributary run` start the script once more if the job's leader is lost after the last step."""
    tell_launcher("repeatable", job)


def repeats_last_save(job: str) -> bool:
    """Reports whether this process was started for that reason."""
    return unsaved_job() == job


def lead_last(job: str, connection: dict, finished: bool) -> None:
    """Keeps the lead for the process that has led the last step before the job finished or was stopped."""
    keep_lead(job, connection)
    if finished:
        note_lead(job)


def _led_on_other_machine(job: str, connection: dict) -> bool:
    """Reports whether the job finished under another launcher while `tributary run` restarted this process."""
    restarted = "TRIBUTARY_RUN_RESTARTED" in os.environ
    found = describe(job, connection) if restarted else None
    return found is not None and found.led_by not in ((), (launchers.identity(), launchers.task()))


def has_had_leader(job: str, connection: dict) -> bool:
    """Reports whether another process of this launch has led the finished job."""
    if unsaved_job():
        return not repeats_last_save(job)
    try:
        with open(_mark(job)) as file:
            led = file.read() != _process()
    except OSError:
        led = _led_on_other_machine(job, connection)
    if led:
        _warn.about(job, "job %r: another process of this launch has led to the end, so this one does not lead", job)
    return led


def leads_finished(job: str, connection: dict) -> bool:
    """Reports whether this process leads a job that had finished before it came."""
    may_lead = repeats_last_save(job) or not machines.follows()
    leads = may_lead and leads_late(job, connection) and not has_had_leader(job, connection)
    if leads:
        note_lead(job)
    return leads
