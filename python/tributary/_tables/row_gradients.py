"""Collects the gradients of the rows that a step has read from one table."""

import functools
import weakref
from typing import Any, Callable

import torch


class RowGradients:
    """Keeps the gradients in the `grad` of the module's empty parameter, with one row for each of `ids`.

    Everything in torch that works on the gradients of parameters then includes the rows: `zero_grad` of the model and
    of the optimizer, `GradScaler` and `clip_grad_norm_`.
    """

    _hooked = 0  # the id of the parameter that has the hook
    misused = False  # whether a loss was computed from the empty parameter itself, as a penalty over parameters() is

    def __init__(self) -> None:
        self._ids: torch.Tensor | None = None  # distinct and ascending
        self._version = 0  # of the gradient after the last backward pass
        self._parts: list[tuple[torch.Tensor, torch.Tensor]] = []  # of the backward pass that is ending

    def track(self, anchor: torch.Tensor, ids: torch.Tensor, rows: torch.Tensor) -> torch.Tensor:
        """Returns the rows as a tensor whose gradient is collected."""
        if anchor.requires_grad and self._hooked != id(anchor):
            self._hooked = id(anchor)
            anchor.register_hook(functools.partial(self._note_own_gradient, weakref.ref(anchor)))
        return _Lookup.apply(anchor, self, ids, [rows])

    def _note_own_gradient(self, anchor: Callable, grad: torch.Tensor | None) -> None:
        """Sets the rows' gradients aside until the backward pass ends, since torch cannot add an empty one to them."""
        if grad is not None:  # a lookup gives the parameter none
            self.misused = True
            earlier = self.take(anchor())
            if earlier is not None:
                self.add(anchor(), *earlier)

    def take(self, anchor: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor] | None:
        """Returns the ids and their gradients, or None if there are none, and forgets them."""
        ids = self._ids
        grad = anchor.grad
        self._ids = anchor.grad = None
        # zero_grad() may leave zeros in place of None
        if ids is None or grad is None or (grad._version != self._version and not grad.any()):
            return None
        return ids, grad

    def add(self, anchor: torch.Tensor, ids: torch.Tensor, grad: torch.Tensor) -> None:
        """Adds the gradient of one lookup. All lookups of a backward pass are merged once it has succeeded."""
        at_end = torch.autograd.Variable._execution_engine.queue_callback

        def collect() -> None:
            if not self._parts:
                at_end(lambda: self._merge(anchor))
            self._parts.append((ids, grad))

        at_end(collect)

    @torch.no_grad()
    def _merge(self, anchor: torch.Tensor) -> None:
        parts = self._parts
        self._parts = []
        earlier = self.take(anchor)
        if earlier is not None:
            parts.insert(0, earlier)
        ids, grad = parts[0]
        if len(parts) > 1:
            ids, index = torch.unique(torch.cat([part[0] for part in parts]), return_inverse=True)
            grad = grad.new_zeros(len(ids), grad.shape[1]).index_add_(
                0, index.to(grad.device), torch.cat([part[1] for part in parts])
            )
        holder = torch.empty_like(anchor)
        anchor.grad = holder  # torch compares the shapes only in this assignment
        holder.data = grad
        self._ids = ids
        self._version = holder._version


class _Lookup(torch.autograd.Function):
    @staticmethod
    def forward(
        ctx: Any, anchor: torch.Tensor, gradients: RowGradients, ids: torch.Tensor, rows: list[torch.Tensor]
    ) -> torch.Tensor:
        ctx.lookup = gradients, anchor, ids
        return rows[0]  # torch would make a view of a tensor that is an argument itself

    @staticmethod
    def backward(ctx: Any, *grads: torch.Tensor) -> tuple[None, None, None, None]:
        gradients, anchor, ids = ctx.lookup
        gradients.add(anchor, ids, grads[0])
        return None, None, None, None
