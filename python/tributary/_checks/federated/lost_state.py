"""Notices a client that keeps state on itself. A site keeps that object, and a simulation makes a new one."""

from typing import NamedTuple

from .values import ARRAY, SCHEDULE, Fingerprint
from .variables import Exchanged, Place, Variables

Changes = dict[Place, Fingerprint]


class Call(NamedTuple):
    """What one call of `fit` has done to its client."""

    before: dict[Place, Fingerprint]
    changes: Changes  # those that may be state

    @classmethod
    def of(cls, before: Variables, after: Variables, exchanged: Exchanged) -> "Call":
        """A new array counts only if it is like the model's, because others are usually batches or caches."""
        changed = after.changed_since(before)
        changes = {
            place: x
            for place, x in (exchanged.others(changed) | exchanged.second_copies(changed, before)).items()
            if (x.kind == SCHEDULE and place in before.found)
            or (x.kind == ARRAY and (place.model or before.has_array(place) or x.shape in exchanged.shapes))
        }
        return cls(before.found, {place: x for place, x in changes.items() if ".state[key " not in place.path})

    def following(self, earlier: "Call") -> "Call":
        """Returns this call, with those changes of an earlier one that it has neither found nor replaced."""
        lost = {place: x for place, x in earlier.changes.items() if not _is_kept(x, self.before.get(place))}
        return self._replace(changes=lost | self.changes)


def lost_between(first: Call, second: Call) -> str | None:
    """Names a value that two calls of one client have both changed, and that the second did not get from the first."""
    for place, now in second.changes.items():
        left = first.changes.get(place)
        if left is None or _is_kept(left, second.before.get(place)):
            continue
        # A cache gets the same values again. So does a scheduler that starts over, unlike one that is told the round.
        if (now.digest == left.digest) == (now.kind == SCHEDULE):
            return place.path
    return None


def _is_kept(left: Fingerprint, found: Fingerprint | None) -> bool:
    if found is None:
        return False
    array = left.array and left.array()
    return found.digest == left.digest or (array is not None and found.array is not None and found.array() is array)
