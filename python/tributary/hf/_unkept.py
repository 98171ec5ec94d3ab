"""Finds the changes of callbacks' tensors that are too large for the job's notes, and that `store=` lacks."""

import collections
import itertools
from typing import Any, Iterator, Mapping, NamedTuple

import numpy as np
import torch

from .._base.guard import guarded
from .._base.inspection import attributes_of
from .._base.script_files import is_library
from .._checks.samples import can_sample, sample
from ._places import Places

MOST_ITEMS = 256  # of a container, of which the last ones count
DEPTH = 5
EVERY = 16  # A write through `.data` shows only in the values, which the first checks compare, and then every 16th.
_OF_TRAINER = (torch.optim.Optimizer, torch.utils.data.DataLoader)


class _Seen(NamedTuple):
    versions: dict[int, int]  # by id
    samples: list[torch.Tensor]


def _version(x: Any) -> int:
    return x._version if isinstance(x, torch.Tensor) and not x.is_inference() else 0


def _sample(x: Any) -> torch.Tensor:
    if isinstance(x, np.ndarray):
        return torch.from_numpy(x.flat[:: x.size // 4096 | 1].astype(np.float32)).nan_to_num()
    return sample(x).to("cpu", torch.float32, copy=True).nan_to_num()


class UnkeptTensors:
    """A tensor may appear later, as in a model that is loaded on first use, unless it is a copy of trained weights."""

    def __init__(self, places: Places, model: torch.nn.Module) -> None:
        self._places = places
        self._model = model
        self._seen: dict[str, _Seen] = {}
        self._checks = 0

    @guarded
    def find(self, values: Mapping[str, Any]) -> str:
        """Takes the values without a text, and returns the key of one that has changed since the last call, or ""."""
        is_first, is_thorough = not self._checks, self._checks < EVERY or self._checks % EVERY == 0
        self._checks += 1
        earlier, self._seen = self._seen, {}
        for key, value in values.items():
            if not (tensors := list(self._tensors_in(value, set(), DEPTH))):
                continue
            versions = {id(t): _version(t) for t in tensors}
            before = earlier.get(key)
            is_untouched = before is not None and before.versions == versions and not is_thorough
            now = self._seen[key] = before if before and is_untouched else _Seen(versions, list(map(_sample, tensors)))
            if _differ(before, now) if before else not is_first and self._has_copy(tensors, now.samples):
                return key
        return ""

    def _has_copy(self, tensors: list, samples: list[torch.Tensor]) -> bool:
        by_shape: dict[tuple, list] = collections.defaultdict(list)
        for t, values in zip(tensors, samples):
            by_shape[t.shape] += [values] if values.unique().numel() > 1 else []
        trained = (p for p in self._model.parameters() if p.requires_grad and by_shape[p.shape] and can_sample(p))
        return any(any(map(_sample(p).equal, by_shape[p.shape])) for p in trained)

    def _tensors_in(self, x: Any, seen: set[int], depth: int) -> Iterator[Any]:
        places = self._places
        kind = type(x)
        if id(x) in seen or id(x) in places.labels or not depth or issubclass(kind, _OF_TRAINER) or places.is_of_job(x):
            return
        seen.add(id(x))
        inner: Any = ()
        if issubclass(kind, torch.Tensor):
            yield from [x] if x.ndim and can_sample(x) else []
        elif issubclass(kind, np.ndarray):
            yield from [x] if x.size and x.dtype.kind in "biuf" else []
        elif issubclass(kind, torch.nn.Module):
            inner = [*x.parameters(), *x.buffers()]
        elif issubclass(kind, (dict, list, tuple, collections.deque)):
            inner = list(itertools.islice(reversed(x.values() if isinstance(x, dict) else x), MOST_ITEMS))
        elif places.is_own(x) or hasattr(kind, "load_state_dict") and not is_library(kind.__module__):
            inner = list(attributes_of(x).values())
        for y in inner:
            yield from self._tensors_in(y, seen, depth - 1)


def _differ(before: _Seen, now: _Seen) -> bool:
    if before is now:
        return False
    is_written = any(before.versions.get(i, version) != version for i, version in now.versions.items())
    return (
        is_written or len(before.samples) != len(now.samples) or not all(map(torch.equal, before.samples, now.samples))
    )
