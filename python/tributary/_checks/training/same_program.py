"""Refuses a process whose data or frozen weights are not those of the others.

Before its first push, a process compares itself with the one that made its rank's previous step. If there is none, or
the job has got more steps since, it compares itself with the first live process that has begun at the same step. That
needs the store. Later, it compares itself now and then with the process that has rank 0.
"""

from typing import Any

from ..._base.guard import guarded
from ..._loop.member import Member
from ..._loop.notes import Notes
from ..._core.ranks import EVERY
from .check import UnguardedCheck
from .examples import digest_of_examples
from .untrained import FROZEN, SEED_ADVICE, UNSAVED

LENGTH = "the length of the data set"
EXAMPLES = "the digest of its examples"
SAMPLER = "the digest of the sampler's order"
GROUP = "the size of the process group, on which a rank's batch depends,"
DOUBTFUL = (UNSAVED, GROUP)  # These only get a warning: a buffer may be a cache, and any group's batches are valid.

ADVICE = "give all processes the same script and data, and call torch.manual_seed before you make the data and model"
RESTART_ADVICE = (
    "restore the earlier ones, or seed what the script draws before the loop; "
    "to train with these, pass more steps, or start over with tributary run --fresh or another job name"
)


class SameProgram(UnguardedCheck):
    """Compares `Notes.common` with that of other processes."""

    def __init__(self, member: Member, notes: Notes) -> None:
        self._member = member
        self._due = member.due
        self._notes = notes
        self._mine = notes.common.mine
        self._data: list[str] = []  # of each loader that this process has made
        self._has_other_sampler = False
        self._pushed: tuple[int, dict] = -1, {}  # the last step in which rank 0 has sent its facts, and the own ones
        if FROZEN in self._mine:
            notes.program["frozen"] = self._mine[FROZEN]

    def loader_made(self, dataset: Any, batch_size: int, seed: int, sampler: str | None) -> None:
        examples = guarded(digest_of_examples, otherwise="")(dataset)
        self._mine.update({"the batch size": batch_size, LENGTH: len(dataset), EXAMPLES: examples})
        self._mine.update({"the loader's seed": seed, GROUP: self._member.site.size})
        if sampler is not None:
            self._mine[SAMPLER] = sampler
        data = self._notes.program["data"] = f"{len(dataset)} examples with the digest {examples}"
        if not self._member.pushed:
            self._data.append(data)

    def sampler_differs(self) -> None:
        """Takes note that the due rank's earlier batches of the same data came from another order."""
        self._has_other_sampler = True

    def beginning(self, late: bool) -> None:
        if self._member.site.size == 1:
            self._compare_with_leader()

    def sending(self) -> None:
        if not self._member.pushed:
            self._compare_first()
        if self._member.site.size > 1:
            self._compare_with_leader()
        if self._due.step % EVERY == 0:
            self._pushed = self._due.step, dict(self._mine)

    def _compare_first(self) -> None:
        member = self._member
        facts = {what: str(x) for what, x in self._mine.items() if what not in DOUBTFUL}
        if not facts:
            return
        if member.site.size > 1:
            of_data = {what: x for what, x in facts.items() if what != FROZEN}
            first, *others = member.site.all(of_data)
            for other in others:
                self._judge(other, first, "the first one of its group")
        if earlier := self._notes.earlier_program():
            self._compare_with_earlier(earlier)
        elif member.ranks > 1:
            step = self._due.step
            mine, theirs = member.ask(lambda s: (facts, s._worker.ask("program", step=step, facts=facts)["facts"]))
            self._judge(mine, theirs, "another one of the job")

    def _compare_with_earlier(self, earlier: dict[str, str]) -> None:
        member = self._member
        job = f"job {member.job!r} has made its {self._due.step} steps"
        mine, data = member.site.all((self._notes.program, self._data))[0]
        if "frozen" in mine and earlier.get("frozen", mine["frozen"]) != mine["frozen"]:
            member.refuse("other-weights", f"{job} with other frozen weights than this process has: {RESTART_ADVICE}")
        if data and earlier.get("data", data[0]) not in data:
            text = f"{job} on {earlier['data']}, and this process has {data[-1]}: {RESTART_ADVICE}"
            member.refuse("other-data", text)
        if member.site.any(self._has_other_sampler):
            member.refuse("other-data", f"{job} with a sampler that draws other batches: {RESTART_ADVICE}")

    def _compare_with_leader(self) -> None:
        step, mine = self._pushed
        if 0 in self._due.ranks or self._due.step != step + 1 or self._due.replays or not mine:
            return
        self._pushed = -1, {}
        read = guarded(self._notes.common.of_leader, otherwise={})
        mine, theirs = self._member.ask(lambda session: (mine, read(session, step + 1)))
        self._judge(mine, theirs, "the one with rank 0")

    def _judge(self, mine: dict, theirs: dict, other: str) -> None:
        differing = [what for what, x in mine.items() if theirs.get(what, x) != x]
        if not differing:
            return
        details = ", ".join(f"{what} is {mine[what]} here and {theirs[what]} there" for what in differing)
        text = f"job {self._member.job!r}: this process differs from {other}: {details}"
        certain = set(differing).difference(DOUBTFUL)
        if FROZEN in certain:
            self._member.refuse("other-weights", f"{text}; {ADVICE}")
        if certain - {FROZEN}:
            self._member.refuse("other-data", f"{text}; {ADVICE}")
        if not certain:
            advice = f", and {SEED_ADVICE}" if UNSAVED in differing else ""
            self._member.warn.about("other process", "%s; want the same script and data everywhere%s", text, advice)
