"""Refuses, even without a failure, a stream whose state_dict() cannot tell some of its batches apart.

A state that only names the present file is an example. A restart within that file skips or repeats batches.
"""

import dataclasses
import zlib
from typing import Any

import torch

from ..._base.generators import States, global_states
from ..._base.guard import guarded
from ..._base.pipelines import has_shuffle_buffer, is_pipeline
from ..._loop.description import JobDescription
from ..._loop.member import Member
from ..._core.ranks import dump
from ..._core.seeds import generators
from ..checksums import checksum_of
from .check import Check
from .repeats import STREAM

ENOUGH = 100  # units in a row with a new state, after which a stream is taken to count its batches


@dataclasses.dataclass
class _Stream:
    """What is known about the stream of one rank."""

    state: int | None = None  # the checksum of the state in the last push
    batch: int | None = None  # that of the first batch after the state was reached
    step: int = 0  # the step of that batch
    other_step: int | None = None  # a step that has got another batch from the same state


class CoarseState(Check):
    """Looks for one state that is followed by different batches, and later by another state.

    The global generators are seeded for each unit, so a stream that draws from them needs no finer state. A state that
    never moves belongs to a stream that finds its place in another way.
    """

    def __init__(self, member: Member, description: JobDescription) -> None:
        self._member = member
        self._due = member.due
        self._left = ENOUGH if description.recomputes else 0
        self._streams: dict[int, _Stream] = {}
        self._generators: list[Any] = []
        self._fetching: _Stream | None = None  # the stream whose next batch is compared
        self._draws: States | None = None  # the generators' states before that batch

    def placed(self, devices: set[torch.device]) -> None:
        self._generators = [g for g in generators(devices) if hasattr(g, "get_state")]

    def opened(self, source: object) -> None:
        """Takes note that the due rank has got a new stream."""
        self._streams[self._due.rank] = _Stream()
        if self._left and _omits_shuffle_buffer(source):
            self._refuse("lacks the examples in its shuffle buffer")

    @guarded
    def fetching(self) -> None:
        """Takes note that the due rank's stream is about to yield the first batch of a unit."""
        stream = self._streams[self._due.rank]
        if self._left and stream.state is not None and stream.other_step is None:
            self._fetching = stream
            self._draws = None if stream.batch is None else global_states(self._generators)

    def batch(self, batch: object, source: str) -> None:
        stream = self._fetching
        if stream is None or not source.startswith(STREAM):
            return
        self._fetching = None
        if stream.batch is None:
            stream.batch = checksum_of(batch)
            stream.step = self._due.step
            return
        self._left = ENOUGH
        if self._draws is not None and not self._draws.have_changed() and checksum_of(batch) != stream.batch:
            stream.other_step = self._due.step

    @guarded
    def saved(self, rank: int, state: object) -> None:
        """Takes note of the state_dict() that a rank's push carries."""
        if not self._left:
            return
        stream = self._streams[rank]
        checksum = zlib.crc32(dump(state))
        if checksum == stream.state:
            return
        self._streams[rank] = _Stream(checksum)
        self._left -= 1
        if stream.other_step is not None:
            self._left = 0
            steps = f"{stream.step} and {stream.other_step}"
            self._refuse(f"was the same before steps {steps}, which got different batches")

    def _refuse(self, finding: str) -> None:
        self._member.refuse(
            "stream-state",
            f"job {self._member.job!r}: the stream's state_dict() {finding}, so a restart or a stop could skip or "
            "repeat data: add the number of batches read to the state, and skip that many after load_state_dict()",
        )


@guarded
def _omits_shuffle_buffer(source: Any) -> bool:
    """Reports whether a source is a shuffled stream of the package datasets, or torchdata's loader of one."""
    dataset = source.dataset if type(source).__module__.startswith("torchdata.") else source
    return is_pipeline(dataset) and has_shuffle_buffer(dataset)
