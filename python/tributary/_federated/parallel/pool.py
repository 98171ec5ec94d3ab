"""Passes the calls of a simulation's lanes to other processes, and their results to the Go worker."""

import contextlib
import logging
import math
from multiprocessing.connection import wait
from typing import Any, Iterator, Optional, Union

from .. import random_states
from ..client_calls import Calls
from ..lanes import Lane
from ..population import Population
from ..state_files import OLD_WORKER, CallState
from .executors import Tasks, one_call_at_a_time
from .outcomes import Outcome, repeat_call
from .processes import Processes
from .settings import with_torch_threads
from .snapshot import Snapshot

log = logging.getLogger("tributary")

ROUNDING = 1e-3  # A smaller change of an update, relative to its size, is probably due to rounding.


class Pool:
    """Runs a population's clients in processes of its own, or on an executor.

    The constructor copies the clients' code, and raises `Invalid` if it cannot.
    """

    _calls: Calls
    _runner: Union[Processes, Tasks]

    def __init__(self, population: Population, executor: Any) -> None:
        self._population = population
        self._clients = population.clients
        self._executor = executor
        self._argument = "processes" if executor is None else "executor"
        self._clients.seed_all()
        self._snapshots = [Snapshot(self._clients.for_other_process(), self._argument)]  # The runner takes it.
        self._first_round: Optional[int] = None
        self._has_checked = False
        self._warnings: set[str] = set()  # those that a process has given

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
        self._runner.start({**self._population.begin_call(call), "twice": self._is_to_check(call)})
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

    def _is_to_check(self, call: dict) -> bool:
        """Reports True once, for the first call of `fit` in the second round."""
        if self._first_round is None:
            self._first_round = call["round"]
        if self._has_checked or call["method"] != "fit" or call["round"] <= self._first_round:
            return False
        self._has_checked = True
        return True

    def _deliver(self, call: dict, outcome: Outcome) -> None:
        for record in outcome.records:
            self._log(logging.makeLogRecord(record))
        outcome.raise_error()
        if call["twice"]:
            self._check(call, outcome)
        self._population.end_call(outcome.result)
        self._calls.worker.notify("return", result=outcome.answer, lane=call["lane"]["index"])

    def _log(self, record: logging.LogRecord) -> None:
        # No other process knows of logging.disable, and those of an executor do not have the script's levels.
        if record.levelno <= logging.root.manager.disable:
            return
        if record.name == log.name and not log.isEnabledFor(record.levelno):
            return
        if record.name == log.name and record.levelno == logging.WARNING:
            if record.msg in self._warnings:
                return
            self._warnings.add(record.msg)
        logging.getLogger(record.name).handle(record)

    def _check(self, call: dict, outcome: Outcome) -> None:
        """Warns unless a call gives the same update twice in its process, and once more in the script's."""
        where = self._clients.where(call)
        change = outcome.change
        try:
            with one_call_at_a_time(), random_states.restored(), with_torch_threads(outcome.threads):
                state = CallState(call["state"], where, OLD_WORKER)
                change = change or repeat_call(self._clients, self._lane_of(call), call, state)
        except Exception as e:
            log.warning("%s: the script cannot repeat the call, to check that it gives the same update: %r", where, e)
        if change > ROUNDING:
            log.warning(
                "%s: the same call of fit %s, so the result depends on %s=. Each process has its own copy of your "
                "variables: keep a client's state in client_state(), pass a hook's values in config, and seed your own "
                'generators from config["seed"]',
                where,
                "failed the second time" if math.isinf(change) else f"gave updates that differ by {100 * change:.3g} %",
                self._argument,
            )
        elif change:
            log.warning(
                "%s: the same call of fit gave updates that differ by %.2g of their size, so the result may depend on "
                "%s=. Rounding does that: set OMP_NUM_THREADS, and on a GPU torch.use_deterministic_algorithms(True). "
                "So do variables that change between calls: use client_state() and config",
                where,
                change,
                self._argument,
            )
