"""Gives a federated client the batches of a `DataLoader` from any place of any epoch."""

from typing import Any, Callable, Iterator, cast

import torch
from torch.utils.data import DataLoader, DistributedSampler

from .._base.seed_of import seed_of
from .._federated import random_states

# The options of a DataLoader that do not concern the order. Older versions of torch lack some.
OPTIONS = "collate_fn num_workers pin_memory timeout worker_init_fn multiprocessing_context".split()


class RoundBatches:
    """A sampler with one process's share of a loader's batches, whose order depends only on `seed` and the epoch.

    `epoch` returns the current epoch. `per_epoch` may be lowered, and `skip` leaves out the first batches of one epoch.
    """

    def __init__(self, loader: DataLoader, seed: int, epoch: Callable[[], int], rank: int, size: int) -> None:
        self._loader = loader
        self._source = cast(Any, loader.sampler if loader.batch_sampler is None else loader.batch_sampler)
        self._samplers = [x for x in (self._source, getattr(self._source, "sampler", None)) if x is not None]
        self._seed = seed
        self._epoch = epoch
        is_divided = any(isinstance(x, DistributedSampler) for x in self._samplers)
        self._rank, self._size = (0, 1) if is_divided else (rank, size)
        self.per_epoch = -(-len(self._source) // self._size)
        self._skipped: dict[int, int] = {}

    def skip(self, epoch: int, batches: int) -> None:
        """Lets an epoch begin after some batches."""
        self._skipped = {epoch: batches}

    def loader(self) -> DataLoader:
        """Returns a loader like the user's, with these batches."""
        options = {name: getattr(self._loader, name) for name in OPTIONS}
        if self._loader.num_workers:
            options["prefetch_factor"] = self._loader.prefetch_factor
        if self._loader.batch_sampler is None:
            return DataLoader(self._loader.dataset, batch_size=None, sampler=self, **options)
        return DataLoader(self._loader.dataset, batch_sampler=self, **options)

    def __len__(self) -> int:
        return self.per_epoch - self._skipped.get(self._epoch(), 0)

    def __iter__(self) -> Iterator[Any]:
        epoch = self._epoch()
        batches = self._listed(epoch)
        for index in range(self._skipped.get(epoch, 0), self.per_epoch):
            yield batches[(index * self._size + self._rank) % len(batches)]  # All processes need equally many.

    def _listed(self, epoch: int) -> list[Any]:
        seed = seed_of("order", self._seed, epoch)
        for sampler in self._samplers:
            if hasattr(sampler, "set_epoch"):
                sampler.set_epoch(epoch)
            if isinstance(generator := getattr(sampler, "generator", None), torch.Generator):
                generator.manual_seed(seed)
        with random_states.seeded(seed):
            return list(self._source)
