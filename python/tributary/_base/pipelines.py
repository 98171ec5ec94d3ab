"""Examines a streamed data set of the package `datasets`, which is a tree of stages such as `map` and `shuffle`."""

import collections
import contextlib
import functools
import inspect
import sys
from typing import Any, Iterator

OLDEST = 5  # the oldest major version of datasets that was tested
MODULE = "datasets.iterable_dataset"
# The tests resume drawn pipelines of these stages at every position.
EXACT_STAGES = {
    "ArrowExamplesIterable",
    "CyclingMultiSourcesExamplesIterable",
    "ExamplesIterable",
    "FilteredExamplesIterable",
    "FormattedExamplesIterable",
    "MappedExamplesIterable",
    "RandomlyCyclingMultiSourcesExamplesIterable",
    "RebatchedArrowExamplesIterable",
    "SelectColumnsIterable",
    "SkipExamplesIterable",
    "TakeExamplesIterable",
    "VerticallyConcatenatedMultiSourcesExamplesIterable",
}


def is_pipeline(dataset: object) -> bool:
    """Reports whether a data set is a `datasets.IterableDataset`. A subclass may iterate in any other way."""
    return type(dataset).__module__ == MODULE and hasattr(dataset, "_ex_iterable")


def has_shuffle_buffer(dataset: Any) -> bool:
    """Reports whether a pipeline holds examples that its state_dict() leaves out."""
    return any(type(stage).__name__ == "BufferShuffledExamplesIterable" for stage in _stages(dataset._ex_iterable))


def why_not_resumable(dataset: Any) -> str:
    """Returns the reason why a data set's state_dict() cannot be trusted, or "" if there is none."""
    if not is_pipeline(dataset):
        return f"{type(dataset).__name__} is not the IterableDataset of the package datasets"
    version = sys.modules["datasets"].__version__
    if int(version.partition(".")[0]) < OLDEST:
        return f"datasets {version} is older than {OLDEST}.0"
    if getattr(dataset, "_distributed", None):
        return "split_dataset_by_node is not known to resume exactly"
    if has_shuffle_buffer(dataset):
        return "its state lacks the shuffle buffer"
    for stage in _stages(dataset._ex_iterable):
        name = type(stage).__name__
        if name not in EXACT_STAGES or type(stage).__module__ != MODULE:
            return f"its stage {name} is not known to resume exactly"
        if inspect.iscoroutinefunction(getattr(stage, "function", None)):
            return "an asynchronous function is not known to resume exactly"
        if hasattr(stage, "function") and getattr(stage, "iter_arrow", None):
            return "a function of whole tables is not known to resume exactly"
    return ""


def at_epoch(dataset: Any, epoch: int) -> Any:
    """Returns the data set for one pass. A pipeline is copied, because its stages hold the position of one reader."""
    if is_pipeline(dataset):
        dataset = _shallow_copy(dataset)
        dataset._ex_iterable = _copy_stages(dataset._ex_iterable)
        dataset._epoch = 0  # The original is a tensor in shared memory.
    if hasattr(dataset, "set_epoch"):
        dataset.set_epoch(epoch)
    return dataset


def _shallow_copy(x: Any) -> Any:
    other = object.__new__(type(x))  # With copy.copy, two data sets would share one __dict__.
    vars(other).update(vars(x))
    return other


def _copy_stages(stage: Any) -> Any:
    """Copies a tree of stages without their tables and tokenizers."""
    stage = _shallow_copy(stage)
    if hasattr(stage, "ex_iterable"):
        stage.ex_iterable = _copy_stages(stage.ex_iterable)
    if hasattr(stage, "ex_iterables"):
        stage.ex_iterables = [_copy_stages(source) for source in stage.ex_iterables]
    return stage


def _stages(stage: Any) -> Iterator[Any]:
    yield stage
    for source in [stage.ex_iterable] if hasattr(stage, "ex_iterable") else getattr(stage, "ex_iterables", ()):
        yield from _stages(source)


class FunctionState:
    """Notices functions of `map` and `filter` that remember earlier examples, such as one that drops duplicates.

    It watches the numbers and the sizes of the containers that a function names directly.
    """

    def __init__(self, dataset: Any) -> None:
        stages = _stages(dataset._ex_iterable) if is_pipeline(dataset) else ()
        self._stages = [stage for stage in stages if hasattr(stage, "function")]
        self._first = self._summary()
        self._changed = False

    def has_changed(self) -> bool:
        """Reports whether this call or an earlier one has seen a change."""
        self._changed = self._changed or self._summary() != self._first
        return self._changed

    def _summary(self) -> list[int]:
        values = [x for s in self._stages for x in (*_variables(s.function), *getattr(s, "fn_kwargs", {}).values())]
        sizes = [len(x) for x in values if isinstance(x, (list, set, dict, collections.deque))]
        return sizes + [hash(x) for x in values if isinstance(x, (int, float, str))]


def _variables(function: Any) -> Iterator[object]:
    if isinstance(function, functools.partial):  # filter() passes the script's function as an argument.
        for x in (function.func, *function.args, *function.keywords.values()):
            yield from _variables(x) if callable(x) else [x]
    elif inspect.isfunction(function):
        yield from function.__defaults__ or ()
        yield from map(function.__globals__.get, function.__code__.co_names)
        for cell in function.__closure__ or ():
            with contextlib.suppress(ValueError):  # The cell is empty.
                yield cell.cell_contents
    else:
        yield from getattr(getattr(function, "__self__", function), "__dict__", {}).values()
