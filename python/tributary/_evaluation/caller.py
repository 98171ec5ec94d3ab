"""Decides which batches one caller of an evaluation computes. It is a state machine without a clock or a connection.

Callers agree on nothing. Each posts a note with its whole state, so the next note makes up for a lost one. Of n live
callers, the k-th computes every n-th batch that nobody has computed, and then helps slower callers. Callers with
different views compute some batches twice, or become overdue and finish alone.

A caller computes short batches in runs, between which it posts and listens.

A set of batches is an integer in which bit i stands for batch i.
"""

import dataclasses
import functools
import itertools
import json
import math
import operator
from typing import Callable, Iterable, Iterator, NamedTuple

PATIENCE = 1.0  # A caller counts as lost after these seconds and three of its batches without a note.
HEARTBEAT = 0.25  # the seconds between two notes of a caller that waits
RUN = 0.02  # the seconds of a run
LONGEST_RUN = 256  # batches; the board's outbox must have room for them
WINDOW = 1 << 10  # An operation on a set takes time in proportion to its length, so loops work on this many bits.


def batches_in(batches: int) -> Iterator[int]:
    """Yields the numbers in a set of batches, in ascending order."""
    start = 0
    while batches:
        empty = (batches & -batches).bit_length() - 1
        start += empty
        window = batches >> empty & (1 << WINDOW) - 1
        batches >>= empty + WINDOW
        while window:
            lowest = window & -window
            yield start + lowest.bit_length() - 1
            window ^= lowest
        start += WINDOW


def _set_of(numbers: Iterable[int]) -> int:
    numbers = list(numbers)
    least = min(numbers, default=0)
    return _union(1 << i - least for i in numbers) << least


def _lowest(batches: int, count: int) -> int:
    return _set_of(itertools.islice(batches_in(batches), count))


def _union(sets: Iterable[int]) -> int:
    return functools.reduce(operator.or_, sets, 0)


@functools.lru_cache(maxsize=64)
def _every(n: int, count: int) -> int:
    return int("1".rjust(n, "0") * math.ceil(count / n) or "0", 2)


class Note(NamedTuple):
    """The state of a caller."""

    computed: int  # the batches whose results it offers
    computing: int
    lacks: int  # the batches whose results it needs and does not have
    pace: float  # the seconds of a batch in its slowest recent run
    left: bool

    def encode(self) -> str:
        """Returns the note as it travels."""
        return json.dumps([*(f"{batches:x}" for batches in self[:3]), *self[3:]])

    @staticmethod
    def decode(text: str, everything: int) -> "Note" | None:
        """Returns another caller's note, or None if it is malformed."""
        try:
            *sets, pace, left = json.loads(text)
            computed, computing, lacks = (int(batches, 16) & everything for batches in sets)
            return Note(computed, computing, lacks, pace, bool(left)) if 0 <= pace < 1e6 else None
        except ValueError, TypeError, RecursionError:
            return None


@dataclasses.dataclass
class _Peer:
    note: Note
    heard: float
    agrees: bool | None = None  # whether its batch 0 had the same result; None until that has arrived
    asked: int = 0  # the batches whose results were requested from it


