"""Measures what a simulated round of ResNet-18 clients costs besides their training: `make bench-round`. It needs Linux.

It prints the peak memory and the CPU time per client of all processes of `tributary.simulate`, for 20 and for 100 of
3,000 clients per round. The baseline is a PyTorch loop that loads the model for each client and adds it to a weighted sum.
"""

import argparse
import contextlib
import logging
import os
import pathlib
import statistics
import tempfile
import threading
import time
from typing import Iterator

import torch
from torch import nn

import tributary

CLIENTS = 3000


class Block(nn.Module):
    """Has the tensors of a basic block of ResNet. The benchmark never runs it."""

    def __init__(self, before: int, width: int) -> None:
        super().__init__()
        shapes = [(before, 3), (width, 3)] + [(before, 1)] * (before != width)
        self.layers = nn.ModuleList(convolution(inputs, width, size) for inputs, size in shapes)


def convolution(inputs: int, outputs: int, size: int) -> nn.Module:
    return nn.Sequential(nn.Conv2d(inputs, outputs, size, bias=False), nn.BatchNorm2d(outputs))


def resnet18() -> nn.Module:
    """Returns a module with the tensors of ResNet-18 for CIFAR-10."""
    widths = [64, 64, 64, 128, 128, 256, 256, 512, 512]
    return nn.Sequential(convolution(3, 64, 3), *map(Block, widths, widths[1:]), nn.Linear(512, 10))


def process_tree(pid: int) -> Iterator[pathlib.Path]:
    """Yields the folders in /proc of a process and its descendants."""
    folder = pathlib.Path(f"/proc/{pid}")
    yield folder
    for children in folder.glob("task/*/children"):
        with contextlib.suppress(OSError):  # The thread has ended.
            for child in children.read_text().split():
                yield from process_tree(int(child))


def cpu_seconds() -> float:
    stats = [(folder / "stat").read_text().rpartition(")")[2].split() for folder in process_tree(os.getpid())]
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def gigabytes() -> float:
    """Returns the resident memory of all processes. Shared memory and libraries count once."""
    own = libraries = 0
    for folder in process_tree(os.getpid()):
        lines = (folder / "smaps_rollup").read_text().splitlines()[1:] + (folder / "status").read_text().splitlines()
        sizes = {words[0]: int(words[1]) for words in map(str.split, lines) if words[-1] == "kB"}
        own += sizes.get("Pss_Anon:", 0) + sizes.get("Pss_Shmem:", 0)
        libraries = max(libraries, sizes.get("RssFile:", 0))
    return (own + libraries) * 1024 / 1e9


class Meter(logging.Handler):
    """Samples the memory of a run, and reads its CPU time whenever it logs a round."""

    def __init__(self) -> None:
        super().__init__()
        self.peak = 0.0
        self.readings: list[float] = []
        self._own_seconds = 0.0  # the CPU time of the sampling
        self._ended = threading.Event()

    def emit(self, record: logging.LogRecord) -> None:
        if record.getMessage().startswith("round "):
            self.readings.append(cpu_seconds() - self._own_seconds)
        elif record.levelno >= logging.WARNING:
            print(record.getMessage())

    def _sample(self) -> None:
        while not self._ended.wait(0.25):
            with contextlib.suppress(OSError):  # A process has ended.
                self.peak = max(self.peak, gigabytes())
            self._own_seconds = time.thread_time()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        log, sampler = logging.getLogger("tributary"), threading.Thread(target=self._sample)
        log.setLevel(logging.INFO)
        log.propagate = False
        log.addHandler(self)
        sampler.start()
        try:
            yield
        finally:
            self._ended.set()
            sampler.join()
            log.removeHandler(self)


def simulated(model: nn.Module, per_round: int, rounds: int, processes: int | None, strategy: str) -> Meter:
    def train(model: nn.Module, config: dict) -> dict:
        if strategy != "FedAvg":  # The other strategies need a step.
            torch.optim.SGD(model.parameters(), config["lr"]).step()
        next(model.parameters()).data.view(-1)[0] += 1e-3  # A client that changes nothing is refused.
        return {"examples": 16}

    meter = Meter()
    with tempfile.TemporaryDirectory() as folder, meter.running():
        parallel: dict = {"processes": processes} if processes else {}
        tributary.simulate(
            lambda number: tributary.TorchClient(model, train),
            strategy=strategy,
            federated={"clients": CLIENTS, "rounds": rounds, "fraction_train": 1e-9, "min_train_nodes": per_round},
            dir=folder,
            **parallel,
        )
    return meter


def plain_round(model: nn.Module, per_round: int) -> float:
    """Returns the CPU seconds of a round of a plain loop."""
    began = time.process_time()
    start = {name: t.clone() for name, t in model.state_dict().items()}
    total = {name: torch.zeros_like(t, dtype=torch.float32) for name, t in start.items()}
    for _ in range(per_round):
        model.load_state_dict(start)
        for name, t in model.state_dict().items():
            total[name].add_(t, alpha=1 / per_round)
    model.load_state_dict(total)
    return time.process_time() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--per-round", type=int, nargs="+", default=[20, 100], help="clients of a round")
    parser.add_argument("--rounds", type=int, default=3, help="timed rounds; the median is printed")
    parser.add_argument("--warm-up", type=int, default=2, help="rounds that are not timed, at least 1")
    parser.add_argument("--processes", type=int, default=2, help="0 trains in the script's process")
    parser.add_argument("--strategy", default="FedAvg")
    args = parser.parse_args()
    torch.set_num_threads(1)
    for per_round in args.per_round:
        model = resnet18()
        meter = simulated(model, per_round, args.warm_up + args.rounds, args.processes, args.strategy)
        readings = meter.readings[args.warm_up - 1 :]
        ours = statistics.median(after - before for before, after in zip(readings, readings[1:]))
        plain = statistics.median(plain_round(model, per_round) for _ in range(args.rounds))
        print(
            f"{args.strategy}, {per_round} clients of {sum(p.numel() for p in model.parameters())} parameters: "
            f"{meter.peak:.2f} GB; CPU time per client {1e3 * ours / per_round:.0f} ms, "
            f"plain loop {1e3 * plain / per_round:.0f} ms, ratio {ours / plain:.2f}",
            flush=True,
        )


if __name__ == "__main__":
    main()
