"""A learner's share of the data: each stream is a fixed part of every global batch."""

import functools
import itertools
from typing import Any, Iterator, Mapping

import torch

from .._loop.unkept import refuse_steering_numbers
from .._loop.batches import Batches, _Endless, refuse_order
from .._core.seeds import Batch, generators, seed_all, seed_of


def tokens_per_example(batch: Any) -> int:
    """The length of the sequences if the first tensor of a batch has token numbers, else 1."""
    while isinstance(batch, (Mapping, list, tuple)) and batch:
        batch = next(iter(batch.values() if isinstance(batch, Mapping) else batch))
    return batch.shape[1] if isinstance(batch, torch.Tensor) and batch.dim() == 2 and not batch.is_floating_point() else 1


class Shares:
    """Iterates over a learner's batches. Examples and random numbers are a function of
    the seed, the streams and their positions. A loop that takes several batches for one
    inner step gets the further ones from orders of their own."""

    def __init__(self, learner: Any, dataset: Any, size: int, seed: int, options: dict) -> None:
        refuse_order(options)
        if isinstance(dataset, torch.utils.data.IterableDataset) or not (hasattr(dataset, "__getitem__") and hasattr(dataset, "__len__")):
            raise TypeError(f"loader() wants a data set with a length and an index, not a {type(dataset).__name__}: else loop by yourself, and read what sync.streams names")
        processes = learner._site.size
        if size < learner.ranks * processes:
            raise ValueError(f"global_batch={size} is too small for the job's {learner.ranks} ranks: want {learner.ranks * processes} or more, "
                             f"or a new job with ranks={max(1, size // processes)} at most")
        self.learner, self.dataset, self.size, self.seed, self.options = learner, dataset, size, int(seed), options
        # Streams may be in different epochs.
        self.order = functools.lru_cache(maxsize=max(16, 2**24 // max(1, len(dataset))))(lambda lap, epoch: Batches(len(dataset), size, self.seed + lap * 1_000_003))
        self.order(0, 0)

    def _part(self, rank: int) -> slice:
        return slice(rank * self.size // self.learner.ranks, (rank + 1) * self.size // self.learner.ranks)

    def indices(self, streams: list, lap: int) -> list[int]:
        """The examples of a batch, for all processes of the learner."""
        batches = {at: self.order(lap, at // (len(self.dataset) // self.size))[at] for at in {at for _, at in streams}}
        return [i for rank, at in streams for i in batches[at][self._part(rank)]]

    def _ahead(self, streams: list, lap: int, laps: int) -> tuple[Iterator, Iterator]:
        """A fetcher from this batch on, as if streams never moved, and what its batches are."""
        site = self.learner._site

        def plan() -> Iterator:
            for n in itertools.count(lap):
                yield [[rank, at + n // laps] for rank, at in streams], n % laps

        def indices() -> Iterator:
            for later, k in plan():
                seed = seed_of("examples", self.seed, *later[0], k, site.me)
                if not self.options.get("num_workers"):  # the examples are made here, next
                    seed_all(seed)
                yield Batch(self.indices(later, k)[site.me::site.size], seed)

        return iter(torch.utils.data.DataLoader(self.dataset, batch_sampler=_Endless(indices), **self.options)), plan()

    def __iter__(self) -> Iterator:
        me, laps = self.learner, 1
        refuse_steering_numbers(me.job, me._refuse)
        fetched: Iterator = iter(())
        plan: Iterator = iter(())
        own = generators({t.device for t in me._tensors.values()})
        while not me.ended:
            step, lap = me._steps, 0
            while not me.ended and me._steps == step:
                if next(plan, None) != (me.streams, lap):
                    fetched, plan = self._ahead(me.streams, lap, max(laps, lap + 1))
                    next(plan)
                    examples = len(self.indices(me.streams, lap))
                batch = next(fetched)
                me._tokens += examples * tokens_per_example(batch)
                seed_all(seed_of("unit", self.seed, *me.streams[0], lap, me._site.me), own)
                yield batch
                lap += 1
            laps = lap
