"""Passes the calls of a simulation's lanes to other processes, and their results to the Go worker."""

import concurrent.futures
import contextlib
import logging
from multiprocessing.connection import wait
from typing import Any, Iterator

from ..._checks.federated.hook_watch import HookWatch
from ..client_calls import Calls
from ..lanes import Lane
from ..population import Population
from .executors import Tasks
from .outcomes import Outcome
from .processes import Processes
from .snapshot import Snapshot

log = logging.getLogger("tributary")


class Pool:
    """Runs a population's clients in processes of its own, or on an executor.

    The constructor copies the clients' code, and raises `Invalid` if it cannot.
    """

    _calls: Calls
    _runner: Processes | Tasks

    def __init__(self, population: Population, executor: Any) -> None:
        self._population = population
        self._clients = population.clients
        self._executor = executor
        self._argument = "processes" if executor is None else "executor"
        self._clients.in_any_order = True
        self._clients.examiner.argument = self._argument
        self._snapshots = [Snapshot(self._clients.for_other_process(), self._argument)]  # The runner takes it.
        if not isinstance(executor, concurrent.futures.ThreadPoolExecutor):  # Threads see what a hook changes.
            population.hook_watch = HookWatch(self._clients.make_client, self._argument)
        self._warnings: set[str] = set()  # the subjects or texts of those that a process has given

    @contextlib.contextmanager
    def running(self, calls: Calls) -> Iterator[None]:
        """Takes calls within the block. No process of the pool outlives it."""
        self._calls = calls
        if self._executor is None:
            self._runner = Processes(self._clients, self._snapshots.pop(), calls.worker.memory)
        else:
            self._runner = Tasks(self._clients, self._snapshots.pop(), self._executor, self._lane_of)
        finished = False
        try:
            yield
            finished = True
        finally:
            self._runner.close(finished)

    def start(self, call: dict) -> dict:
        """Starts a call. Returns the Go worker's next message, and delivers the results that come before it."""
        self._runner.start(self._population.begin_call(call))
        worker = self._calls.worker
        while not worker.has_line():
            ready = wait([worker.socket, *self._runner.waitables()])
            for ended, outcome in self._runner.finished(ready):
                self._deliver(ended, outcome)
            if worker.socket in ready:
                break
        return worker.next_call()

    def _lane_of(self, call: dict) -> Lane:
        return Lane.within(self._calls.worker.region(0), self._calls.arrays, call)

    def _deliver(self, call: dict, outcome: Outcome) -> None:
        for record in outcome.records:
            self._log(logging.makeLogRecord(record))
        outcome.raise_error()
        self._population.end_call(outcome.result)
        self._calls.worker.notify("return", result=outcome.answer, lane=call["lane"]["index"])

    def _log(self, record: logging.LogRecord) -> None:
        # No other process knows of logging.disable, and those of an executor do not have the script's levels.
        if record.levelno <= logging.root.manager.disable:
            return
        if record.name == log.name and not log.isEnabledFor(record.levelno):
            return
        if record.name == log.name and record.levelno == logging.WARNING:
            subject = getattr(record, "subject", record.msg)
            if subject in self._warnings:
                return
            self._warnings.add(subject)
        logging.getLogger(record.name).handle(record)
