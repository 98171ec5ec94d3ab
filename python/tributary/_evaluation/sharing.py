"""Drives a `Caller` with a clock, a board and the script's function."""

import time
import uuid
from typing import Callable

from .._base.watchdog import say_waiting
from .board import Board
from .caller import Caller, batches_in
from .results import encode
from .undivided import Undivided
from .work import Work

BROADCAST = 1 << 20  # If all results have fewer bytes, they go to every process, and so outlive their caller.
LIMIT = 2 << 30  # the bytes of all results, which a caller holds in the host's memory
PROGRESS_EVERY = 30  # seconds


class Sharing:
    """One call of an evaluation, among all calls with its topic."""

    def __init__(self, board: Board, topic: str, work: Work, needs: bool) -> None:
        self.caller = Caller(uuid.uuid4().hex[:16], work.count, needs, time.monotonic())
        self._board = board
        self._topic = topic
        self._work = work
        self._unposted = 0, b""  # the latest batch and its result, which leave with the next note

    def run(self, show_progress: Callable[[int, int], None]) -> dict[int, bytes]:
        """Returns the encoded results by batch. A caller that only helps gets only that of batch 0."""
        try:
            self._post()
            first = self._compute_first()
            shown = time.monotonic()
            while self._advance():
                if time.monotonic() - shown > PROGRESS_EVERY:
                    shown = time.monotonic()
                    show_progress(len(self.caller.results) + 1, self._work.count)
            return {0: first, **self.caller.results}
        finally:
            self.caller.leave()
            self._post()

    def _compute_first(self) -> bytes:
        result = self._work.compute(0, 1)
        data = encode(result)
        size = len(data) * self._work.count
        if size > LIMIT:
            raise Undivided(
                f"its results take {size / 2**30:.1f} GiB, and the limit is {LIMIT >> 30} GiB: "
                "reduce each batch's result, as a Trainer's preprocess_logits_for_metrics does"
            )
        self.caller.lingers = size > BROADCAST
        self._sketch = self._work.sketch(result)
        self._computed(0, self._sketch.data)
        return data

    def _advance(self) -> bool:
        """Computes a batch or waits a moment, and reports whether the call goes on."""
        self._listen(wait=False)
        plan = self.caller.plan(time.monotonic())
        if self.caller.is_finished(time.monotonic()):
            return False
        self._post()
        if plan:
            batch = next(batches_in(plan))
            self._computed(batch, encode(self._work.compute(batch, plan)))
        else:
            say_waiting()
            self._listen(wait=True)
        return True

    def _computed(self, batch: int, data: bytes) -> None:
        self.caller.computed(batch, data, time.monotonic())
        self._unposted = batch, data

    def _post(self) -> None:
        if note := self.caller.note(time.monotonic()):
            batch, data = self._unposted
            self._unposted = 0, b""
            self._board.post(self._topic, self.caller.name, note, batch, data, not (batch and self.caller.lingers))

    def _listen(self, wait: bool) -> None:
        wanted: list[tuple[str, int]] = []
        while True:
            notes, results = self._board.read(wanted, wait and not wanted)
            for name, text in notes.items():
                self.caller.hear(name, text, time.monotonic())
            for name, batch, data in results:
                self.caller.receive(name, batch, data, self._sketch.agrees)
            if not (wanted := self.caller.wanted()):
                return
