"""Temporary files for models. They are in memory where possible, because TMPDIR is small in many containers.

Examples are the checkpoint that `tributary.load` downloads, and the copy of a table's initial rows. On Linux they go to
TMPDIR only if it has room, and one copy for each launched process would exceed a quarter of the available memory.
"""

import contextlib
import ctypes
import os
import shutil
import tempfile
from pathlib import Path
from typing import Iterator

from . import launchers

MEMORY_SHARE = 0.25  # of the available memory, for the files of all processes of a launch


def memory_file() -> int | None:
    """Returns the descriptor of a new file in memory, or None on a system without such files."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create("tributary")
    create = getattr(ctypes.CDLL(None), "memfd_create", None)  # conda's Python is built for a C library without it.
    fd = -1 if create is None else create(b"tributary", 1)  # 1 is MFD_CLOEXEC.
    return fd if fd >= 0 else None


@contextlib.contextmanager
def scratch_file(size: int) -> Iterator[str]:
    """Yields the path of an empty file for about `size` bytes, which this user's other processes can open too.

    Mapped pages of the file outlive the block.
    """
    descriptors = os.path.realpath("/proc/self/fd")
    is_visible = os.path.isdir(descriptors) and os.stat(descriptors).st_uid == os.geteuid()
    fd = memory_file() if is_visible and not _prefers_disk(size) else None
    if fd is None:
        with tempfile.NamedTemporaryFile(prefix="tributary-") as file:
            yield file.name
    else:
        with open(fd, "rb"):
            yield f"{descriptors}/{fd}"


def _prefers_disk(size: int) -> bool:
    """Reports whether memory is short and TMPDIR has room. An embedding table may exceed the machine's memory."""
    if size * launchers.processes() <= MEMORY_SHARE * available_memory():
        return False
    try:
        return size < shutil.disk_usage(tempfile.gettempdir()).free
    except OSError:
        return False


def available_memory(root: Path = Path("/")) -> int:
    """Returns the bytes that Linux could still give this process within the limits of its cgroups, or else 0."""
    available = 1024 * _counter(root / "proc/meminfo", "MemAvailable:")
    for line in _text(root / "proc/self/cgroup").splitlines():
        _, controller, path = line.split(":", 2)
        # Only version 1 of cgroups names its controllers.
        limit_file = "memory.limit_in_bytes" if controller else "memory.max"
        counters = ("total_rss", "total_shmem") if controller else ("anon", "shmem")
        own = Path(path.lstrip("/"))
        for group in own, *own.parents:
            folder = root / "sys/fs/cgroup" / controller / group
            if (limit := _text(folder / limit_file)).isdecimal():
                used = sum(_counter(folder / "memory.stat", name) for name in counters)
                available = min(available, int(limit) - used)
    return available


def _counter(file: Path, name: str) -> int:
    words = _text(file).split()
    return int(words[words.index(name) + 1]) if name in words else 0


def _text(file: Path) -> str:
    try:
        return os.fsdecode(file.read_bytes()).strip()
    except OSError:
        return ""
