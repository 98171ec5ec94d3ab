"""Takes a script's own DataLoader apart into the arguments of `Optimizer.epochs` and `Optimizer.loader`."""

import copy
from typing import Any, NamedTuple

from torch.utils import data

from ..errors import Invalid
from .orders import check_loader, inner_name, options_of, samplers_in
from .prepared import refuse_prepared_loader

BATCH_SIZE = 32  # of a call that names none
WAY = (
    "pass a plain DataLoader with batches of a data set with an index, and change its batches in collate_fn or in the "
    "loop; or loop over it yourself, and pass recompute=False to wrap"
)
STREAM_WAY = (
    "give opt.loader a function of (rank, ranks) that returns an iterable of that rank's batches with state_dict() and "
    "load_state_dict(), such as torchdata's StatefulDataLoader"
)


class Source(NamedTuple):
    """The training data of a loop, and how it becomes batches."""

    dataset: Any
    size: int  # of a batch; with a `sampler` it may be an estimate
    seed: int | None
    options: dict  # those of a DataLoader that do not choose examples
    shuffle: bool = True
    drop_last: bool = False
    sampler: Any = None  # the batch sampler, if the script chooses the examples itself
    loader: data.DataLoader | None = None


def source_of(given: Any, batch_size: int | None, seed: int | None, options: dict) -> Source:
    """Returns the source for a data set or a DataLoader, and the other arguments of the call that takes it."""
    if batch_size is None or isinstance(
        given, data.DataLoader
    ):  # With a batch size, anything with a length is counted.
        refuse_prepared_loader(given)
    if not isinstance(given, data.DataLoader):
        return Source(given, BATCH_SIZE if batch_size is None else batch_size, seed, options)
    _refuse_own_iteration(given)
    check_loader(given, STREAM_WAY if isinstance(given.dataset, data.IterableDataset) else WAY)
    dataset: Any = given.dataset
    batches = _undivided(given.batch_sampler)
    size = getattr(batches, "batch_size", None) or max(1, len(dataset) // max(1, len(batches)))
    if batch_size not in (None, size):
        raise Invalid(f"batch_size={batch_size} differs from the batches of the DataLoader: leave it out")
    if seed is None:
        seed = next((s.seed for s in samplers_in(batches) if _acts_as(s, data.DistributedSampler)), None)
    source = Source(dataset, size, seed, {**options_of(given), **options}, loader=given)
    shuffle = _shuffles(batches.sampler, len(dataset)) if _acts_as(batches, data.BatchSampler) else None
    if shuffle is None:
        return source._replace(sampler=batches)
    return source._replace(shuffle=shuffle, drop_last=batches.drop_last)


def _refuse_own_iteration(loader: data.DataLoader) -> None:
    for method in "__iter__", "_get_iterator":
        if getattr(type(loader), method, None) is not getattr(data.DataLoader, method, None):
            raise Invalid(f"{type(loader).__name__} has its own {method}, which the job's batches would miss: {WAY}")


def _acts_as(sampler: Any, cls: Any) -> bool:
    return isinstance(sampler, cls) and all(getattr(type(sampler), m) is vars(cls)[m] for m in ("__iter__", "__len__"))


def _shuffles(sampler: Any, examples: int) -> bool | None:
    """Reports whether a sampler of torch that yields each example once shuffles them. Returns None for any other."""
    if len(sampler) != examples:
        return None
    if _acts_as(sampler, data.DistributedSampler):
        return bool(sampler.shuffle)
    if _acts_as(sampler, data.RandomSampler) and not sampler.replacement and len(sampler.data_source) == examples:
        return True
    return False if _acts_as(sampler, data.SequentialSampler) else None


def _undivided(sampler: Any) -> Any:
    """Returns a sampler in which a DistributedSampler covers the whole data set, since the job divides the batches."""
    name = type(sampler).__name__
    if _acts_as(sampler, data.DistributedSampler):
        return data.DistributedSampler(sampler.dataset, 1, 0, sampler.shuffle, sampler.seed)
    for count in "num_replicas", "world_size":
        if getattr(sampler, count, None) not in (None, 1):
            raise Invalid(f"{name} divides the data, and the job would divide it again: give it {count}=1 and rank=0")
    inner = getattr(sampler, inner_name(sampler), None)
    if _acts_as(sampler, data.BatchSampler) and not hasattr(inner, "__len__"):
        raise Invalid(
            f"the sampler is a {type(inner).__name__} without a length, so its epochs cannot be repeated: "
            "pass a list of indexes, or an object with __len__ and __iter__"
        )
    whole = None if inner is None else _undivided(inner)
    if whole is not inner:
        sampler = copy.copy(sampler)
        setattr(sampler, inner_name(sampler), whole)
    return sampler
