"""General-purpose in-context learning: a transformer is meta-trained to classify from the examples in its context.

    tributary run -n 1 examples/pytorch/in_context.py

Kirsch et al., arXiv:2212.04458. A task projects the handwritten digits with a random matrix, and permutes their labels.
Only the abstract and two replications were read, and the matrix's variance is recalled. One replication uses

    --length 50 --batch 128 --layers 4 --width 256 --heads 8 --lr 0.0002 --steps 50000
"""

import argparse
import sys
from typing import Optional, Sequence

import torch
import torch.nn.functional as F
from torch import nn

import script_common
from comparison import digits, train

X, Y = digits()
X = (X - X.mean()) / X.std()
CLASSES, TRAINING = 10, 1500


def task(number: int) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns a task's matrix and its permutation of the labels."""
    random, width = torch.Generator().manual_seed(number), X.shape[1]
    return torch.randn(width, width, generator=random) / width**0.5, torch.randperm(CLASSES, generator=random)


def sequences(tasks: torch.Tensor, rows: torch.Tensor, share: float) -> tuple[torch.Tensor, torch.Tensor]:
    """Returns the projected examples and the labels of one sequence for each task. The first `share` of the sequences keep the digits' own labels."""
    matrices, permutations = (torch.stack(x) for x in zip(*map(task, tasks.tolist())))
    permutations[:round(share * len(tasks))] = torch.arange(CLASSES)
    return X[rows] @ matrices, permutations.gather(1, Y[rows])


class Learner(nn.Module):
    """A causal transformer. Each token has an example, and the label of the example before it."""

    def __init__(self, length: int, width: int, layers: int, heads: int) -> None:
        super().__init__()
        self.embed = nn.Linear(X.shape[1] + CLASSES, width)
        self.positions = nn.Parameter(0.02 * torch.randn(length, width))
        self.layers = nn.ModuleList(nn.TransformerEncoderLayer(width, heads, 4 * width, 0.0, batch_first=True, norm_first=True) for _ in range(layers))
        self.classify = nn.Sequential(nn.LayerNorm(width), nn.Linear(width, CLASSES))

    def forward(self, x: torch.Tensor, labels: torch.Tensor) -> torch.Tensor:
        earlier = F.pad(F.one_hot(labels, CLASSES).float(), (0, 0, 1, -1))
        h = self.embed(torch.cat([x, earlier], 2)) + self.positions
        future = torch.ones(x.shape[1], x.shape[1], dtype=torch.bool, device=x.device).triu(1)
        for layer in self.layers:
            h = layer(h, future)
        return self.classify(h)


def meta_train(args: argparse.Namespace) -> dict[str, torch.Tensor]:
    """Trains a learner, and returns its accuracy at each position, for digits that it has not seen."""
    torch.manual_seed(args.seed)
    model = Learner(args.length, args.width, args.layers, args.heads).to(args.device)

    def predict(tasks: torch.Tensor, first: int, end: int, share: float) -> tuple[torch.Tensor, torch.Tensor]:
        x, labels = (part.to(args.device) for part in sequences(tasks, torch.randint(first, end, (len(tasks), args.length)), share))
        return model(x, labels), labels

    def loss() -> torch.Tensor:
        logits, labels = predict(torch.randint(args.tasks, (args.batch,)), 0, TRAINING, args.share)
        return F.cross_entropy(logits.flatten(0, 1), labels.flatten())

    @torch.no_grad()
    def accuracy(tasks: torch.Tensor) -> torch.Tensor:
        logits, labels = predict(tasks, TRAINING, len(X), 0)
        return (logits.argmax(2) == labels).float().mean(0)

    train(args.job or "in-context", model, torch.optim.Adam(model.parameters(), args.lr), args.steps, loss, **({"ranks": args.ranks} if args.ranks else {}))
    return {"trained tasks": accuracy(torch.randint(args.tasks, (1000,))), "new tasks": accuracy(args.tasks + torch.arange(1000))}


def parse(words: Optional[Sequence[str]] = None) -> argparse.Namespace:
    parser = script_common.options(__doc__, steps=1500, batch=16, lr=2e-3)
    for name, default, text in [("tasks", 2**17, "tasks to train on"), ("length", 24, "examples in a sequence"), ("width", 32, "width of the transformer"),
                                ("layers", 2, "its layers"), ("heads", 2, "its attention heads")]:
        parser.add_argument(f"--{name}", type=script_common.count, default=default, help=f"{text} (default: %(default)s)")
    parser.add_argument("--share", type=float, default=0.9, help="share of each batch with one fixed permutation of the labels (default: %(default)s)")
    args = parser.parse_args(words)
    if not 0 <= args.share <= 1:
        sys.exit(f"--share {args.share:g}: want a number from 0 to 1")
    if args.width % args.heads:
        sys.exit(f"--width {args.width}: want a multiple of --heads={args.heads}")
    return args


if __name__ == "__main__":
    for kind, by_position in meta_train(parse()).items():
        print(f"accuracy on {kind}: {by_position[0]:.3f} at the first position, {by_position[len(by_position) // 2:].mean():.3f} in the second half")
