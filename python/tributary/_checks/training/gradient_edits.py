"""Tells the changes of a gradient that commute with the mean over the ranks, a mask and a fixed factor, from others."""

import math
from typing import NamedTuple

import torch

from ..._core.model import local, real
from ..samples import sample


class Summary(NamedTuple):
    """A gradient at one moment. The tensors stay on its device until a change has to be explained."""

    norm: torch.Tensor
    nonzeros: torch.Tensor
    samples: torch.Tensor

    @staticmethod
    def of(grad: torch.Tensor) -> "Summary":
        """Summarizes a gradient, or this process's shard of it."""
        grad = grad.detach()
        values = real(grad.coalesce().values() if grad.is_sparse else local(grad))
        samples = sample(values) if values.numel() else values.flatten()
        return Summary(values.float().norm(), values.count_nonzero(), samples.clone())


class Edits:
    """Follows the changes of one tensor's gradient from unit to unit."""

    def __init__(self) -> None:
        self._factor: float | None = None
        self._mask: torch.Tensor | None = None  # of the samples: 1 if kept, -1 if cleared, and 0 if unknown
        self._mask_moved = False

    def commutes(self, before: Summary, now: Summary, scale: float) -> bool:
        """Reports whether a change may be a mask and the factor of earlier units. `scale` is that of a GradScaler."""
        if not math.isfinite(before.norm) or not now.nonzeros:
            return True
        if now.nonzeros > before.nonzeros or now.samples.shape != before.samples.shape:
            return False
        tolerance = max(1e-4, 2 * torch.finfo(now.samples.dtype).eps)
        old, new = before.samples.cpu().double(), now.samples.cpu().double()
        if (new[old == 0] != 0).any():
            return False
        kept = new != 0
        factor = float(now.norm) / float(before.norm) if now.nonzeros == before.nonzeros else None
        if factor is None and kept.any():
            factor = float((new[kept] / old[kept]).median())
        if factor is not None:
            smallest = torch.finfo(now.samples.dtype).tiny
            if not torch.allclose(new[kept], factor * old[kept], rtol=tolerance, atol=smallest):
                return False
            if not factor or not self._is_fixed(factor, scale, tolerance):
                return False
        return self._keeps_mask((2 * kept.int() - 1) * (old != 0))

    def _is_fixed(self, factor: float, scale: float, tolerance: float) -> bool:
        factor = min(factor, factor * scale, key=lambda x: abs(math.log(abs(x))))  # with or without unscale_()
        if self._factor is None:  # A factor from the gradient's norm is no round number.
            self._factor = factor
            return any(math.isclose(x, float(f"{x:.2g}"), rel_tol=tolerance) for x in (factor, 1 / factor))
        return math.isclose(factor, self._factor, rel_tol=tolerance)

    def _keeps_mask(self, mask: torch.Tensor) -> bool:
        """Reports false for a mask that changes in two units in a row, as one does that follows the gradient."""
        moved = self._mask is not None and self._mask.shape == mask.shape and bool((self._mask * mask < 0).any())
        again = moved and self._mask_moved
        self._mask, self._mask_moved = mask, moved
        return not again
