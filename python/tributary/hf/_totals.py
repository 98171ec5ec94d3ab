"""Adds up the loss, the tokens and the operations of all ranks, as DDP's Trainer does over its processes.

A step weights each rank's loss by its share of that step's tokens, which running totals cannot express. So a rank's
notes have a row for each of its last steps, and the leader reads them before they are dropped.
"""

from typing import Any, NamedTuple

from .._frameworks.job_state import Pushed

WINDOW = 16  # the number of rows in a rank's notes
KEY = "totals"


class Row(NamedTuple):
    """A rank's loss and weight in the step that ends at `step`, and its tokens and operations so far."""

    step: int
    loss: float
    weight: float
    tokens: int
    flos: float


def note_step(notes: dict, row: Row) -> None:
    """Adds a row with the tokens and operations of one step to a rank's notes. It replaces an earlier attempt."""
    rows = [Row(*before) for before in notes.get(KEY, ()) if before[0] < row.step]
    if rows:
        row = row._replace(tokens=rows[-1].tokens + row.tokens, flos=rows[-1].flos + row.flos)
    notes[KEY] = [*rows[1 - WINDOW :], row]


class Totals:
    """The sums of the steps' losses, and the latest counts of each rank.

    Attributes:
        step: The last step in the sums.
    """

    def __init__(self, step: int, tokens: int, flos: float) -> None:
        """The sums begin after `step`, and the ranks' counts are added to `tokens` and `flos`."""
        self.load([step, 0, 0.0, 0.0, tokens, flos])

    def save(self) -> list:
        """Returns the state as JSON."""
        return [self.step, self._steps, float(self._sum), float(self._unlogged), self._tokens, self._flos, self._gap]

    def load(self, saved: list) -> None:
        """Continues from a result of `save`."""
        self.step, self._steps, self._sum, self._unlogged, self._tokens, self._flos = saved[:6]
        self._gap = sum(saved[6:])  # by how much rank 0's own sum since the last log exceeds that of all ranks
        self._own: dict[int, Any] = {}
        self._latest: dict[int, Row] = {}

    @property
    def mean_loss(self) -> float | None:
        """The mean over all steps, if there were any. As under DDP, those after the last log cover only rank 0."""
        return (float(self._sum) + self._gap) / self._steps if self._steps else None

    def take_unlogged(self) -> float:
        """Returns the sum since the last log, and begins a new one."""
        unlogged = float(self._unlogged)
        self._unlogged = self._gap = 0.0
        return unlogged

    def go_back(self, step: int) -> None:
        """Continues after an earlier step."""
        self.step = step
        self.take_unlogged()

    def note_own(self, step: int, loss: Any) -> None:
        """Takes the loss of this process's ranks, which stands in where no rows can be read."""
        self._own[step] = loss

    def add_until(self, step: int, pushed: Pushed = Pushed([], None)) -> None:
        """Adds the steps up to `step` to the sums."""
        rows = [(rank, Row(*row)) for rank, notes in enumerate(pushed.notes) for row in notes.get(KEY, ())]
        self._latest.update(rows)
        for at in range(self.step + 1, step + 1):
            of_step = [row for _, row in rows if row.step == at]
            if of_step:
                total = max(1.0, sum(row.weight for row in of_step))
                loss = sum(row.loss * row.weight for row in of_step) / total
                self._gap += of_step[0].loss * of_step[0].weight * len(of_step) / total - loss
            else:
                loss = self._own[at] if at in self._own else self.mean_loss or 0.0
            self._sum = self._sum + loss
            self._unlogged = self._unlogged + loss
            self._steps += 1
        self.step = step
        self._own.clear()

    def show_counts(self, trainer: Any) -> None:
        """Replaces a trainer's own counts of tokens and operations, if the ranks' rows have been read."""
        if self._latest:
            trainer.state.num_input_tokens_seen = self._tokens + sum(row.tokens for row in self._latest.values())
            trainer.state.total_flos = self._flos + sum(row.flos for row in self._latest.values())
            trainer.current_flos = 0
