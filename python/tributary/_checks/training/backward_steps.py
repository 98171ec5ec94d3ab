"""Explains why a step() has no gradients, and notices a step() within a backward pass.

A step() with zero gradients at rate 0 and without a backward pass is no mistake, and does nothing.
torch.distributed.checkpoint makes one at each save.
"""

import torch

from ..._loop.member import Member
from ..._loop.tensors import ModelTensors
from ...errors import TributaryError
from .check import Check

WAY = "remove the hooks that step, and call opt.step() once after backward()"


def _runs_backward() -> bool:
    """Reports whether the caller is a hook of a backward pass."""
    return torch._C._current_graph_task_id() != -1


class BackwardSteps(Check):
    """Deals with scripts that step each parameter in a hook of its gradient, to save memory."""

    def __init__(self, member: Member, tensors: ModelTensors) -> None:
        self._member = member
        self._tensors = tensors
        self._seen = False  # whether step() has run within a backward pass

    def no_gradients(self) -> TributaryError:
        """Returns the error for a step() that finds no gradient."""
        if self._seen or _runs_backward():
            return TributaryError(f"step() ran within backward(), and a job's step needs all gradients at once: {WAY}")
        if self._tensors.had_backward():
            return TributaryError(
                "step() without gradients: they were cleared since backward() began. An optimizer that steps within "
                f"backward() does that, and a job's step needs all gradients at once: {WAY}, and before zero_grad()"
            )
        return TributaryError("step() without gradients: call loss.backward() first")

    def computed(self, follows: bool) -> None:
        """Refuses a step() that would push the gradients of an unfinished backward pass."""
        if not _runs_backward():
            return
        self._seen = True
        if any(p.grad is None for p in self._tensors.parameters):
            self._member.refuse(
                "step-in-backward",
                f"job {self._member.job!r}: step() runs within backward(), so each call would make a whole step of "
                f"the job with only the gradients so far: {WAY}",
            )
