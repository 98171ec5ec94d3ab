"""Lists the epochs of a DataLoader's sampler so that they are the same in every process, and after a restart."""

import copy
import hashlib
import itertools
from typing import Any, Iterator

import torch

from .._base.generators import seeded
from ..errors import Invalid, TributaryError
from .._core.seeds import seed_of

COMPARED = 64  # batches at the start of the first epoch, by which samplers are compared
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
    raise Invalid(f"the training data {lacks}, so its batches cannot be divided among the job's ranks: {way}")


def options_of(loader: Any) -> dict:
    """Returns the options with which a DataLoader reads the examples that its sampler has chosen."""
    options = {name: getattr(loader, name) for name in LOADER_OPTIONS}
    if loader.num_workers:
        options.update(prefetch_factor=loader.prefetch_factor, persistent_workers=loader.persistent_workers)
    return options


def inner_name(sampler: object) -> str:
    """Returns the attribute in which a sampler may have another one."""
    return "batch_sampler" if hasattr(sampler, "batch_sampler") else "sampler"


def samplers_in(sampler: Any) -> Iterator[Any]:
    """Yields a batch sampler and those inside of it."""
    while sampler is not None:
        yield sampler
        sampler = getattr(sampler, inner_name(sampler), None)


def _is_stateless(sampler: object) -> bool:
    """Reports whether a sampler is known to draw each epoch independently of the earlier ones."""
    module = type(sampler).__module__
    if module.startswith(("torch.", "accelerate.")) and hasattr(sampler, "set_epoch"):
        return True
    return module.startswith("torch.") and getattr(sampler, "generator", None) is None


def _digest(order: list) -> str:
    return hashlib.sha256(repr(order[:COMPARED]).encode()).hexdigest()[:12]


class Orders:
    """The batches that a batch sampler draws in each epoch, as lists of indexes."""

    def __init__(self, sampler: Any, seed: int, dataset: object = None) -> None:
        """If a `dataset` is given, it is told the epoch as the samplers are."""
        self._sampler = sampler
        self._seed = seed
        self._dataset = dataset
        self.length = len(sampler)
        if not self.length:
            raise Invalid("the training data has no batch: use a smaller batch size, or more data")
        # The epochs of a sampler that may have state are drawn in order.
        self._stateless = all(map(_is_stateless, samplers_in(sampler)))
        self._orders: dict[int, list] = {}
        self._next_epoch = 0
        self._first_order = ""

    def batch(self, epoch: int, i: int) -> list:
        """Returns batch i of an epoch. The first batches follow the last one again."""
        order = self.of_epoch(epoch)
        return list(order[i % len(order)])

    def probe(self, dataset: object) -> str:
        """Returns `digest`, but draws from copies of the sampler. Raises `Invalid` if two copies draw differently."""
        held = [x for s in samplers_in(self._sampler) for x in getattr(s, "__dict__", {}).values()]
        shared = {id(x): x for x in held if x is dataset or isinstance(x, torch.utils.data.Dataset)}
        try:
            copies = [copy.deepcopy(self._sampler, dict(shared)) for _ in range(2)]
        except Exception:  # A sampler may hold anything, such as an open file.
            return self.digest()
        first, second = (_digest(self._draw(sampler, 0, min(COMPARED, self.length))) for sampler in copies)
        if first != second:
            raise Invalid(
                "the sampler of the training data draws other batches each time, so a restart cannot repeat them: "
                "draw with the global generator of torch, numpy or random, or with a seeded one in its own attribute"
            )
        return first

    def digest(self) -> str:
        """Returns a few letters that differ between processes whose samplers do."""
        if not self._first_order:
            self.of_epoch(0)
        return self._first_order

    def of_epoch(self, epoch: int) -> list:
        """Returns the batches of an epoch."""
        if epoch < self._next_epoch and epoch not in self._orders and not self._stateless:
            raise TributaryError(
                f"the job went back to epoch {epoch}, and the sampler cannot repeat that one: start the script again"
            )
        while epoch not in self._orders:
            drawn = epoch if self._stateless else self._next_epoch
            self._orders[drawn] = self._draw(self._sampler, drawn, self.length)
            self._next_epoch = drawn + 1
            if drawn == 0:
                self._first_order = _digest(self._orders[0])
            while len(self._orders) > 2 and sum(len(order) * len(order[0]) for order in self._orders.values()) > KEPT:
                del self._orders[next(iter(self._orders))]
        return self._orders[epoch]

    def _draw(self, sampler: Any, epoch: int, length: int) -> list:
        """Lists an epoch of the sampler, with random numbers of its own."""
        with seeded(seed_of("sampler", self._seed, epoch), [torch.default_generator]):
            for part in (*samplers_in(sampler), self._dataset):
                if hasattr(part, "set_epoch"):
                    part.set_epoch(epoch)
            order = [_as_list(batch) for batch in itertools.islice(sampler, length)]
        if not order:
            raise Invalid(
                f"the sampler of the training data yields no batch in epoch {epoch}: "
                "it must begin again whenever it is iterated"
            )
        return order


def _as_list(batch: Any) -> list:
    """Returns a batch's indexes. A tensor for each would take far more memory, and a descriptor to reach a loader."""
    return batch.tolist() if isinstance(batch, torch.Tensor) and batch.dim() == 1 else list(batch)
