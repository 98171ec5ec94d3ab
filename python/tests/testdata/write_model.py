"""Wrote each model-RELEASE.pt, with the package of that release and torch 1.13. Later releases must load those files."""

import sys

import torch

import tributary

model = torch.nn.ModuleDict({
    "served": tributary.Embedding(2),
    "empty": tributary.EmbeddingBag(2, mode="sum", lr=0.5),
    "loss": tributary.loss("simpo", beta=3),
})
model["served"].load_state_dict({"ids": torch.tensor([3, 8]), "rows": torch.tensor([[1.0, 2.0], [3.0, 4.0]])})
torch.save(model, sys.argv[1])
