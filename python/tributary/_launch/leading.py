"""Which process leads after a job has finished, when no process serves rank 0 any more."""

import fcntl
import functools
import os
import tempfile
import zlib

_INDEXES = ("TRIBUTARY_LOCAL_RANK", "RANK", "SLURM_PROCID")  # the variables in which launchers number their processes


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
    try:
        fcntl.lockf(_locks(), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, zlib.crc32(f"{cluster} {job}".encode()))
    except OSError as e:
        return not isinstance(e, BlockingIOError)  # some file systems have no locks
    return True


def leads_late(job: str, connection: dict) -> bool:
    """Reports whether this process leads a job that had finished before it came.

    The launcher's first process does, unless
    the process that led the last step still runs.
    """
    index = next((os.environ[name] for name in _INDEXES if os.environ.get(name)), "0")
    return index == "0" and keep_lead(job, connection)


@functools.lru_cache(maxsize=None)
def _locks() -> int:
    """Returns an empty file in which each job has one byte to lock."""
    return os.open(
        os.path.join(tempfile.gettempdir(), f"tributary-{os.getuid()}.lock"),
        os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW,
        0o600,
    )
