"""Deals the batches of an iterable data set to the ranks, in an order that no option or failure changes."""

import itertools
import pickle
import re
import sys
from typing import Callable, Iterable, Iterator, NamedTuple

import torch

from .._base.generators import global_states
from .._base.once import WarnOnce
from .._base.pipelines import is_pipeline
from ._stream_reader import KEEPS_STATE, Place, Reader, Rows


class StreamStart(NamedTuple):
    """How a new job reads a stream."""

    rows: int = 0  # the batches of each rank that the steps before the job have read
    pads: bool = False  # whether an epoch's last examples count if they do not fill a batch of every rank


class Stream:
    """One rank's batches of an iterable data set: every `ranks`-th.

    With `num_workers` in the `options` of a DataLoader, one loader process reads ahead, as long as that changes no
    example. The collator always runs in this process, where it has the step's random numbers.
    """

    def __init__(
        self,
        dataset: Iterable,
        size: int,
        collate: Callable,
        rank: int,
        ranks: int,
        options: dict | None = None,
        warn: WarnOnce | None = None,
        start: StreamStart = StreamStart(),
    ) -> None:
        self._warn = warn or WarnOnce()
        self._reader = Reader(dataset, size, rank, ranks, self._warn, start.pads)
        self._skips = start.rows
        self._collate = collate
        self._place = Place()
        self._workers = (options or {}).get("num_workers", 0)
        self._prefetch = (options or {}).get("prefetch_factor") or 2
        if self._workers and not is_pipeline(dataset):
            self._stop_reading_ahead(f"{type(dataset).__name__} may yield other examples in a loader process")
        if self._workers > 1:
            self._warn.in_launch(
                "a stream has one loader process",
                "dataloader_num_workers is %d, but each rank reads a streamed train_dataset in one loader process, "
                "because several would change its order: set it to 1, or use a data set with a length",
                self._workers,
            )

    def __iter__(self) -> Iterator:
        self._skip()
        for examples, place in self._rows():
            self._place = place
            yield self._collate(examples)
        self._place = Place(self._place.epoch + 1)

    def _skip(self) -> None:
        while self._skips:
            before = self._skips
            for _, self._place in itertools.islice(self._reader.open(self._place), self._skips):
                self._skips -= 1
            if self._skips == before:  # The stream is empty.
                return
            if self._skips:
                self._place = Place(self._place.epoch + 1)

    def state_dict(self) -> dict:
        """Returns the place, which travels with the rank."""
        return self._place._asdict()

    def load_state_dict(self, state: dict) -> None:
        """Continues at a place."""
        self._skips = 0
        obstacle = state.get("obstacle", "an earlier release has saved its position")
        self._place = Place(state["epoch"], state["position"], state.get("bookmarks", ()), obstacle)

    def _rows(self) -> Rows:
        if self._workers:
            try:
                yield from self._rows_of_loader()
            except Exception as e:  # If the data set itself has failed, it raises its error again below.
                causes = re.findall(r"^[\w.]+: .*", str(e), re.MULTILINE)  # in the loader's traceback, before any notes
                self._stop_reading_ahead(f"its loader process has failed ({causes[-1] if causes else e})")
        if not self._workers:
            yield from self._reader.open(self._place)

    def _rows_of_loader(self) -> Rows:
        loader = torch.utils.data.DataLoader(
            _ReadAhead(self._reader, self._place),
            batch_size=None,
            collate_fn=pickle.dumps,  # The loader's queue would hang on an example that it cannot pickle.
            num_workers=1,
            # Only a fork has the script's lambdas, and the present values of their variables.
            multiprocessing_context="fork" if sys.platform == "linux" else None,
            prefetch_factor=self._prefetch * self._workers,
            generator=torch.Generator(),  # Otherwise the loader would draw one of the collator's random numbers.
        )
        for message in loader:
            row = KEEPS_STATE if self._reader.functions.has_changed() else pickle.loads(message)
            if isinstance(row, str):
                self._stop_reading_ahead(row)
                return
            yield row

    def _stop_reading_ahead(self, reason: str) -> None:
        self._workers = 0
        self._warn.in_launch(
            "a stream has no loader process",
            "dataloader_num_workers has no effect on the streamed train_dataset, because %s: "
            "set it to 0, or use a data set with a length",
            reason,
        )


class _ReadAhead(torch.utils.data.IterableDataset):
    """Yields rows in a loader process. In place of a row that the training process must read, it yields the reason."""

    def __init__(self, reader: Reader, place: Place) -> None:
        self._reader = reader
        self._place = place

    def __iter__(self) -> Iterator:
        # A pipeline that finds itself in a loader process shuffles with other seeds.
        torch.utils.data._utils.worker._worker_info = None
        if torch.utils.data.get_worker_info() is not None:
            yield f"torch {torch.__version__} would change its order"
            return
        rows = self._reader.open(self._place)
        before = global_states([torch.default_generator])
        for row in itertools.chain(rows, [None]):  # The examples after the last whole row may draw numbers too.
            if before.have_changed():
                yield "it draws random numbers, which follow the step"
            elif self._reader.functions.has_changed():
                yield KEEPS_STATE
            elif row is not None:
                yield row
