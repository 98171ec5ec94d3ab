"""Is the program of a process that `simulate(processes=…)` has started."""

import contextlib
import fcntl
import logging
import mmap
import os
import signal
import sys
import threading
from multiprocessing.connection import Connection

from ..lanes import Lane
from ..state_files import CallState
from . import outcomes, snapshot


def serve(pipe_fd: int, lifeline: int, memory_fd: int, snapshot_fd: int) -> None:
    """Answers the calls that come through the pipe, until the script sends None or closes the lifeline."""
    _end_with(lifeline)
    for fd in (pipe_fd, lifeline, memory_fd, snapshot_fd):
        os.set_inheritable(fd, False)
    pipe = Connection(pipe_fd)
    os.register_at_fork(after_in_child=pipe.close)  # A loader that kept it open would hide this process's death.
    with contextlib.suppress(EOFError, ConnectionError):
        sys.argv[:], levels = pipe.recv()
        recorder = _record_logs()
        try:
            clients, classes = snapshot.load(memoryview(mmap.mmap(snapshot_fd, 0, access=mmap.ACCESS_COPY)))
        except Exception as e:
            pipe.recv()
            pipe.send_bytes(outcomes.dumps(outcomes.unloadable(e, "processes"), []))
            return
        for name, level in levels.items():  # This follows the imports, in which libraries set their own levels.
            logging.getLogger(name).setLevel(level)
        memory = mmap.mmap(memory_fd, 0)
        with clients.collector.freezing():
            while call := pipe.recv():
                state = CallState(call["state"], clients.where(call))
                outcome = outcomes.run_call(clients, Lane.within(memory, clients.arrays, call), call, state)
                outcome.records = recorder.take()
                _flush()
                pipe.send_bytes(outcomes.dumps(outcome, classes))
                del outcome  # It may hold a copy of the model.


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


def _record_logs() -> outcomes.Recorder:
    """Keeps the records of all loggers for the script."""
    recorder = outcomes.Recorder()
    logging.root.addHandler(recorder)
    os.register_at_fork(after_in_child=lambda: logging.root.removeHandler(recorder))
    return recorder


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):  # It may be missing or closed.
            stream.flush()
