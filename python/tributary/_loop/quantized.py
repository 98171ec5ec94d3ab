"""The quantized base of a model: constant buffers, which stay in each process and travel in no step."""

import functools
import zlib

import numpy as np
import torch

from .._base.deferred import Deferred
from .._core.model import Named, can_travel

# These are the names that the safetensors format has for the types. A buffer of another type stays in the job.
INTEGERS = {torch.int64: "I64", torch.int32: "I32", torch.int16: "I16", torch.int8: "I8", torch.uint8: "U8"}
FLOATS = {torch.float64: "F64", torch.float32: "F32", torch.float16: "F16", torch.bfloat16: "BF16"}
TYPES = {**INTEGERS, **FLOATS, torch.bool: "BOOL"}


def find_base(model: torch.nn.Module, trained: Named, buffers: Named) -> Named:
    """Returns those of the buffers whose module has a quantized matrix, and no trained parameter at any depth."""
    trained_ids = {id(p) for p in trained.values()}
    found: set[int] = set()
    for module in model.modules():
        saved = [t for key, t in module.named_buffers(recurse=False) if key not in module._non_persistent_buffers_set]
        has_matrix = any(t.dtype in INTEGERS and t.dim() > 1 for t in (*saved, *module.parameters(recurse=False)))
        has_matrix |= any(t.dim() > 1 and not can_travel(t) for t in saved)
        if has_matrix and not any(id(p) in trained_ids for p in module.parameters()):
            found.update(id(t) for t in saved if is_plain(t))
    return {name: t for name, t in buffers.items() if id(t) in found}


def is_plain(t: torch.Tensor) -> bool:
    """Reports whether a tensor's bytes are its values, so that `checksum` can read them."""
    return type(t) is torch.Tensor and t.layout == torch.strided and not t.is_meta and t.dtype in TYPES


def _size(t: torch.Tensor) -> int:
    return t.numel() * t.element_size()


def _words(t: torch.Tensor) -> np.ndarray:
    """Returns a copy of a tensor's bytes, padded with zeros, in the type of the shared memory."""
    padded = torch.zeros((_size(t) + 3) // 4 * 4, dtype=torch.uint8, device="cpu")
    padded[: _size(t)].view(t.dtype).view(t.shape).copy_(t.detach())
    return padded.numpy().view(np.float32)


def checksum(t: torch.Tensor) -> int:
    """Returns a checksum of all of a tensor's bytes."""
    return zlib.crc32(_words(t).data)


class QuantizedBase:
    """Describes the buffers of `find_base` to the worker.

    `exported` says that the job must store them once, because its model files are complete with them.
    """

    def __init__(self, tensors: Named, exported: bool) -> None:
        self._tensors = tensors
        self._exported = exported
        self.checksums = {name: checksum(t) for name, t in tensors.items()}
        self.digest = f"{zlib.crc32(repr(sorted(self.checksums.items())).encode()):08x}"

    def request(self) -> dict:
        """Returns further fields of the request `open`."""
        tensors = [
            {"name": name, "type": TYPES[t.dtype], "shape": list(t.shape), "bytes": _size(t)}
            for name, t in self._tensors.items()
        ]
        return {"base": {"digest": self.digest, "tensors": tensors, "values": self._exported}} if tensors else {}

    def values(self) -> list[Deferred]:
        """Returns the arrays with which the job's initial values end."""
        tensors = list(self._tensors.values()) if self._exported else []
        return [Deferred([(_size(t) + 3) // 4], functools.partial(_words, t)) for t in tensors]
