"""What loaders and schedulers store with each rank, so that any process can continue the rank."""

from typing import Any, Iterable, Optional

from ..ranks import load


class Notes:
    """Small JSON values that travel with every push of a rank, and are part of the job's checkpoints.

    A rank has no notes at step 0, or if an earlier release has made its steps.
    """

    def __init__(self) -> None:
        self._of: dict[int, dict] = {}
        self._unread: set[int] = set()
        # by rank: the step at which the job was extended, and the orders before it
        self._extended: dict[int, tuple[int, dict]] = {}

    def expire(self, ranks: Iterable[int]) -> None:
        """Marks ranks whose previous step this process has not computed."""
        self._unread.update(ranks)

    def due(self, optimizer: Any) -> dict:
        """Returns the notes of the rank that is due, which the caller may change. All processes of a group must call it together."""
        rank = optimizer._left[0]
        step = optimizer._due.step
        if rank in self._unread or rank not in self._of:
            self._unread.discard(rank)
            self._extended.pop(rank, None)
            stored = optimizer._site.first(lambda: _read(optimizer.session, rank, step)) if step else {}
            notes = self._of[rank] = self._of.get(rank, {}) if stored is None else stored
            if notes.get("steps", optimizer.steps) != optimizer.steps:
                self._extended[rank] = step, notes.pop("orders", {})
            size = optimizer._site.size
            if notes.get("processes", size) != size:
                optimizer._once(
                    "job %r: a group of %d processes continues rank %d from one of %d, "
                    "and a rank's batch depends on the group's size: use groups of one size",
                    optimizer.job,
                    size,
                    rank,
                    notes["processes"],
                )
            notes.update(steps=optimizer.steps, processes=size)
        return self._of[rank]

    def extended_at(self, step: int) -> bool:
        """Reports whether the job had finished at a step, and was then given more steps."""
        return any(at == step for at, _ in self._extended.values())

    def order(self, optimizer: Any, data: str) -> dict:
        """Returns the due rank's order of the data that `data` describes. It has `origin`, the step at which the first pass
        began, and `every`, the batches of a step. While `open` is set, `every` is still being counted."""
        orders = self.due(optimizer).setdefault("orders", {})
        step = optimizer._due.step
        if data not in orders:
            extended_at, before = self._extended.get(optimizer._left[0], (0, {}))
            new = {"origin": step, "every": 1, "open": True} if step == extended_at else {"origin": 0, "every": 1}
            orders[data] = before.get(data, new)
        if orders[data]["origin"] != step:
            orders[data].pop("open", None)
        return orders[data]

    def pack(self, rank: int) -> Optional[dict]:
        """Returns what the rank's push carries."""
        return self._of.get(rank)


def _read(session: Any, rank: int, step: int) -> Optional[dict]:
    data = session.state(rank, step)
    state = load(data) if data else None
    return state.get("notes") if isinstance(state, dict) and "tributary.common" in state else None
