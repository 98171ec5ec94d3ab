"""Asks about a job, and stops it, without joining it."""

import contextlib
from typing import Iterator, NamedTuple

from ..errors import TributaryError
from .._worker import Worker, flags

CONNECTION = ("nats", "join", "token", "creds", "ca")  # the arguments that name a cluster


class Description(NamedTuple):
    """The facts about a job that a process can learn without joining it."""

    steps: int
    ranks: int
    before: int  # the updates behind the optimizer state that it began with
    base_rate: float  # the learning rate to which its schedule and its tables' rates refer
    submission: str  # which tells it from other jobs of its name
    folder: str = ""  # the output folder of the Lightning script that created it
    launch_ranks: int = 0  # the ranks that `epoch_steps` assumed in its first script, if they are known
    workers: int = 0  # the workers that it waited for at its start
    led_by: tuple[str, ...] = ()  # the launch and the task that led its last step, if they are known
    seed: int | None = None  # of the script that created it; None in a job of 0.10.0 or earlier


def connection_of(options: dict) -> dict:
    """Returns those of the keyword arguments that name a cluster."""
    return {name: options[name] for name in CONNECTION if name in options}


def describe(job: str, connection: dict) -> Description | None:
    """Returns the size of a job, or None if there is no such job."""
    answer = _ask("describe", job, connection)
    if "steps" not in answer:
        return None
    return Description(
        answer["steps"],
        answer["count"],
        answer.get("before", 0),
        answer.get("base_lr", 0.0),
        answer.get("submission", ""),
        answer.get("script_folder", ""),
        answer.get("launch_ranks", 0),
        answer.get("first_workers", 0),
        tuple(answer.get("led_by", ())),
        answer.get("seed"),
    )


def stop(job: str, connection: dict) -> None:
    """Asks a job to stop at a checkpoint. Its workers have to continue until it has."""
    _ask("stop", job, connection)


def stop_if_possible(job: str, connection: dict) -> None:
    """Is like `stop`, but does nothing if the job has ended, or if the credentials are only a worker's."""
    with contextlib.suppress(TributaryError):
        stop(job, connection)


def _ask(op: str, job: str, connection: dict) -> dict:
    with connected(connection) as worker:
        return worker.ask(op, name=job)


@contextlib.contextmanager
def connected(connection: dict) -> Iterator[Worker]:
    """Yields a worker process that joins no job."""
    worker = Worker(flags(**connection))
    try:
        worker.greet()
        yield worker
    finally:
        worker.close()
