"""Training between two sites on a slow link, beside DDP over gloo; and long transfers, beside the time of their bytes.

    python python/benchmarks/bench_links.py [--mbit 20] [ROW ...]

The near site has the broker, the server and one worker, and the far site has the other worker. Compute is a sleep.
"""

from __future__ import annotations

import argparse
import functools
import itertools
import re
import time
from typing import Any, Callable

import tensors
import testbed
import torch
import tributary
from testbed import PS, WORKER, Sites
from torch.distributed.algorithms.ddp_comm_hooks import default_hooks, powerSGD_hook

LAYERS, WIDTH = 2, 1000
COMPUTE = 0.3  # seconds of one worker in one step
WARMUP, MEASURED = 5, 25  # steps
INNER_STEPS, WARMUP_ROUNDS, MEASURED_ROUNDS = 30, 2, 2  # for DiLoCo and local SGD


class SleepingLayer(torch.autograd.Function):
    """Takes a third of its time forwards and the rest backwards, and then draws a gradient."""

    @staticmethod
    def forward(ctx: Any, x: torch.Tensor, weight: torch.Tensor, gradients: Any, seconds: float) -> torch.Tensor:
        ctx.weight, ctx.gradients, ctx.seconds = weight, gradients, seconds
        time.sleep(seconds / 3)
        return x.clone()

    @staticmethod
    def backward(ctx: Any, *outer: torch.Tensor) -> tuple:
        due = time.monotonic() + 2 * ctx.seconds / 3
        gradient = torch.from_numpy(ctx.gradients.draw()).to(ctx.weight.dtype).view_as(ctx.weight)
        time.sleep(max(0, due - time.monotonic()))
        return outer[0], gradient, None, None


class Model(torch.nn.Module):
    def __init__(self, seconds: float = COMPUTE) -> None:
        super().__init__()
        initial = tensors.weights(LAYERS * WIDTH**2).reshape(LAYERS, WIDTH, WIDTH)
        self.weights = torch.nn.ParameterList(torch.tensor(w) for w in initial)
        self.gradients, self.seconds = tensors.Gradients(WIDTH**2), seconds

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        for weight in self.weights:
            x = SleepingLayer.apply(x, weight, self.gradients, self.seconds / LAYERS)
        return x.sum()


def train(model: torch.nn.Module, optimizer: Any, batches: int) -> int:
    for _ in range(batches):
        optimizer.zero_grad(set_to_none=True)
        model(torch.randn(1)).backward()
        optimizer.step()
    return batches


# Each of the next four functions sets up one site. Its result trains for a while, and returns the number of steps.


def ddp(site: int, hook: str = "") -> Callable[[], float]:
    torch.distributed.init_process_group("gloo", f"tcp://{testbed.NEAR}:29500", world_size=2, rank=site)
    buckets: dict[str, Any] = {"bucket_cap_mb": 1000} if hook == "powersgd" else {}  # one round trip for all layers
    model = torch.nn.parallel.DistributedDataParallel(Model(), gradient_as_bucket_view=True, **buckets)
    if hook == "fp16":
        model.register_comm_hook(None, default_hooks.fp16_compress_hook)
    if hook == "powersgd":
        state = powerSGD_hook.PowerSGDState(None, matrix_approximation_rank=4, start_powerSGD_iter=2)
        model.register_comm_hook(state, powerSGD_hook.powerSGD_hook)
    return functools.partial(train, model, torch.optim.SGD(model.parameters(), lr=1e-4), 1)


def local_sgd(site: int) -> Callable[[], float]:
    """Is the baseline of DiLoCo. It averages the parameters as rarely, and in half precision."""
    torch.distributed.init_process_group("gloo", f"tcp://{testbed.NEAR}:29500", world_size=2, rank=site)
    model = Model()
    optimizer = torch.optim.SGD(model.parameters(), lr=1e-4)

    def one_round() -> float:
        train(model, optimizer, INNER_STEPS)
        halves = torch.nn.utils.parameters_to_vector(model.parameters()).detach().half()
        torch.distributed.all_reduce(halves)
        torch.nn.utils.vector_to_parameters(halves.float() / 2, model.parameters())
        return INNER_STEPS

    return one_round


def synchronous(site: int, ranks: int = 2, settings: dict | None = None, **options: Any) -> Callable[[], float]:
    batches = ranks // 2
    model = Model(COMPUTE / batches)
    settings = {"workers": 2, "checkpoint": {"every": 0}, **(settings or {})}
    optimizer = tributary.Optimizer(
        model, "job", rule="adamw", lr=tensors.RATE, steps=10**5, ranks=ranks, settings=settings, **options
    )
    return lambda: train(model, optimizer, batches) / batches


def diloco(site: int) -> Callable[[], float]:
    model = Model()
    inner = torch.optim.SGD(model.parameters(), lr=1e-4)
    learner = tributary.DiLoCo(
        model, inner, "job", every=INNER_STEPS, fragments=2, steps=10**5, ranks=2, encoding="int4"
    )
    return lambda: train(model, learner.inner, INNER_STEPS)


