"""Refuses to continue a job with files, or code of a data set, that give other batches than the earlier steps had.

A rank's notes have a digest of one of its last batches, which the next process reads again. That says something only if
the batches repeat. So the check is off for a data set that has a generator or that changes in the loop, and for loops
with several loaders. A restart is not checked, because an edit during a run must not end it.
"""

import itertools
import os
import random
from typing import Any, Callable, Iterator

import numpy as np
import torch

from ..._base.guard import guarded
from ..._loop.member import Member
from ..._loop.notes import Notes
from .check import UnguardedCheck
from .examples import digest_of_batch
from .same_program import RESTART_ADVICE

EVERY = 64  # steps between two digests
READS = 4  # A batch is known to repeat if this many reads agree.

_GENERATORS = (random.Random, np.random.Generator, np.random.RandomState, torch.Generator)


class LastBatch(UnguardedCheck):
    """Notes and compares the batches of the first loader of a loop."""

    def __init__(self, member: Member, notes: Notes) -> None:
        self._member = member
        self._notes = notes
        self._dataset: Any = None
        self._settings: list | None = None  # of the data set before the loop; None if it is not checked
        self._compares = "TRIBUTARY_RUN_RESTARTED" not in os.environ

    def loader_made(self, dataset: Any, batch_size: int, seed: int, sampler: str | None) -> None:
        """A sampler may have state, so its earlier batches cannot be read again."""
        is_checked = self._dataset is None and sampler is None and self._member.site.size == 1
        self._settings = _settings_of(dataset) if is_checked else None
        self._dataset = dataset

    def first_batch_due(self, source: str, read: Callable[[int], Iterator]) -> None:
        compares, self._compares = self._compares, False
        if not compares or not self._is_unchanged() or not self._notes.earlier_program():
            return
        noted_source, step, digest = self._notes.of_rank().get("batch", ("", 0, ""))
        if noted_source != source:
            return
        digests = map(guarded(digest_of_batch, otherwise=digest), itertools.islice(read(step), READS))
        first = next(digests)
        if first != digest and all(other == first for other in digests) and self._is_unchanged():
            self._member.refuse(
                "other-data",
                f"job {self._member.job!r} has made its step {step} with another batch than this script reads for it: "
                f"{RESTART_ADVICE}",
            )

    def first_batch(self, source: str, batch: object) -> None:
        notes, step = self._notes.of_rank(), self._member.due.step
        if self._settings is not None and (step % EVERY == 0 or "batch" not in notes or not self._member.pushed):
            if self._is_unchanged():
                notes["batch"] = source, step, guarded(digest_of_batch, otherwise="")(batch)
        if self._settings is None:
            notes.pop("batch", None)

    def _is_unchanged(self) -> bool:
        if self._settings is not None and _settings_of(self._dataset) != self._settings:
            self._settings = None
        return self._settings is not None


@guarded
def _settings_of(dataset: Any) -> list | None:
    """Returns the numbers and texts in a data set and its parts, or None if it has a random generator."""
    found = list(_leaves(dataset, 5))
    return None if any(isinstance(x, _GENERATORS) for x in found) else list(map(repr, found))


def _leaves(x: Any, depth: int) -> Iterator[Any]:
    if x is None or isinstance(x, (bool, int, float, str, *_GENERATORS)):
        yield x
    elif depth and type(x) in (list, tuple, dict):
        if len(x) <= 32:  # Longer ones hold the examples.
            for item in list(x.values() if type(x) is dict else x):
                yield from _leaves(item, depth - 1)
    elif depth and not isinstance(x, (type, type(os))):
        for item in list(getattr(x, "__dict__", {}).values()):
            yield from _leaves(item, depth - 1)
