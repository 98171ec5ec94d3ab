"""A file of JSON lines that each leader of a job takes over from the previous one."""

import contextlib
import json
import os
import uuid
from typing import Any, Iterable


class Records:
    """The first line names the job's submission, the writer, and the step at which that writer took over.

    Two processes lead for one step while rank 0 moves. Only the one that took over last writes in that step.
    A file that cannot be written is left out, and the next leader finds it missing.
    """

    def __init__(self, path: str, submission: str) -> None:
        self.path = path
        self._submission = submission
        self._writer = uuid.uuid4().hex
        self._written = 0

    def read(self) -> list[Any]:
        """Returns the records up to the first torn one. Another job's file has none."""
        records = []
        if self._header():
            with contextlib.suppress(OSError, ValueError), open(self.path, encoding="utf-8") as file:
                for line in file:
                    records.append(json.loads(line))
        return records[1:]

    def take_over(self, step: int, records: list[Any]) -> None:
        """Makes this process the writer, and replaces the file's records."""
        header = {"submission": self._submission, "writer": self._writer, "step": step}
        self._written = len(records)
        with contextlib.suppress(OSError):
            os.makedirs(os.path.dirname(self.path), exist_ok=True)
            _append(f"{self.path}.{self._writer}", [header, *records])
            os.replace(f"{self.path}.{self._writer}", self.path)

    def is_replaced(self, step: int) -> bool:
        """Reports whether another process has taken over at this step or later."""
        header = self._header()
        return header.get("writer") != self._writer and header.get("step", -1) >= step

    def save(self, step: int, records: list[Any]) -> None:
        """Appends those of all records that are new."""
        if len(records) == self._written:
            return
        if len(records) > self._written and self._header().get("writer") == self._writer:
            with contextlib.suppress(OSError):
                _append(self.path, records[self._written :])
            self._written = len(records)
        elif not self.is_replaced(step):
            self.take_over(step, records)

    def _header(self) -> dict:
        with contextlib.suppress(OSError, ValueError), open(self.path, "rb") as file:
            header = json.loads(file.readline())
            if isinstance(header, dict) and header.get("submission") == self._submission:
                return header
        return {}


def _append(path: str, records: Iterable[Any]) -> None:
    with open(path, "a", encoding="utf-8") as file:
        file.write("".join(json.dumps(record, default=plain, skipkeys=True) + "\n" for record in records))


def plain(x: Any) -> object:
    """Returns a form in JSON for a value that has none."""
    return x.tolist() if hasattr(x, "tolist") else str(x)
