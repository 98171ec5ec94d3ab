"""The training scripts of bench_machines.py. Rank 0 writes a line to the pipe `steps` whenever it begins a step."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

import numpy
import tributary

LAYERS = 16
JOB: dict[str, Any] = dict(rule="sgd", lr=1e-4, steps=10**5)


def begin_step(folder: Path) -> None:
    (folder / "steps").write_text("\n")


def sleeping_model(parameters: int, backward: float, bfloat16: bool = False) -> Any:
    """Returns a model whose backward pass sleeps for the given seconds, and whose forward pass for half as long."""
    import torch
    from bench_links import SleepingLayer

    torch.seed()
    noise = torch.randn(parameters // LAYERS, dtype=torch.bfloat16 if bfloat16 else torch.float32)

    class Model(torch.nn.Module):
        def __init__(self) -> None:
            super().__init__()
            self.weights = torch.nn.ParameterList(torch.zeros_like(noise) for _ in range(LAYERS))

        def forward(self) -> torch.Tensor:
            x = torch.ones(1)
            for weight in self.weights:
                x = SleepingLayer.apply(x, weight, noise, 1.5 * backward / LAYERS)
            return x.sum()

    return Model()


def train_ddp(folder: Path, parameters: int, backward: float, rank: int, ranks: int, bfloat16: bool = False) -> None:
    """Has a bucket for each layer. It neither clips nor updates, which would only measure the shared processors."""
    import torch

    torch.distributed.init_process_group("gloo", f"file://{folder}/store", world_size=ranks, rank=rank)
    model = torch.nn.parallel.DistributedDataParallel(
        sleeping_model(parameters, backward, bfloat16),
        init_sync=False,
        gradient_as_bucket_view=True,
        bucket_cap_mb=2 * parameters / LAYERS / 2**20 if bfloat16 else max(1, 4 * parameters // LAYERS >> 20),
    )
    while True:
        if rank == 0:
            begin_step(folder)
        model().backward()


def only_reduce(folder: Path, parameters: int, rank: int, ranks: int) -> None:
    """Calls gloo on buckets of DDP's default size, without the copies of a backward pass."""
    import torch

    torch.distributed.init_process_group("gloo", f"file://{folder}/store", world_size=ranks, rank=rank)
    buckets = torch.zeros(parameters).split(25 << 18)
    while True:
        if rank == 0:
            begin_step(folder)
        for work in [torch.distributed.all_reduce(bucket, async_op=True) for bucket in buckets]:
            work.wait()


def train_with_overlap(folder: Path, parameters: int, backward: float, options: dict) -> None:
    bfloat16 = options.pop("bfloat16", False)
    model = sleeping_model(parameters, backward, bfloat16)
    optimizer: Any
    if bfloat16 or options.get("rule") == "external":
        import torch

        optimizer = tributary.wrap(model, torch.optim.AdamW(model.parameters()), "job", steps=JOB["steps"], **options)
    else:
        optimizer = tributary.Optimizer(model, "job", overlap=True, **{**JOB, **options})
    while not optimizer.ended:
        if optimizer.unit[0] == 0:
            begin_step(folder)
        optimizer.zero_grad(set_to_none=True)
        model().backward()
        optimizer.step()


def only_communicate(folder: Path, parameters: int, options: dict) -> None:
    """Needs no torch, which many processes take minutes to import on a few cores."""
    gradient = numpy.random.default_rng().random(parameters, numpy.float32)
    with tributary.join("job", {"w": numpy.zeros_like(gradient)}, **{**JOB, **options}) as session:
        while True:
            for rank in session.pull().ranks:
                if rank == 0:
                    begin_step(folder)
                gradient[::1024] = rank  # Equal gradients of two ranks would cause a warning.
                session.push(rank, {"w": gradient})


def train_nodes(folder: Path, parameters: int, options: dict) -> None:
    """Runs nodes that only change a few values. A round counts as a step."""
    initial = numpy.random.default_rng(0).random(parameters, numpy.float32)

    class Node:
        def __init__(self, number: int) -> None:
            self.number = number

        def fit(self, arrays: list, config: dict) -> tuple[list, int, dict]:
            if self.number == 0:
                begin_step(folder)
            arrays[0][::1024] += 1 + self.number  # An unchanged state would not be sent.
            return arrays, 1, {}

    tributary.run_nodes(Node, initial_parameters=[initial], **options)


if __name__ == "__main__":
    parameters, backward, options = json.loads(sys.argv[1])
    if "decentralized" in options:
        train_nodes(Path.cwd(), parameters, options)
    elif backward:
        train_with_overlap(Path.cwd(), parameters, backward, options)
    else:
        only_communicate(Path.cwd(), parameters, options)
