"""Chooses the training batches of each rank as Lightning does for a process of DDP."""

import copy
import itertools
from typing import Any

from torch.utils import data

from .._frameworks.sampled import Sampled
from .._loop.orders import Orders
from .._core.seeds import Batch


def training_data(trainer: Any, loader: data.DataLoader, ranks: int, seed: int, is_old: bool) -> Sampled:
    """Returns the batches of a job. One that 0.10.0 or an earlier release has made `is_old`, and keeps its order."""
    accumulate = trainer.accumulate_grad_batches
    is_replaced = ranks > 1 and not is_old and trainer._accelerator_connector.use_distributed_sampler
    if not is_replaced or isinstance(loader.sampler, data.DistributedSampler):
        return Sampled(loader, ranks, accumulate, seed)
    if loader.batch_size is not None:
        return _Distributed(loader, ranks, accumulate, seed, shuffle=not trainer.overfit_batches)
    batches: Any = copy.copy(loader.batch_sampler)
    if type(getattr(batches, "sampler", None)) is not data.SequentialSampler or trainer.overfit_batches:
        return Sampled(loader, ranks, accumulate, seed)
    batches.sampler = data.RandomSampler(batches.sampler.data_source)
    return Sampled(loader, ranks, accumulate, seed, sampler=batches)


class _Distributed(Sampled):
    """Gives each rank the batches that it would get from a `DistributedSampler`."""

    def __init__(self, loader: data.DataLoader, ranks: int, accumulate: int, seed: int, shuffle: bool) -> None:
        super().__init__(loader, ranks, accumulate, seed)
        self._orders = _Shares(loader, ranks, seed, shuffle)
        self.batches = self._orders.length // ranks

    def _indexes(self, order: list, rank: int, step: int, k: int) -> Batch:
        number = step % self.steps * self._accumulate + k
        return super()._indexes([order[number * self._ranks + rank]], rank, step, k)


class _Shares(Orders):
    """Lists the first batch of each rank, then the second one of each, and so on."""

    def __init__(self, loader: Any, ranks: int, seed: int, shuffle: bool) -> None:
        sampler = loader.sampler
        if isinstance(sampler, (data.RandomSampler, data.SequentialSampler)):
            sampler = data.SequentialSampler(loader.dataset)
        super().__init__(data.BatchSampler(sampler, loader.batch_size, False), seed, loader.dataset)
        self._ranks = ranks
        self._shuffle = shuffle
        self._batches = data.BatchSampler(range(-(-len(sampler) // ranks)), loader.batch_size, loader.drop_last)
        self.length = ranks * len(self._batches)

    def _draw(self, sampler: Any, epoch: int, length: int) -> list:
        indexes: Any = list(itertools.chain.from_iterable(super()._draw(sampler, epoch, len(sampler))))
        places: Any = data.DistributedSampler(indexes, 1, 0, self._shuffle, self._seed % 2**63)
        places.set_epoch(epoch)
        order = [indexes[i] for i in places]
        return [
            [order[(i * self._ranks + rank) % len(order)] for i in batch]
            for batch in self._batches
            for rank in range(self._ranks)
        ]
