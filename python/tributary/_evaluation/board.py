"""The connection to a job's board, on which callers post notes and results (docs/internals/protocol.md, "Boards")."""

import contextlib
import os
import select
import socket
import subprocess
import weakref

from ..errors import TributaryError
from .._worker import Worker, flags

OPENING = 10_000  # the milliseconds for which the first evaluation waits until the board is open


class Board:
    """A Go child that collects posts while Python computes. Without it, posts are lost and nothing arrives.

    Attributes:
        failure: Why the board is not open.
    """

    def __init__(self, job: str, submission: str, connection: dict) -> None:
        self.failure = "the broker does not answer"
        self._request = {"name": job, "submission": submission}
        self._flags = [*flags(**connection), "--direct=off", "--log-level=error"]
        self._worker: Worker | None = None
        self._is_open = False
        self._patience = OPENING

    def start(self) -> None:
        """Begins to open the board, without waiting for that."""
        if self._worker is not None:
            return
        try:
            self._worker = Worker(self._flags)
            self._end = weakref.finalize(self, end_child, self._worker)
            self._worker.send("board", **self._request)
        except TributaryError as e:
            self._fail(e)

    def open(self) -> bool:
        """Reports whether the board is open. After a failure, it tries again for the next evaluation."""
        self.start()
        if self._worker is None or self._worker.socket is None:
            return False
        if self._is_open:
            return True
        answer = select.poll()
        answer.register(self._worker.socket, select.POLLIN)
        patience, self._patience = self._patience, 0
        try:
            if answer.poll(patience):
                self._worker.receive()
                self._is_open = True
        except TributaryError as e:
            self._fail(e)
        return self._is_open

    @property
    def is_open(self) -> bool:
        """Whether posts travel."""
        return self._is_open

    def post(self, topic: str, caller: str, note: str, results: dict[int, bytes], small: bool) -> None:
        """Replaces a caller's note, and offers results by batch. `small` ones are sent to all boards at once."""
        sizes = [{"batch": batch, "bytes": len(data)} for batch, data in results.items()]
        self._ask(
            "post", b"".join(results.values()), topic=topic, caller=caller, note=note, results=sizes, broadcast=small
        )

    def read(self, wanted: list[tuple[str, int]], wait: bool) -> tuple[dict[str, str], list[tuple[str, int, bytes]]]:
        """Asks for results by caller and batch. Returns the new notes by caller, and the results that have arrived."""
        news = self._ask("posts", b"", wanted=[{"caller": name, "batch": i} for name, i in wanted], wait=wait)
        if self._worker is None:
            return {}, []
        memory = self._worker.memory
        results = [(r["caller"], r["batch"], os.pread(memory, r["bytes"], r["at"])) for r in news.get("results", ())]
        return news.get("notes", {}), results

    def _ask(self, op: str, data: bytes, **fields: object) -> dict:
        if self._worker is None or not self._is_open:
            return {}
        try:
            self._worker.check()
            self._worker.write_at(0, data)
            return self._worker.ask(op, **fields)
        except TributaryError as e:
            self._fail(e)
            return {}

    def _fail(self, error: TributaryError) -> None:
        self.failure = str(error)
        self._is_open = False
        if self._worker is not None and self._worker.socket is not None:  # Else it has ended with `tributary.local`.
            self._end()
            self._worker = None


def end_child(worker: Worker) -> None:
    """Gives the child a second for its last posts. It might otherwise wait for a broker that is gone."""
    if worker.socket is None:
        return
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        worker.socket.shutdown(socket.SHUT_RDWR)
        worker.process.wait(1)
    worker.process.kill()
    worker.close()
