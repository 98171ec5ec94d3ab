"""The rows of bench_wide.py for training loops in PyTorch."""

from __future__ import annotations

import math
import os
from typing import Any, Callable, Iterable

import torch
import torch.nn.functional as F
from torch import nn
from torch.utils.data import DataLoader

import tributary
from wide_models import INPUTS, ManyTensors, examples, mlp
from wide_trials import Input, Steps, Trial, row, timed, together

WARM_UP = 17  # A job's first steps have checks that later ones lack.
PROCESSES = 2


def in_job(worker: Callable[[int], object], processes: int = 1) -> Trial:
    """Returns a trial that calls a function in each process of a job, whose servers count too."""

    def trial() -> None:
        with tributary.local(ranks=processes):
            together(processes, worker)

    return trial


def with_ddp(model: nn.Module, rank: int, size: int) -> nn.Module:
    torch.distributed.init_process_group("gloo", f"file://{os.getcwd()}/group", world_size=size, rank=rank)
    return nn.parallel.DistributedDataParallel(model)


def adamw(model: nn.Module) -> torch.optim.Optimizer:
    return torch.optim.AdamW(model.parameters(), foreach=True)


def by_layer(model: nn.Module) -> torch.optim.Optimizer:
    groups = [{"params": [p], "lr": 1e-3 * 0.99**i} for i, p in enumerate(model.parameters())]
    return torch.optim.AdamW(groups, foreach=True)


def muon(model: nn.Module) -> torch.optim.Optimizer:
    return getattr(torch.optim, "Muon")(model.parameters())


def square_layers(parameters: int, _: int = 0) -> nn.Module:
    width = round(math.sqrt(parameters / 2))
    widths = INPUTS, width, width, width, 2
    return nn.Sequential(*(nn.Linear(a, b, bias=False) for a, b in zip(widths, widths[1:])))


def one_layer(width: int, _: int) -> nn.Module:
    return mlp(INPUTS, width, 2)


def clipped(train: Callable) -> Callable:
    """`wrap` prepares a job for clipping if the code that calls it names the function, so only this one does."""
    return lambda rank: train(rank, nn.utils.clip_grad_norm_)


@row(
    "int4",
    "a step with `int4`, {} parameters",
    500_000,
    "DDP",
    model=square_layers,
    settings={"encoding": {"push": "int4"}},
)
@row("clipping", "a clipped step, {} parameters", 500_000, "DDP", model=square_layers, clips=True)
@row("step-large", "a step, {} parameters", 500_000, "DDP", model=square_layers)
@row("muon", "a step with Muon, {} parameters", 130_000, "DDP", model=square_layers, optimizer=muon, count=8)
@row("external", "a step with `external`, {} tensors", 100, "DDP", model=ManyTensors, rule="external")
@row("groups", "a step, {} groups", 60, "DDP", model=ManyTensors, optimizer=by_layer)
@row("tensors", "a step, {} tensors", 300, "DDP", model=ManyTensors)
@row("step", "a step, a layer of {} units", 32, "DDP", model=one_layer, count=400)
def stepping(
    given: Input, model: Callable, optimizer: Callable = adamw, count: int = 20, clips: bool = False, **options: Any
) -> tuple[Trial, Trial]:
    length, batch = given.about(16), given.about(8)
    steps = WARM_UP + count + 1
    data = examples(PROCESSES * batch * steps)

    def train(rank: int, net: nn.Module, opt: Any, batches: Iterable, clip: Callable | None) -> None:
        tick = Steps(WARM_UP, count, rank == 0)
        for x, y in batches:
            opt.zero_grad()
            F.cross_entropy(net(x), y).backward()
            if clip:
                clip(net.parameters(), 1.0)
            opt.step()
            tick()

    def worker(rank: int, clip: Callable | None = None) -> None:
        net = model(given.size, length)
        settings = {"workers": PROCESSES, **options.pop("settings", {})}
        opt = tributary.wrap(net, optimizer(net), steps=steps, settings=settings, **options)
        train(rank, net, opt, opt.loader(data, batch_size=batch), clip)
        opt.close()

    def peer(rank: int, clip: Callable | None = None) -> None:
        net = with_ddp(model(given.size, length), rank, PROCESSES)
        train(rank, net, optimizer(net), DataLoader(data, batch, sampler=range(rank, len(data), PROCESSES)), clip)

    ours, theirs = (clipped(side) if clips else side for side in (worker, peer))
    return in_job(ours, PROCESSES), lambda: together(PROCESSES, theirs)


@row("start", "`wrap` and a first step, {} tensors", 200, "DDP")
def start(given: Input) -> tuple[Trial, Trial]:
    length = given.about(16)

    def train(prepare: Callable) -> None:
        model = ManyTensors(given.size, length)
        optimizer = adamw(model)
        with timed():
            model, optimizer = prepare(model, optimizer)
            model(torch.randn(4, INPUTS)).sum().backward()
            optimizer.step()

    ours = in_job(lambda _: train(lambda model, opt: (model, tributary.wrap(model, opt, steps=3))))
    return ours, lambda: train(lambda model, opt: (with_ddp(model, 0, 1), opt))


