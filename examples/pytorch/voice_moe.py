"""VoiceGRPO: a mixture-of-experts transformer classifies the rows of a table, and is trained by GRPO or PPO.

    tributary run -n 1 examples/pytorch/voice_moe.py --data features.csv --method ppo

The CSV file has numeric features, and the class in its last column. It may have a header, and may be compressed as
FILE.gz. A fifth of the rows is held out. The model and the settings follow enkhtogtokh/voicegrpo; the paper's body was not
read. In the authors' code the examples of a batch attend to each other. Here they do not.
"""

import argparse
import copy
import csv
import gzip
import math
import sys
from typing import Optional, Sequence

import torch
from torch import nn

import script_common
import tributary

WIDTH = 64
# The number of experts and the settings of the loss voice_grpo, for each method.
METHODS: dict[str, tuple[int, dict]] = {
    "grpo": (4, {"variant": "voicegrpo"}),
    "ppo": (3, {"advantage": "reward", "group": 1, "kl_coef": 0, "ent_coef": 0.01}),
}


class Mixture(nn.Module):
    """All experts run, on a sequence of one token. They begin with equal weights."""

    def __init__(self, features: int, classes: int, experts: int) -> None:
        super().__init__()
        self.embed = nn.Linear(features, WIDTH)
        self.gate = nn.Linear(WIDTH, experts)
        layer = nn.TransformerEncoderLayer(WIDTH, 4, 128, 0.1, batch_first=True)
        self.experts = nn.ModuleList(nn.Sequential(*(copy.deepcopy(layer) for _ in range(3))) for _ in range(experts))
        self.classify = nn.Sequential(nn.LayerNorm(WIDTH), nn.Linear(WIDTH, classes))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        token = self.embed(x)[:, None]
        outputs = torch.cat([expert(token) for expert in self.experts], 1)
        return self.classify((self.gate(token).softmax(2) @ outputs)[:, 0])


def finite(cells: list[str]) -> bool:
    try:
        return all(math.isfinite(float(cell)) for cell in cells)
    except ValueError:
        return False


def read_table(path: str) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns the features, and the number of each row's class among the sorted names of the classes."""
    try:
        with (gzip.open(path, "rt", encoding="utf-8-sig") if path.endswith(".gz") else open(path, encoding="utf-8-sig")) as file:
            lines = [(number, row) for number, row in enumerate(csv.reader(file), 1) if row]
    except (OSError, EOFError, ValueError, csv.Error) as e:
        sys.exit(f"{path}: want a CSV file in UTF-8 ({e})")
    if lines and not any(finite([cell]) for cell in lines[0][1][:-1]):
        lines = lines[1:]
    for number, row in lines:
        if len(row) != len(lines[0][1]) or len(row) < 2 or not finite(row[:-1]) or not row[-1].strip():
            sys.exit(f"{path}:{number}: want finite numbers and then a class, separated by commas, and the same number of cells in each row")
    names = {name: i for i, name in enumerate(sorted({row[-1].strip() for _, row in lines}))}
    if len(names) < 2:
        sys.exit(f"{path} has {len(names)} classes in its last column: want 2 or more")
    return torch.tensor([[float(cell) for cell in row[:-1]] for _, row in lines]), torch.tensor([names[row[-1].strip()] for _, row in lines])


def measures(probabilities: torch.Tensor, labels: torch.Tensor) -> dict[str, float]:
    """Returns the accuracy, and the means of F1 and ROC-AUC over the classes that occur, each against the rest."""
    guesses, f1, auc = probabilities.argmax(1), [], []
    for k in labels.unique().tolist():
        true, guessed = labels == k, guesses == k
        f1.append(2 * (true & guessed).sum() / (true.sum() + guessed.sum()))
        own, others = probabilities[true, k], probabilities[~true, k].sort().values
        below = torch.searchsorted(others, own) + torch.searchsorted(others, own, right=True)  # A tie counts half.
        auc.append(below.float().mean() / (2 * len(others)))
    return {"accuracy": (guesses == labels).float().mean().item(), "F1": torch.stack(f1).mean().item(), "ROC-AUC": torch.stack(auc).mean().item()}


def train(args: argparse.Namespace) -> dict[str, float]:
    """Trains a model, and returns its measures on the held-out rows."""
    x, labels = read_table(args.data)
    order = torch.randperm(len(x), generator=torch.Generator().manual_seed(0))
    held_out, rows = order[:len(x) // 5], order[len(x) // 5:]
    if len(rows) < args.batch or len(labels[held_out].unique()) < 2:
        sys.exit(f"{args.data} has {len(x)} rows: want --batch={args.batch} to train on, and two classes in a further fifth")
    deviation = x[rows].std(0)
    x = (x - x[rows].mean(0)) / deviation.masked_fill(deviation == 0, 1)
    experts, hyper = METHODS[args.method]
    loss = tributary.loss("voice_grpo", **hyper)
    torch.manual_seed(args.seed)
    model = Mixture(x.shape[1], int(labels.max()) + 1, experts).to(args.device)
    # GRPO copies its reference after as many steps as one rank needs for an epoch, and PPO after every step.
    shadow = {"rate": 1, "every": len(rows) // args.batch if args.method == "grpo" else 1, "reference": True}
    opt = tributary.wrap(model, torch.optim.AdamW(model.parameters(), args.lr, weight_decay=1e-5), args.job or "voice-" + args.method, steps=args.steps,
                         settings={"optimizer": {"shadow": shadow}}, **({"ranks": args.ranks} if args.ranks else {}))
    for batch, classes in opt.loader(torch.utils.data.TensorDataset(x[rows], labels[rows]), args.batch, seed=args.seed):
        batch = batch.to(args.device)
        with opt.shadow():
            reference = model.eval()(batch)
        value = loss({"logits": model.train()(batch), "labels": classes, "target.logits": reference})
        opt.zero_grad()
        value.backward()
        opt.step(loss=value)
    opt.close()
    with torch.no_grad():
        return measures(model.eval()(x[held_out].to(args.device)).softmax(1).cpu(), labels[held_out])


def parse(words: Optional[Sequence[str]] = None) -> argparse.Namespace:
    parser = script_common.options(__doc__, steps=200, batch=64, lr=1e-4)
    parser.add_argument("--data", required=True, help="CSV file with the class in its last column")
    parser.add_argument("--method", choices=list(METHODS), default="grpo", help="(default: %(default)s)")
    return parser.parse_args(words)


if __name__ == "__main__":
    print("held out: " + ", ".join(f"{name} {x:.3f}" for name, x in train(parse()).items()))
