"""Finds the parameters for which a rank has no gradient."""

import functools
from typing import Callable, Sequence

import torch

from ..model import is_sharded, local


class UnusedTensors:
    """A parameter is unused if its grad is None, or holds only the zeros that zero_grad() left there.

    Whether a process has such zeros depends on the ranks and steps that it computed before, and the job's result must
    not. Hooks tell them from a computed gradient of zero. They are removed if the loop sets gradients to None.
    """

    def __init__(self, tensors: Sequence[torch.Tensor]) -> None:
        self._tensors = tensors
        self._computed: set[int] = set()
        self._hooks = [_register(t, _hook(self._computed, i)) for i, t in enumerate(tensors) if t.requires_grad]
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
            elif self._hooks:
                if getattr(grad, "tributary_pushed", False):
                    reused = True
                    if (
                        i not in self._computed
                        and not (grad.coalesce().values() if grad.is_sparse else local(grad)).any()
                    ):
                        unused.append(i)
                setattr(grad, "tributary_pushed", True)
        self._computed.clear()
        self._steps_without_reuse = 0 if reused else self._steps_without_reuse + 1
        if self._steps_without_reuse == 2:  # the first step has nothing to reuse
            self.close()
        return unused

    def close(self) -> None:
        """Removes the hooks."""
        while self._hooks:
            self._hooks.pop().remove()


def _register(t: torch.Tensor, hook: Callable) -> torch.utils.hooks.RemovableHandle:
    # FSDP calls no other hooks
    return t.register_post_accumulate_grad_hook(hook) if is_sharded(t) else t.register_hook(hook)


def _hook(computed: set[int], i: int) -> Callable:
    return torch.utils.hooks.unserializable_hook(functools.partial(_note, computed, i))


def _note(computed: set[int], i: int, grad: torch.Tensor) -> None:
    computed.add(i)