STEPS: dict[str, tuple[Callable[..., Callable[[], float]], dict]] = {
    "f32": (synchronous, dict(overlap=True)),
    "ddp": (ddp, {}),
    "bf16": (synchronous, dict(overlap=True, settings={"encoding": {"push": "bf16", "pull": "bf16"}})),
    "ddp-fp16": (ddp, dict(hook="fp16")),
    "topk": (synchronous, dict(settings={"encoding": {"push": "topk", "pull": "bf16"}})),
    "ddp-powersgd": (ddp, dict(hook="powersgd")),
    "clip": (synchronous, dict(overlap=True, clip=1.0)),
    "shrink": (synchronous, dict(settings={"on_loss": "shrink"})),
    "ranks8": (synchronous, dict(ranks=8, overlap=True)),
    "ranks8-bundle4": (synchronous, dict(ranks=8, settings={"bundle": 4})),
    "diloco": (diloco, {}),
    "local-sgd": (local_sgd, {}),
}


def work(sites: Sites, site: int, row: str) -> None:
    """Trains on one site. The near one (0) never ends, and the far one (1) prints the row."""
    if site:
        sites.move_far()
    torch.manual_seed(site)
    setup, options = STEPS[row]
    advance = setup(site, **options)
    warmup, measured = (WARMUP_ROUNDS, MEASURED_ROUNDS) if setup in (diloco, local_sgd) else (WARMUP, MEASURED)
    for _ in range(warmup) if site else itertools.count():
        advance()
    began, before = time.monotonic(), testbed.traffic()
    steps = sum(advance() for _ in range(measured))
    seconds = (time.monotonic() - began) / steps
    up, down = ((b - a) / steps / (LAYERS * WIDTH**2) for a, b in zip(before, testbed.traffic()))
    print(f"{row:16}{seconds:6.2f} s a step; bytes a parameter: {up:.2f} up, {down:.2f} down")
    testbed.record(f"{row} step", seconds)


def measure_steps(row: str, mbit: float) -> None:
    testbed.record_settings(parameters=LAYERS * WIDTH**2, mbit=mbit, round_trip=testbed.ROUND_TRIP, compute=COMPUTE)
    with Sites(mbit) as sites:
        sites.fork(work, sites, 0, row)
        far = sites.fork(work, sites, 1, row)
        far.join(600)
        if far.exitcode != 0:
            raise RuntimeError(f"{row} has not finished")


# The columns are Mbit/s, the width of the model's hidden layers, the models' worth of bytes, and the job's fields.
TRANSFERS = {
    "broker": (8.0, 2200, 3 * 1.02 + 1, "steps=3 encoding.push=topk"),  # The last push carries the residual.
    "direct": (1.2, 850, 2.0, "steps=1 chunk=262144"),
    "model": (4.0, 2200, 1.0, "steps=1"),
}


def measure_transfer(row: str) -> None:
    """Times the steps of a far worker, through the broker or directly, or `tributary model` on the far host."""
    mbit, width, models, fields = TRANSFERS[row]
    fields += f" name=job model.hidden=[{width},{width}] ranks=1 workers=1 servers=1 batch=2 eval.every=0"
    fields += " optimizer.schedule.warmup=0"
    parameters = width * (width + 76)
    with Sites(mbit) as sites:
        timed = sites.start(PS, "submit", "-o", "near.safetensors", *(f"--set={field}" for field in fields.split()))
        if row == "model":
            sites.run(WORKER, "run", "--job", "job")
            timed.wait(600)
            timed = sites.start(*sites.far, PS, "model", "job", "-o", "far.safetensors")
        else:
            sites.start(*sites.far, WORKER, "run", "--job", "job", "--direct", "off" if row == "broker" else "tcp")
        testbed.wait_until(lambda: testbed.traffic()[0] > 50_000, "the transfer begins")
        began = time.monotonic()
        if timed.wait(600):
            raise RuntimeError(f"{row} has failed")
        seconds = time.monotonic() - began
        down, up = testbed.traffic()
        lost = len(re.findall("broker lost|direct connection lost", sites.log.read_text()))
    ratio = seconds / testbed.transfer_time(4 * parameters * models, mbit)
    print(
        f"{row:16}{seconds:6.1f} s at {mbit:g} Mbit/s: {ratio:.2f} of its bytes' time; "
        f"{up / 1e6:.0f} MB up, {down / 1e6:.0f} MB down; {lost} connections lost"
    )


def main() -> None:
    rows = [*STEPS, *TRANSFERS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mbit", type=float, default=20, help="the rate for the rows that time steps")
    parser.add_argument("rows", nargs="*", default=rows, help=", ".join(rows))
    args = parser.parse_args()
    if unknown := set(args.rows) - set(rows):
        parser.error(f"there is no row {min(unknown)}; choose from {', '.join(rows)}")
    testbed.isolate()
    torch.optim.SGD([torch.zeros(1)], lr=1)  # imports what every forked worker needs
    for row in args.rows:
        if row in STEPS:
            measure_steps(row, args.mbit)
        else:
            measure_transfer(row)


if __name__ == "__main__":
    main()
