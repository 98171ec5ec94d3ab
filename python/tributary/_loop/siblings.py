"""Keeps jobs going that one loop steps in turn, as in a GAN.

Each job assigns its ranks and counts its steps by itself. After a restart, one process can therefore wait in the first
job for another that waits in the second job for it. The process that waits in the job that was joined first then skips
its step of the other job.
"""

from __future__ import annotations

import contextlib
import logging
import re
import threading
import weakref
from typing import TYPE_CHECKING, Callable

from .._base.once import WarnOnce
from ..errors import Done, TributaryError
from .ending import pass_ranks

if TYPE_CHECKING:
    from .loop import Loop

log = logging.getLogger("tributary")

EXACT = (
    "For a result that depends on neither restarts nor the number of processes, use one job, "
    "whose networks can take turns by opt.version % 2: tributary.wrap(torch.nn.ModuleList([a, b]), [opt_a, opt_b])"
)


class Siblings(threading.local):
    """The loops of one thread's open optimizers, in the order in which they joined their jobs."""

    def __init__(self) -> None:
        self._all: list[weakref.ref] = []
        self._last = ""  # the job that was stepped last
        self._pair: tuple = ()  # two jobs that were stepped one after the other since the last one joined
        # The optimizers that were running while another one was stepped.
        self._shared: weakref.WeakSet = weakref.WeakSet()
        self._slips = 0  # how often a job's ranks may have lost an iteration of the loop
        self._once = WarnOnce()
        self._rehearsing: Callable[[], Loop | None] = lambda: None
        self._recalled: weakref.WeakSet = weakref.WeakSet()  # the optimizers whose notes have been read

    def _open(self) -> list[Loop]:
        found = (ref() for ref in self._all)
        return [loop for loop in found if loop is not None and not loop.member.closed]

    def add(self, loop: Loop) -> None:
        """Takes note of an optimizer that has joined its job."""
        if loop.member.site.size > 1:  # the other processes of the group could not follow
            return
        # A job that has ended shares no loop with a later one.
        earlier = [other for other in self._open() if not other.due.ended]
        self._all = [weakref.ref(other) for other in (*earlier, loop)]
        self._last = ""
        self._pair = ()
        self._rehearsing = lambda: None
        if not earlier:
            self._slips = int(loop.due.step > 0)
            self._once = WarnOnce()
        for other in earlier:
            other.member.worker.while_waiting = _Watch(self, other)
        self.note()

    def has_others(self, loop: Loop) -> bool:
        """Reports whether another job shares a loop, which may thus last longer than its own."""
        return any(other is not loop for other in self._open())

    def tensor_ids(self) -> set[int]:
        """Returns the ids of the tensors that the running jobs train."""
        return {id(t) for loop in self._open() if not loop.due.ended for t in loop.tensors.all}

    def beginning(self, loop: Loop) -> None:
        """Takes note of a unit of the job that paces its loop. In its rehearsal, no other job may step."""
        if loop.due.rehearses:
            self._rehearsing = weakref.ref(loop)
        elif self._rehearsing() is loop:
            self._rehearsing = lambda: None

    def rehearse_for(self, loop: Loop) -> bool:
        """Reports whether the present iteration is the rehearsal of another job."""
        other = self._rehearsing()
        return other is not None and other is not loop and other.member.trains and not loop.loads

    def later(self, loop: Loop) -> list[Loop]:
        """Returns the optimizers of running jobs that joined after this one."""
        found = self._open()
        return [other for other in found[found.index(loop) + 1 :] if not other.due.ended] if loop in found else []

    def pulled(self, step: int, gained: list[int]) -> None:
        """Takes note of the ranks that a job has given to this process."""
        if step and gained:
            self._slips += 1
            self._warn()

    def note(self) -> None:
        """Stores in the due ranks' notes whether their jobs share a loop, and how many iterations may be lost."""
        running = [loop for loop in self._open() if not loop.due.ended] if len(self._all) > 1 else []
        for loop in running:
            # Once overlap has begun, the notes have left with the start of the gradient.
            if loop.due.left and loop.member.kind.checks_changes and not loop.overlap.begun:
                notes = self._recall(loop)
                notes.pop("slips", None)
                if loop in self._shared and len(running) > 1:
                    notes["slips"] = self._slips

    def _recall(self, loop: Loop) -> dict:
        """Returns the notes of the rank that is due. The first call adds the count of earlier processes."""
        notes = loop.notes.of_rank()
        if loop not in self._recalled and "slips" in notes:
            self._shared.add(loop)
            self._slips = max(self._slips, notes["slips"] + 1)
        self._recalled.add(loop)
        return notes

    def pushed(self, loop: Loop) -> None:
        """Takes note of a push, which shows whether jobs share a loop."""
        if len(self._all) < 2:
            return
        running = [other for other in self._open() if other is not loop and not other.due.ended]
        self._shared.update(running)
        before = self._last
        self._last = loop.member.job
        if before in ("", loop.member.job):
            return
        self._pair = before, loop.member.job
        repeats = loop.member.pushed and len(loop.due.ranks) > 1
        if self._slips or (repeats and any(other.member.job == before for other in running)):
            self._warn()

    def _warn(self) -> None:
        if self._pair:
            self._once(
                "jobs %r and %r share a loop. After a restart, or with several ranks in a process, "
                "a gradient of one may see the other's weights a step early or late. %s",
                *self._pair,
                EXACT,
            )

    def give_way(self, loop: Loop) -> None:
        """Lets a job's step commit without this process.

        The model stays as it is, since a backward pass may be pending.
        """
        loop.due.end_replay()
        self._slips += 1
        loop.member.warn(
            "job %r: step %d goes on without this process, "
            "because another process waits for it there while this one waits in another job",
            loop.member.job,
            loop.due.step,
        )
        try:
            pass_ranks(loop.member.own_session, loop.due.step, loop.due.left)
            loop.expect(loop.member.next_work())
            self.note()
        except Done:  # the loop's next step() finds that out
            loop.due.left = loop.due.left[:1]
        loop.tensors.installed = None

    def complete(self, late: bool = False) -> None:
        """Finishes the jobs that lack only the steps which restarts have cost them.

        This happens once the job that paces their loop has finished. `late` says that it had finished before this
        process came.
        """
        found = self._open()
        if not late and not any(type(loop.due.end) is Done for loop in found):
            return
        for loop in found:
            if loop.due.ended or (late and not loop.member.kind.checks_changes):
                continue
            loop.due.end_replay()
            shared = "slips" in self._recall(loop) if late else loop in self._shared and loop.member.pushed
            if shared and loop.member.steps - loop.due.step <= self._slips:
                log.warning(
                    "job %r fell behind the other job of its loop in a restart, and skips its last %d steps",
                    loop.member.job,
                    loop.member.steps - loop.due.step,
                )
                while not loop.due.ended:
                    with contextlib.suppress(Done):
                        pass_ranks(loop.member.own_session, loop.due.step, loop.due.left)
                    loop.pull()


