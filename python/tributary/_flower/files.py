"""Writes files that survive a crash of the machine whole or not at all, and locks their folders."""

import contextlib
import fcntl
import os
import pathlib
import zlib
from typing import Any, Iterable, Iterator

import numpy as np

from .._base import plain_values
from ..errors import Invalid, TributaryError

DRAFT = ".draft"
CHECKSUM_BYTES = 4


def replace(file: pathlib.Path, parts: Iterable[Any]) -> int:
    """Replaces a file by one with the given bytes, and returns its size."""
    draft = file.with_name(file.name + DRAFT)
    try:
        with draft.open("wb") as out:
            out.writelines(parts)
            out.flush()
            os.fsync(out.fileno())
            size = out.tell()
        draft.replace(file)
        sync_folder(file.parent)
    except OSError as e:
        with contextlib.suppress(OSError):
            draft.unlink()
        raise TributaryError(f"cannot write {file}: {e.strerror}; fix that, and repeat the command") from None
    return size


def sync_folder(folder: pathlib.Path) -> None:
    """Makes the names in a folder durable."""
    fd = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def make_folder(folder: pathlib.Path, mode: int = 0o777) -> None:
    """Creates a folder with its parents, unless it exists."""
    if not folder.is_dir():
        make_folder(folder.parent)
        try:
            folder.mkdir(mode, exist_ok=True)
            sync_folder(folder.parent)
        except OSError as e:
            raise Invalid(f"cannot create the folder {folder}: {e.strerror}; choose another --dir") from None


def write(file: pathlib.Path, values: dict) -> int:
    """Stores an encoding of `plain_values` with its CRC-32, and returns the file's size."""
    parts = [part.data for part in plain_values.encode(values)]
    checksum = 0
    for part in parts:
        checksum = zlib.crc32(part, checksum)
    return replace(file, [*parts, checksum.to_bytes(CHECKSUM_BYTES, "little")])


def read(file: pathlib.Path) -> dict:
    """Returns the values that `write` has stored."""
    checksum = 0

    def read_into(target: np.ndarray, _: int) -> None:
        nonlocal checksum
        data.readinto(target.data)
        checksum = zlib.crc32(target.data, checksum)

    try:
        with file.open("rb") as data:
            values = plain_values.decode(read_into, file.stat().st_size - CHECKSUM_BYTES)
            if data.read() == checksum.to_bytes(CHECKSUM_BYTES, "little"):
                return values
    except OSError, plain_values.Malformed:
        pass
    raise Invalid(f"{file} is missing or damaged: restore it from a copy, or choose another --dir")


@contextlib.contextmanager
def lock_file(folder: pathlib.Path) -> Iterator[Any]:
    """Opens a folder's lock for `try_lock`. A forked process, such as a loader, does not keep it."""
    try:
        file = (folder / "lock").open("a")
    except OSError as e:
        raise Invalid(f"cannot write to {folder}: {e.strerror}; choose another --dir") from None
    os.register_at_fork(after_in_child=file.close)
    with file:
        yield file


def try_lock(file: Any) -> bool:
    """Locks a result of `lock_file`, and reports whether it could."""
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
