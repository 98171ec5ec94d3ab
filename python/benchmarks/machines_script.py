"""The training scripts of bench_machines.py. Rank 0 writes a line to the pipe `steps` whenever it begins a step."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

import numpy
import tensors
import tributary

LAYERS = 16
JOB: dict[str, Any] = dict(rule="adamw", lr=tensors.RATE, steps=10**5)


def begin_step(folder: Path) -> None:
    (folder / "steps").write_text("\n")


def sleeping_model(parameters: int, backward: float, bfloat16: bool = False) -> Any:
    """Returns a model whose backward pass sleeps for the given seconds, and whose forward pass for half as long."""
    import torch
    from bench_links import SleepingLayer

    initial = torch.from_numpy(tensors.weights(parameters)).to(torch.bfloat16 if bfloat16 else torch.float32)
    gradients = tensors.Gradients(parameters // LAYERS)

    class Model(torch.nn.Module):
        def __init__(self) -> None:
            super().__init__()
            self.weights = torch.nn.ParameterList(layer.clone() for layer in initial.chunk(LAYERS))

        def forward(self) -> torch.Tensor:
            x = torch.ones(1)
            for weight in self.weights:
                x = SleepingLayer.apply(x, weight, gradients, 1.5 * backward / LAYERS)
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

        adamw = torch.optim.AdamW(model.parameters(), tensors.RATE)
        optimizer = tributary.wrap(model, adamw, "job", steps=JOB["steps"], **options)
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
    gradients = tensors.Gradients(parameters)
    gradient = gradients.draw()
    with tributary.join("job", {"w": tensors.weights(parameters)}, **{**JOB, **options}) as session:
        while True:
            for rank in session.pull().ranks:
                if rank == 0:
                    begin_step(folder)
                session.push(rank, {"w": gradients.draw(gradient)})


def train_nodes(folder: Path, parameters: int, options: dict) -> None:
    """Runs nodes whose rounds move the weights about as far as a step of AdamW. A round counts as a step."""
    gradients = tensors.Gradients(parameters)

    class Node:
        def __init__(self, number: int) -> None:
            self.number = number

        def fit(self, arrays: list, config: dict) -> tuple[list, int, dict]:
            if self.number == 0:
                begin_step(folder)
            arrays[0] -= numpy.float32(250 * tensors.RATE) * gradients.draw()
            return arrays, 1, {}

    tributary.run_nodes(Node, initial_parameters=[tensors.weights(parameters)], **options)


if __name__ == "__main__":
    parameters, backward, options = json.loads(sys.argv[1])
    if "decentralized" in options:
        train_nodes(Path.cwd(), parameters, options)
    elif backward:
        train_with_overlap(Path.cwd(), parameters, backward, options)
    else:
        only_communicate(Path.cwd(), parameters, options)
