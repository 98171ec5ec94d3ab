"""Drives a `Caller` with a clock, a board and the script's function."""

import time
import uuid
from typing import Callable

from .._base.watchdog import say_waiting
from .board import Board
from .caller import RUN, Caller
from .results import encode
from .undivided import Undivided
from .work import Work

BROADCAST = 1 << 20  # If all results have fewer bytes, they go to every process, and so outlive their caller.
LIMIT = 2 << 30  # the bytes of all results, which a caller holds in the host's memory
PROGRESS_EVERY = 30  # seconds


class Sharing:
    """One call of an evaluation, among all calls with its topic."""

    def __init__(self, board: Board, topic: str, work: Work) -> None:
        self.caller = Caller(uuid.uuid4().hex[:16], work.count, time.monotonic())
        self._board = board
        self._topic = topic
        self._work = work
        self._unposted: dict[int, bytes] = {}  # the latest results, which leave with the next note

    def run(self, show_progress: Callable[[int, int], None]) -> dict[int, bytes]:
        """Returns the encoded results by batch."""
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
        self._computed({0: self._sketch.data})
        return data

    def _advance(self) -> bool:
        """Computes a run of batches or waits a moment, and reports whether the call goes on."""
        self._listen(wait=False)
        plan = self.caller.plan(time.monotonic())
        if self.caller.is_finished(time.monotonic()):
            return False
        self._post()
        if plan:
            self._compute_run(plan)
        else:
            say_waiting()
            self._listen(wait=True)
        return True

    def _compute_run(self, plan: int) -> None:
        """Ends the run early if its batches are slower or larger than the earlier ones."""
        results: dict[int, bytes] = {}
        end, room = time.monotonic() + 2 * RUN, BROADCAST
        for batch in self.caller.run:
            results[batch] = encode(self._work.compute(batch, plan))
            room -= len(results[batch])
            if room < 0 or time.monotonic() > end:
                break
        self._computed(results)

    def _computed(self, results: dict[int, bytes]) -> None:
        self.caller.computed(results, time.monotonic())
        self._unposted = results

    def _post(self) -> None:
        if note := self.caller.note(time.monotonic()):
            results, self._unposted = self._unposted, {}
            self._board.post(self._topic, self.caller.name, note, results, 0 in results or not self.caller.lingers)

    def _listen(self, wait: bool) -> None:
        wanted: list[tuple[str, int]] = []
        while True:
            notes, results = self._board.read(wanted, wait and not wanted)
            for name, text in notes.items():
                self.caller.hear(name, text, time.monotonic())
            self.caller.receive(results, self._sketch.agrees)
            if not (wanted := self.caller.wanted()):
                return
