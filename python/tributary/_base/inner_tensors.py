"""Finds the ordinary tensors that hold the values of any kind of tensor, without calling an operator of a subclass.

A quantized weight of torchao, for example, has no memory of its own. It reports a floating-point type, keeps codes and
scales in attributes, and implements only the operators that its layer needs.
"""

import re
from typing import Any

import torch

_PLAIN = (torch.Tensor, torch.nn.Parameter)
# Torch can neither convert nor compare the values of these types.
_PACKED = re.compile(r"torch\.(bits.*|float4.*|u?int[1-7])")


def is_wrapper(t: torch.Tensor) -> bool:
    """Reports whether a tensor's class computes its operators in Python."""
    return type(t) not in _PLAIN and type(t).__torch_dispatch__ is not torch.Tensor.__torch_dispatch__


def is_dense(t: torch.Tensor) -> bool:
    """Reports whether a tensor's own memory is an array of its values. It may be of a subclass."""
    if is_wrapper(t) or torch.nn.parameter.is_lazy(t):
        return False
    with torch._C.DisableTorchFunction():
        return t.layout == torch.strided and not (t.is_quantized or t.is_meta or t.is_nested or _is_packed(t.dtype))


def _is_packed(dtype: torch.dtype) -> bool:
    return bool(_PACKED.fullmatch(str(dtype)))


def inner_tensors(t: torch.Tensor) -> list[torch.Tensor]:
    """Returns dense tensors of the class `Tensor` that determine the values of `t`, or none if it shows no values."""
    if is_wrapper(t):
        return [inner for part in _wrapped(t) for inner in inner_tensors(part)]
    if torch.nn.parameter.is_lazy(t):
        return []
    if type(t) not in _PLAIN:
        with torch._C.DisableTorchFunction():
            t = torch.Tensor.as_subclass(t, torch.Tensor)
    t = t.detach()
    if t.is_meta:
        return []
    if t.is_nested:
        return list(t.unbind())
    if t.is_quantized:
        return [t.dequantize()]
    if t.is_mkldnn:
        return [t.to_dense()]
    if t.layout != torch.strided:
        t = (t if t.is_sparse else t.to_sparse()).coalesce()
        return [t.indices(), t.values()]
    return [t.view(torch.uint8) if _is_packed(t.dtype) else t]


def _wrapped(t: Any) -> list[torch.Tensor]:
    names = t.__tensor_flatten__()[0] if hasattr(t, "__tensor_flatten__") else sorted(getattr(t, "__dict__", ()))
    return [x for x in (getattr(t, name) for name in names) if isinstance(x, torch.Tensor) and x is not t]
