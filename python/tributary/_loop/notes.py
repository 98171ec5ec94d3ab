"""Stores the state of loaders and schedulers with each rank, so that any process can continue the rank."""

from typing import Callable, Iterable

from .._core.ranks import Common, load
from .member import Member


class Notes:
    """Small JSON values that travel with every push of a rank, and are part of the job's checkpoints.

    A rank has no notes at step 0, or if an earlier release has made its steps.
    """

    def __init__(self, member: Member, untrained: dict[str, str]) -> None:
        """`untrained` has the digests of the tensors that the job lacks, by the words that a warning uses."""
        self._member = member
        self._due = member.due
        self.untrained = untrained
        self.common = Common(dict(untrained))
        self.program: dict[str, str] = {}  # describes the data and the frozen weights for the rank's next process
        self._earlier: dict[int, dict[str, str]] = {}  # by rank, that of its previous process
        self.place: Callable[[int], object] | None = None  # returns a rank's place in a stream of data
        self._of: dict[int, dict] = {}
        self._unread: set[int] = set()
        # For each rank, this has the step at which the job was extended, and the orders before it.
        self._extended: dict[int, tuple[int, dict]] = {}

    def expire(self, ranks: Iterable[int]) -> None:
        """Marks ranks whose previous step this process has not computed."""
        self._unread.update(ranks)

    def of_rank(self) -> dict:
        """Returns the notes of the rank that is due, which the caller may change.

        All processes of a group must call it together.
        """
        rank = self._due.rank
        step = self._due.step
        if rank in self._unread or rank not in self._of:
            self._unread.discard(rank)
            self._extended.pop(rank, None)
            stored = self._member.ask(lambda session: notes_in(session.state(rank, step))) if step else {}
            notes = self._of[rank] = self._of.get(rank, {}) if stored is None else stored
            self._earlier[rank] = notes.pop("program", {})
            if notes.get("steps", self._member.steps) != self._member.steps:
                self._earlier[rank] = {}
                self._extended[rank] = step, notes.pop("orders", {})
            size = self._member.site.size
            if notes.get("processes", size) != size:
                self._member.refuse(
                    "group-size",
                    f"job {self._member.job!r}: a group of {size} processes would continue rank {rank} from one of "
                    f"{notes['processes']}, and a rank's batch depends on the group's size: use groups of one size",
                )
            notes.update(steps=self._member.steps, processes=size)
        return self._of[rank]

    def earlier_program(self) -> dict[str, str]:
        """Returns `program` of the process from which this one has the due rank, unless the job has got more steps."""
        self.of_rank()
        return self._earlier[self._due.rank]

    def extended_at(self, step: int) -> bool:
        """Reports whether the job had finished at a step, and was then given more steps."""
        return any(at == step for at, _ in self._extended.values())

    def order(self, data: str) -> dict:
        """Returns the due rank's order of the data that `data` describes.

        It has `origin`, the step at which the first pass
        began, and `every`, the batches of a step. While `open` is set, `every` is still being counted.
        """
        orders = self.of_rank().setdefault("orders", {})
        step = self._due.step
        if data not in orders:
            extended_at, before = self._extended.get(self._due.rank, (0, {}))
            new = {"origin": step, "every": 1, "open": True} if step == extended_at else {"origin": 0, "every": 1}
            orders[data] = before.get(data, new)
        if orders[data]["origin"] != step:
            orders[data].pop("open", None)
        return orders[data]

    def pack(self) -> bytes | None:
        """Returns the state that the due rank's push carries."""
        rank = self._due.rank
        notes = self._of.get(rank)
        if notes and self.program:
            notes = {**notes, "program": self.program}
        return self.common.pack(rank, self._due.step, self.place(rank) if self.place else None, notes)


def notes_in(data: bytes | None) -> dict | None:
    """Returns the notes in a rank's state, if it has any."""
    state = load(data) if data else None
    return state.get("notes") if isinstance(state, dict) and "tributary.common" in state else None
