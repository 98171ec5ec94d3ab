"""Connects a process that `Interpreters` has started with its script."""

import contextlib
import fcntl
import importlib
import os
import signal
import sys
import threading
from multiprocessing.connection import Connection
from typing import Any

from .shared_file import Reader, Writer


class ScriptLink:
    """Receives the greeting and then the calls, and sends an answer to each call."""

    def __init__(self, pipe: int, answers: int, calls: int) -> None:
        self._pipe = Connection(pipe)
        self._answers = answers
        self._reader = Reader(calls)
        os.register_at_fork(after_in_child=self._pipe.close)  # A loader that kept it would hide this process's death.

    def receive(self) -> Any:
        """Returns the script's next value, or None if the run has finished."""
        parcel = self._pipe.recv()
        return parcel and self._reader.unpack(parcel)

    def send(self, answer: Any) -> None:
        """Answers the latest call, after all that the call has printed."""
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(AttributeError, OSError, ValueError):  # It may be missing or closed.
                stream.flush()
        self._pipe.send(Writer(self._answers).pack(answer))


def run(module: str, pipe: int, lifeline: int, answers: int, calls: int, *files: int) -> None:
    """Runs a module's function `serve`, until that returns or the script closes the lifeline."""
    _end_with(lifeline)
    for fd in (pipe, lifeline, answers, calls, *files):
        os.set_inheritable(fd, False)
    with contextlib.suppress(EOFError, ConnectionError):
        importlib.import_module(module).serve(ScriptLink(pipe, answers, calls))


def _end_with(lifeline: int) -> None:
    """Kills this process and its loaders as soon as the script's end of a pipe closes.

    An orphan could otherwise write a client's state while the run resumes.
    """
    if sys.platform == "linux":  # The kernel sends the signal, even while a long call holds the interpreter's lock.
        with contextlib.suppress(OSError):
            fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
            fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)

    def wait() -> None:
        os.read(lifeline, 1)
        os.killpg(os.getpid(), signal.SIGKILL)

    threading.Thread(target=wait, daemon=True).start()