@row("epochs", "the first batches of `opt.epochs`, {} examples", 1_000_000, "DataLoader")
def epochs(given: Input) -> tuple[Trial, Trial]:
    indexes: Any = range(given.size)
    loader, model = DataLoader(indexes, given.about(32), shuffle=True), mlp(INPUTS, 2)

    def train(opt: Any, batches: Iterable) -> None:
        with timed():
            for _ in zip(range(20), batches):
                model(torch.ones(4, INPUTS)).sum().backward()
                opt.step()

    def worker(_: int) -> None:
        opt = tributary.wrap(model, adamw(model), steps=30)
        train(opt, (batch for _, epoch in opt.epochs(loader) for batch in epoch))

    return in_job(worker), lambda: train(adamw(model), loader)


@row("map", "`opt.map`, {} tiny batches", 300, "a loop")
def mapping(given: Input) -> tuple[Trial, Trial]:
    batch = given.about(8)
    data, model = examples(batch * given.size), mlp(INPUTS, given.about(32), 2)
    loader = DataLoader(data, batch)

    def correct(pair: Any) -> torch.Tensor:
        return (model(pair[0]).argmax(1) == pair[1]).sum()

    def worker(rank: int) -> None:
        tick = Steps(1, 3, rank == 0)
        opt = tributary.wrap(model, adamw(model), steps=tick.length + 1, settings={"workers": PROCESSES})
        for x, y in opt.loader(data, batch_size=batch):
            F.cross_entropy(model(x), y).backward()
            opt.step()
            opt.map(correct, loader)
            tick()
        opt.close()

    return in_job(worker, PROCESSES), torch.no_grad()(lambda: list(map(correct, loader)))


@row("tables", "a step, {} embedding tables", 4, "sparse torch", grows="tables")
@row("table", "a step, {} ids of one table", 5000, "sparse torch", grows="ids")
def embeddings(given: Input, grows: str) -> tuple[Trial, Trial]:
    shape = {"tables": 1, "ids": given.about(256), grows: given.size}
    dim, rows = given.about(32), 400_000 // shape["tables"]

    def train(table: Callable[[], nn.Module], prepare: Callable) -> None:
        head, tables = nn.Linear(dim, 1), [table() for _ in range(shape["tables"])]
        model, tick = nn.ModuleList([head, *tables]), Steps(20, 40)
        opt = prepare(model, torch.optim.Adagrad(model.parameters()))
        for _ in range(tick.length):
            opt.zero_grad()
            head(sum(t(torch.randint(rows, (shape["ids"],))) for t in tables)).square().mean().backward()
            opt.step()
            tick()

    ours = in_job(lambda _: train(lambda: tributary.Embedding(dim), lambda *both: tributary.wrap(*both, steps=100)))
    return ours, lambda: train(lambda: nn.Embedding(rows, dim, sparse=True), lambda _, opt: opt)


@row("diloco", "an inner step of DiLoCo, {} parameters", 500_000, "torch")
def diloco(given: Input) -> tuple[Trial, Trial]:
    x, every = torch.randn(given.about(8), INPUTS), 4

    def train(prepare: Callable) -> None:
        model, tick = square_layers(given.size), Steps(every, 4 * every)
        inner = torch.optim.SGD(model.parameters(), 1e-3)
        outer = prepare(model, inner)
        for number in range(1, tick.length + 1):
            inner.zero_grad()
            model(x).square().mean().backward()
            inner.step()
            if isinstance(outer, torch.optim.SGD) and number % every == 0:
                outer_step(outer, list(model.parameters()))
            tick()

    @torch.no_grad()
    def outer_step(outer: torch.optim.SGD, parameters: list) -> None:
        kept = outer.param_groups[0]["params"]
        for own, p in zip(kept, parameters):
            own.grad = own - p
        outer.step()
        torch._foreach_copy_(parameters, kept)

    def nesterov(model: nn.Module, _: object) -> torch.optim.SGD:
        return torch.optim.SGD([p.detach().clone() for p in model.parameters()], 0.7, momentum=0.9, nesterov=True)

    return in_job(lambda _: train(lambda *both: tributary.DiLoCo(*both, every=every, steps=50))), lambda: train(
        nesterov
    )


@row("loss", "`tributary.loss`, {} classes", 1000, "torch")
def loss(given: Input) -> tuple[Trial, Trial]:
    logits = torch.randn(given.about(256), given.size, requires_grad=True)
    labels = torch.randint(given.size, (len(logits),))

    def repeat(function: Callable) -> None:
        tick = Steps(3, 6)
        for _ in range(tick.length):
            function(logits, labels).backward()
            tick()

    def generalized(z: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
        return (1 - F.cross_entropy(z, y, reduction="none").mul(-0.7).exp()).mean() / 0.7

    return lambda: repeat(tributary.loss("active_passive", kind="gce")), lambda: repeat(generalized)
