"""Reads any batches of a DataLoader, with the loader's own workers and collator."""

import collections
import operator
import weakref
from typing import Any, Callable, Iterator, NamedTuple

import torch
from torch.utils.data import DataLoader

from .._loop.orders import check_loader, options_of
from ..errors import Invalid
from .._core.seeds import Batch, seed_all, seed_of
from .caller import batches_in
from .draws import OwnGenerators, has_drawn_since_seeding
from .undivided import Undivided


def as_loader(batches: Any) -> Any:
    """Returns a DataLoader whose batches can be read singly, or raises `Undivided`."""
    if type(batches) in (list, tuple, range):
        return DataLoader(batches, collate_fn=operator.itemgetter(0), generator=torch.Generator())
    try:
        check_loader(batches, "")
    except Invalid:
        raise Undivided(
            f"the batches of its {type(batches).__name__} cannot be read singly: "
            "use a plain DataLoader with a batch size, over a data set with a length"
        ) from None
    if getattr(batches, "skip_batches", 0):
        raise Undivided("its loader skips batches")
    return batches


class StandIn:
    """Stands for a DataLoader in a framework's loop, and yields something else."""

    def __init__(self, loader: Any, batches: Callable[[], Iterator]) -> None:
        self._loader = loader
        self._batches = batches

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def __len__(self) -> int:
        return len(self._loader)

    def __iter__(self) -> Iterator:
        return self._batches()


class Read(NamedTuple):
    """A batch, and the generators that were used for it."""

    batch: Any
    drew_global: bool
    drew_own: bool


class _WatchedCollator:
    """Runs where a batch is read, which may be a process of the loader."""

    def __init__(self, loader: Any, may_draw: bool) -> None:
        self._may_draw = may_draw
        self._collate: Callable = loader.collate_fn
        self._dataset = loader.dataset
        self._before = OwnGenerators(self._collate, self._dataset).values
        self._own: OwnGenerators | None = None

    def __call__(self, examples: Any) -> Read:
        batch = self._collate(examples)
        self._own = self._own or OwnGenerators(self._collate, self._dataset)
        drew_global = not self._may_draw and has_drawn_since_seeding()
        return Read(batch, drew_global, self._own.values != self._before or self._own.have_changed())


class _Planned:
    """A batch sampler whose batches change between two passes."""

    def __init__(self) -> None:
        self.order: list = []
        self.seed = 0
        self.numbers: list[int] = []

    def __iter__(self) -> Iterator[Batch]:
        for i in self.numbers:
            seed = seed_of("evaluated examples", self.seed, i)
            seed_all(seed)
            yield Batch(self.order[i], seed)


class Reader:
    """Reads ahead along a plan. Its processes stay when the plan changes.

    Attributes:
        may_draw: Whether the batches may draw from the global generators. Those are then not watched, which is faster.
    """

    def __init__(self, loader: Any, may_draw: bool) -> None:
        self.may_draw = may_draw
        self._planned = _Planned()
        options = options_of(loader)
        options.update(collate_fn=_WatchedCollator(loader, may_draw), persistent_workers=loader.num_workers > 0)
        self._loader = DataLoader(loader.dataset, batch_sampler=self._planned, generator=torch.Generator(), **options)
        self._device = loader.device if type(loader).__module__.startswith("accelerate.") else None
        self._ahead: collections.deque = collections.deque()
        self._reads: Iterator[Read] = iter(())

    def begin(self, order: list, seed: int) -> None:
        """Takes the indexes of all batches of an evaluation."""
        self._planned.order = order
        self._planned.seed = seed
        self._ahead.clear()

    def read(self, batch: int, plan: int) -> Read:
        """Returns one of a set of batches, and expects the higher ones to follow."""
        if not self._ahead or self._ahead[0] != batch:
            self._planned.numbers = list(batches_in(plan >> batch << batch))
            self._ahead = collections.deque(self._planned.numbers)
            self._reads = iter(self._loader)
        self._ahead.popleft()
        read = next(self._reads)
        if self._device is None:
            return read
        from accelerate.utils import send_to_device

        return read._replace(batch=send_to_device(read.batch, self._device))


# The readers of loaders with `persistent_workers`.
kept: "weakref.WeakKeyDictionary[Any, Reader]" = weakref.WeakKeyDictionary()


def finish(loader: Any, reader: Reader) -> None:
    """Has the effects of a pass over the loader: it keeps persistent workers, and draws the seed of new ones."""
    if loader not in kept:
        torch.empty((), dtype=torch.int64).random_(generator=loader.generator)
    if loader.persistent_workers:
        kept[loader] = reader