class Caller:
    """One call of an evaluation with `count` batches. It begins with batch 0, which every caller computes.

    Attributes:
        results: The encoded results from batch 1 on.
        lingers: Whether it stays until the other callers have fetched its results.
    """

    def __init__(self, name: str, count: int, now: float) -> None:
        self.name = name
        self.results: dict[int, bytes] = {}
        self.lingers = False
        self._count = count
        self._everything = (1 << count) - 1
        self._own = Note(0, 1, self._everything, 0.0, False)
        self._peers: dict[str, _Peer] = {}
        self._began = now  # the start of the present batch
        self._progress = now  # when a batch was last computed by any caller
        self._overdue = False
        self._posted: tuple[Note | None, float] = None, now

    # Inputs.

    def hear(self, name: str, text: str, now: float) -> None:
        """Takes the note of another caller."""
        note = Note.decode(text, self._everything)
        if note is None:
            return
        peer = self._peers.setdefault(name, _Peer(note, now))
        if peer.agrees and note.computed != peer.note.computed:
            self._progress = now
        peer.note = note
        peer.heard = now

    def receive(self, results: Iterable[tuple[str, int, bytes]], agrees: Callable[[bytes], bool]) -> None:
        """Takes results that `wanted` has named. `agrees` compares one of batch 0 with this caller's."""
        later = {}
        for name, batch, data in results:
            if batch == 0:
                self._peers[name].agrees = agrees(data)
            else:
                later[batch] = data
        self._keep(later)

    def computed(self, results: dict[int, bytes], now: float) -> None:
        """Takes the results of a run of this caller, which may have ended early."""
        own = self._own
        earlier = own.pace if own.computed > 1 else 0.0  # Batch 0 may have compiled the model.
        pace = max((now - self._began) / len(results), 0.8 * earlier)
        self._own = own._replace(computed=own.computed | _set_of(results), computing=0, pace=pace)
        self._progress = now
        self._keep(results)

    def _keep(self, results: dict[int, bytes]) -> None:
        new = self._own.lacks & _set_of(results)
        self._own = self._own._replace(lacks=self._own.lacks ^ new)
        self.results.update((batch, results[batch]) for batch in batches_in(new) if batch)

    def leave(self) -> None:
        """Ends the call, also before it has finished."""
        self._own = self._own._replace(computing=0, lacks=0, left=True)

    # Outputs.

    def note(self, now: float) -> str | None:
        """Returns the note to post, if one is due. Results that have only arrived do not make it due, but the last."""
        state = self._own._replace(lacks=bool(self._own.lacks))
        if state == self._posted[0] and now - self._posted[1] < HEARTBEAT:
            return None
        self._posted = state, now
        return self._own.encode()

    def wanted(self) -> list[tuple[str, int]]:
        """Returns the results to fetch, each of them once, by caller and batch."""
        wanted: list[tuple[str, int]] = []
        for name, peer in self._peers.items():
            batches = peer.note.computed & (self._own.lacks if peer.agrees else 1) & ~peer.asked
            peer.asked |= batches
            wanted += ((name, batch) for batch in batches_in(batches))
        return wanted

    def plan(self, now: float) -> int:
        """Returns the batches that this caller expects to compute next, or 0 if it waits. It begins with `run`."""
        live = self._live(now)
        patience = max(map(self._patience, (self._own, *live.values())))
        self._overdue |= now - self._progress > 2 * patience
        names = sorted([self.name, *live])
        shares = {name: _every(len(names), self._count) << k for k, name in enumerate(names)}
        free = self._open(live) & ~_union(note.computing for note in live.values())
        batches = free & shares[self.name] or self._steal(free, live, shares, names.index(self.name))
        if self._overdue and not batches:
            batches = self._own.lacks & shares[self.name] or self._own.lacks
        self._own = self._own._replace(computing=_lowest(batches, self._run_length()))
        self._began = now
        return batches

    def is_finished(self, now: float) -> bool:
        """Reports whether the caller has all results, and no other waits for those that it has computed."""
        if self._own.lacks:
            return False
        return not (self.lingers and any(note.lacks & self._own.computed & ~1 for note in self._live(now).values()))

    @property
    def run(self) -> Iterator[int]:
        """The first batches of the plan, which the next note announces."""
        return batches_in(self._own.computing)

    @property
    def was_helped(self) -> bool:
        """Whether the caller has left a batch to others."""
        return self._own.computed != self._everything

    @property
    def has_rivals(self) -> bool:
        """Whether another caller had another result for batch 0."""
        return any(peer.agrees is False for peer in self._peers.values())

    # The view of the other callers.

    def _patience(self, note: Note) -> float:
        return PATIENCE + 3 * max(note.pace, self._own.pace)

    def _live(self, now: float) -> dict[str, Note]:
        return {
            name: peer.note
            for name, peer in self._peers.items()
            if peer.agrees is not False and not peer.note.left and now - peer.heard <= self._patience(peer.note)
        }

    def _open(self, live: dict[str, Note]) -> int:
        """Returns the batches that a caller lacks, and that nobody offers. A lost caller offers nothing."""
        peers = [p for name, p in self._peers.items() if name in live or p.note.left and p.agrees is not False]
        offered = _union(p.note.computed for p in peers if p.agrees or not p.note.left) | self._own.computed
        return _union(note.lacks for note in (self._own, *(p.note for p in peers))) & ~offered

    def _steal(self, free: int, live: dict[str, Note], shares: dict[str, int], place: int) -> int:
        """Returns a run of the last batches, which this caller would finish well before their owners, or 0."""
        late = 0
        length = self._run_length()
        for name, note in live.items():
            in_time = math.floor(2 * length * self._own.pace / max(note.pace or self._own.pace, 1e-6))
            theirs = free & shares[name]
            late |= theirs ^ _lowest(theirs, in_time)
        if not late:
            return 0
        backwards = int(bin(late)[:1:-1], 2)
        last = list(itertools.islice(batches_in(backwards), len(shares) * length))
        start = place % math.ceil(len(last) / length) * length
        return _set_of(late.bit_length() - 1 - i for i in last[start : start + length])

    def _run_length(self) -> int:
        return max(1, min(LONGEST_RUN, math.floor(RUN / max(self._own.pace, 1e-6))))
