"""Describes a variable's value in a few bytes, so that a later change shows. No array is copied."""

import random
import sys
import weakref
import zlib
from typing import Any, NamedTuple

import numpy as np

from ..checksums import checksum_of_values

SAMPLE = 1024  # A fingerprint covers this many elements of an array.

# The kinds of values.
ARRAY = "array"  # an array or a tensor of floats with several elements
FLOAT = "float"
INTEGER = "integer"  # one of Python
GENERATOR = "generator"
SCHEDULE = "schedule"  # one of torch's schedulers of the learning rate
OTHER = "other"  # numpy's integers, an array of integers, a string, or the length of a container


class Fingerprint(NamedTuple):
    """What a check remembers of a value. Arrays with the same elements in float32 have the same `digest`."""

    kind: str
    digest: Any
    shape: tuple = ()
    array: weakref.ref | None = None
    address: int = 0  # of an array's first element, which tells a view from a copy

    @property
    def size(self) -> int:
        return int(np.prod(self.shape))


def fingerprint(x: Any) -> Fingerprint | None:
    """Returns the fingerprint of a number, a string, an array, a tensor or a random generator, and otherwise None."""
    kind = type(x)
    if kind is int:
        return Fingerprint(INTEGER, x)
    if x is None or kind in (bool, str):
        return Fingerprint(OTHER, x)
    if kind is float or issubclass(kind, np.floating):
        return Fingerprint(FLOAT, repr(x))  # NaN would differ from itself.
    if issubclass(kind, (np.integer, np.bool_)):
        return Fingerprint(OTHER, int(x))
    if kind is np.ndarray and x.dtype.kind in "fiub":
        return _of_array(x, x.dtype.kind == "f" and x.size > 1, x.ctypes.data)
    if kind is random.Random:
        return Fingerprint(GENERATOR, hash(x.getstate()))
    if kind is np.random.Generator:
        return Fingerprint(GENERATOR, repr(x.bit_generator.state))
    if kind is np.random.RandomState:
        return Fingerprint(GENERATOR, repr(x.get_state(legacy=False)))
    torch = sys.modules.get("torch")
    if torch and kind in (torch.Tensor, torch.nn.Parameter):
        return _of_tensor(torch, x)
    if torch and kind is torch.Generator:  # The seed takes the place of the shape: another seed is another generator.
        return Fingerprint(GENERATOR, zlib.crc32(x.get_state().numpy().tobytes()), (x.initial_seed(),))
    return None


def _of_tensor(torch: Any, t: Any) -> Fingerprint | None:
    is_dense = t.layout == torch.strided and not (t.is_meta or t.is_quantized or t.is_nested or t.is_complex())
    if not is_dense or t.grad_fn is not None:  # The result of a computation is no state.
        return None
    return _of_array(t, t.is_floating_point() and t.numel() > 1, t.data_ptr())


def _of_array(x: Any, has_floats: bool, address: int) -> Fingerprint:
    kind = ARRAY if has_floats else OTHER
    return Fingerprint(kind, checksum_of_values(x, SAMPLE), tuple(x.shape), weakref.ref(x), address)
