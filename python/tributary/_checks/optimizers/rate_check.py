"""Warns of learning rates that depend on the process that computes them.

The warning gives both rates if a replay, or a process's second rank, computes another rate for the same step. It also
comes if no known scheduler explains why a restarted process's first rate moves by over ten times the last change plus 2
%, except at an epoch's first step, or if a constant rate falls to another value than the job's first.
"""

import math
from typing import Callable

from ..._base.guard import guarded
from ..._loop.member import Member
from ..._loop.notes import Notes

# The first rate of a process has jumped if it has moved by more than JUMP times the last change, plus SLACK of itself.
JUMP = 10
SLACK = 0.02
FIRST_STEPS = 2  # A further note has the rates that the loop has set in these steps of the job.


class RateCheck:
    """Keeps each rank's last rates in its notes, and compares the loop's rates with them.

    The note has a step, its rates, and their largest change from the step before. It stays as it is while the rates
    are constant, because unchanged notes are not sent again. Further instances check weight decay and momentum.

    Attributes:
        ignored: Returns the indexes of the groups whose rates are not the loop's.
    """

    def __init__(
        self, member: Member, notes: Notes, initial: list[float], key: str = "rates", noun: str = "learning rate"
    ) -> None:
        """`key` names the note, and `noun` names the values in a warning."""
        self.ignored: Callable[[], list[int]] = list
        self._key = key
        self._first_key = f"first {key}"
        self._noun = noun
        self._member = member
        self._due = member.due
        self._notes = notes
        self._initial = initial
        self._last: tuple[int, int, list[float]] = -1, -1, []  # the step, version and rates of the last unit
        self._confirmed = False  # whether a replay has computed the noted rates
        self._unset = False  # whether the loop had not set its rates yet in a replay
        self._doubt = ""

    def replayed(self, rates: list[float]) -> None:
        """Compares the rates of a replayed step with those that the step had."""
        note = self._notes.of_rank().get(self._key)
        if note is None or self._notes.extended_at(self._due.step + 1):  # A longer job may have another schedule.
            return
        self._confirmed = _differing(note[1], rates, self.ignored()) is None
        # A loop may set its rates after step(). Then only the next unit shows whether they are right.
        self._unset = not self._confirmed and rates == self._initial
        if not self._unset:
            self._compare(self._due.step, note[1], rates, "when it repeats that step")

    def note(self, rates: list[float], scheduled: bool, epoch_begins: bool) -> None:
        """Checks and notes the rates of a push. `scheduled` says that they come from a known scheduler."""
        due = self._due
        step, version, earlier = self._last
        self._last = due.step, due.version, rates
        if step == due.step and version == due.version and rates != earlier:
            self._compare(step, earlier, rates, "in its next iteration of that step")
        notes = self._notes.of_rank()
        if due.step < FIRST_STEPS and not scheduled:
            notes[self._first_key] = [*notes.get(self._first_key, ())[: due.step], rates]
        noted_at, before, change = notes.get(self._key) or (None, rates, None)
        if noted_at == due.step or (rates == before and change == 0):
            return
        moved = max([abs(a - b) for a, b in zip(before, rates)])
        if step < 0 and noted_at is not None and change is not None:
            explained = scheduled or self._confirmed or (epoch_begins and not self._unset)
            explained = explained or (change == 0 and self._begins_decay(before, rates))
            usual = JUMP * change * (due.step - noted_at) + SLACK * max(before)
            if moved > usual and not explained and not self._notes.extended_at(due.step):
                self._compare(due.step - 1, before, rates, "for the next step")
        notes[self._key] = due.step, rates, None if noted_at is None else moved

    @guarded
    def _begins_decay(self, before: list[float], rates: list[float]) -> bool:
        """Reports whether rates that were constant have fallen, and not to those of a count that has started over."""
        first = self._notes.of_rank().get(self._first_key, ())
        iteration = self._due.turn - 1  # A rehearsal may have come before this unit.
        has_fallen = all(now <= then for now, then in zip(rates, before))
        return has_fallen and iteration < len(first) and _differing(first[iteration], rates, self.ignored()) is not None

    def last_pushed(self) -> dict[int, list[float]]:
        """Returns the rates of the due rank's last push by their step, if the notes have them."""
        note = self._notes.of_rank().get(self._key)
        return {} if note is None else {max(note[0], self._due.step - (not self._due.replays)): note[1]}

    def take_doubt(self) -> str:
        """Returns the last difference that was found since the last call, or ""."""
        doubt = self._doubt
        self._doubt = ""
        return doubt

    @guarded
    def _compare(self, step: int, had: list[float], rates: list[float], when: str) -> None:
        if pair := _differing(had, rates, self.ignored()):
            self._doubt = f"step {step} had the {self._noun} {pair[0]:.6g}, and this process computes {pair[1]:.6g}"
            self._member.warn(
                "job %r: %s %s: unless that is "
                "intended, set the %s from opt.version before step(), or pass its scheduler as store=; "
                "tributary run --drill STEP tests the script",
                self._member.job,
                self._doubt,
                when,
                self._noun.removeprefix("learning "),
            )


def _differing(these: list[float], those: list[float], ignored: list[int]) -> tuple[float, float] | None:
    """Returns the rates of the group in which two lists differ most, or None if they differ only by rounding."""
    compared = [pair for i, pair in enumerate(zip(these, those)) if i not in ignored]
    pairs = [(a, b) for a, b in compared if not math.isclose(a, b, rel_tol=1e-6, abs_tol=1e-15)]
    return max(pairs, key=lambda pair: abs(pair[0] - pair[1]), default=None)
