"""The loss of a small Llama in bfloat16 under the encoding `native` with bundles, beside DDP over gloo.

    python python/benchmarks/bench_bfloat16.py

The model predicts the bytes of Python's built-in help. For each seed, all methods have the same initial weights and
batches. One process computes Tributary's four ranks, which gives the bits of two machines with two processes.
"""

from __future__ import annotations

import multiprocessing
import tempfile
from pydoc_data.topics import topics
from statistics import mean
from typing import Any

import torch
from transformers import LlamaConfig, LlamaForCausalLM

import tributary

SEEDS, RANKS, STEPS, LENGTH = 3, 4, 100, 32
RATE, WARM_UP = 3e-3, 10  # At a rate of 1e-2 training is chaotic, so that any rounding changes the loss.
TEXT = torch.tensor(list(" ".join(" ".join(topics.values()).split()).encode("ascii", "ignore")))
ROWS = TEXT[: len(TEXT) // LENGTH * LENGTH].view(-1, LENGTH)
HELD_OUT, TRAINED = ROWS[::50], ROWS[torch.arange(len(ROWS)) % 50 > 0]


def new_model(seed: int) -> tuple[Any, torch.optim.Optimizer]:
    torch.manual_seed(seed)
    sizes: dict[str, Any] = dict(hidden_size=32, intermediate_size=64, num_hidden_layers=2, num_attention_heads=2)
    model = LlamaForCausalLM(LlamaConfig(vocab_size=128, **sizes)).bfloat16()
    return model, torch.optim.AdamW(model.parameters(), lr=RATE)


def take_step(model: Any, optimizer: Any, seed: int, rank: int, step: int) -> None:
    generator = torch.Generator().manual_seed((seed * STEPS + step) * RANKS + rank)
    x = TRAINED[torch.randint(len(TRAINED), (4,), generator=generator)]
    optimizer.param_groups[0]["lr"] = RATE * min((step + 1) / WARM_UP, 1 - step / STEPS)
    optimizer.zero_grad()
    model(x, labels=x).loss.backward()
    optimizer.step()


@torch.no_grad()
def held_out_loss(model: Any) -> float:
    return float(model(HELD_OUT, labels=HELD_OUT).loss)


def report(name: str, losses: list[float]) -> None:
    print(f"{name:24} mean {mean(losses):.3f} of", *(f"{loss:.3f}" for loss in losses), flush=True)


def train_ddp(folder: str, rank: int) -> None:
    torch.distributed.init_process_group("gloo", f"file://{folder}/store", world_size=RANKS, rank=rank)
    losses = []
    for seed in range(SEEDS):
        model, optimizer = new_model(seed)
        parallel = torch.nn.parallel.DistributedDataParallel(model)
        for step in range(STEPS):
            take_step(parallel, optimizer, seed, rank, step)
        losses.append(held_out_loss(model))
    if rank == 0:
        report("DDP", losses)


def train_tributary(seed: int, rule: str | None) -> float:
    model, inner = new_model(seed)
    settings = {"encoding": "native", "bundle": 2, "round_aggregate": rule is None}
    job = f"{rule or 'adamw'}-{seed}"
    optimizer = tributary.wrap(model, inner, job, rule=rule, steps=STEPS, ranks=RANKS, settings=settings)
    while not optimizer.ended:
        take_step(model, optimizer, seed, *optimizer.unit)
    optimizer.close()
    return held_out_loss(model)


def main() -> None:
    torch.set_num_threads(1)
    with tempfile.TemporaryDirectory() as folder:
        with multiprocessing.get_context("fork").Pool(RANKS) as pool:
            pool.starmap(train_ddp, [(folder, rank) for rank in range(RANKS)], chunksize=1)
        with tributary.local(f"{folder}/run"):
            for place, rule in ("servers", None), ("workers", "external"):
                report(f"AdamW in the {place}", [train_tributary(seed, rule) for seed in range(SEEDS)])


if __name__ == "__main__":
    main()
