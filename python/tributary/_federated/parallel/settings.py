"""Carries the global settings of torch and numpy to another process."""

import contextlib
import dataclasses
import functools
import sys
from typing import Any

import numpy as np

from ..._base.threads import without_warnings

# The functions of torch that read a setting, and those that write it.
FUNCTIONS = {
    "get_default_dtype": "set_default_dtype",
    "get_float32_matmul_precision": "set_float32_matmul_precision",
    "get_deterministic_debug_mode": "set_deterministic_debug_mode",
    "is_grad_enabled": "set_grad_enabled",
    "is_anomaly_enabled": "set_anomaly_enabled",
    "backends.cuda.flash_sdp_enabled": "backends.cuda.enable_flash_sdp",
    "backends.cuda.mem_efficient_sdp_enabled": "backends.cuda.enable_mem_efficient_sdp",
    "backends.cuda.math_sdp_enabled": "backends.cuda.enable_math_sdp",
    "backends.cuda.cudnn_sdp_enabled": "backends.cuda.enable_cudnn_sdp",
}
ATTRIBUTES = (
    "backends.cudnn.enabled",
    "backends.cudnn.deterministic",
    "backends.cudnn.benchmark",
    "backends.cudnn.allow_tf32",
    "backends.cuda.matmul.allow_tf32",
    "backends.cuda.matmul.allow_fp16_reduced_precision_reduction",
    "backends.cuda.matmul.allow_bf16_reduced_precision_reduction",
    "backends.mkldnn.enabled",
    "backends.fp32_precision",
    "backends.cuda.matmul.fp32_precision",
    "backends.cudnn.fp32_precision",
    "backends.cudnn.conv.fp32_precision",
    "backends.cudnn.rnn.fp32_precision",
)


@dataclasses.dataclass
class Settings:
    """The settings of one process. `torch` is None if that process has not imported torch."""

    numpy_errors: Any
    torch: dict[str, Any] | None = None
    default_device: str = "cpu"
    uses_cuda: bool = False

    @classmethod
    def read(cls) -> "Settings":
        """Returns the settings of this process."""
        if not (torch := sys.modules.get("torch")):
            return cls(np.geterr())
        values = {path: value for path in (*FUNCTIONS, *ATTRIBUTES) if (value := _read(path)) is not None}
        return cls(np.geterr(), values, torch.get_default_device().type, torch.cuda.is_initialized())

    def apply(self) -> None:
        """Gives this process the settings."""
        np.seterr(**self.numpy_errors)
        if self.torch is None:
            return
        import torch

        for path, value in self.torch.items():
            if _read(path) == value:
                continue
            if path in FUNCTIONS:
                _find(FUNCTIONS[path])(value)
            else:
                owner, _, name = path.rpartition(".")
                setattr(_find(owner), name, value)
        if self.default_device != "cpu":
            torch.set_default_device(self.default_device)
        if self.uses_cuda and torch.cuda.is_available():
            torch.cuda.init()  # Only then can the first make_client be seeded on the GPU.


def _find(path: str) -> Any:
    return functools.reduce(getattr, path.split("."), sys.modules["torch"])


def _read(path: str) -> Any:
    """Returns a setting, or None if this torch lacks it, or refuses to show it beside a newer one."""
    with contextlib.suppress(AttributeError, AssertionError, RuntimeError), without_warnings():
        return _find(path)() if path in FUNCTIONS else _find(path)
    return None
