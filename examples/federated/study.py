"""Compares strategies over three seeds: `python3 examples/federated/study.py`.

After Ctrl-C or a crash, the same command continues the study. Delete runs/study to start over.
"""

import statistics
import sys

import torch
from digit_clients import CLIENTS, evaluate, make_client

import tributary

STRATEGIES = ["FedAvg", "FedAvgM", "FedYogi", "SCAFFOLD"]  # SCAFFOLD corrects the steps of the same training loop.
SEEDS = (1, 2, 3)


def accuracy(strategy: str, seed: int) -> float:
    """Starts or continues one run, or reads its stored result."""
    torch.manual_seed(seed)  # This sets the initial weights. seed= sets the sample of clients and their batches.
    result = tributary.simulate(
        make_client,
        evaluate=evaluate,
        strategy=strategy,
        seed=seed,
        federated={"clients": CLIENTS, "rounds": 40, "fraction_train": 0.5, "local": {"lr": 0.1}},
        dir=f"runs/study/{strategy}-{seed}",
        resume=True,
    )
    return result.rounds[-1]["accuracy"]


if __name__ == "__main__":
    try:
        for strategy in STRATEGIES:
            values = [accuracy(strategy, seed) for seed in SEEDS]
            print(f"{strategy:8} accuracy {statistics.mean(values):.3f} ± {statistics.stdev(values):.3f}", flush=True)
    except KeyboardInterrupt:
        sys.exit("interrupted: the same command continues the study")
