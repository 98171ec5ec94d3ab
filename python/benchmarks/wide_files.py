"""The rows of bench_wide.py that write and read checkpoints."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path
from typing import Any, Callable

import safetensors.torch
import torch

import tributary
from wide_trials import Input, Steps, Trial, command, prepared, row, timed


class Training:
    """A model of about `size` parameters, and AdamW."""

    def __init__(self, size: int, side: int) -> None:
        self.model = torch.nn.ParameterList(torch.randn(side, side) for _ in range(round(size / side**2)))
        self.optimizer: Any = torch.optim.AdamW(self.model.parameters(), fused=True)

    def step(self) -> None:
        for p in self.model:
            p.grad = torch.randn(len(p)).expand_as(p).contiguous()
        self.optimizer.step()

    def in_job(self, folder: Path, steps: int, every: int = 0, tick: Callable[[], None] = lambda: None) -> None:
        with tributary.local(folder):
            settings = {"checkpoint": {"every": every}}
            self.optimizer = tributary.wrap(self.model, self.optimizer, steps=steps, settings=settings)
            for _ in range(steps):
                self.step()
                tick()
            self.optimizer.close()

    def save(self, path: Path) -> None:
        self.step()
        with path.open("wb") as file:
            torch.save([self.model.state_dict(), self.optimizer.state_dict()], file)
            os.fsync(file.fileno())


def stored(given: Input, side: int) -> tuple[Path, Path]:
    """Returns the folder of a finished job, and torch's file with the same contents."""
    run, file = (given.folder / f"{name}-{given.size}-{side}" for name in ("job", "torch"))
    prepared(run, lambda: Training(given.size, side).in_job(run, 1))
    return run, prepared(file, lambda: Training(given.size, side).save(file))


@row("checkpoint", "a step with a checkpoint, {} parameters", 2_000_000, "`torch.save`")
def checkpoint(given: Input) -> tuple[Trial, Trial]:
    side, tick = given.about(300), Steps(6, 3)  # By then the job deletes a checkpoint for each new one.

    def peer() -> None:
        training = Training(given.size, side)
        for _ in range(tick.length):
            training.save(Path("checkpoint"))
            tick()

    return lambda: Training(given.size, side).in_job(Path("run"), tick.length + 1, 1, tick), peer


@row("resume", "a resume, {} parameters", 10_000_000, "`torch.load`")
def resume(given: Input) -> tuple[Trial, Trial]:
    side = given.about(1000)
    run, file = stored(given, side)

    def ours() -> None:
        shutil.copytree(run, "run")
        training, tick = Training(given.size, side), Steps(1, 1)
        tick()
        with tributary.local("run"):
            tributary.wrap(training.model, training.optimizer, steps=2)
            tick()

    def peer() -> None:
        training = Training(given.size, side)
        with timed():
            for part, state in zip((training.model, training.optimizer), torch.load(file)):
                part.load_state_dict(state)

    return ours, peer


@row("export", "`model`, {} parameters", 10_000_000, "safetensors")
def export(given: Input) -> tuple[Trial, Trial]:
    run, file = stored(given, given.about(1000))
    ours = command("model", run, "-o", "model.safetensors")
    return ours, lambda: safetensors.torch.save_file(torch.load(file, mmap=True)[0], "model.safetensors")


@row("backup", "`backup`, {} parameters", 10_000_000, "tar")
def backup(given: Input) -> tuple[Trial, Trial]:
    run, file = stored(given, given.about(1000))

    def peer() -> None:
        subprocess.run(["tar", "cf", "all.tar", "-C", file.parent, file.name], check=True)
        subprocess.run(["sync", "all.tar"], check=True)

    return command("backup", run, "-o", "all.tar"), peer
