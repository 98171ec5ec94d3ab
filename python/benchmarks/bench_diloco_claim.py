"""Tests DiLoCo's claim as its paper does, on real servers: make bench-diloco-claim.

All runs continue one briefly pretrained model for the same number of steps, with warm-up and cosine decay. The baselines are one
worker and data-parallel training with eight times its batch. Rates are chosen by the validation loss and reported by the test loss.
"""

import argparse
import contextlib
import math
import pathlib
import sysconfig
import time
from typing import Iterable, Iterator

import torch

import tributary
from bench_diloco import CONTEXT, GPT, run
from cluster import Cluster  # type: ignore[attr-defined]  # mypy finds the Go package of that name

WIDTH, BATCH, LEARNERS, WARM_UP = 48, 8, 8, 100
Weights = dict[str, list]  # Lists reach the learners' processes without shared memory.


def read_windows() -> torch.Tensor:
    """Returns the modules of Python's standard library as shuffled windows of characters. The model is too small to memorise them."""
    files = sorted(pathlib.Path(sysconfig.get_path("stdlib")).glob("*.py"))
    text = " ".join(" ".join(f.read_text(errors="ignore") for f in files).split()).encode("ascii", "ignore")
    windows = (torch.frombuffer(bytearray(text), dtype=torch.uint8).clamp(32, 126) - 32).unfold(
        0, CONTEXT + 1, CONTEXT + 1
    )
    return windows[torch.randperm(len(windows), generator=torch.Generator().manual_seed(0))]


WINDOWS = read_windows()
VALIDATION, TEST, TRAIN = WINDOWS[:4000], WINDOWS[4000:8000], WINDOWS[8000:]


def load(weights: Weights) -> GPT:
    model = GPT(WIDTH, 0)
    model.load_state_dict({name: torch.tensor(values) for name, values in weights.items()})
    return model


def batches(size: int, steps: int, seed: int) -> Iterator[torch.Tensor]:
    generator = torch.Generator().manual_seed(seed)
    return (TRAIN[torch.randint(len(TRAIN), (size,), generator=generator)] for _ in range(steps))


def fit(model: GPT, inner: torch.optim.Optimizer, data: Iterable[torch.Tensor], steps: int, decay: bool = True) -> None:
    peak = inner.param_groups[0]["lr"]
    for step, text in enumerate(data):
        inner.param_groups[0]["lr"] = (
            peak * min(1, (step + 1) / WARM_UP) * ((1 + math.cos(math.pi * step / steps)) / 2 if decay else 1)
        )
        inner.zero_grad()
        model(text.long()).backward()
        inner.step()


def adamw(model: GPT, rate: float) -> torch.optim.Optimizer:
    return torch.optim.AdamW(model.parameters(), lr=rate, foreach=True)


def learner(
    _: int, nats: str, weights: Weights, steps: int, inner_rate: float, every: int, outer_rate: float, seed: int
) -> None:
    model = load(weights)
    inner = adamw(model, inner_rate)
    settings = {"workers": LEARNERS, "timeouts": {"worker": "5m"}}
    with contextlib.suppress(tributary.Done):
        sync = tributary.DiLoCo(
            model,
            inner,
            "bench",
            nats=nats,
            every=every,
            steps=steps // every,
            ranks=LEARNERS,
            lr=outer_rate,
            settings=settings,
        )
        fit(model, inner, sync.loader(TRAIN, batch_size=BATCH, seed=seed), steps)
        sync.close()


def report(name: str, model: GPT, began: float) -> float:
    """Prints a row of the table and returns the validation loss."""
    with torch.no_grad():
        validation, test = float(model(VALIDATION.long())), float(model(TEST.long()))
    print(f"| {name} | {validation:.3f} | {test:.3f} | {time.monotonic() - began:.0f} |", flush=True)
    return validation


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pretrain", type=int, default=1000, help="steps of pretraining")
    parser.add_argument("--steps", type=int, default=3000, help="steps of every run after that")
    parser.add_argument("--every", type=int, nargs="+", default=[25, 100, 500], help="inner steps in a round")
    parser.add_argument("--inner-rates", type=float, nargs="+", default=[0.003, 0.01, 0.02])
    parser.add_argument("--outer-rates", type=float, nargs="+", default=[0.4, 0.7, 1.0])
    parser.add_argument("--seed", type=int, default=1)
    args = parser.parse_args()

    model, began = GPT(WIDTH, args.seed), time.monotonic()
    print(
        f"A GPT of {sum(p.numel() for p in model.parameters())} parameters, {TRAIN.numel()} characters of training text"
    )
    print("| run | validation loss | test loss | seconds |", flush=True)
    fit(model, adamw(model, 0.003), batches(BATCH, args.pretrain, args.seed), args.pretrain, decay=False)
    report("pretrained", model, began)
    weights = {name: tensor.tolist() for name, tensor in model.state_dict().items()}

    def baseline(name: str, batch: int, rate: float) -> float:
        model, began = load(weights), time.monotonic()
        fit(model, adamw(model, rate), batches(batch, args.steps, args.seed + 1), args.steps)
        return report(f"{name}, rate {rate}", model, began)

    # As in the paper, the learners take the inner rate that is best for one worker.
    inner_rate = min(args.inner_rates, key=lambda rate: baseline("one worker", BATCH, rate))
    for every in args.every:
        for outer_rate in args.outer_rates:
            began = time.monotonic()
            with contextlib.closing(Cluster()) as cluster:
                run(cluster, LEARNERS, learner, weights, args.steps, inner_rate, every, outer_rate, args.seed)
                tributary.load("bench", model, nats=cluster.nats)
            report(f"DiLoCo, every {every}, {args.steps // every} rounds, outer rate {outer_rate}", model, began)
    for rate in args.inner_rates:
        baseline("data-parallel", BATCH * LEARNERS, rate)


if __name__ == "__main__":
    main()
