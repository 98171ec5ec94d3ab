"""The models of bench_wide.py. Their own computation is cheap, so that the cost of everything else shows."""

from __future__ import annotations

import torch
import torch._dynamo  # noqa: F401  (Each optimizer would import it within its trial.)
from torch import nn

INPUTS = 20


def mlp(*widths: int) -> nn.Module:
    layers = [part for a, b in zip(widths, widths[1:]) for part in (nn.Linear(a, b), nn.ReLU())]
    return nn.Sequential(*layers[:-1])


class ManyTensors(nn.Module):
    """Has many small parameters, all of which get a gradient."""

    def __init__(self, count: int, length: int) -> None:
        super().__init__()
        self.vectors = nn.ParameterList(torch.randn(length) for _ in range(count))
        self._listed = list(self.vectors)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return x[:, :2] * torch.cat([vector.view(-1) for vector in self._listed]).square().mean()


def examples(count: int) -> torch.utils.data.TensorDataset:
    return torch.utils.data.TensorDataset(torch.randn(count, INPUTS), torch.randint(2, (count,)))
