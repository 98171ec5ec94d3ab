"""Runs the trials of bench_wide.py, each in a new process and folder, and counts the time of all their processes."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import random
import subprocess
import time
from pathlib import Path
from typing import Any, Callable, Iterator, NamedTuple

import psutil

import testbed

LIMIT = 300  # seconds of one trial

Trial = Callable[[], object]


class Cost(NamedTuple):
    """The seconds that a trial has taken."""

    cpu: float
    elapsed: float


@dataclasses.dataclass
class Input:
    """What a row builds its two trials from.

    Attributes:
        size: The quantity that grows tenfold.
        draw: Chooses the rest of the shape. It gives the same numbers at both sizes.
        folder: Keeps generated files for all rows.
    """

    size: int
    draw: random.Random
    folder: Path

    def about(self, usual: int) -> int:
        """Draws a number near a usual one."""
        return max(1, round(usual * self.draw.uniform(0.75, 1.25)))


Build = Callable[[Input], tuple[Trial, Trial]]  # returns Tributary's trial and the peer's


class Row(NamedTuple):
    """A feature beside its peer."""

    name: str
    what: str  # with {} in the place of the size
    size: int  # the smaller one, before it is drawn
    peer: str
    build: Build


ROWS: list[Row] = []


def row(name: str, what: str, size: int, peer: str, **options: Any) -> Callable[[Callable], Callable]:
    """Makes a function a row. It gets an `Input`, and the options."""

    def register(function: Callable) -> Callable:
        ROWS.append(Row(name, what, size, peer, lambda given: function(given, **options)))
        return function

    return register


class _Trial:
    """The trial that this process belongs to."""

    root = 0
    result = Path()


def _now() -> Cost:
    root = psutil.Process(_Trial.root)
    cpu = 0.0
    for process in (root, *root.children(recursive=True)):
        with contextlib.suppress(OSError, psutil.Error):
            times = process.cpu_times()
            clock = ~process.pid << 3 | 2  # Linux's clock of a process is finer than its statistics.
            cpu += time.clock_gettime(clock) + times.children_user + times.children_system
    return Cost(cpu, time.perf_counter())


@contextlib.contextmanager
def timed(repeats: int = 1) -> Iterator[None]:
    """Makes the time of the block, divided by its repeats, the result of the trial."""
    start = _now()._replace(elapsed=time.perf_counter())
    yield
    elapsed = time.perf_counter() - start.elapsed
    if not _Trial.result.exists():
        _Trial.result.write_text(json.dumps([(_now().cpu - start.cpu) / repeats, elapsed / repeats]))


class Steps:
    """Times the steps of a loop after a warm-up. The loop calls it `length` times."""

    def __init__(self, warm_up: int, count: int, counts: bool = True) -> None:
        self.length = warm_up + count
        self._marks = (warm_up, self.length) if counts else ()
        self._timer = contextlib.ExitStack()
        self._calls = 0

    def __call__(self) -> None:
        self._calls += 1
        if self._calls in self._marks[:1]:
            self._timer.enter_context(timed(self.length - self._calls))
        elif self._calls in self._marks:
            self._timer.close()


def measure(trial: Trial) -> Cost:
    """Returns the time of the trial's `timed` block, or else of all of it."""
    with testbed.Testbed() as bed:

        def child() -> None:
            _Trial.root, _Trial.result = os.getpid(), bed.folder / "cost.json"
            os.chdir(bed.folder)
            os.dup2(2, 1)
            os.environ["XDG_STATE_HOME"] = str(bed.folder / "state")
            with timed():
                trial()

        _await([bed.fork(child)])
        return Cost(*json.loads((bed.folder / "cost.json").read_text()))


def together(count: int, function: Callable[[int], object]) -> None:
    """Calls a function in several processes, with their numbers."""
    with testbed.Testbed() as bed:
        bed.env.update(os.environ)
        _await([bed.fork(function, i) for i in range(count)])


def _await(processes: list[Any]) -> None:
    for process in processes:
        process.join(LIMIT)
        if process.exitcode != 0:
            raise RuntimeError(f"a trial has ended with status {process.exitcode}, or has taken {LIMIT} s")


def command(*words: object, **fields: object) -> Trial:
    """Returns a trial that runs `tributary`. Each field becomes a `--set`, with `__` for a dot."""
    sets = [f"--set={name.replace('__', '.')}={value}" for name, value in fields.items()]
    return lambda: subprocess.run([testbed.PS, *map(str, words), *sets], check=True)


def prepared(path: Path, write: Callable[[], object]) -> Path:
    """Returns a generated file. Another process writes it, so that this one stays small and has no threads."""
    if not path.exists():
        measure(write)
    return path
