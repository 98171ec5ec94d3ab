"""The memory of a Python worker and of its server, against the estimate of `tributary explain`: part of `make bench-python`. It needs Linux."""

import argparse
import contextlib
import os
import re
import subprocess
import sys
from typing import Any

import numpy as np
import torch

import tributary
from cluster import Cluster  # type: ignore[attr-defined]  # mypy finds the Go package of that name

STEPS, WIDTH = 6, 1000
CAPACITY = 22  # bytes per parameter, as in `tributary bench size`; a small model needs more
UNITS = {"kB": 1e3, "MB": 1e6, "GB": 1e9}


def status(pid: int) -> dict[str, int]:
    """Returns the memory figures of a process in bytes, by their names in /proc."""
    with open(f"/proc/{pid}/status") as f:
        return {name: int(kb) << 10 for name, kb in re.findall(r"^(\w+):\s+(\d+) kB", f.read(), re.MULTILINE)}


def estimate(explanation: str, pattern: str) -> float:
    """Returns the bytes that stand in the explanation where the pattern has {}."""
    found = re.search(pattern.format(r"([\d.]+) (\w+)"), explanation)
    if not found:
        raise RuntimeError(f"tributary explain does not say {pattern!r}:\n{explanation}")
    return float(found[1]) * UNITS[found[2]]


def worker_bytes(session: Any, before: int) -> int:
    """Returns what the worker adds to the script's own `before` bytes. Memory that the script shares with its child counts once."""
    script, child = status(os.getpid()), status(session._worker.process.pid)
    unmapped = 512 * os.fstat(session._worker.memory).st_blocks
    return script["VmHWM"] - before + child["VmHWM"] - min(script["RssShmem"], child["RssShmem"]) + unmapped


def measure(kind: str, direct: str, n: int) -> None:
    """Trains a few steps with one API over one transport, and prints a line each for the worker and the server."""
    os.environ["TRIBUTARY_DIRECT"] = direct
    model = torch.nn.Linear(n // WIDTH, WIDTH, bias=False)
    model.weight.grad = torch.full_like(model.weight, 1e-3)
    before = status(os.getpid())["VmRSS"]
    with contextlib.closing(Cluster(1, f"--capacity={max(CAPACITY * n, 16 * n + 200_000_000)}")) as cluster:
        options: dict[str, Any] = {
            "steps": STEPS + 1,
            "nats": cluster.nats,
            "settings": {"checkpoint": {"every": 2, "keep": 1}},
        }
        if kind == "Session":
            weights, gradients = model.weight.detach().numpy(), {"w": model.weight.grad.numpy()}
            session = tributary.join("memory", {"w": weights}, rule="adamw", **options)

            def step() -> None:
                np.copyto(weights, session.pull().params["w"])
                session.push(0, gradients)
        else:
            optimizer = tributary.Optimizer(model, "memory", recompute=True, **options)
            session = optimizer.session

            def step() -> None:
                _ = optimizer.unit
                optimizer.step()

        with session:
            for _ in range(STEPS):
                step()
            worker, server = worker_bytes(session, before), status(cluster.processes["ps-1"].pid)["VmHWM"]
            explanation = cluster.ps("explain", "memory")
            step()
    for who, peak, pattern in (
        ("worker", worker, "{} for a worker"),
        ("server", server, "the job takes (?:about|up to) {}"),
    ):
        said = estimate(explanation, pattern)
        print(
            f"{f'{kind}, {direct}: {who}':28}{peak / n:6.1f} bytes per parameter; explain {said / n:5.1f}, "
            f"ratio {said / peak:.2f}  must be 0.85 to 1.15",
            flush=True,
        )


def main() -> None:
    """Measures each case in a new process, because the peak of a process never falls."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--params", type=float, default=124, help="in millions")
    parser.add_argument("--case", nargs=2, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.case:
        measure(args.case[0], args.case[1], int(args.params * 1e6))
        return
    for kind in ("Session", "Optimizer"):
        for direct in ("shared", "tcp"):
            subprocess.run([sys.executable, __file__, f"--params={args.params}", "--case", kind, direct], check=True)


if __name__ == "__main__":
    main()
