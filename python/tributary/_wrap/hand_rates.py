"""Tells the rates that a loop sets by hand from those that its schedulers set.

A rate that the loop sets beside a scheduler survives a restart if the loop computes it from the step or the epoch. A
warm-up scheduler that the loop discards after the first epoch does so if it ends at the base rate. Otherwise, and after
a rollback into that epoch, the loop gets a warning.
"""

from typing import Any, NamedTuple, Sequence

from .overrides import momentum_key, read, write
from .schedulers import last_rates


class Write(NamedTuple):
    """A rate or momentum that the loop has changed."""

    group: dict
    key: str
    before: float
    after: float

    def undo(self) -> None:
        write(self.group, self.key, self.before)

    def redo(self) -> None:
        write(self.group, self.key, self.after)


class HandRates:
    """Finds the values that the loop writes into its parameter groups between the start of a unit and step()."""

    def __init__(self) -> None:
        self._begun: list[tuple[dict, str, float]] | None = None

    def begin(self, groups: Sequence[dict]) -> None:
        """Notes the present values, unless the unit has begun already."""
        if self._begun is not None:
            return
        for group in groups:
            if type(group["lr"]) is float:
                group["lr"] *= 1.0  # This makes a new object, so that a write of the same number shows too.
        keys = ((g, key) for g in groups for key in ("lr", momentum_key(g)) if _has_number(g, key))
        self._begun = [(g, key, read(g, key)) for g, key in keys]

    def take(self, schedulers: Sequence[Any], expected: bool) -> list[Write]:
        """Ends the unit, and returns its writes without those of a scheduler.step() that came before step().

        A warm-up ends at the base rate, which a restarted process has anyway. A write that changes nothing therefore
        counts if it is `expected`, because the last step's rate was set by hand. Otherwise it may be a factor of 1.
        """
        begun = self._begun or []
        self._begun = None
        writes = [
            Write(g, key, before, read(g, key))
            for g, key, before in begun
            if read(g, key) != before or (expected and type(g[key]) is float and g[key] is not before)
        ]
        if not writes or not schedulers:
            return []
        scheduled = last_rates(schedulers)
        changed = [w for w in writes if w.key == "lr" and w.after != w.before]
        stepped = {id(w.group) for w in changed if w.after in scheduled.get(id(w.group), ())}
        return [w for w in writes if id(w.group) not in stepped]


def _has_number(group: dict, key: str) -> bool:
    """Reports whether `read` understands an option. Optimizers that run in the workers may have any value there."""
    try:
        read(group, key)
    except LookupError, RuntimeError, TypeError, ValueError:
        return False
    return True


def overrules(groups: Sequence[dict], schedulers: Sequence[Any]) -> bool:
    """Reports whether some group has another rate than its schedulers have given it."""
    scheduled = last_rates(schedulers)
    return any(read(g, "lr") not in scheduled[id(g)] for g in groups if id(g) in scheduled)
