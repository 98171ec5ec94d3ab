"""Refuses a loop that draws its own batches, if another process draws the same ones.

All processes of `tributary run` begin with equal generators, so a shuffle before `wrap` gives them one order. The
servers notice that only while the gradients are equal, which dropout prevents.
"""

import threading
import weakref
from typing import Any, Callable

import torch
from torch.nn.modules.module import register_module_forward_pre_hook

from ..._base.guard import guarded
from ..._worker import Worker
from ..checksums import checksum_of_values

BATCHES = 8  # Fewer could be equal by chance in a small data set.
STEPS = 64  # after which the check gives up


class OwnBatches:
    """Takes the first inputs of the first module that the loop calls for its batches.

    The hook is global, because one of the model would be copied and saved with it.
    """

    def __init__(self, job: str, refuse: Callable[[str, str], None]) -> None:
        self._job = job
        self._refuse = refuse
        self._thread = threading.get_ident()
        self._module: int | None = None
        self._checksums: list[int] = []
        self._steps = 0
        see = weakref.WeakMethod(self._see)

        def hook(module: torch.nn.Module, inputs: tuple) -> None:
            if not torch.compiler.is_compiling() and (method := see()):
                guarded(method)(module, inputs)

        self.close = weakref.finalize(self, register_module_forward_pre_hook(hook).remove)

    def _see(self, module: torch.nn.Module, inputs: tuple) -> None:
        if self._module not in (None, id(module)) or threading.get_ident() != self._thread:
            return
        tensors = list(filter(_is_data, inputs))
        if tensors and torch.is_grad_enabled() and len(self._checksums) < BATCHES:
            self._module = id(module)
            self._checksums.append(sum(checksum_of_values(t, 256) for t in tensors))

    def compare(self, worker: Worker) -> None:
        """Is called before each push."""
        self._steps += 1
        if not self.close.alive or (len(self._checksums) < BATCHES and self._steps < STEPS):
            return
        self.close()
        if len(self._checksums) < BATCHES or len(set(self._checksums)) == 1:  # A fixed input may be meant.
            return
        facts = {"batches": str(self._checksums)}
        first = worker.ask("program", topic="batches", facts=facts)
        if first["other"] and first["facts"] == facts:
            self._refuse(
                "same-batches",
                f"job {self._job!r}: this loop draws its own batches, and its first {BATCHES} are those of another "
                "process: take them from the optimizer's loader(), or shuffle without a seed after you have made "
                "the optimizer, and start over with --fresh",
            )


def _is_data(x: Any) -> bool:
    if type(x) is not torch.Tensor or x.grad_fn is not None or x.layout != torch.strided:
        return False
    is_transformed = getattr(getattr(torch._C, "_functorch", None), "is_functorch_wrapped_tensor", lambda _: False)
    return not (x.is_meta or x.is_nested or x.is_complex() or x.is_quantized or is_transformed(x))
