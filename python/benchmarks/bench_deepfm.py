"""Measures DeepFM with a table on a server, against torch in one process: `make bench-deepfm`.

Both sides have one thread, the same dense initial values and the same batches. Torch has `Embedding(sparse=True)` with a row for each id
of the data, and Adagrad. A step's time does not include making its batch.
"""

import argparse
import pathlib
import runpy
import statistics
import tempfile
import time
from typing import Callable, Iterable

import torch
import torch.nn.functional as F

import tributary
from tributary._loop.batches import Batches

EXAMPLE = runpy.run_path(str(pathlib.Path(__file__).parents[2] / "examples" / "pytorch" / "deepfm.py"))
DIM, TABLE_LR, DENSE_LR = EXAMPLE["DIM"], EXAMPLE["TABLE_LR"], EXAMPLE["DENSE_LR"]
BATCH = 1024


def median_step(
    model: torch.nn.Module, optimizers: list, batches: Iterable, ids: torch.Tensor, labels: torch.Tensor
) -> float:
    """Trains the model, and returns the median seconds of a step."""
    times = []
    for examples in batches:
        x, y, begin = ids[examples], labels[examples], time.perf_counter()
        loss = F.binary_cross_entropy_with_logits(model(x), y)
        model.zero_grad(set_to_none=True)
        loss.backward()
        for optimizer in optimizers:
            optimizer.step()
        times.append(time.perf_counter() - begin)
    return statistics.median(times)


def with_tributary(ids: torch.Tensor, labels: torch.Tensor, n: int, seed: int) -> tuple[float, float]:
    torch.manual_seed(seed)
    model = EXAMPLE["DeepFM"](tributary.Embedding(DIM + 1, lr=TABLE_LR), ids.shape[1])
    with tributary.local():
        opt = tributary.wrap(
            model, torch.optim.Adam(model.parameters(), lr=DENSE_LR), steps=n // BATCH, settings={"seed": seed + 1}
        )
        return median_step(model, [opt], opt.loader(range(n), BATCH, seed=seed), ids, labels), EXAMPLE["auc"](
            model, ids[n:], labels[n:]
        )


def with_torch(ids: torch.Tensor, labels: torch.Tensor, n: int, seed: int) -> tuple[float, float]:
    distinct, ids = torch.unique(ids, return_inverse=True)
    table = torch.nn.Embedding(len(distinct), DIM + 1, sparse=True)
    torch.nn.init.normal_(table.weight, std=0.01)
    torch.manual_seed(seed)
    model = EXAMPLE["DeepFM"](table, ids.shape[1])
    optimizers = [
        torch.optim.Adam(model.deep.parameters(), lr=DENSE_LR),
        torch.optim.Adagrad(table.parameters(), lr=TABLE_LR),
    ]
    order = Batches(n, BATCH, seed)
    seconds = median_step(model, optimizers, (torch.tensor(order[i]) for i in range(n // BATCH)), ids, labels)
    return seconds, EXAMPLE["auc"](model, ids[n:], labels[n:])


def with_admission(ids: torch.Tensor, labels: torch.Tensor, n: int, seed: int, admit: float) -> tuple[int, float]:
    """Returns the number of rows and the AUC of a table that admits ids with the given probability."""
    torch.manual_seed(seed)
    model = EXAMPLE["DeepFM"](tributary.Embedding(DIM + 1, lr=TABLE_LR, admit=admit), ids.shape[1])
    with tributary.local(), tempfile.NamedTemporaryFile() as file:
        opt = tributary.wrap(
            model, torch.optim.Adam(model.parameters(), lr=DENSE_LR), steps=n // BATCH, settings={"seed": seed + 1}
        )
        median_step(model, [opt], opt.loader(range(n), BATCH, seed=seed), ids, labels)
        tributary.export(file.name, opt.job)
        return len(model.table.load(file.name).state_dict()["ids"]), EXAMPLE["auc"](model, ids[n:], labels[n:])


def compare_admission(examples: int, seeds: int, admit: float) -> None:
    for seed in range(seeds):
        ids, labels = EXAMPLE["generated_clicks"](examples, seed)
        (rows, auc), (all_rows, best) = (with_admission(ids, labels, examples * 9 // 10, seed, p) for p in (admit, 1))
        print(
            f"seed {seed}: {rows} of {all_rows} rows ({rows / all_rows:.3f}), "
            f"AUC {auc:.4f} against {best:.4f} ({auc / best:.4f})",
            flush=True,
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--examples", type=int, default=500_000)
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument(
        "--admit", type=float, help="compare a table with this admit= with one that has all rows, instead of with torch"
    )
    args = parser.parse_args()
    torch.set_num_threads(1)
    if args.admit is not None:
        return compare_admission(args.examples, args.seeds, args.admit)
    sides: dict[Callable, list] = {with_tributary: [], with_torch: []}
    for seed in range(args.seeds):
        torch.manual_seed(seed)
        ids, labels = EXAMPLE["generated_clicks"](args.examples, seed)
        for side, results in sides.items():
            results.append(side(ids, labels, args.examples * 9 // 10, seed))
            print(
                f"seed {seed}, {side.__name__.replace('_', ' '):15}  step {1e3 * results[-1][0]:6.2f} ms  AUC "
                f"{results[-1][1]:.4f}",
                flush=True,
            )
    ours, theirs = sides.values()
    ratios = [a[0] / b[0] for a, b in zip(ours, theirs)]
    print(
        f"time of a step against torch {torch.__version__}: "
        f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f}); goal: at most 2"
    )
    print(f"mean AUC against torch: {sum(a[1] for a in ours) / sum(b[1] for b in theirs):.4f}; goal: at least 0.997")


if __name__ == "__main__":
    main()
