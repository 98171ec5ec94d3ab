"""A GPT's step on a slow link with overlap, without it, and under DDP over gloo: `make bench-overlap`.

Two network namespaces have one worker and one server each. The link between them sends a gradient in the time of a backward pass.
The three variants take turns in the same two processes.
"""

import argparse
import contextlib
import datetime
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from typing import Any, Callable

import torch

import tributary

ADDRESSES = ("10.0.0.1", "10.0.0.2")  # in namespaces that this script creates
TOKEN, WARMUP = "bench", 2
VARIANTS = ("overlap", "no overlap", "DDP")
VOCABULARY, CONTEXT, WIDTH, LAYERS, BATCH = 512, 128, 384, 6, 4


class GPT(torch.nn.Module):
    """A decoder with 11 M parameters."""

    def __init__(self) -> None:
        super().__init__()
        torch.manual_seed(0)
        self.tokens, self.positions = torch.nn.Embedding(VOCABULARY, WIDTH), torch.nn.Embedding(CONTEXT, WIDTH)
        self.blocks = torch.nn.ModuleList(
            torch.nn.TransformerEncoderLayer(WIDTH, 6, 4 * WIDTH, dropout=0.0, batch_first=True, norm_first=True)
            for _ in range(LAYERS)
        )
        self.head = torch.nn.Linear(WIDTH, VOCABULARY)

    def forward(self, text: torch.Tensor) -> torch.Tensor:
        """Returns the loss of predicting each next token."""
        x, future = (
            self.tokens(text[:, :-1]) + self.positions.weight,
            torch.ones(CONTEXT, CONTEXT, dtype=torch.bool).triu(1),
        )
        for block in self.blocks:
            x = block(x, future)
        return torch.nn.functional.cross_entropy(self.head(x).flatten(0, 1), text[:, 1:].flatten())


def batch(seed: int) -> torch.Tensor:
    """Returns random text."""
    return torch.randint(VOCABULARY, (BATCH, CONTEXT + 1), generator=torch.Generator().manual_seed(seed))


def backward_seconds(model: GPT) -> float:
    """Returns the median time of a backward pass."""
    times = []
    for step in range(4):
        model.zero_grad(set_to_none=True)
        loss, began = model(batch(step)), time.perf_counter()
        loss.backward()
        times.append(time.perf_counter() - began)
    return statistics.median(times[1:])


def step_seconds(model: Any, optimizer: Any, steps: int, seed: Callable[[int], int]) -> float:
    """Trains, and returns the median time of a step after the warm-up."""
    marks = []
    for step in range(WARMUP + steps + 1):
        marks.append(time.perf_counter())
        optimizer.zero_grad(set_to_none=True)
        model(batch(seed(step))).backward()
        optimizer.step()
    return statistics.median(b - a for a, b in zip(marks[WARMUP:], marks[WARMUP + 1 :]))


def work(side: int, turns: int, steps: int) -> None:
    """Runs one of the two workers, and prints its step times as JSON."""
    torch.distributed.init_process_group(
        "gloo", f"tcp://{ADDRESSES[0]}:29500", datetime.timedelta(minutes=5), world_size=2, rank=side
    )
    times: dict[str, list[float]] = {v: [] for v in VARIANTS}
    for turn in range(turns):
        for i, variant in enumerate(VARIANTS):
            model = GPT()
            torch.distributed.barrier()
            if variant == "DDP":  # small buckets overlap best on this link
                ddp = torch.nn.parallel.DistributedDataParallel(model, bucket_cap_mb=1, gradient_as_bucket_view=True)
                times[variant].append(
                    step_seconds(ddp, torch.optim.AdamW(model.parameters()), steps, lambda step: 2 * step + side)
                )
                continue
            settings = {"workers": 2, "servers": 2, "checkpoint": {"every": 0}, "timeouts": {"worker": "30s"}}
            with contextlib.closing(
                tributary.Optimizer(
                    model,
                    f"gpt-{turn}-{i}",
                    steps=WARMUP + steps + 1,
                    ranks=2,
                    overlap=variant == "overlap",
                    settings=settings,
                )
            ) as opt:
                times[variant].append(step_seconds(model, opt, steps, lambda step: 2 * step + opt.unit[0]))
    print(json.dumps(times))


