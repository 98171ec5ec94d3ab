"""Adapts the parts of Flower that run a `server_fn` or a workflow.

Flower's `Server` calls each client in a thread of its own, and aggregates in the order of a set of futures. Here it
sends one batch, and aggregates in the order of the instructions.
"""

import copy
import functools
import time
import types
from typing import Any, Callable

from flwr.app import Message
from flwr.server import History, Server, SimpleClientManager
from flwr.server.workflow import DefaultWorkflow

from . import contract
from .grid import StudyGrid
from .study import Study

LONG_WAIT = 3600  # A wait for nodes with at least this timeout is meant to have none.
POLL_SECONDS = 0.25


def follow(grid: StudyGrid, study: Study) -> None:
    """Replaces these parts in this process. The app must be imported afterwards, because it may import them by name."""
    module = contract.find("flwr.server.server")
    module.fit_clients = functools.partial(_call_clients, grid, "fit")
    module.evaluate_clients = functools.partial(_call_clients, grid, "evaluate")
    setattr(SimpleClientManager, "wait_for", functools.partialmethod(_wait_for, grid))

    def note_start(strategy: Any, rounds: int) -> None:
        study.note_start(type(strategy).__name__, rounds, grid.report.round, is_extensible=False)

    _watch(Server, "fit", lambda server, num_rounds, timeout: note_start(server.strategy, num_rounds))
    _watch(DefaultWorkflow, "__call__", lambda _, grid, context: _note_workflow(note_start, context))
    note = grid.report.note_metrics
    for name, stage in ("centralized", "central"), ("distributed", "client"):
        _watch(History, f"add_loss_{name}", lambda _, server_round, loss, s=stage: note(s, {"loss": loss}))
    for name, stage in ("centralized", "central"), ("distributed", "client"), ("distributed_fit", "fit"):
        _watch(History, f"add_metrics_{name}", lambda _, server_round, metrics, s=stage: note(s, metrics))


def _note_workflow(note_start: Callable, context: Any) -> None:
    if hasattr(context, "strategy"):  # The workflow refuses any other context.
        note_start(context.strategy, context.config.num_rounds)


def _watch(owner: type, name: str, watcher: Callable) -> None:
    """Calls `watcher` with the arguments of each call of a method, before that method."""
    original = getattr(owner, name)

    @functools.wraps(original)
    def method(*args: Any, **keywords: Any) -> Any:
        watcher(*args, **keywords)
        return original(*args, **keywords)

    setattr(owner, name, method)


def _wait_for(manager: SimpleClientManager, grid: StudyGrid, num_clients: int, timeout: float = 86400) -> bool:
    """Asks for the nodes in the calling thread, where Flower waits for a thread that asks every few seconds."""
    if num_clients > grid.nodes.count and timeout >= LONG_WAIT:
        raise grid.too_few_nodes()
    deadline = time.monotonic() + timeout
    while manager.num_available() < num_clients:
        if not grid.nodes.are_timed or time.monotonic() > deadline:
            return False
        time.sleep(POLL_SECONDS / 100 if grid.journal.is_replaying else POLL_SECONDS)
    return True


class _Composed(Exception):
    """Interrupts a client's proxy once it has composed its message."""


def _call_clients(
    grid: StudyGrid, method: str, client_instructions: list, max_workers: Any, timeout: float | None, group_id: int
) -> tuple[list, list]:
    """Returns the results and the failures. Each proxy is called twice: for its message, and then with its reply."""

    def call(proxy: Any, instruction: Any, send_and_receive: Callable) -> Any:
        stand_in = copy.copy(proxy)
        stand_in.grid = types.SimpleNamespace(send_and_receive=send_and_receive)
        return getattr(stand_in, method)(instruction, timeout=timeout, group_id=group_id)

    def compose(messages: list[Message]) -> None:
        raise _Composed(*messages)

    batch = []
    for proxy, instruction in client_instructions:
        try:
            call(proxy, instruction, compose)
        except _Composed as e:
            batch.append(e.args[0])
    results: list = []
    failures: list = []
    for (proxy, instruction), reply in zip(client_instructions, grid.send_and_receive(batch), strict=True):
        try:
            result = call(proxy, instruction, lambda messages: [reply])
        except Exception as e:
            failures.append(e)
            continue
        outcomes = results if result.status.code.name == "OK" else failures
        outcomes.append((proxy, result))
    return results, failures
