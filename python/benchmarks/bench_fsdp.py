"""Peak memory and step time of a Llama under FSDP2 in two processes: alone, as a DiLoCo learner, and with `wrap`. It needs Linux, torch 2 and transformers.

TRIBUTARY_PS=bin/ps TRIBUTARY_WORKER=bin/worker PYTHONPATH=python:python/tests python python/benchmarks/bench_fsdp.py
"""

import argparse
import contextlib
import itertools
import json
import os
import pathlib
import statistics
import time
from typing import Any

import torch
import torch.distributed as dist
from torch.distributed.fsdp import fully_shard
from transformers import LlamaConfig, LlamaForCausalLM

import tributary
from bench_memory import status
from cluster import Cluster  # type: ignore[attr-defined]  # mypy finds the Go package of that name

WARM_UP, EVERY, FRAGMENTS = 2, 8, 4


def train(me: int, kind: str, file: str, nats: str, steps: int) -> None:
    """Trains in one process of a group, and writes its figures to a file."""
    torch.set_num_threads(1)
    dist.init_process_group("gloo", f"file://{file}", world_size=2, rank=me)
    torch.manual_seed(0)
    model = LlamaForCausalLM(
        LlamaConfig(
            vocab_size=6000,
            hidden_size=512,
            intermediate_size=1376,
            num_hidden_layers=6,
            num_attention_heads=8,
            use_cache=False,
        )
    )
    for layer in model.model.layers:
        fully_shard(layer)
    fully_shard(model)
    data = torch.randint(6000, (256, 64))
    optimizer: Any = torch.optim.AdamW(model.parameters(), lr=4e-4)
    batches: Any = data[me::2].split(1)
    session = None
    if kind == "learner":
        sync: Any = tributary.DiLoCo(
            model,
            optimizer,
            "learner",
            every=EVERY,
            fragments=FRAGMENTS,
            steps=steps,
            ranks=1,
            encoding="int8",
            nats=nats,
        )
        batches, session = sync.loader(data, global_batch=2), sync._session
    elif kind == "wrap":
        optimizer = tributary.wrap(model, optimizer, "wrap", steps=steps + 1, ranks=1, nats=nats)
        batches, session = optimizer.loader(data, batch_size=1, seed=0), optimizer.session
    clocks = []
    for x in itertools.islice(batches, steps):
        optimizer.zero_grad()
        model(x, labels=x).loss.backward()
        optimizer.step()
        clocks.append((time.perf_counter(), time.process_time()))
    own = status(os.getpid())
    peak = own["VmHWM"]
    if session is not None:  # memory that the script shares with the Go worker counts once
        child = status(session._worker.process.pid)
        peak += child["VmHWM"] - min(own["RssShmem"], child["RssShmem"])
    wall, cpu = ([b - a for a, b in zip(clock[WARM_UP - 1 :], clock[WARM_UP:])] for clock in zip(*clocks))
    figures = {
        "peak": peak,
        "parameters": sum(p.numel() for p in model.parameters()),
        "wall": statistics.mean(wall),
        "cpu": statistics.mean(cpu),
    }
    pathlib.Path(f"{file}-{me}").write_text(json.dumps(figures))
    if kind != "alone":
        (sync if kind == "learner" else optimizer).close()
    dist.destroy_process_group()


def measure(kind: str, steps: int) -> list[dict]:
    """Returns the figures of both processes. They are new, because the peak of a process never falls."""
    with contextlib.closing(Cluster()) as cluster:
        file = cluster.path("group")
        torch.multiprocessing.spawn(train, (kind, file, cluster.nats, steps), 2)
        return [json.loads(pathlib.Path(f"{file}-{me}").read_text()) for me in range(2)]


def main() -> None:
    """Prints each figure beside its baseline."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steps", type=int, default=18)
    steps = parser.parse_args().steps
    os.environ["GLOO_SOCKET_IFNAME"] = "lo"
    alone, learner, wrap = runs = [measure(kind, steps) for kind in ("alone", "learner", "wrap")]
    n = alone[0]["parameters"]
    print(
        f"{n / 1e6:.1f} M parameters, {steps} steps; "
        f"the learner exchanges one of {FRAGMENTS} fragments every {EVERY // FRAGMENTS} steps"
    )
    for kind, (first, second) in zip(("FSDP2 alone", "learner", "wrap"), runs):
        print(
            f"{kind:12} peaks {first['peak'] / 1e6:5.0f} and {second['peak'] / 1e6:5.0f} MB; "
            f"mean step {first['wall']:.2f} s, {first['wall'] / alone[0]['wall']:.2f} of FSDP2 alone; "
            f"CPU time of the two scripts {first['cpu']:.2f} and {second['cpu']:.2f} s"
        )
    print(f"a learner's second process, against FSDP2 alone: {learner[1]['peak'] / alone[1]['peak']:.2f}  goal 1.05")
    print(
        "its first process and the Go worker, beyond FSDP2 alone: "
        f"{(learner[0]['peak'] - alone[0]['peak']) / n:.1f} bytes per parameter  goal 28"
    )
    print(
        "the same with wrap, beyond the second process: "
        f"{(wrap[0]['peak'] - wrap[1]['peak']) / n:.1f} bytes per parameter  goal 26"
    )


if __name__ == "__main__":
    main()
