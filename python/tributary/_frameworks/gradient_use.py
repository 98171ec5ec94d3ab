"""Notices when a trainer's hook computes with a gradient, which before the update is that of one rank."""

from typing import Any, Callable, Iterable

import torch
from torch.overrides import TorchFunctionMode

from .._loop.fields import leaves


class GradientUse(TorchFunctionMode):
    """Within its block, calls `on_use` before each operation on the present gradient of one of the parameters."""

    def __init__(self, parameters: Iterable[torch.Tensor], on_use: Callable[[], None]) -> None:
        super().__init__()
        self._gradients = {id(p.grad): p.grad for p in parameters if p.grad is not None}
        self._on_use = on_use

    def __torch_function__(self, func: Callable, types: Any, args: Any = (), kwargs: dict | None = None) -> Any:
        if any(id(x) in self._gradients for _, x in leaves((args, kwargs))):
            self._on_use()
        return func(*args, **(kwargs or {}))
