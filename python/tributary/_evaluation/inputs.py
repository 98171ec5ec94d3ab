"""Computes checksums of all that an evaluation's first batch depends on: its data, and the weights of the models."""

import pickle
import zlib
from typing import Any, Iterable, Iterator, Mapping

import torch

from .._base.inner_tensors import inner_tensors, is_dense, is_wrapper
from .._checks.checksums import checksum_of_whole
from .._core.model import real

DEEPEST = 3  # levels of attributes, as in `weight.quant_state.state2.absmax`


def own_weights(module: torch.nn.Module) -> list[torch.Tensor]:
    """Returns a module's own parameters and buffers, without caches, which may differ between processes."""
    buffers = (t for name, t in module.named_buffers(recurse=False) if name not in module._non_persistent_buffers_set)
    return [*module.parameters(recurse=False), *buffers]


def checksums_of_modules(modules: Iterable[torch.nn.Module]) -> list[list[int]] | None:
    """Returns checksums of all weights of some modules and their submodules, or None if a weight shows no values.

    The result depends neither on the order of the modules, nor on where a layer keeps its scales at present.
    """
    found = []
    for module in {id(m): m for root in modules for m in root.modules()}.values():
        if weights := own_weights(module):
            if not all(map(inner_tensors, weights)):
                return None
            found.append(sorted({int(checksum_of_whole(t)) for t in (*weights, *_scales(module, weights))}))
    return sorted(found)


def checksums_of_copies(tensors: Iterable[torch.Tensor], modules: Iterable[torch.nn.Module]) -> list[int]:
    """Returns the checksums of those tensors that have the shape of a weight matrix, as for `functional_call`.

    Other tensors of a script are mostly results, which rounding may have changed.
    """
    shapes = {t.shape for module in modules for t in own_weights(module) if is_dense(t) and t.dim() > 1}
    return sorted(int(checksum_of_whole(t)) for t in tensors if is_dense(t) and t.shape in shapes)


def _scales(module: torch.nn.Module, weights: list[torch.Tensor]) -> Iterator[torch.Tensor]:
    """Yields the tensors that bitsandbytes and similar libraries attach to a parameter of integer codes."""
    for t in weights:
        if type(t) not in (torch.Tensor, torch.nn.Parameter) and not is_wrapper(t):
            yield from _attached(t, DEEPEST)
            moved = getattr(vars(module).get("state"), "SCB", None)  # An 8-bit layer's first call moves them there.
            yield from [moved] if isinstance(moved, torch.Tensor) else []


def _attached(owner: object, depth: int) -> Iterator[torch.Tensor]:
    for x in getattr(owner, "__dict__", {}).values():
        if isinstance(x, torch.Tensor):
            yield x
        elif depth > 1 and not callable(x):  # A parameter may refer to its module.
            yield from _attached(x, depth - 1)


def checksum_of_batch(batch: object) -> int | None:
    """Returns a checksum of all values in a batch of any class, or None if it has an object that hides them."""
    checksum = _Checksum()
    pickler = _Describer(checksum, protocol=4)
    pickler.fast = True  # Otherwise the bytes would tell equal objects from identical ones.
    try:
        pickler.dump(batch)
    except Exception:  # Each class fails in its own way.
        return None
    return checksum.value


class _Checksum:
    """A file that keeps only the checksum of its bytes."""

    value = 0

    def write(self, data: Any) -> None:
        self.value = zlib.crc32(data, self.value)


class _Describer(pickle.Pickler):
    """Replaces the objects whose pickles differ between processes. Nothing reads its output as a pickle."""

    def persistent_id(self, x: Any) -> object:
        if isinstance(x, torch.Tensor):
            if not (parts := inner_tensors(x)):
                raise pickle.PicklingError("a tensor shows no values")
            return [str(x.dtype), [(tuple(t.shape), _checksum_of_bytes(t)) for t in parts]]
        if isinstance(x, Mapping):
            return sorted(x.items(), key=lambda item: ascii(item[0]))
        return sorted(x, key=ascii) if isinstance(x, (set, frozenset)) else None


def _checksum_of_bytes(t: torch.Tensor) -> int:
    flat = real(t.cpu()).resolve_neg().contiguous().view(-1)
    data = flat.as_strided(flat.shape, (1,)).view(torch.uint8)  # A tensor with one element may have any stride.
    return zlib.crc32(data.clone().numpy().data)  # Torch cannot resize a storage that numpy has seen.
