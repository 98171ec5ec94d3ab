"""Measures the claims of papers whose methods are scripts in examples/pytorch, on small models that it trains first.

    python3 examples/papers/pytorch/claims.py srpo

Each variant has the learning rate that is best with the seed 100, and --tune repeats that choice. It is measured with the seeds 1 to 3,
which all start from one pretrained model. The claims about language models need the package transformers.
"""

import argparse
import contextlib
import importlib
import os
import statistics
import tempfile
from typing import Callable

import torch

import tributary
from toy_runs import Claim, Measures

# The module of each claim, and what --tune chooses for each of its variants.
CLAIMS = {
    "srpo": ("toy_language", [3e-3, 1e-3]),
    "degree": ("toy_language", [3e-3, 1e-3]),
    "difficulty_prior": ("toy_language", [1e-3, 1e-3, 1e-3]),
    "full_step_dpo": ("toy_language", [3e-4, 3e-4, 3e-4]),
    "acecoder": ("toy_programs", [1e-3, 1e-3]),
    "acecoder_grpo": ("toy_programs", [3e-3, 1e-3]),
    "cgpo": ("toy_rewards", [1e-2, 1e-2]),
    "vas": ("toy_rewards", [3e-3]),
    "discopop": ("toy_rewards", [3e-3]),
    "seppo": ("toy_images", [1e-3, 1e-4, 3e-4, 1e-4]),
    "step_spo": ("toy_images", [1e-4, 3e-5, 3e-5]),
    "rationales": ("toy_reviews", [3e-4, 3e-3]),
    "rl4co_tours": ("toy_routes", [3e-3, 3e-3]),
    "rl4co_deliveries": ("toy_routes", [3e-3, 3e-3]),
}
TUNING_SEED = 100


def tune(claim: Claim, variant: Callable[[float, int], Measures]) -> float:
    """Returns the best value of the claim's grid, which grows by up to two values while the best is at its edge."""
    grid = {x: claim.quality(variant(x, TUNING_SEED)) for x in claim.grid}
    for _ in range(2):
        tried, best = sorted(grid), max(grid, key=grid.__getitem__)
        if best in (tried[0], tried[-1]):
            further = float(f"{tried[1] / 10 if best == tried[0] else tried[-2] * 10:g}")
            grid[further] = claim.quality(variant(further, TUNING_SEED))
    print("  grid: " + ", ".join(f"{x:g}: {y:.3f}" for x, y in sorted(grid.items())), flush=True)
    return max(grid, key=grid.__getitem__)


def summary(values: list[float]) -> str:
    spread = f" ± {statistics.stdev(values):.3f}" if len(values) > 1 else ""
    return f"{statistics.mean(values):.3f}{spread}"


def report(name: str, tuning: bool, seeds: int) -> None:
    module, tuned = CLAIMS[name]
    print(name, flush=True)
    claim = getattr(importlib.import_module(module), name)()
    for measure, x in claim.before.items():
        print(f"  before training: {measure} {x:.3f}", flush=True)
    for (title, variant), best in zip(claim.variants.items(), tuned):
        best = tune(claim, variant) if tuning else best
        runs = [variant(best, seed) for seed in range(1, seeds + 1)]
        results = [f"{measure} {summary([r[measure] for r in runs])}" for measure in runs[0]]
        print(f"  {title}, at {best:g}: {', '.join(results)}", flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"{', '.join(CLAIMS)} (default: all)")
    parser.add_argument("--tune", action="store_true", help="choose the learning rates again, which takes twice as long")
    parser.add_argument("--dir", help="folder that keeps the pretrained models and their data, with which you can try the scripts yourself")
    parser.add_argument("--seeds", type=int, default=3, help="number of seeds for each variant (default: %(default)s)")
    args = parser.parse_args()
    if args.seeds < 1:
        parser.error("--seeds must be 1 or more")
    if unknown := [name for name in args.names if name not in CLAIMS]:
        parser.error(f"there is no claim {unknown[0]}: want {', '.join(CLAIMS)}")
    torch.set_num_threads(1)
    with contextlib.nullcontext(args.dir) if args.dir else tempfile.TemporaryDirectory() as folder, tributary.local():
        for variable in ("TRIBUTARY_PS", "TRIBUTARY_WORKER"):
            if variable in os.environ:
                os.environ[variable] = os.path.abspath(os.environ[variable])
        os.makedirs(folder, exist_ok=True)
        os.chdir(folder)
        for name in args.names or CLAIMS:
            report(name, args.tune, args.seeds)