def add_link(pid: int, rate: int) -> tuple[list[str], ...]:
    """Links this network namespace to a process's, at `rate` bit/s. Returns the prefix of each side's commands."""
    enter: tuple[list[str], ...] = ([], ["nsenter", "--target", str(pid), "--net"])
    subprocess.run(f"ip link add link0 type veth peer name link0 netns {pid}".split(), check=True)
    for prefix, address in zip(enter, ADDRESSES):
        for line in (
            "ip link set lo up",
            f"ip address add {address}/24 dev link0",
            "ip link set link0 up",
            f"tc qdisc add dev link0 root tbf rate {rate}bit burst 256kb latency 50ms",
        ):
            subprocess.run([*prefix, *line.split()], check=True)
    return enter


def measure(turns: int, steps: int) -> None:
    """Builds the network and the cluster inside a new network namespace, and prints the figures."""
    model = GPT()
    size, backward = 4 * sum(p.numel() for p in model.parameters()), backward_seconds(model)
    print(
        f"{size / 4e6:.1f} M parameters, backward pass {backward:.3f} s, link {8 * size / backward / 1e6:.0f} Mbit/s",
        flush=True,
    )
    ps = os.environ.get("TRIBUTARY_PS", "ps")
    os.environ.update(TRIBUTARY_NATS=f"nats://{ADDRESSES[0]}:4222", TRIBUTARY_TOKEN=TOKEN, GLOO_SOCKET_IFNAME="link0")
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="tributary-"))

        def start(*command: str, **options: Any) -> Any:
            process = stack.enter_context(subprocess.Popen(command, text=True, **options))
            stack.callback(process.kill)
            return process

        holder = start("unshare", "--net", "sh", "-c", "echo; exec cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        holder.stdout.readline()
        enter = add_link(holder.pid, int(8 * size / backward))
        start(
            ps,
            "broker",
            "--plaintext",
            "--host",
            ADDRESSES[0],
            "--dir",
            f"{folder}/broker",
            "--log-level=error",
            stderr=subprocess.DEVNULL,
        )
        workers = []
        for side, prefix in enumerate(enter):
            start(
                *prefix,
                ps,
                "serve",
                "--name",
                f"ps-{side}",
                "--dir",
                f"{folder}/{side}",
                "--direct-at",
                f"{ADDRESSES[side]}:7000",
                stderr=subprocess.DEVNULL,
            )
            workers.append(
                start(
                    *prefix,
                    sys.executable,
                    __file__,
                    f"--side={side}",
                    f"--turns={turns}",
                    f"--steps={steps}",
                    stdout=subprocess.PIPE,
                )
            )
        times = [json.loads(w.communicate()[0]) for w in workers][0]
    print_times(times)


def print_times(times: dict[str, list[float]]) -> None:
    """Prints each variant's time per step, and its ratio to the step with overlap."""
    for variant in VARIANTS:
        print(f"{variant:24}{statistics.median(times[variant]):7.3f} s per step")
    for variant, goal in (("no overlap", 0.8), ("DDP", 1.05)):
        ratios = [a / b for a, b in zip(times["overlap"], times[variant])]
        print(
            f"overlap / {variant:14}{statistics.median(ratios):7.3f}  ({min(ratios):.3f} to {max(ratios):.3f})  must "
            f"≤ {goal}"
        )


def main() -> None:
    """Runs the benchmark, or one of its parts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--steps", type=int, default=5, help="that are timed in each turn")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--side", type=int, help=argparse.SUPPRESS)
    args = parser.parse_args()
    torch.set_num_threads(1)
    if args.side is not None:
        work(args.side, args.turns, args.steps)
    elif args.inside:
        measure(args.turns, args.steps)
    else:
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", sys.executable, *sys.argv, "--inside"])


if __name__ == "__main__":
    main()
