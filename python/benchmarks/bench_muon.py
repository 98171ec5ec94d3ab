"""A server's CPU time for a whole Muon step on one layer of width 768, against torch's iteration in float32: `make bench-muon`."""

import argparse
import contextlib
import os
import pathlib
import statistics
import time

import numpy as np
import torch

import tributary
from cluster import Cluster  # type: ignore[attr-defined]  # mypy finds the Go package of that name

WIDTH = 768
SHAPES = {"qkv": (3 * WIDTH, WIDTH), "out": (WIDTH, WIDTH), "up": (4 * WIDTH, WIDTH), "down": (WIDTH, 4 * WIDTH)}


def orthogonalize(g: torch.Tensor) -> torch.Tensor:
    """Runs Muon's five Newton-Schulz iterations."""
    x = g.T if g.shape[0] > g.shape[1] else g
    x = x / (x.norm() + 1e-7)
    for _ in range(5):
        a = x @ x.T
        x = torch.addmm(x, torch.addmm(a, a, a, beta=-4.7750, alpha=2.0315), x, beta=3.4445)
    return x


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time that a process has used, on Linux."""
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def peak_bytes(pid: int) -> int:
    """Returns the peak resident memory of a process, on Linux."""
    return 1024 * int(pathlib.Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0])


def main() -> None:
    """Prints the figures. Steps of the server and of torch alternate."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=5)
    turns, rng, ratios = parser.parse_args().turns, np.random.default_rng(0), []
    torch.set_num_threads(1)

    def draw() -> dict[str, np.ndarray]:
        return {name: 0.04 * (rng.random(shape, dtype=np.float32) - 0.5) for name, shape in SHAPES.items()}

    with contextlib.closing(Cluster()) as cluster:
        server = cluster.processes["ps-1"].pid
        with tributary.join("muon", draw(), rule="muon", steps=turns + 2, ranks=1, nats=cluster.nats) as session:
            session.pull()
            for turn in range(turns + 1):
                gradients, before = draw(), cpu_seconds(server)
                session.push(0, gradients)
                session.pull()
                ours, before = cpu_seconds(server) - before, time.thread_time()
                for g in gradients.values():
                    orthogonalize(torch.from_numpy(g))
                theirs = time.thread_time() - before
                if turn > 0:  # the first step allocates
                    ratios.append(ours / theirs)
                    print(f"server {ours:.2f} s, torch {theirs:.2f} s", flush=True)
            print(
                f"peak of the server: {peak_bytes(server) / sum(g.size for g in gradients.values()):.0f} bytes per "
                "parameter"
            )
    print(
        f"CPU time of a step, server / torch  {statistics.median(ratios):.2f}  ({min(ratios):.2f} to {max(ratios):.2f})"
    )


if __name__ == "__main__":
    main()
