"""Tells all processes of a tributary.hf.Trainer which checkpoint is the best. Only the leading process evaluates."""

import contextlib
import fcntl
import json
import os
from typing import IO, Optional

FILE = "_best_checkpoint.json"  # push_to_hub skips names that begin with an underscore


class BestCheckpoint:
    """A file in the output folder.

    The leading process keeps it locked until it has written the result, so the others wait
    for its last evaluation, but not for a process that was killed.
    """

    def __init__(self, folder: str, job: str, last_step: int) -> None:
        self._path = os.path.join(folder, FILE)
        self._training = [job, last_step]
        self._file: Optional[IO[str]] = None

    def hold(self) -> None:
        """Makes the other processes wait, and drops an earlier result."""
        if self._file is None:
            os.makedirs(os.path.dirname(self._path) or ".", exist_ok=True)
            self._file = open(self._path, "a", encoding="utf-8")
            _lock(self._file, fcntl.LOCK_SH)  # shared, since two processes may lead while rank 0 moves
            self._file.truncate(0)

    def publish(self, result: dict) -> None:
        """Writes the result and releases the file, if this process holds it."""
        if self._file is not None:
            self._file.truncate(0)
            json.dump({"training": self._training, "result": result}, self._file)
            self._file.flush()
            self.release()

    def release(self) -> None:
        """Ends the wait of the other processes."""
        if self._file is not None:
            _lock(self._file, fcntl.LOCK_UN)  # closing is not enough: forked data loaders have copies of the file
            self._file.close()
            self._file = None

    def wait(self) -> Optional[dict]:
        """Returns the result of the leading process, or None if it has left none in this folder."""
        try:
            with open(self._path, "r+", encoding="utf-8") as file:
                _lock(file, fcntl.LOCK_EX)
                found = json.load(file)
        except (OSError, ValueError):
            return None
        return found["result"] if found["training"] == self._training else None


def _lock(file: IO[str], operation: int) -> None:
    with contextlib.suppress(OSError):  # some file systems have no locks
        fcntl.flock(file, operation)
