"""Tells the processes that share a folder or a machine which of them leads, through a lock on a file."""

import contextlib
import errno
import fcntl
import functools
import json
import os
import tempfile
import time
import weakref
import zlib
from typing import Iterator, NamedTuple

from .._base import launchers
from .._base.watchdog import say_waiting

SAVE_PATIENCE = 120.0  # seconds


class Notice(NamedTuple):
    """What another process finds in a `LeadFile`."""

    held: bool  # whether a leading process is alive
    content: dict  # what it wrote last; empty if it has written nothing, or is writing


class LeadFile:
    """A file that the leading process keeps locked, and in which it leaves a line of JSON for the others.

    The system drops the lock when the process ends, even by a kill, and forked data loaders do not inherit it. On a
    file system without locks, each process finds no other leader. A lock belongs to the whole process and ends when
    that closes any descriptor of the file, so only processes that do not lead may call `read`.
    """

    def __init__(self, path: str, temporary: bool = False, mode: int = 0o666) -> None:
        """A `temporary` file is removed if this object or its process ends while it has the lock."""
        self._path = os.path.abspath(path)
        self._temporary = temporary
        self._mode = mode
        self._fd: int | None = None

    @property
    def is_open(self) -> bool:
        """Whether this process has taken the file and not released it."""
        return self._fd is not None

    def _open(self) -> int:
        if self._fd is None:
            os.makedirs(os.path.dirname(self._path), exist_ok=True)
            self._fd = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, self._mode)
            self._cleanup = weakref.finalize(self, _close, self._fd, self._path, self._temporary, os.getpid())
        return self._fd

    def hold(self) -> bool:
        """Announces that this process leads. The lock is shared, since two processes may lead while rank 0 moves.

        Returns False if the attempt to lock the file has failed.
        """
        if not self.is_open:
            try:
                fcntl.lockf(self._open(), fcntl.LOCK_SH)
            except OSError:  # In a folder that cannot be written there is nothing to wait for.
                return False
        return True

    def claim(self, key: int = 0) -> bool:
        """Takes the lead unless another process has it, and reports whether it did. Each key has its own leader."""
        try:
            return _lock_alone(self._open(), start=key)
        except OSError:
            return True

    def write(self, content: dict) -> None:
        """Replaces the notice, if this process has taken the file."""
        if self._fd is not None:
            os.pwrite(self._fd, json.dumps(content).encode() + b"\n", 0)

    def release(self) -> None:
        """Gives up the lock, and leaves the file to the next leader."""
        if self._fd is not None:
            self._cleanup.detach()
            os.close(self._fd)
            self._fd = None

    def close(self) -> None:
        """Gives up the lock, and removes a temporary file."""
        if self._fd is not None:
            self._cleanup()
            self._fd = None

    def read(self) -> Notice:
        """Returns the present notice."""
        held = False
        with contextlib.suppress(OSError, ValueError), open(self._path, "r+b") as file:
            held = not _lock_alone(file.fileno())
            return Notice(held, json.loads(file.readline()))
        return Notice(held, {})


def _lock_alone(fd: int, start: int = 0) -> bool:
    """Locks one byte of a file exclusively. Returns False only if another process has a lock on it."""
    try:
        fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, start)
    except OSError as e:
        return e.errno not in (errno.EACCES, errno.EAGAIN)
    return True


def _close(fd: int, path: str, remove: bool, pid: int) -> None:
    if remove and os.getpid() == pid:
        with contextlib.suppress(OSError):
            os.unlink(path)
    os.close(fd)


# The files whose locks last until this process ends, one for each path.
_lasting = functools.lru_cache(maxsize=None)(LeadFile)


def beside(folder: str) -> str:
    """Returns the place for an output folder's lock files: its parent if possible, since scripts list the folder."""
    parent = os.path.dirname(folder)
    return parent if os.access(parent, os.W_OK) else folder


def unsaved_job() -> str:
    """Returns the job whose last save `tributary run` has started this process to repeat, or "".

    Such a process ignores locks, because those of a lost machine can last for minutes.
    """
    return os.environ.get("TRIBUTARY_RUN_LAST_SAVE", "")


def hidden_file(folder: str, ending: str) -> str:
    """Returns the path of a file that belongs to an output folder."""
    folder = os.path.realpath(folder)
    # Containers that share a mounted folder do not share its parent.
    place = folder if os.path.ismount(folder) else beside(folder)
    return os.path.join(place, f".tributary-{os.path.basename(folder)}.{ending}")


@contextlib.contextmanager
def saving_alone(folder: str) -> Iterator[None]:
    """Waits while a former leader still saves to a folder. That process may hang, so the wait is limited."""
    file = LeadFile(hidden_file(folder, "saving"), temporary=True)
    deadline = time.monotonic() + SAVE_PATIENCE
    while not file.claim() and not unsaved_job() and time.monotonic() < deadline:
        say_waiting()
        time.sleep(0.05)
    try:
        yield
    finally:
        file.close()


def claim_folder(folder: str) -> bool:
    """Makes this process the one that writes a finished job's results to a folder, unless another process is."""
    os.makedirs(folder, exist_ok=True)
    file = _lasting(hidden_file(folder, "claim"), temporary=True)
    if not file.claim():
        file.release()
        return False
    return True


def keep_lead(job: str, connection: dict) -> bool:
    """Takes the lead of a finished job on this machine until the process ends.

    Reports whether no other process has it.
    """
    cluster = (
        connection.get("nats")
        or connection.get("join")
        or os.environ.get("TRIBUTARY_NATS")
        or os.environ.get("TRIBUTARY_JOIN")
    )
    file = _lasting(os.path.join(tempfile.gettempdir(), f"tributary-{os.getuid()}.lock"), mode=0o600)
    return file.claim(zlib.crc32(f"{cluster} {job}".encode()))


def leads_late(job: str, connection: dict) -> bool:
    """Reports whether this process leads a job that had finished before it came.

    The launcher's first process does, unless
    the process that led the last step still runs.
    """
    return bool(unsaved_job()) or (launchers.is_first() and keep_lead(job, connection))
