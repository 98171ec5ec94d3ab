"""Chooses the batches of a validation or a test that each process of DDP would get."""

import copy
from typing import Any

import torch
from torch.utils import data

from .._base.generators import seeded
from .._core.seeds import seed_of


def is_shared_by_ddp(loader: Any) -> bool:
    """Reports whether Lightning would give a loader a sampler that divides it."""
    if not isinstance(loader, data.DataLoader) or isinstance(loader.dataset, data.IterableDataset):
        return False
    has_batches = loader.batch_sampler is None or hasattr(loader.batch_sampler, "sampler")
    return (
        has_batches and hasattr(loader.sampler, "__len__") and not isinstance(loader.sampler, data.DistributedSampler)
    )


class Shares:
    """A loader's batches by rank. DDP would pad the shorter shares, and here only an empty one repeats an example.

    Attributes:
        loader: A copy that has the batches of all ranks after `draw`, those of rank 0 last.
        places: The rank of each of those batches, and its index in that rank.
    """

    def __init__(self, loader: data.DataLoader, ranks: int) -> None:
        self._own = loader
        self._ranks = ranks
        self._batches: list = []  # Persistent workers keep this list.
        self.places: list[tuple[int, int]] = []
        self.loader = copy.copy(loader)
        name = "sampler" if loader.batch_sampler is None else "batch_sampler"
        vars(self.loader).update({name: self._batches}, _iterator=None)

    def count(self) -> int:
        """Returns the number of rank 0's batches."""
        return len(self._batches_of(self._indexes(0), 0))

    def draw(self, limit: int, step: int) -> None:
        """Lists up to `limit` batches of each rank."""
        indexes = self._indexes(step)
        shares = {rank: self._batches_of(indexes, rank)[:limit] for rank in (*range(1, self._ranks), 0)}
        self._batches[:] = [batch for share in shares.values() for batch in share]
        self.places[:] = [(rank, i) for rank, share in shares.items() for i in range(len(share))]

    def _indexes(self, step: int) -> list:
        sampler = self._own.sampler
        if isinstance(sampler, (data.RandomSampler, data.SequentialSampler)):
            return list(data.SequentialSampler(self._own.dataset))  # type: ignore[arg-type]
        with seeded(seed_of("evaluated shares", step), [torch.default_generator]):
            return list(sampler)

    def _batches_of(self, indexes: list, rank: int) -> list:
        share = indexes[rank :: self._ranks] or indexes and [indexes[rank % len(indexes)]]
        if self._own.batch_sampler is None:
            return share
        batches: Any = copy.copy(self._own.batch_sampler)
        batches.sampler = share
        return list(batches)
