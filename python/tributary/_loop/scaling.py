"""Takes the factor of a GradScaler out of the gradients."""

from typing import TYPE_CHECKING, Callable, Optional

import torch

from ..errors import Invalid

if TYPE_CHECKING:
    from torch.amp import GradScaler


def overflowed(
    optimizer: torch.optim.Optimizer, gradients: Callable[[], list[torch.Tensor]], scaler: Optional["GradScaler"]
) -> bool:
    """Unscales the optimizer's gradients, and reports whether they overflowed."""
    if scaler is None:  # torch 2 says it in attributes
        found = getattr(optimizer, "found_inf", None)
        scale = getattr(optimizer, "grad_scale", None)
        if found is not None and float(found) > 0:
            return True
        if scale is not None:
            for grad in gradients():
                grad.div_(scale.to(grad.device))
        return False
    try:
        scaler.unscale_(optimizer)
    except RuntimeError as e:
        if "already been called" not in str(e):  # by the loop, before it clipped
            raise
    return not all(torch.isfinite(grad).all() for grad in gradients())


def refuse_closure(optimizer: torch.optim.Optimizer, scaler: Optional["GradScaler"], needs_closure: bool) -> None:
    """Refuses scaler.step(optimizer, closure) wherever the closure's gradients would stay scaled.

    Torch refuses it for its own optimizers.
    """
    if scaler is None and getattr(optimizer, "found_inf", None) is None:
        return
    if scaler is None:
        unscaled = getattr(optimizer, "grad_scale", None) is None
    else:
        state = getattr(scaler, "_per_optimizer_states", {}).get(id(optimizer), {})
        unscaled = getattr(state.get("stage"), "name", "") == "UNSCALED"
    if needs_closure or unscaled:
        raise Invalid(
            "a GradScaler cannot unscale the gradients of a closure: call opt.step(closure) without the scaler, "
            "under torch.autocast with bfloat16, which needs none"
        )
