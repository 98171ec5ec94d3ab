"""Reads one rank's examples of an iterable data set, from any position on.

A `datasets.IterableDataset` of version 5.0 or later continues from its `state_dict()`: it skips to its place within the
current file, and maps one batch of every rank again. That holds for files, tables and generators with `map`, `filter`,
`select_columns`, `with_format("torch")`, `skip`, `take`, `concatenate_datasets` and `interleave_datasets`. All other
streams are read again from the start of the epoch: other classes, positions that 0.8.0 has saved, and streams with
`shuffle`, `repeat`, `split_dataset_by_node`, or a function that is asynchronous, takes Arrow tables or has variables
that change.
"""

import contextlib
import copy
import itertools
from typing import Any, Iterator, NamedTuple, Sequence

import torch

from .._base.once import WarnOnce
from .._base.pipelines import FunctionState, at_epoch, why_not_resumable
from .._checks.checksums import checksum_of
from .._core.seeds import seed_all

KEEPS_STATE = "a function of its map() or filter() has variables that change"


class Place(NamedTuple):
    """Where a rank is in a stream. A row is the examples of one batch of every rank.

    A bookmark has the data set's state before a row, with that row's number, seed and checksum. So a process that loads
    the state can check it, by reading one row again. The first bookmark is that of the last row. The one that was last
    loaded follows it, because datasets 5.0 may miscount the first batch of a batched map() after it has loaded a state.
    """

    epoch: int = 0
    position: int = 0  # the rows that have been read in this epoch
    bookmarks: Sequence[dict] = ()
    obstacle: str = ""  # the reason why no bookmark can be used


class _Cursor(NamedTuple):
    """A data set that has been opened for one pass."""

    dataset: Any
    examples: Iterator
    position: int  # the row with which `examples` begins
    loaded: list[dict]  # the bookmark that has led there, if any


Rows = Iterator[tuple[list, Place]]  # a rank's examples of each row, with the place after that row


class Reader:
    """Reads whole rows, and keeps one rank's examples. Its caller seeds the global generators before each row."""

    def __init__(self, dataset: Any, size: int, rank: int, ranks: int, warn: WarnOnce, pads: bool = False) -> None:
        """If it `pads`, it fills an epoch's last row by repeating its examples. Otherwise it drops that row."""
        self._pads = pads
        self._dataset = dataset
        self.functions = FunctionState(dataset)
        self._own = slice(rank * size, (rank + 1) * size)
        self._width = size * ranks
        self._warn = warn
        self._obstacle = why_not_resumable(dataset)

    def open(self, place: Place) -> Rows:
        """Moves to a place, and returns the rest of its epoch."""
        seed = torch.initial_seed()
        cursor = self._resume(place) or self._start(place.epoch)
        for _ in range(cursor.position, place.position):
            self._next_row(cursor.examples)
        if place.position:  # The rows before the place must not use up the random numbers of the next one.
            seed_all(seed)
        return self._rows(cursor, place)

    def _rows(self, cursor: _Cursor, place: Place) -> Rows:
        for position in itertools.count(place.position):
            seed = torch.initial_seed()
            state = cursor.dataset.state_dict() if position and not self._obstacle else None
            row = self._next_row(cursor.examples)
            if len(row) < self._width:
                return
            if not self._obstacle and self.functions.has_changed():
                self._obstacle = KEEPS_STATE
            bookmarks = []
            if state is not None:
                bookmarks = [{"row": position, "state": state, "seed": seed, "checksum": _checksum(row)}]
            yield row[self._own], Place(place.epoch, position + 1, bookmarks + cursor.loaded, self._obstacle)

    def _next_row(self, examples: Iterator) -> list:
        row = list(itertools.islice(examples, self._width))
        return list(itertools.islice(itertools.cycle(row), self._width)) if self._pads else row

    def _resume(self, place: Place) -> _Cursor | None:
        """Returns a cursor at a place or before it, or None if the epoch must be read from its start."""
        if place.position <= 1:
            return None
        obstacle = self._obstacle or place.obstacle
        for bookmark in () if obstacle else place.bookmarks:
            with contextlib.suppress(Exception):  # The state may be that of another pipeline or version.
                dataset = at_epoch(self._dataset, place.epoch)
                dataset.load_state_dict(copy.deepcopy(bookmark["state"]))
                seed_all(bookmark["seed"])
                examples = iter(dataset)
                if _checksum(self._next_row(examples)) == bookmark["checksum"]:
                    return _Cursor(dataset, examples, bookmark["row"] + 1, [bookmark])
        self._warn.in_launch(
            "a stream is read again",
            "the job waits while train_dataset is read again up to example %d, because %s: "
            "docs/frameworks.md says which streams continue at once",
            place.position * self._width,
            obstacle or "its saved state leads to other examples",
        )
        return None

    def _start(self, epoch: int) -> _Cursor:
        dataset = at_epoch(self._dataset, epoch)
        return _Cursor(dataset, iter(dataset), 0, [])


def _checksum(row: list) -> list[int]:
    """Returns the checksums of a row's first, middle and last example."""
    return [checksum_of(row[i]) for i in (0, len(row) // 2, -1)]
