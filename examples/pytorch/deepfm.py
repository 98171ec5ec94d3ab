"""DeepFM (Guo et al., 2017, arXiv:1703.04247) predicts clicks from columns of ids, whose rows live on the servers.

    tributary run -n 2 examples/pytorch/deepfm.py
    tributary run -n 2 examples/pytorch/deepfm.py --csv clicks.csv --label clicked --out deepfm.safetensors

Without a file it trains on generated clicks. In a CSV file the first line names the columns. The label is 0 or 1, and every other
column holds ids: any text, where an empty cell is an id of its own. The last tenth of the examples is held out for the AUC.
"""

import argparse
import csv
import sys

import numpy as np
import torch
import torch.nn.functional as F

import tributary

DIM, TABLE_LR, DENSE_LR = 16, 0.05, 1e-3
LABELS = {"0": 0.0, "0.0": 0.0, "false": 0.0, "1": 1.0, "1.0": 1.0, "true": 1.0}


class DeepFM(torch.nn.Module):
    """All columns share one table. A row has an id's DIM factors, followed by its linear weight."""

    def __init__(self, table: torch.nn.Module, columns: int) -> None:
        super().__init__()
        self.table = table
        self.deep = torch.nn.Sequential(torch.nn.Linear(columns * DIM, 256), torch.nn.ReLU(), torch.nn.Linear(256, 128), torch.nn.ReLU(),
                                        torch.nn.Linear(128, 1))

    def forward(self, ids: torch.Tensor) -> torch.Tensor:
        factors, linear = self.table(ids).split([DIM, 1], 2)
        pairs = 0.5 * (factors.sum(1).square() - factors.square().sum(1)).sum(1)
        return linear.sum((1, 2)) + pairs + self.deep(factors.flatten(1)).squeeze(1)


def generated_clicks(examples: int, seed: int = 0, columns: int = 26) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns ids and labels. A column has 10 to a million values, whose frequencies follow Zipf's law."""
    random = np.random.default_rng(seed)
    ids, linear, factors = np.empty((examples, columns), np.int64), np.zeros(examples), np.zeros((examples, 2, 4))
    for column, size in enumerate(np.geomspace(10, 1e6, columns)):
        values = (size ** random.random(examples)).astype(np.int64)
        distinct, index = np.unique(values, return_inverse=True)
        hidden = random.normal(size=(len(distinct), 5))[index]
        ids[:, column] = column << 32 | values
        linear += hidden[:, 0]
        factors[:, column % 2] += hidden[:, 1:]
    logits = 0.3 * linear + 0.04 * factors.prod(1).sum(1) - 1.5
    return torch.from_numpy(ids), torch.from_numpy(random.logistic(size=examples) < logits).float()


def read_csv(path: str, label: str) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns ids and labels. It leaves out rows without a label, and columns without a name, such as the index that pandas writes."""
    with open(path, newline="", encoding="utf-8-sig") as f:
        names, *rows = [row for row in csv.reader(f) if row] or [[]]
    if label not in names:
        sys.exit(f"{path} has no column {label!r}: name one of {', '.join(filter(None, names))} with --label")
    for number, row in enumerate(rows, 1):
        if len(row) != len(names):
            sys.exit(f"{path}: row {number} has {len(row)} cells, want {len(names)} as in the first line")
        if row[names.index(label)].lower() not in ("", *LABELS):
            sys.exit(f"{path}: row {number} has the label {row[names.index(label)]!r}, want 0 or 1")
    cells = np.array(rows, object).reshape(-1, len(names))
    cells = cells[cells[:, names.index(label)] != ""]
    columns = [i for i, name in enumerate(names) if name not in ("", label)]
    if len(cells) < 10 or not columns:
        sys.exit(f"{path} has {len(cells)} rows with a label and {len(columns)} columns of ids: want at least 10 and 1")
    ids = tributary.ids(cells[:, columns], column=[names[i] for i in columns])
    return ids, torch.tensor([LABELS[text.lower()] for text in cells[:, names.index(label)]])


def auc(model: torch.nn.Module, ids: torch.Tensor, labels: torch.Tensor) -> float:
    """Returns the probability that a click scores higher than another example. Ties count as half."""
    model.eval()
    with torch.no_grad():
        scores = torch.cat([model(batch) for batch in ids.split(4096)])
    clicks, others = scores[labels == 1], scores[labels == 0].sort().values
    below = torch.searchsorted(others, clicks) + torch.searchsorted(others, clicks, right=True)
    return float(below.sum().double() / (2 * len(clicks) * len(others)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--csv", help="file with the examples (default: generated clicks)")
    parser.add_argument("--label", default="label", help="column of the file that holds 0 or 1 (default: %(default)s)")
    parser.add_argument("--examples", type=int, default=500_000, help="number of generated clicks (default: %(default)s)")
    parser.add_argument("--epochs", type=float, default=1, help="passes over the training examples (default: %(default)s)")
    parser.add_argument("--batch", type=int, default=1024, help="examples of one rank in a step (default: %(default)s)")
    parser.add_argument("--ranks", type=int, default=2, help="streams of examples, which the processes share (default: %(default)s)")
    parser.add_argument("--admit", type=float, default=1, help="probability that a gradient creates a missing row (default: %(default)s)")
    parser.add_argument("--out", help="safetensors file for the trained model")
    args = parser.parse_args()

    torch.manual_seed(0)
    ids, labels = read_csv(args.csv, args.label) if args.csv else generated_clicks(args.examples)
    n = len(ids) * 9 // 10
    batch = min(args.batch, n)
    model = DeepFM(tributary.Embedding(DIM + 1, lr=TABLE_LR, admit=args.admit), ids.shape[1])
    steps = tributary.steps(n, batch, args.ranks, args.epochs)
    opt = tributary.wrap(model, torch.optim.Adam(model.parameters(), lr=DENSE_LR), steps=steps, ranks=args.ranks)
    for examples in opt.loader(range(n), batch, seed=0):
        loss = F.binary_cross_entropy_with_logits(model(ids[examples]), labels[examples])
        if opt.unit[0] == 0 and opt.version % 50 == 0:
            print(f"step {opt.version} of {steps}: loss {loss.item():.4f}", flush=True)
        opt.zero_grad()
        loss.backward()
        opt.step(loss=loss)
    if args.out:
        tributary.export(args.out, opt.job)
    print(f"AUC {auc(model, ids[n:], labels[n:]):.4f}")


if __name__ == "__main__":
    main()
