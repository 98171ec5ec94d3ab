"""Tells all processes of a tributary.hf.Trainer which checkpoint is the best. Only the leading process evaluates."""

import os
from typing import Optional

from .._launch.leading import LeadFile

FILE = "_best_checkpoint.json"  # push_to_hub skips names that begin with an underscore


class BestCheckpoint:
    """A file in the output folder.

    The leading process keeps it locked until it has written the result, so the others wait
    for its last evaluation, but not for a process that was killed.
    """

    def __init__(self, folder: str, job: str, last_step: int) -> None:
        self._file = LeadFile(os.path.join(folder, FILE))
        self._training = [job, last_step]

    def hold(self) -> None:
        """Makes the other processes wait, and drops an earlier result."""
        if not self._file.is_open:
            self._file.hold()
            self._file.clear()

    def publish(self, result: dict) -> None:
        """Writes the result and releases the file, if this process holds it."""
        self._file.clear()
        self._file.write({"training": self._training, "result": result})
        self.release()

    def release(self) -> None:
        """Ends the wait of the other processes."""
        self._file.release()

    def wait(self) -> Optional[dict]:
        """Returns the result of the leading process, or None if it has left none in this folder."""
        found = self._file.read(wait=True).content
        return found["result"] if found.get("training") == self._training else None
