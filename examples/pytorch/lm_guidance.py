"""The decoding step of value augmented sampling, for lm_values.py."""

from typing import Sequence

import torch


def guide(logits: torch.Tensor, top: torch.Tensor, values: torch.Tensor, strengths: Sequence[float]) -> torch.Tensor:
    """Adds the centred, weighted values to the logits of the tokens in `top`. `values` has the shape (texts, tokens in top, rewards)."""
    bias = values @ values.new_tensor(strengths)
    return logits.scatter_add(1, top, bias - bias.mean(1, keepdim=True))
