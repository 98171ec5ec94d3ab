"""Deals the batches of a framework's own DataLoader, with its sampler and collator, to the ranks of a job."""

import hashlib
import itertools
import random
from typing import Any, Iterator, Sequence

import numpy as np
import torch

from ..errors import Invalid, TributaryError
from ..seeds import Batch, seed_all, seed_of

LOADER_OPTIONS = ("collate_fn", "num_workers", "pin_memory", "worker_init_fn", "multiprocessing_context", "timeout")
KEPT = 2_000_000  # indexes of earlier epochs that stay in memory, for a rollback


def check_loader(loader: Any, way: str) -> None:
    """Raises `Invalid`, with `way` as the advice, unless the loader's batches can be listed without reading them."""
    is_loader = isinstance(loader, torch.utils.data.DataLoader)
    if not is_loader or type(loader).__iter__.__module__.partition(".")[0] not in ("torch", "accelerate"):
        lacks = f"is a {type(loader).__name__}, and not one plain DataLoader"
    elif isinstance(loader.dataset, torch.utils.data.IterableDataset):
        lacks = "is an IterableDataset"
    elif loader.batch_sampler is None or not hasattr(loader.batch_sampler, "__len__"):
        lacks = "has no batch sampler with a length"
    else:
        return
    raise Invalid(f"the training data {lacks}, so its batches cannot be dealt to the job's ranks: {way}")


def _samplers(loader: Any) -> Iterator[Any]:
    """Yields a loader's batch sampler and those inside of it."""
    sampler = loader.batch_sampler
    while sampler is not None:
        yield sampler
        sampler = (
            getattr(sampler, "batch_sampler", None)
            if hasattr(sampler, "batch_sampler")
            else getattr(sampler, "sampler", None)
        )


def _is_stateless(sampler: object) -> bool:
    """Reports whether a sampler is known to draw each epoch independently of the earlier ones."""
    module = type(sampler).__module__
    if module.startswith(("torch.", "accelerate.")) and hasattr(sampler, "set_epoch"):
        return True
    return module.startswith("torch.") and getattr(sampler, "generator", None) is None


class Sampled:
    """The batches of each rank and step. They are the same in every process, and after a restart.

    A step takes the sampler's next `ranks * accumulate` batches. As under DDP, an epoch that does not divide evenly
    ends with some of its first batches, and its last step may accumulate fewer; with `whole_steps` that step is filled
    up too.
    """

    def __init__(self, loader: Any, ranks: int, accumulate: int, seed: int, whole_steps: bool = False) -> None:
        self._loader = loader
        self._ranks = ranks
        self._accumulate = accumulate
        self._seed = seed
        self._length = len(loader.batch_sampler)
        if not self._length:
            raise Invalid("the training data has no batch: use a smaller batch size, or more data")
        self.batches = -(-self._length // ranks)  # of one rank in an epoch; a caller may lower it
        if whole_steps:
            self.batches += -self.batches % accumulate
        # The epochs of a sampler that may have state are drawn in order.
        self._stateless = all(map(_is_stateless, _samplers(loader)))
        self._orders: dict[int, list] = {}
        self._next_epoch = 0
        self._first_order = ""
        self._fetched: Iterator = iter(())
        self._planned: Iterator = iter(())

    @property
    def steps(self) -> int:
        """The steps of an epoch."""
        return -(-self.batches // self._accumulate)

    def count(self, step: int) -> int:
        """Returns the number of batches that each rank accumulates in a step."""
        return min(self._accumulate, self.batches - step % self.steps * self._accumulate)

    def digest(self) -> str:
        """Returns a few letters that differ between processes whose samplers do."""
        if not self._first_order:
            self._order(0)
        return self._first_order

    def _order(self, epoch: int) -> list:
        if epoch < self._next_epoch and epoch not in self._orders and not self._stateless:
            raise TributaryError(
                f"the job went back to epoch {epoch}, and the sampler cannot repeat that one: start the script again"
            )
        while epoch not in self._orders:
            drawn = epoch if self._stateless else self._next_epoch
            self._orders[drawn] = self._draw(drawn)
            self._next_epoch = drawn + 1
            if drawn == 0:
                self._first_order = hashlib.sha256(repr(self._orders[0][:64]).encode()).hexdigest()[:12]
            while len(self._orders) > 2 and sum(len(order) * len(order[0]) for order in self._orders.values()) > KEPT:
                del self._orders[next(iter(self._orders))]
        return self._orders[epoch]

    def _draw(self, epoch: int) -> list:
        """Lists an epoch of the sampler, with random numbers of its own."""
        states = random.getstate(), np.random.get_state(), torch.get_rng_state()
        seed_all(seed_of("sampler", self._seed, epoch))
        try:
            for part in (*_samplers(self._loader), self._loader.dataset):
                if hasattr(part, "set_epoch"):
                    part.set_epoch(epoch)
            order = [list(batch) for batch in itertools.islice(self._loader.batch_sampler, self._length)]
        finally:
            random.setstate(states[0])
            np.random.set_state(states[1])
            torch.set_rng_state(states[2])
        if not order:
            raise Invalid(
                f"the sampler of the training data yields no batch in epoch {epoch}: "
                "it must begin again whenever it is iterated"
            )
        return order

    def fetch(self, rank: int, step: int, k: int, ranks: Sequence[int], repeats: int = 1) -> Any:
        """Returns batch k of a rank's step.

        Loader processes fetch ahead as if this process kept its `ranks`, and made `repeats` steps of each in turn.
        """
        if next(self._planned, None) != (rank, step, k):
            epoch = step // self.steps
            end = (step // self.steps + 1) * self.steps
            order = self._order(epoch)

            def plan() -> Iterator[tuple[int, int, int]]:
                starts = range(step - step % repeats, end, repeats)
                every = (
                    (r, s, i)
                    for start in starts
                    for r in ranks
                    for s in range(start, start + repeats)
                    if s // self.steps == epoch
                    for i in range(self.count(s))
                )
                return itertools.dropwhile(lambda batch: batch != (rank, step, k), every)

            options = {name: getattr(self._loader, name) for name in LOADER_OPTIONS}
            if options["num_workers"]:
                options["prefetch_factor"] = self._loader.prefetch_factor
            self._planned = itertools.islice(plan(), 1, None)
            sampler = (self._indexes(order, *batch) for batch in plan())
            self._fetched = iter(torch.utils.data.DataLoader(self._loader.dataset, batch_sampler=sampler, **options))
        return next(self._fetched)

    def _indexes(self, order: list, rank: int, step: int, k: int) -> Batch:
        at = step % self.steps * self._accumulate * self._ranks + rank * self.count(step) + k
        seed = seed_of("examples", self._seed, rank, step, k)
        if not self._loader.num_workers:  # the examples are made here, next
            seed_all(seed)
        return Batch(order[at % len(order)], seed)

    def close(self) -> None:
        """Ends the loader processes."""
        self._fetched = self._planned = iter(())