class _Watch:
    """Is called every second while a job's request waits, and resolves a deadlock that two calls in a row have seen."""

    def __init__(self, siblings: Siblings, loop: Loop) -> None:
        self._siblings = siblings
        self._loop = weakref.ref(loop)
        self._seen: dict[str, tuple] = {}

    def __call__(self) -> None:
        first = self._loop()
        if first is None:
            return
        seen = self._seen
        self._seen = {}
        for other in self._siblings.later(first):
            steps = _deadlock(first, other)
            if steps and seen.get(other.member.job) == steps:
                self._siblings.give_way(other)
            elif steps:
                self._seen[other.member.job] = steps


def _deadlock(first: Loop, other: Loop) -> tuple:
    """Returns the steps of two jobs if they block each other, or else ().

    They do if the first job waits for a process that waits in the other job for this one.
    """
    try:
        here, there = (other.member.worker.ask("awaited", name=loop.member.job) for loop in (first, other))
    except TributaryError:  # such as a coordinator that is being replaced
        return ()
    me = _process_of(first)
    blocks_first = set(map(_process, here.get("awaited", ())))
    blocks_other = set(map(_process, there.get("awaited", ())))
    waiting = set(map(_process, there.get("workers", ()))) - blocks_other
    stuck = me not in blocks_first and _process_of(other) in blocks_other and blocks_first & waiting
    return (here["step"], there["step"]) if stuck else ()


def _process_of(loop: Loop) -> str:
    return _process(loop.member.own_session._name)


def _process(worker: str) -> str:
    """Returns the part of a worker's name that all sessions of its process share."""
    return re.sub(r"(-py-\d+)-\w+$", r"\1", worker)


siblings = Siblings()
