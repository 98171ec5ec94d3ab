"""The time from `tributary.join` to the first step, against one step, with the tensors of GPT-2 and AdamW: `make bench-join`."""

import argparse
import contextlib
import statistics
import time

import numpy as np

import tributary
from cluster import Cluster  # type: ignore[attr-defined]  # mypy finds the Go package of that name

STEPS = 6


def gpt2(layers: int) -> dict[str, np.ndarray]:
    """Returns random tensors with the shapes of GPT-2, which has 12 layers."""
    width, rng = 768, np.random.default_rng(0)
    shapes: dict[str, tuple[int, ...]] = {"embed": (50257 * layers // 12, width)}
    for i in range(layers):
        shapes |= {
            f"{i}.qkv": (3 * width, width),
            f"{i}.out": (width, width),
            f"{i}.up": (4 * width, width),
            f"{i}.down": (width, 4 * width),
            f"{i}.norm": (width,),
        }
    return {name: 0.04 * (rng.random(shape, dtype=np.float32) - 0.5) for name, shape in shapes.items()}


def turn(tensors: dict[str, np.ndarray]) -> tuple[float, float, float, float]:
    """Returns the seconds until join returns, until the first and the second work have arrived, and of one later step."""
    with contextlib.closing(Cluster()) as cluster:
        began, marks = time.perf_counter(), []
        with tributary.join("size", tensors, rule="adamw", steps=STEPS + 1, ranks=1, nats=cluster.nats) as session:
            joined = time.perf_counter()
            for _ in range(STEPS):
                session.pull()
                marks.append(time.perf_counter())
                session.push(0, tensors)
    return (
        joined - began,
        marks[0] - began,
        marks[1] - began,
        statistics.median(b - a for a, b in zip(marks[2:], marks[3:])),
    )


def main() -> None:
    """Prints the figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--layers", type=int, default=12)
    args = parser.parse_args()
    tensors, ratios = gpt2(args.layers), []
    print(f"{sum(x.size for x in tensors.values()) / 1e6:.0f} M parameters")
    for _ in range(args.turns):
        joined, first, second, step = turn(tensors)
        ratios.append(first / step)
        print(
            f"join returns after {joined:.2f} s, the first step begins after {first:.2f} s and ends after "
            f"{second:.2f} s, a step takes {step:.3f} s",
            flush=True,
        )
    print(
        f"time to the first step / one step  {statistics.median(ratios):.1f}  ({min(ratios):.1f} to "
        f"{max(ratios):.1f})  must ≤ 10"
    )


if __name__ == "__main__":
    main()
