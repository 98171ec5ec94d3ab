"""Runs calls on a `concurrent.futures.Executor`, whose processes share neither memory nor folders with the script."""

import concurrent.futures
import contextlib
import dataclasses
import io
import logging
import mmap
import os
import socket
import threading
import uuid
from typing import Any, Callable

import numpy as np

from ...errors import Invalid
from .. import random_states
from ..clients import Clients
from ..lanes import Lane
from ..state_files import CallState
from . import outcomes, snapshot

log = logging.getLogger("tributary")


class _ThisProcess:
    """What the process that runs a task keeps between tasks. Runs are identified by their keys."""

    def __init__(self) -> None:
        self.lock = threading.Lock()  # Calls run one at a time, because threads share the random generators.
        self.own: dict[str, tuple[Clients, list[type]]] = {}  # the runs whose script this process is
        self.loaded: dict[str, tuple[Clients, list[type]]] = {}  # the latest run of another process


_here = _ThisProcess()
os.register_at_fork(after_in_child=lambda: vars(_here).update(vars(_ThisProcess())))


@dataclasses.dataclass(repr=False)
class Task:
    """A call with all that it needs. The snapshot is sent only after a process has answered that it lacks it."""

    run: str
    call: dict
    given: np.ndarray
    shift: np.ndarray | None
    state: bytes | None
    snapshot: bytes | None = None


@dataclasses.dataclass(repr=False)
class Reply:
    """The pickled outcome of a task, with the trained parameters and the new state if there are any."""

    outcome: bytes
    trained: np.ndarray | None = None
    state: bytes | None = None
    mean: np.ndarray | None = None  # the mean gradient, if the call's correction asks for it


class Tasks:
    """Submits each call as a task. It has the methods of `Processes`."""

    def __init__(
        self, clients: Clients, copy: snapshot.Snapshot, executor: Any, lane_of: Callable[[dict], Lane]
    ) -> None:
        self._clients = clients
        self._snapshot = copy
        self._snapshot_bytes: bytes | None = None
        self._executor = executor
        self._lane_of = lane_of
        self._run = uuid.uuid4().hex
        self._pending: dict[concurrent.futures.Future, Task] = {}
        self._bell, self._ringer = socket.socketpair()  # A future that is done makes the bell readable.
        self._ringer.setblocking(False)
        _here.own[self._run] = (clients, copy.classes)

    def start(self, call: dict) -> None:
        """Starts a call."""
        if self._snapshot_bytes is None:  # The script may change its arrays later.
            file = io.BytesIO()
            self._snapshot.write(file)
            self._snapshot_bytes = file.getvalue()
        lane = self._lane_of(call)
        given = lane.given.copy()  # An executor may keep its arguments, and the lane is reused.
        shift = None if lane.shift is None else lane.shift.copy()
        self._submit(Task(self._run, call, given, shift, self._state(call).read_bytes()))

    def waitables(self) -> list[Any]:
        """Returns what becomes readable when a call has ended."""
        return [self._bell]

    def finished(self, ready: list[Any]) -> list[tuple[dict, outcomes.Outcome]]:
        """Returns the calls that have ended, whose parameters and states are then where the Go worker expects them."""
        if self._bell not in ready:
            return []
        self._bell.recv(1 << 16)
        ended = []
        for future in [future for future in self._pending if future.done()]:
            task = self._pending.pop(future)
            try:
                reply = future.result()
            except Exception:
                log.error("the executor has failed to run %s", self._clients.where(task.call))
                raise
            if reply is None:
                self._submit(dataclasses.replace(task, snapshot=self._snapshot_bytes))
            else:
                ended.append((task.call, self._unpack(task.call, reply)))
        return ended

    def close(self, finished: bool) -> None:
        """Cancels the tasks. One that is running cannot change the run, because only the script writes files."""
        del _here.own[self._run]
        for future in self._pending:
            future.cancel()
        self._bell.close()
        self._ringer.close()

    def _unpack(self, call: dict, reply: Reply) -> outcomes.Outcome:
        lane = self._lane_of(call)
        if reply.trained is not None:
            lane.trained[:] = reply.trained
        if reply.mean is not None and lane.mean is not None:
            lane.mean[:] = reply.mean
        if reply.state is not None:
            self._state(call).write_bytes(reply.state)
        return outcomes.loads(reply.outcome, self._snapshot.classes)

    def _state(self, call: dict) -> CallState:
        return CallState(call["state"], self._clients.where(call))

    def _submit(self, task: Task) -> None:
        future = self._executor.submit(call_client, task)
        if not isinstance(future, concurrent.futures.Future):
            raise Invalid(
                f"executor: its submit returned a {type(future).__module__}.{type(future).__name__}: "
                "want a concurrent.futures.Future; for Dask, pass client.get_executor()"
            )
        self._pending[future] = task
        future.add_done_callback(self._ring)

    def _ring(self, future: concurrent.futures.Future) -> None:
        with contextlib.suppress(OSError):  # The run has ended, or the bell has rung often enough.
            self._ringer.send(b".")


class _CarriedState(CallState):
    """A client's state whose file came with the task. `written` is the file that goes back."""

    def __init__(self, task: Task, where: str) -> None:
        super().__init__(task.call["state"], where)
        self._carried = task.state
        self.written: bytes | None = None

    def read_bytes(self) -> bytes | None:
        return self._carried

    def write_bytes(self, *parts: bytes) -> None:
        self.written = b"".join(parts)


def call_client(task: Task) -> Reply | None:
    """Runs a task in the executor's process. Returns None if that process needs the snapshot first."""
    recorder = outcomes.Recorder()
    with _here.lock:
        if own := _here.own.get(task.run):
            with random_states.restored():  # What a hook draws must not depend on the order of the calls.
                return _answer(task, *own, recorder)
        with recorder.replacing_handlers(log):
            if task.run not in _here.loaded:
                if task.snapshot is None:
                    return None
                _here.loaded.clear()
                try:
                    _here.loaded[task.run] = _load(task.snapshot)
                except Exception as e:
                    return Reply(outcomes.dumps(outcomes.unloadable(e, "executor"), []))
            return _answer(task, *_here.loaded[task.run], recorder)


def _load(data: bytes) -> tuple[Clients, list[type]]:
    memory = mmap.mmap(-1, len(data), access=mmap.ACCESS_COPY)
    memory.write(data)
    return snapshot.load(memoryview(memory))


def _answer(task: Task, clients: Clients, classes: list[type], recorder: outcomes.Recorder) -> Reply:
    shift = None if task.shift is None else np.require(task.shift, requirements="W")
    lane = Lane.apart(clients.arrays, np.require(task.given, requirements="W"), shift)
    state = _CarriedState(task, clients.where(task.call))
    outcome = outcomes.run_call(clients, lane, task.call, state)
    outcome.records = recorder.take()
    has_trained = task.call["method"] == "fit" and outcome.error is None
    mean = lane.mean if has_trained and "mean" in task.call.get("correction", {}) else None
    return Reply(outcomes.dumps(outcome, classes), lane.trained if has_trained else None, state.written, mean)
