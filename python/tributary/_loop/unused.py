"""Finds the parameters for which a rank has no gradient."""

import functools
from typing import Callable, Sequence

import torch

from .._core.model import is_sharded, local


class UnusedTensors:
    """A parameter is unused if its grad is None, or holds only the zeros that zero_grad() left there.

    Whether a process has such zeros depends on the ranks and steps that it computed before, and the job's result must
    not. Hooks tell them from a computed gradient of zero. If the loop sets gradients to None, only one hook
    stays, which shows whether there was a backward pass.
    """

    def __init__(self, tensors: Sequence[torch.Tensor]) -> None:
        self._tensors = tensors
        self._computed: set[int] = set()
        self._hooks = {
            i: register_hook(t, functools.partial(_note, self._computed, i))
            for i, t in enumerate(tensors)
            if t.requires_grad
        }
        self._steps_without_reuse = 0

    def take(self, trained: Sequence[bool]) -> list[int]:
        """Returns the indexes of the unused tensors of the step that is being pushed."""
        unused = []
        reused = False
        for i, t in enumerate(self._tensors):
            grad = t.grad if trained[i] else None
            if grad is None:
                if trained[i]:
                    unused.append(i)
            elif self._steps_without_reuse < 2:
                if getattr(grad, "tributary_pushed", False):
                    reused = True
                    if i not in self._computed and is_zero(grad):
                        unused.append(i)
                setattr(grad, "tributary_pushed", True)
        self.forget()
        self._steps_without_reuse = 0 if reused else self._steps_without_reuse + 1
        if self._steps_without_reuse == 2:  # the first step has nothing to reuse
            self.close(keep=1)
        return unused

    def forget(self) -> None:
        """Forgets the backward passes so far."""
        self._computed.clear()

    def had_backward(self) -> bool:
        """Reports whether a hook has seen a backward pass."""
        return bool(self._computed)

    def no_backward(self) -> bool:
        """Reports whether the hooks show that the present gradients come from no backward pass."""
        if self._computed:
            return False
        return not self._hooks or any(self._tensors[i].grad is not None for i in self._hooks)

    def close(self, keep: int = 0) -> None:
        """Removes the hooks, except for the first `keep`."""
        while len(self._hooks) > keep:
            self._hooks.popitem()[1].remove()


def is_zero(grad: torch.Tensor) -> bool:
    """Reports whether a gradient, or this process's shard of it, has only zeros."""
    return not (grad.coalesce().values() if grad.is_sparse else local(grad)).any()


def register_hook(t: torch.Tensor, hook: Callable) -> torch.utils.hooks.RemovableHandle:
    """Makes every backward pass that reaches a parameter call the hook."""
    hook = torch.utils.hooks.unserializable_hook(hook)
    # FSDP calls no other hooks
    return t.register_post_accumulate_grad_hook(hook) if is_sharded(t) else t.register_hook(hook)


def _note(computed: set[int], i: int, grad: torch.Tensor) -> None:
    computed.add(i)
