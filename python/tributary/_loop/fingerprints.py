"""Describes batches and tensors by a few numbers, which another process can compare with its own."""

import dataclasses
import math
import numbers
import zlib
from typing import Mapping, Optional

import numpy as np
import torch

from ..model import local, real
from .samples import can_sample, sample

Prints = dict[str, list[float]]  # by the name of a value

DEEPEST = 8  # levels of nested containers


def prints_of(value: object, name: str = "", depth: int = 0) -> Prints:
    """Returns the fingerprint of each tensor, number and text in a nested value. Other objects are left out."""
    if isinstance(value, np.ndarray):
        value = torch.from_numpy(value.astype(np.float64)) if value.dtype.kind in "biuf" else value.tolist()
    if isinstance(value, torch.Tensor):
        return {name: _of_tensor(value)}
    if isinstance(value, numbers.Real):
        return prints_of(np.array(float(value)), name)
    if isinstance(value, (str, bytes)):
        return {name: list(zlib.crc32(repr(value).encode()).to_bytes(4, "little"))}
    if dataclasses.is_dataclass(value):
        value = {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    if isinstance(value, (list, tuple)):
        value = dict(enumerate(value))
    found: Prints = {}
    if isinstance(value, Mapping) and depth < DEEPEST:
        for key, inner in value.items():
            found.update(prints_of(inner, f"{name}.{key}" if name else str(key), depth + 1))
    return found


def _of_tensor(t: torch.Tensor) -> list[float]:
    """Returns some values, and the root mean square of all, which shows changes between the samples."""
    t = local(t.detach())
    t = t.coalesce().values() if t.is_sparse else t.as_subclass(torch.Tensor)
    if t.is_nested or not can_sample(t) or not t.numel():
        return []
    values = real(t).cpu().double().contiguous().nan_to_num(0.0, 0.0, 0.0)
    return [float(values.norm()) / math.sqrt(values.numel()), *sample(values).tolist()]


def differences(these: Prints, those: Prints, floor: float = 0) -> dict[str, float]:
    """Returns by how much of its size each value differs.

    A value counts as at least `floor` times as large as the largest one. A missing value counts as zeros.
    """
    least = floor * max((math.hypot(*x) for x in these.values()), default=0)
    found = {}
    for name in {**these, **those}:
        a = these.get(name, [0.0] * len(those.get(name, ())))
        b = those.get(name, [0.0] * len(a))
        size = max(least, math.hypot(*a))
        if a != b:
            found[name] = math.dist(a, b) / size if size and len(a) == len(b) else math.inf
    return found


def first_difference(these: Prints, those: Prints, tolerance: float, floor: float = 0) -> Optional[str]:
    """Returns the name of the first value whose entry in `differences` exceeds `tolerance`, or None."""
    return next((name for name, share in differences(these, those, floor).items() if share > tolerance), None)
