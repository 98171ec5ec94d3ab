"""Treats the storages of an optimizer's tensors as bytes."""

import bisect
import itertools
import operator
from typing import Any, Iterator

import torch


def memory_of(t: torch.Tensor) -> torch.Tensor:
    """Returns the whole storage of a tensor as bytes that share its memory."""
    return torch.empty(0, dtype=torch.uint8, device=t.device).set_(storage_of(t))  # type: ignore[call-overload]


def storage_of(t: torch.Tensor) -> Any:
    """Returns the untyped storage of a tensor."""
    return t.untyped_storage() if hasattr(t, "untyped_storage") else t.storage().untyped()


def address(memory: torch.Tensor) -> tuple:
    """Identifies a result of `memory_of`."""
    return memory.device, memory.data_ptr()


class Memory:
    """Some storages as one sequence of bytes, which is divided among the ranks."""

    def __init__(self) -> None:
        self.storages: list[torch.Tensor] = []

    def bounds(self, rank: int, ranks: int) -> tuple[int, int]:
        """Returns the first byte of a rank's share, and the one after its last."""
        size = sum(map(torch.Tensor.numel, self.storages))
        return size * rank // ranks, size * (rank + 1) // ranks

    def _parts(self, rank: int, ranks: int) -> list[torch.Tensor]:
        """Returns the memory of a rank's share."""
        starts = [0, *itertools.accumulate(map(torch.Tensor.numel, self.storages))]
        lo, hi = self.bounds(rank, ranks)
        if lo == hi:
            return []
        first, end = bisect.bisect_right(starts, lo) - 1, bisect.bisect_left(starts, hi)
        parts = self.storages[first:end]
        parts[-1] = parts[-1][: hi - starts[end - 1]]
        parts[0] = parts[0][lo - starts[first] :]
        return parts

    def read(self, rank: int, ranks: int, share: torch.Tensor) -> None:
        """Copies a rank's bytes into `share`. Only those leave their device."""
        parts = self._parts(rank, ranks)
        if set(map(_device, parts)) == {share.device}:
            torch.cat(parts, out=share)
            return
        for own, part in _beside(parts, share):
            part.copy_(own)

    def write(self, rank: int, ranks: int, share: torch.Tensor) -> None:
        """Replaces a rank's bytes."""
        for own, part in _beside(self._parts(rank, ranks), share):
            own.copy_(part)


_device = operator.attrgetter("device")


def _beside(parts: list[torch.Tensor], share: torch.Tensor) -> Iterator[tuple[torch.Tensor, torch.Tensor]]:
    return zip(parts, share.split([x.numel() for x in parts]) if parts else ())
