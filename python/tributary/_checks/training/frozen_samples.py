"""Lets a follower find out whether it has the frozen weights of a job's creator, in any floating-point type."""

import json

import torch

from ..._base.guard import guarded
from ..._core.model import Named, is_sharded, own_name
from ..samples import can_sample

TENSORS = 8
VALUES = 8  # of each tensor
TOLERANCE = 0.02  # of the largest of them; bfloat16 rounds by a fifth of that


def _sample(t: torch.Tensor) -> list[float] | None:
    if is_sharded(t) or not can_sample(t) or not t.is_floating_point() or t.element_size() < 2 or not t.numel():
        return None
    return t.detach().reshape(-1)[:: max(1, t.numel() // VALUES)][:VALUES].float().tolist()


@guarded
def frozen_samples(frozen: Named) -> dict[str, str]:
    """Returns the shape and a few values of some tensors, by their names."""
    names = sorted(frozen)
    chosen = names[:: max(1, -(-len(names) // TENSORS))]
    return {own_name(n): json.dumps([frozen[n].shape, x]) for n in chosen if (x := _sample(frozen[n])) is not None}


@guarded
def other_frozen(model: torch.nn.Module, samples: dict[str, str]) -> str | None:
    """Names a tensor of a model that differs from its sample. One that is absent or quantized is not compared."""
    mine = {own_name(name): t for name, t in model.named_parameters()}
    for name in sorted(name for name in samples.keys() & mine.keys() if samples[name].startswith("[")):
        shape, theirs = json.loads(samples[name])
        own = _sample(mine[name]) if list(mine[name].shape) == shape else None
        if own and max(abs(a - b) for a, b in zip(own, theirs)) > TOLERANCE * max(map(abs, theirs)) + 1e-6:
            return name
    return None
