"""Computes checksums of batches, arrays and tensors. It needs torch only for tensors."""

import dataclasses
import functools
import sys
import zlib
from typing import TYPE_CHECKING, Iterator, Mapping

import numpy as np

if TYPE_CHECKING:
    import torch

VALUES = 64  # of each tensor or array
ITEMS = 4  # of a list of tensors or containers
PLAIN_ITEMS = 32  # of a list of numbers or texts
TEXT = 256  # characters at each end of a text
PARTS = 32  # tensors, arrays and other values of a batch
DEEPEST = 6  # levels of nested containers

_PLAIN = (bool, int, float, str, bytes)


def checksum_of(batch: object) -> int:
    """Returns 32 bits that follow from some values of a batch's tensors on the CPU, arrays, numbers and texts."""
    checksum = 0
    for _, part in zip(range(PARTS), _parts(batch, DEEPEST)):
        checksum = zlib.crc32(part, checksum)
    return checksum


def _parts(x: object, depth: int) -> Iterator[bytes]:
    torch = sys.modules.get("torch")
    if torch and isinstance(x, torch.Tensor):
        yield _of_tensor(x)
    elif isinstance(x, (np.ndarray, np.generic)):
        if x.dtype.kind in "biufcSU":
            yield _of_array(np.asarray(x))
    elif type(x) in _PLAIN:
        yield _of_plain(x)
    elif isinstance(x, (list, tuple)) and x and all(type(item) in _PLAIN for item in _some(x, PLAIN_ITEMS)):
        yield b",".join(map(_of_plain, [len(x), *_some(x, PLAIN_ITEMS)]))
    elif depth:
        for item in _items(x):
            yield from _parts(item, depth - 1)


def _items(x: object) -> list:
    if isinstance(x, (list, tuple)):  # A short one holds the fields of a batch, and a long one its examples.
        return list(x) if len(x) <= 2 * ITEMS else _some(x, ITEMS)
    if isinstance(x, Mapping):  # The order of its keys may differ between processes.
        return [x[key] for key in sorted((key for key in x if type(key) in (str, int)), key=str)[:PARTS]]
    if dataclasses.is_dataclass(x):
        return [getattr(x, field.name, None) for field in dataclasses.fields(x)]
    return []


def _some(items: "list | tuple", most: int) -> list:
    return list(items[:: -(-len(items) // most)])


def _of_plain(x: object) -> bytes:
    if isinstance(x, (str, bytes)) and len(x) > 2 * TEXT:
        x = len(x), x[:TEXT], x[-TEXT:]
    return ascii(x).encode()


def _of_tensor(t: "torch.Tensor") -> bytes:
    try:
        return _of_array(t.numpy())  # Most tensors need only this call, and each call of torch misses the caches.
    except RuntimeError, TypeError:
        pass
    import torch

    from .._core.model import real
    from .samples import can_sample

    if t.device.type != "cpu" or t.is_nested:  # To read another device, the host would have to wait for it.
        return b""
    t = t.detach()
    if type(t) is not torch.Tensor and t.layout == torch.strided and not hasattr(t, "__tensor_flatten__"):
        t = t.as_subclass(torch.Tensor)  # such as an image of torchvision
    if not can_sample(t):
        return b""
    t = real(t).resolve_neg()
    return _of_array(t.view(getattr(torch, f"int{8 * t.element_size()}")).numpy())  # Numpy lacks some of torch's types.


def _of_array(x: np.ndarray) -> bytes:
    values = x if x.size <= VALUES else x.flat[scattered(x.size, VALUES)]
    return b"%d " % x.size + values.tobytes()


def checksum_of_values(x: "np.ndarray | torch.Tensor", count: int) -> int:
    """Returns 32 bits that follow from `count` values in float32, so an array and its copies have the same ones."""
    if isinstance(x, np.ndarray):
        values = x.flat[scattered(x.size, count)]
    else:
        positions = sys.modules["torch"].from_numpy(scattered(x.numel(), count))
        values = x.detach().take(positions.to(x.device)).float().cpu().numpy()
    with np.errstate(all="ignore"):
        return zlib.crc32(values.astype(np.float32).tobytes())


@functools.lru_cache(maxsize=256)
def scattered(size: int, count: int) -> np.ndarray:
    """Returns scattered indexes. A fixed stride could meet the same corner of each image, or only padding."""
    if size <= count:
        return np.arange(size)
    return np.sort((np.arange(count) * 0.6180339887498949 % 1 * size).astype(np.int64))


def checksum_of_whole(t: "torch.Tensor") -> "torch.Tensor":
    """Returns the sum of all bytes of a tensor, taken as 64-bit words. It does not wait for the tensor's device."""
    import torch

    from .._base.inner_tensors import inner_tensors

    first, *others = [_sum_of_words(x) for x in inner_tensors(t)] or [torch.tensor(0)]
    return sum((x.to(first.device) for x in others), first)


def _sum_of_words(t: "torch.Tensor") -> "torch.Tensor":
    import torch

    data = t.contiguous().view(-1).view(torch.uint8)
    if data.storage_offset() % 8 or len(data) % 8 or not len(data):
        data = torch.cat([data, data.new_zeros(8 - len(data) % 8)])
    return data.view(torch.int64).sum()
