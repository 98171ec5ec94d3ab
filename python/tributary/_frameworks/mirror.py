"""Keeps a leader's files, such as its best checkpoint, on other machines (docs/internals/protocol.md, "Mirrors")."""

import contextlib
import glob
import os
import shutil
import time
import weakref
from typing import Iterator

from .._base.watchdog import say_waiting
from .._evaluation.board import end_child
from .._launch import machines
from .._launch.leading import LeadFile
from ..errors import Invalid, TributaryError
from .._worker import Worker, flags

PATIENCE = 15.0  # seconds for which a process waits until one with the wanted files has started
POLL = 0.005


class Mirror:
    """A Go child that serves this disk's entries, and copies those of other disks while Python computes.

    An entry is a file or a folder with a name and a step. Processes that share `folder` copy nothing. With a worker's
    credentials, or if `folder` cannot be written, the mirror is closed: it keeps nothing and finds nothing.

    Attributes:
        failure: Why the mirror is closed, or why the last fetch has failed.
        is_denied: Whether the process has only a worker's credentials.
    """

    def __init__(self, job: str, submission: str, connection: dict, folder: str) -> None:
        """Every process makes one after it has joined the job. `folder` is a hidden one that only this job uses."""
        self.failure = ""
        self.is_denied = False
        self._folder = os.path.join(os.path.abspath(folder), submission)
        self._note: dict = {}
        self._worker: Worker | None = None
        for other in glob.glob(os.path.join(glob.escape(os.path.dirname(self._folder)), "*")):
            if other != self._folder:  # It belongs to an earlier job of this name.
                shutil.rmtree(other, ignore_errors=True)
        try:
            self._worker = Worker([*flags(**connection), "--direct=off", "--log-level=error"])
            self._end = weakref.finalize(self, end_child, self._worker)
            self._worker.ask("mirror", name=job, submission=submission, folder=self._folder, machine=machines.name())
        except TributaryError as e:
            self.failure = str(e)
            self.is_denied = isinstance(e, Invalid)
            self.close()

    @property
    def is_open(self) -> bool:
        """Whether files and notes travel."""
        return self._worker is not None

    def keep(self, name: str, step: int, path: str, everywhere: bool = False) -> None:
        """Makes the files at `path` the newest entry of a name, and waits until two other disks have them, or all.

        Disks keep the last two steps of each name. The files at `path` count only as long as they are unchanged.
        """
        self._ask("keep", name=name, step=step, path=os.path.realpath(path), everywhere=everywhere)

    def fetch(self, name: str, step: int, waits: bool = False, or_later: bool = False) -> str | None:
        """Returns the path at which this disk has an entry for reading, or None if no process has it."""
        found = self._ask("fetch", name=name, step=step, or_later=or_later, patience=PATIENCE * waits)
        return found.get("path") or None

    def restore(self, name: str, step: int, path: str, waits: bool = True, or_later: bool = False) -> bool:
        """Replaces `path` by an entry, unless it is that entry already. Reports False if no process has the entry.

        If it `waits`, that is only after `PATIENCE`. With `or_later`, the newest entry counts unless it is earlier.
        """
        if not self.is_open:
            return False
        wanted = {"name": name, "step": step, "or_later": or_later, "patience": PATIENCE * waits}
        with self._alone():
            return bool(self._ask("fetch", path=os.path.realpath(path), **wanted).get("path"))

    @contextlib.contextmanager
    def _alone(self) -> Iterator[None]:
        lock = LeadFile(os.path.join(self._folder, "restoring"))
        try:
            while not lock.claim():
                pause()
            yield
        finally:
            lock.release()

    def tell(self, **fields: object) -> None:
        """Changes fields of this process's note for the others, without waiting. None removes a field."""
        note = {name: x for name, x in {**self._note, **fields}.items() if x is not None}
        if note != self._note and self._worker is not None:
            self._worker.notify("tell", **({"note": note} if note else {}))
        self._note = note

    def told(self, field: str, elsewhere: bool = False) -> list:
        """Returns the values of a field in the notes of the other live processes, or of those on other disks."""
        notes = (x["note"] for x in self._ask("told").get("notes", ()) if not (elsewhere and x["shares_disk"]))
        return [note[field] for note in notes if field in note]

    def close(self, discards: bool = False) -> None:
        """Ends the child. After the training it `discards` the copies on this disk that were not restored."""
        if self._worker is not None:
            self._end()
            self._worker = None
        for path in glob.glob(os.path.join(glob.escape(self._folder), "*.copy")) if discards else ():
            shutil.rmtree(path, ignore_errors=True)
            with contextlib.suppress(OSError):
                os.unlink(path)

    def _ask(self, op: str, **fields: object) -> dict:
        try:
            return {} if self._worker is None else self._worker.ask(op, **fields)
        except TributaryError as e:
            self.failure = str(e)
            return {}


def pause() -> None:
    """Waits a moment for another process."""
    say_waiting()
    time.sleep(POLL)
