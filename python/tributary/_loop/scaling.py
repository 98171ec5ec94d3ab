"""Takes the factor of a GradScaler out of the gradients."""

import inspect
from typing import TYPE_CHECKING, Callable

import torch

from ..errors import Invalid
from .devices import to_host

if TYPE_CHECKING:
    from torch.amp import GradScaler


def overflowed(
    optimizer: torch.optim.Optimizer, gradients: Callable[[], list[torch.Tensor]], scaler: "GradScaler" | None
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
    return not all(to_host([torch.isfinite(grad).all().view(1) for grad in gradients()]))


def calling_scaler() -> "GradScaler" | None:
    """Returns the enabled GradScaler whose step() is running in this thread, or None."""
    frame = inspect.currentframe()
    while frame is not None:
        if frame.f_globals.get("__name__", "").endswith("grad_scaler"):
            scaler = frame.f_locals.get("self")
            if getattr(scaler, "_enabled", False):
                return scaler
        frame = frame.f_back
    return None


def writes_of_unscaling(device: torch.device) -> int:
    """Returns how many writes torch counts when a GradScaler unscales a gradient. That depends on the kernel."""
    grad, found, factor = (torch.ones(1, dtype=torch.float32, device=device) for _ in range(3))
    try:
        torch._amp_foreach_non_finite_check_and_unscale_([grad], found, factor)
    except RuntimeError:  # Torch has no kernel for the device, so the scaler multiplies by itself.
        return 1
    return grad._version


def refuse_closure(optimizer: torch.optim.Optimizer, scaler: "GradScaler" | None, needs_closure: bool) -> None:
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
