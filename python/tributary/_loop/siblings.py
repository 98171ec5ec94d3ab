"""Keeps jobs going that one loop steps in turn, as in a GAN.

Each job assigns its ranks and counts its steps by itself. After a restart, one process can therefore wait in the first job for another
that waits in the second job for it. The process that waits in the job that was joined first then skips its step of the other job.
"""

import contextlib
import logging
import re
import threading
import weakref
from typing import Any

from ..errors import Done, TributaryError
from .ending import pass_ranks

log = logging.getLogger("tributary")

EXACT = (
    "For a result that depends on neither restarts nor the number of processes, use one job, "
    "whose networks can take turns by opt.version % 2: tributary.wrap(torch.nn.ModuleList([a, b]), [opt_a, opt_b])"
)


class Siblings(threading.local):
    """The open optimizers of one thread, in the order in which they joined their jobs."""

    def __init__(self) -> None:
        self._all: list[weakref.ref] = []
        self._last = ""  # the job that was stepped last
        self._pair: tuple = ()  # two jobs that were stepped one after the other since the last one joined
        # the optimizers that were running while another one was stepped
        self._shared: weakref.WeakSet = weakref.WeakSet()
        self._slips = 0  # how often a job's ranks may have lost an iteration of the loop
        self._warned = False
        self._recalled: weakref.WeakSet = weakref.WeakSet()  # the optimizers whose notes have been read

    def _open(self) -> list[Any]:
        found = (ref() for ref in self._all)
        return [o for o in found if o is not None and not o._closed]

    def add(self, optimizer: Any) -> None:
        """Takes note of an optimizer that has joined its job."""
        if optimizer._site.size > 1:  # the other processes of the group could not follow
            return
        earlier = [o for o in self._open() if not o.ended]  # a job that has ended shares no loop with a later one
        self._all = [weakref.ref(o) for o in (*earlier, optimizer)]
        self._last = ""
        self._pair = ()
        if not earlier:
            self._slips = int(optimizer._due.step > 0)
            self._warned = False
        for o in earlier:
            o.session._worker.while_waiting = _Watch(self, o)
        self.note()

    def later(self, optimizer: Any) -> list[Any]:
        """Returns the optimizers of running jobs that joined after this one."""
        found = self._open()
        return [o for o in found[found.index(optimizer) + 1 :] if not o.ended] if optimizer in found else []

    def pulled(self, step: int, gained: list[int]) -> None:
        """Takes note of the ranks that a job has given to this process."""
        if step and gained:
            self._slips += 1
            self._warn()

    def note(self) -> None:
        """Stores with the ranks that are due whether their jobs share a loop, and how many iterations they may have lost."""
        running = [o for o in self._open() if not o.ended] if len(self._all) > 1 else []
        for o in running:
            # else the notes have left with the start of the gradient
            if o._left and o._checks_changes and o._overlap._fields is None:
                notes = self._recall(o)
                notes.pop("slips", None)
                if o in self._shared and len(running) > 1:
                    notes["slips"] = self._slips

    def _recall(self, optimizer: Any) -> dict:
        """Returns the notes of the rank that is due. The first call adds the count of earlier processes."""
        notes = optimizer._notes.due(optimizer)
        if optimizer not in self._recalled and "slips" in notes:
            self._shared.add(optimizer)
            self._slips = max(self._slips, notes["slips"] + 1)
        self._recalled.add(optimizer)
        return notes

    def pushed(self, optimizer: Any) -> None:
        """Takes note of a push, which shows whether jobs share a loop."""
        if len(self._all) < 2:
            return
        running = [o for o in self._open() if o is not optimizer and not o.ended]
        self._shared.update(running)
        before = self._last
        self._last = optimizer.job
        if before in ("", optimizer.job):
            return
        self._pair = before, optimizer.job
        if self._slips or optimizer._pushed and len(optimizer._due.ranks) > 1 and any(o.job == before for o in running):
            self._warn()

    def _warn(self) -> None:
        if self._pair and not self._warned:
            self._warned = True
            log.warning(
                "jobs %r and %r share a loop. After a restart, or with several ranks in a process, "
                "a gradient of one may see the other's weights a step early or late. %s",
                *self._pair,
                EXACT,
            )

    def give_way(self, optimizer: Any) -> None:
        """Lets a job's step commit without this process, and keeps the model as it is, since a backward pass may be pending."""
        self._slips += 1
        optimizer._once(
            "job %r: step %d goes on without this process, "
            "because another process waits for it there while this one waits in another job",
            optimizer.job,
            optimizer._due.step,
        )
        try:
            pass_ranks(optimizer.session, optimizer._due.step, optimizer._left)
            optimizer._expect(optimizer._next_work())
            self.note()
        except Done:  # the loop's next step() finds that out
            optimizer._left = optimizer._left[:1]
        optimizer._installed = None

    def complete(self, late: bool = False) -> None:
        """Finishes the jobs that lack only the steps which restarts have cost them, once the job that paces their loop has finished.
        `late` says that this job had finished before the process came."""
        found = self._open()
        if not late and not any(type(o._end) is Done for o in found):
            return
        for o in (o for o in found if not o.ended and (o._checks_changes or not late)):
            shared = "slips" in self._recall(o) if late else o in self._shared and o._pushed
            if shared and o.steps - o._due.step <= self._slips:
                log.warning(
                    "job %r fell behind the other job of its loop in a restart, and skips its last %d steps",
                    o.job,
                    o.steps - o._due.step,
                )
                while not o.ended:
                    with contextlib.suppress(Done):
                        pass_ranks(o.session, o._due.step, o._left)
                    o._pull()


class _Watch:
    """Is called every second while a job's request waits, and resolves a deadlock that two calls in a row have seen."""

    def __init__(self, siblings: Siblings, optimizer: Any) -> None:
        self._siblings = siblings
        self._optimizer = weakref.ref(optimizer)
        self._seen: dict[str, tuple] = {}

    def __call__(self) -> None:
        first = self._optimizer()
        seen = self._seen
        self._seen = {}
        for other in self._siblings.later(first):
            steps = _deadlock(first, other)
            if steps and seen.get(other.job) == steps:
                self._siblings.give_way(other)
            elif steps:
                self._seen[other.job] = steps


def _deadlock(first: Any, other: Any) -> tuple:
    """Returns the steps of two jobs if the first waits for a process that waits in the other for this one, or else ()."""
    try:
        here, there = (other.session._worker.ask("awaited", name=o.job) for o in (first, other))
    except TributaryError:  # such as a coordinator that is being replaced
        return ()
    me = _process(first.session._name)
    blocks_first = set(map(_process, here.get("awaited", ())))
    blocks_other = set(map(_process, there.get("awaited", ())))
    waiting = set(map(_process, there.get("workers", ()))) - blocks_other
    stuck = me not in blocks_first and _process(other.session._name) in blocks_other and blocks_first & waiting
    return (here["step"], there["step"]) if stuck else ()


def _process(worker: str) -> str:
    """Returns the part of a worker's name that all sessions of its process share."""
    return re.sub(r"(-py-\d+)-\w+$", r"\1", worker)


siblings = Siblings()
