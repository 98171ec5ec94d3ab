"""Orders processes that prepare the same files. They need no job for that, and need not know of each other.

The processes lock a hidden file in TMPDIR, or in the working directory at the time of the import. Blocks may be nested
and may start processes. The wait does not count towards the step timeout. The processes of a torch.distributed group
keep their framework's barriers, and take no lock.
"""

import collections
import contextlib
import functools
import logging
import os
import sys
import tempfile
import threading
import time
import traceback
import weakref
from typing import Callable, Iterator

from .._base.once import WarnOnce
from .._base.watchdog import say_waiting
from .lock_file import LockFile

log = logging.getLogger("tributary")

POLL = 0.05  # seconds
FIRST_NOTICE = 1.0  # The seconds of waiting after which a process says so.
NEXT_NOTICE = 300.0
# The number of blocks that a process is in. Each depth has its own lock, and child processes inherit the variable.
# So neither a nested block nor a child that was started within a block waits for the enclosing one.
DEPTH = "TRIBUTARY_BLOCK_DEPTH"

try:
    _start_folder = os.getcwd()  # Hydra later moves each process to a folder of its own.
except OSError:
    _start_folder = tempfile.gettempdir()
_due: Callable[[], object] = type(None)
_visits = collections.Counter[tuple]()
_warn = WarnOnce()


def follow(due: object) -> None:
    """Tells blocks apart by `due.step`, because a restarted process has not counted those of earlier steps."""
    global _due
    _due = weakref.ref(due)


@contextlib.contextmanager
def first_alone(what: str, local: bool) -> Iterator[None]:
    """Lets the first process that arrives run a block alone, and then the others together.

    If the first one fails within the block, the next one runs alone. With `local`, each machine has its own first one.
    A process that arrives while no other process is inside a block counts as the first, and does not wait.
    """
    with _file_of_blocks(local, os.getpid()).used() as file, _deeper() as depth, contextlib.ExitStack() as stack:
        if file is None:
            yield
            return
        gate = (_start_folder if local else "", os.environ.get("TRIBUTARY_JOB"), depth)
        block = (gate, _identify_block(getattr(_due(), "step", None)))
        is_first = _enter(file, gate, block, what)
        stack.callback(file.unlock, gate)
        pid = os.getpid()
        yield
        if is_first and os.getpid() == pid:
            file.mark(block)


@contextlib.contextmanager
def one_at_a_time(what: str) -> Iterator[None]:
    """Lets the processes that were started in one folder run a block one after the other, whatever their jobs."""
    with _deeper() as depth, contextlib.ExitStack() as stack:
        file = _open(f"turn-{depth}", local=False)
        if file is not None:
            stack.callback(file.close)
            waiting = _Waiting(what)
            while not file.try_lock("turn"):
                waiting.pause()
        yield


class FinishedBlock:
    """Tells the processes of one command and working directory that one of them has run a block for all.

    They know that as long as one of those that have set the mark lives. With `local`, each machine has its own mark.
    """

    def __init__(self, inputs: list[str], local: bool) -> None:
        """Only processes with the same `inputs` share a mark."""
        self._file = _lasting_file(local, os.getpid())
        self._name = (os.getcwd(), os.environ.get("TRIBUTARY_JOB"), inputs, _identify_block(None))

    def is_marked(self) -> bool:
        """Reports whether another process has set the mark. The caller must be `one_at_a_time`."""
        return self._file is not None and self._file.is_held(self._name)

    def mark(self) -> None:
        """Sets the mark."""
        if self._file is not None:
            self._file.try_lock(self._name, shared=True)


def _enter(file: LockFile, gate: tuple, block: tuple, what: str) -> bool:
    """Takes the gate's lock, and reports whether this process is alone, since no other has finished the block."""
    waiting = _Waiting(what)
    while True:
        finished = file.is_marked(block)
        if file.try_lock(gate, shared=finished):
            if finished or not file.is_marked(block):
                return not finished
            file.unlock(gate)
        waiting.pause()


def _identify_block(step: int | None) -> tuple:
    """Returns a value that is equal in processes that have come to the same point of the same command."""
    lines = [(frame.f_code.co_name, line) for frame, line in traceback.walk_stack(sys._getframe())]
    place = (*sys.argv, *lines, step)
    _visits[place] += 1
    return place, _visits[place]


@contextlib.contextmanager
def _deeper() -> Iterator[int]:
    depth = int(os.environ.get(DEPTH, 0))
    os.environ[DEPTH] = str(depth + 1)
    try:
        yield depth
    finally:
        os.environ[DEPTH] = str(int(os.environ.get(DEPTH, 1)) - 1)  # The blocks of threads may end in any order.


class _FileOfBlocks:
    """The file of `first_alone`. It exists only while a process is in a block, so a later kill leaves nothing."""

    def __init__(self, local: bool) -> None:
        self._local = local
        self._file: LockFile | None = None
        self._lock = threading.Lock()
        self._blocks = 0

    @contextlib.contextmanager
    def used(self) -> Iterator[LockFile | None]:
        with self._lock:
            if not self._blocks and not (self._file and self._file.rejoin()):
                self._file = _open("local-first" if self._local else "first", self._local)
            self._blocks += 1
        pid = os.getpid()
        try:
            yield self._file
        finally:
            if os.getpid() == pid:  # A process that was forked within the block has no locks.
                with self._lock:
                    self._blocks -= 1
                    if self._file and not self._blocks:
                        self._file.leave()


@functools.cache
def _file_of_blocks(local: bool, pid: int) -> _FileOfBlocks:
    return _FileOfBlocks(local)


@functools.cache
def _lasting_file(local: bool, pid: int) -> LockFile | None:
    return _open("local-finished" if local else "finished", local)


def _open(name: str, local: bool) -> LockFile | None:
    """Opens a file in the folder of the script's start, which machines may share, or else one of this machine."""
    name = f".tributary-{os.getuid()}-{name}.lock"
    if not local:
        with contextlib.suppress(OSError):
            return LockFile(os.path.join(_start_folder, name))
    try:
        return LockFile(os.path.join(tempfile.gettempdir(), name))
    except OSError as e:
        _warn("all processes prepare their data at once, since no file can be locked (%s): set TMPDIR to a disk", e)
        return None


class _Waiting:
    """Spends the time between two attempts. That time does not count towards the step timeout."""

    def __init__(self, what: str) -> None:
        self._what = what
        self._began = time.monotonic()
        self._next_notice = FIRST_NOTICE

    def pause(self) -> None:
        waited = time.monotonic() - self._began
        if waited >= self._next_notice:
            self._next_notice = waited + NEXT_NOTICE
            log.warning("%s (for %.0f s)", f"waiting for another process to finish {self._what}", waited)
        say_waiting()
        time.sleep(POLL)
