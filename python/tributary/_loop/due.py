"""The work that a job expects from this process next."""

import dataclasses
from typing import NamedTuple, SupportsFloat

from ..errors import Done


class Assignment(NamedTuple):
    """The answer to a pull without its tensors, as all processes of a group receive it. `Due` describes the fields."""

    step: int
    phase: int
    version: int
    ranks: list[int]
    gained: list[int]
    lr: list[float]
    needs: list[str]
    leads: bool


@dataclasses.dataclass
class Due:
    """The position of this process in its job. All parts of an optimizer share one instance.

    A unit is the gradient of one rank in one phase of one step. A process computes the units of its ranks in turn.
    """

    # The latest assignment.
    step: int = 0
    phase: int = 0  # Rules such as SAM have more than one phase per step.
    version: int = 0  # the number of updates that the parameters have seen
    ranks: list[int] = dataclasses.field(default_factory=list)  # all ranks of this process
    gained: list[int] = dataclasses.field(default_factory=list)  # the ranks whose previous step it did not compute
    lr: list[float] = dataclasses.field(default_factory=list)  # the learning rate of each group of the job
    needs: list[str] = dataclasses.field(default_factory=list)  # the kinds of derivatives that the rule will ask for
    leads: bool = False

    # The progress of the loop.
    pulls: int = 0  # the number of assignments so far
    left: list[int] = dataclasses.field(default_factory=list)  # the ranks that have yet to be pushed
    turn: int = 0  # increases whenever another unit is due
    begun: int | None = None  # the last turn that `Loop.begin` has prepared
    stop_at: int | None = None  # the step at which the script has called stop()
    end: Done | None = None  # the reason why nothing is due any more
    closed: bool = False  # whether this process has left the job
    unled: int | None = None  # the first step of an epoch, if this process did not end the previous one as leader
    turns_back: bool = False  # whether the loop is leaving that epoch only because of `owes_epoch_end`

    # The present unit.
    examples: float = 1  # its weight, as far as that is known before step()
    loss: SupportsFloat | None = None  # the loss that the script has passed to record()
    rehearses: bool = False  # whether step() drops it, so that only the loop's code after step() has an effect
    watches: bool = False  # whether this rehearsal only shows how the loop steps its schedulers
    postponed: tuple[int, int, list[int]] | None = None  # the real step, version and ranks left during a replay

    @property
    def replays(self) -> bool:
        """Whether the present unit is the rehearsal of a step that the job has made."""
        return self.postponed is not None

    @property
    def owes_epoch_end(self) -> bool:
        """Whether this process has to repeat the end of the previous epoch before it leads; see `EpochEnds`."""
        return self.unled == self.step and self.leads and self.left[:1] == [0] and not self.phase and not self.ended

    @property
    def rank(self) -> int:
        """The rank of the present unit."""
        return self.left[0]

    @property
    def ended(self) -> bool:
        """Whether the job has made all its steps, or was stopped."""
        return self.end is not None

    @property
    def steps_done(self) -> int:
        """The number of steps before the present one, or of all steps once the job has ended."""
        return self.version if self.ended else self.step

    def check_running(self) -> None:
        """Raises `Done` or `Stopped` if the job has ended."""
        if self.end is not None:
            raise type(self.end)(f"{self.end}; end the loop with it: if opt.ended: break")

    def assign(self, work: Assignment) -> None:
        """Takes a new assignment. The turn goes on if the assignment has exactly the ranks that were left."""
        if not self.pulls or (work.step, work.ranks) != (self.step, self.left):
            self.turn += 1
        self.pulls += 1
        self.step, self.phase, self.version, self.ranks, self.gained, self.lr, self.needs, self.leads = work
        self.left = list(work.ranks)

    def next_rank(self) -> None:
        """Ends the present unit after its push."""
        self.left.pop(0)
        self.examples = 1
        self.turn += 1

    def repeat(self) -> None:
        """Makes the present unit due again after a rehearsal, or the postponed one after a replay."""
        if not self.watches:
            self.end_replay()
        self.watches = False
        self.rehearses = self.replays
        self.loss = None
        self.examples = 1
        self.turn += 1

    def begin_replay(self) -> None:
        """Postpones the assignment, and makes the previous step of its first rank due as a rehearsal."""
        self.postponed = self.step, self.version, self.left
        self.step -= 1
        self.version = max(0, self.version - 1)
        self.left = self.left[:1]
        self.rehearses = True
        self.turn += 1

    def end_replay(self) -> None:
        """Returns to the postponed assignment, if there is one."""
        if self.postponed is not None:
            self.step, self.version, self.left = self.postponed
            self.postponed = None

    def assume_next_step(self) -> None:
        """Moves to the next step with the same ranks, before the job has assigned it."""
        self.step += 1
        self.left = list(self.ranks)
