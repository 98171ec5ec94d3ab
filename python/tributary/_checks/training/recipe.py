"""Says what a new job trains, so that a user can compare it with the recipe that the script had under DDP.

The leader prints the line after the first step, also under Trainer, Lightning and DiLoCo without fragments. The batches
are those that the loop took for one rank. The line leaves out what the job cannot know: the examples and epochs of a
stream, the examples if batches differ in size, and all three if the loop has its own batches. With several rates it
gives the lowest and the highest.
"""

import contextlib
import sys
import weakref
from typing import Callable, Sequence, Sized

from ..._base.progress_bars import end_line_of_bar
from ..._loop.description import JobDescription
from ..._loop.member import Member
from ..._loop.rates import Rates
from .check import Check, Data


def size_of(batches: Sequence[object]) -> int | None:
    """Returns the size of an epoch's first batches, or None if it varies. The epoch's last batch may be smaller."""
    first = batches[: min(100, len(batches) - 1) or 1]
    sizes = {len(batch) if isinstance(batch, Sized) else None for batch in first}
    return sizes.pop() if len(sizes) == 1 else None


class Recipe(Check):
    """Prints one line after the job's first step, in the process that has computed rank 0 of that step."""

    def __init__(self, member: Member, description: JobDescription, rates: Rates) -> None:
        self._member = member
        self._due = member.due
        self._rates = rates
        self._rate_of = description.rate_of
        self._has_rate = bool(description.options.get("lr"))
        self._data: Data | None = None
        self._loaders: weakref.WeakSet[object] = weakref.WeakSet()  # those that have given an account
        self.kept: Callable[[], str] = str  # says which of the loop's numbers the job keeps
        self._line = ""  # from the first push until it is printed
        self._is_said = member.session is None

    @property
    def is_due(self) -> bool:
        """Whether the unit that is due is the one that the line describes."""
        due = self._due
        return not self._is_said and (due.step, due.phase, due.left[:1]) == (0, 0, [0]) and not due.rehearses

    def note_data(self, data: Data, loader: object | None = None) -> None:
        """Takes a loader's account of the first step. A later one replaces it."""
        self._data = data
        if loader is not None:
            self._loaders.add(loader)

    def data_planned(self, describe: Callable[[], Data]) -> None:
        if self.is_due:
            self.note_data(describe())

    def sending(self) -> None:
        """Describes the job if its first unit is about to leave."""
        if not self.is_due:
            return
        member = self._member
        rates = self._rates.of_step(self._rate_of)
        known = rates if self._has_rate or any(rates) else []  # A warm-up may begin at 0, and some rules have no rate.
        data = self._data if len(self._loaders) < 2 else None  # Of several loaders, none knows the whole step.
        self._line = describe(member.ranks, member.site.size, member.steps, data, known, member.kind.checks_changes)
        if kept := self.kept():
            self._line += f"; {kept}"

    def pulled(self) -> None:
        """Prints the line once the first step has been made. It is no warning, so it bypasses `logging`."""
        if self._line and self._due.steps_done:
            end_line_of_bar()
            with contextlib.suppress(OSError, ValueError, AttributeError):  # Standard error may be closed or missing.
                sys.stderr.write(f"job {self._member.job!r}: {self._line}\n")
            self._line = ""
            self._is_said = True


def describe(
    ranks: int, processes: int, steps: int, data: Data | None, rates: Sequence[float], has_steps: bool = True
) -> str:
    """Returns the line without the job's name. Without `has_steps`, the job makes DiLoCo's rounds."""
    unit = "step" if has_steps else "round"
    parts = [f"a {unit} has {_contents(ranks, processes, data)}"]
    if data is not None and data.epoch_steps:
        epochs = steps / data.epoch_steps
        count = f"{epochs:.0f}" if epochs >= 1000 else f"{epochs:.4g}"
        parts.append(f"{_count(steps, unit)} {'is' if steps == 1 else 'are'} {count} epoch{'s' * (count != '1')}")
    else:
        parts.append(f"the job has {_count(steps, unit)}")
    what = "rate" if has_steps else "outer rate"
    distinct = [f"{rate:.6g}" for rate in sorted(set(rates))]
    if len(distinct) == 1:
        parts.append(f"the first {what} is {distinct[0]}")
    elif distinct:
        parts.append(f"the first {what}s are {distinct[0]} {'and' if len(distinct) == 2 else 'to'} {distinct[-1]}")
    return "; ".join(parts)


def _contents(ranks: int, processes: int, data: Data | None) -> str:
    workers = _count(ranks, "rank") + (f" of {processes} processes" if processes > 1 else "")
    if data is None:
        return workers
    each = _count(data.batches, "batch", "batches")
    batches = ranks * processes * data.batches
    if data.size is None:
        return f"{_count(batches, 'batch', 'batches')} ({workers}, {each} each)"
    return f"{_count(batches * data.size, 'example')} ({workers}, {each} of {data.size})"


def _count(n: int, one: str, many: str = "") -> str:
    return f"{n} {one if n == 1 else many or one + 's'}"
