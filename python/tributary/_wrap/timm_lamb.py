"""The clipping of timm's Lamb, which takes one norm over all of its parameter groups.

With several groups, its `max_grad_norm` becomes the job's `clip`, if Lamb is the only optimizer.
"""

from typing import Any, Sequence

import torch

from .._base.arguments import clip_section, plain
from .torch_rules import Untranslatable

RULE = "lamb_clip"


def share_norm(optimizers: Sequence[torch.optim.Optimizer], groups: list[dict], options: dict[str, Any]) -> None:
    """Turns max_grad_norm into the job's `clip` if it spans several groups, because a rule sees only its own group."""
    clipped = [g for g in groups if g["rule"] == RULE and g["max_grad_norm"]]
    if len(clipped) < 2:
        return
    if len(optimizers) > 1:
        raise Untranslatable(
            "Lamb has max_grad_norm over several groups, which the servers cannot compute beside another optimizer",
            "use max_grad_norm=None, and pass clip= to wrap() for the norm of the whole model",
        )
    own = {} if options.get("clip") is None else clip_section(plain(options["clip"]))
    clip = {**(options.get("settings") or {}).get("optimizer", {}).get("clip", {}), **own}
    options["clip"] = {**clip, "norm": min(clipped[0]["max_grad_norm"], clip.get("norm") or float("inf"))}
    for group in clipped:
        group["max_grad_norm"] = 0.0
