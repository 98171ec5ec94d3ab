"""Compares tensors cheaply by a few of their values, over time or between processes, and can allow for rounding."""

import dataclasses
import math
import numbers
import zlib
from typing import Iterable, Mapping

import numpy as np
import torch

from .._base.guard import guarded
from .._base.inner_tensors import is_dense
from .._loop.devices import to_host
from .._core.model import Named, is_float8, is_sharded, local, real

SAMPLES = 64  # values of each tensor that are compared in every step
OUTLINED = 32  # tensors of an outline
DEEPEST = 8  # levels of nested containers

Prints = dict[str, list[float]]  # samples in a form for JSON, by the name of a value
Outline = list[list[float]]  # a few values of each of some tensors, which fit into a message


class Samples:
    """A few values of each of some tensors. They also show writes through `.data`, which torch does not count."""

    def __init__(self, tensors: Named) -> None:
        self.tensors = {name: t for name, t in tensors.items() if _is_plain(local(t))}
        self._addresses: list[int] = []
        self._is_sharded = any(map(is_sharded, self.tensors.values()))
        # The views are grouped by device and type, so that one call copies a whole group.
        self._views: dict[tuple, dict[str, torch.Tensor]] = {}
        self.remember()

    def _take(self) -> list[torch.Tensor]:
        tensors = map(local, self.tensors.values()) if self._is_sharded else self.tensors.values()
        addresses = [t.data_ptr() for t in tensors]
        if addresses != self._addresses:
            self._addresses = addresses
            self._views = {}
            for name, t in self.tensors.items():
                values = sample(t).view(torch.uint8) if is_float8(t) else sample(t)
                self._views.setdefault((t.device, t.dtype), {})[name] = values
        return [torch.cat(list(views.values())) for views in self._views.values()]

    def values(self) -> torch.Tensor:
        """Returns all present samples as one vector on the CPU."""
        return torch.cat([x.to("cpu", torch.float32) for x in self._take()])

    def name_at(self, index: int) -> str:
        """Returns the name of the tensor that an element of `values` belongs to."""
        return [name for views in self._views.values() for name, x in views.items() for _ in range(len(x))][index]

    @guarded
    def remember(self) -> None:
        """Makes the present values those that `changed` compares with."""
        self._values: list[torch.Tensor] = []  # If the samples cannot be taken, nothing counts as changed.
        self._values = self._take()
        self._layout = self._views

    def changed(self, exact: bool) -> list[str]:
        """Returns the names of the tensors that have other values now. Unless `exact`, rounding errors do not count."""
        return self._values and self._changed(exact) or []

    @guarded
    def _changed(self, exact: bool) -> list[str]:
        now = self._take()
        if len(now) == len(self._values) and all(
            a.dtype == b.dtype and a.device == b.device and torch.equal(a, b) for a, b in zip(now, self._values)
        ):
            return []
        before = {
            name: x
            for views, values in zip(self._layout.values(), self._values)
            for name, x in zip(views, values.split([len(v) for v in views.values()]))
        }
        return [
            name
            for views in self._views.values()
            for name, x in views.items()
            if name in before and differs(x, before[name], exact)
        ]


def sample(t: torch.Tensor) -> torch.Tensor:
    """Returns a view of some values from all over the tensor, or over this process's shard."""
    t = real(local(t).detach())
    t = t.permute(sorted(range(t.dim()), key=t.stride, reverse=True))
    while not t.is_contiguous() and t.dim() > 1:
        t = t[0]
    return (t if t.dim() == 1 else t.view(-1))[:: t.numel() // SAMPLES | 1]


def can_sample(t: torch.Tensor) -> bool:
    """Reports whether `sample` and `differs` work on this kind of tensor."""
    return _is_plain(local(t)) and not is_float8(t)  # torch cannot compare float8


def _is_plain(t: torch.Tensor) -> bool:
    return type(t) in (torch.Tensor, torch.nn.Parameter) and is_dense(t)


def differs(now: torch.Tensor, before: torch.Tensor, exact: bool) -> bool:
    """Reports whether values have changed. Unless `exact` is set, rounding errors do not count."""
    if now.shape != before.shape:
        return True
    before = before.to(now.device, now.dtype)
    if torch.equal(now, before):
        return False
    if not now.is_floating_point():
        return True
    if exact:
        return bool(((now != before) & ~(now.isnan() & before.isnan())).any())
    rounding = min(0.01, 64 * max(torch.finfo(now.dtype).eps, torch.finfo(torch.float32).eps))
    return bool((now - before).abs().max() > rounding * before.abs().max())


def near(a: torch.Tensor, b: torch.Tensor) -> bool:
    """Whether parameters are the same but for rounding, as after a step there and back."""
    b = b.to(a.device, a.dtype)
    return bool(torch.norm(a - b) <= 0.01 * torch.norm(b))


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


def first_difference(these: Prints, those: Prints, tolerance: float, floor: float = 0) -> str | None:
    """Returns the name of the first value whose entry in `differences` exceeds `tolerance`, or None."""
    return next((name for name, share in differences(these, those, floor).items() if share > tolerance), None)


def outline_of(tensors: Iterable[torch.Tensor]) -> Outline:
    """Returns up to 16 values of some of the tensors. Single numbers are left out, since most of them are counters."""
    usable = [t for t in tensors if can_sample(t) and t.numel() > 1]
    samples = [sample(t) for t in usable[:: len(usable) // OUTLINED | 1]]
    return [x.tolist() for x in to_host([x[:: len(x) // 16 + 1] for x in samples])]


def outlines_differ(these: Outline, those: Outline) -> bool:
    """Reports whether the finite values of a tensor differ by more than the rounding of different devices."""
    if list(map(len, these)) != list(map(len, those)):
        return True
    pairs = [[(x, y) for x, y in zip(a, b) if math.isfinite(x - y)] for a, b in zip(these, those)]
    first, second = ({str(i): [pair[side] for pair in of] for i, of in enumerate(pairs)} for side in (0, 1))
    return first_difference(first, second, tolerance=0.02) is not None
