"""Checks at every restart under `tributary run` that a unit gets the same data and untrained tensors as before.

Each process notes a checksum of each unit's first batch in the launcher's folder. A process that fetches the same rank
and step later, after a restart, a takeover or a rollback, compares its own.

The checksum samples tensors on the CPU, arrays, numbers and texts, also within containers, and no batch is read twice
for it. The check misses a rank that moves to another machine, a new launch, and a process that dies between its push
and its next batch. It is off in jobs that cannot repeat a step.
"""

import contextlib
import json
import logging
import os
import pathlib
import struct

from ..._base import run_folder
from ..._base.guard import guarded
from ..._loop.description import JobDescription
from ..._loop.member import Member
from ..checksums import checksum_of
from .check import Check
from .drill import why_unrepeatable
from .untrained import SEED_ADVICE, UNSAVED

log = logging.getLogger("tributary")

STREAM = "stream"  # the source of batches that come from an iterable
STEPS = 1 << 16  # A rank's file has a record for each of this many last steps.
RECORD = struct.Struct("<QI")  # the step plus 1, and the checksum

DIFFERS = (
    "job %r: its data does not repeat: the batch of rank %d for step %d differs from the one before a restart; "
    "unless only values differ that the training ignores, such as a random identifier: %s"
)
STREAM_ADVICE = (
    "the stream's state_dict() must hold all that its next batches depend on, and often lacks a shuffle buffer; "
    "seed the stream, let its state be the number of batches read, and skip that many after load_state_dict()"
)
DATA_ADVICE = (
    "seed what the script draws before the loop, and let the data set and collate_fn keep no state, "
    "and draw only from the global generators of torch, numpy and random"
)


class RepeatCheck(Check):
    """Compares what this process computes with that of the processes before it. It changes no push."""

    def __init__(
        self, member: Member, description: JobDescription, untrained: dict[str, str], drilled: list[int]
    ) -> None:
        """All processes of a group call it together.

        `untrained` has the digests of the tensors that the job lacks. At the steps `drilled`, a drill compares batches.
        """
        self._drilled = drilled
        self._member = member
        self._due = member.due
        self._active = run_folder.path_of("data") is not None and not why_unrepeatable(description)
        # A job that is deleted or extended within the launch may go on with other data.
        self._job = member.job, member.steps, member.ask(lambda session: session._submission)
        self._noted: dict[str, int] = {}  # the last turn in which each source has yielded a batch
        self._paths: dict[tuple[str, int], str] = {}  # by source and rank
        if UNSAVED in untrained and member.session is not None:  # `SameProgram` compares the frozen weights.
            guarded(self._compare_untrained)({UNSAVED: untrained[UNSAVED]})

    def _compare_untrained(self, digests: dict[str, str]) -> None:
        path = run_folder.path_of("untrained", self._job, os.environ.get("TRIBUTARY_LOCAL_RANK"))
        if path is None:
            return
        file = pathlib.Path(path)
        before = {}
        with contextlib.suppress(OSError, ValueError):  # The disk may be full, or have been so.
            if not file.exists():
                file.write_text(json.dumps(digests))
            before = json.loads(file.read_text())
        for what in (what for what, digest in digests.items() if before.get(what, digest) != digest):
            if "TRIBUTARY_RUN_RESTARTED" in os.environ:
                self._member.warn.in_launch(
                    f"{what} of {self._member.job}",
                    "job %r: %s differs from that before this process's restart, so the result differs from an "
                    "undisturbed run's: %s",
                    self._member.job,
                    what,
                    SEED_ADVICE,
                )

    def batch(self, batch: object, source: str) -> None:
        """Notes and compares a batch if it is the unit's first of its source. A loop may have several sources."""
        due = self._due
        if not self._active or due.replays or due.step in self._drilled or self._noted.get(source) == due.turn:
            return
        self._noted[source] = due.turn
        try:
            differs = self._exchange(source, checksum_of(batch))
        except OSError:  # The disk may be full.
            log.debug("job %r: a batch is not checked", self._member.job, exc_info=True)
            return
        if differs:
            self._active = False
            advice = STREAM_ADVICE if source.startswith(STREAM) else DATA_ADVICE
            job = self._member.job
            self._member.warn.in_launch(f"data of {job}", DIFFERS, job, due.rank, due.step, advice)

    def _exchange(self, source: str, checksum: int) -> bool:
        """Stores the checksum of the unit that is due, and reports whether another one was stored for it."""
        rank = self._due.rank
        if (source, rank) not in self._paths:
            site = self._member.site
            self._paths[source, rank] = run_folder.path_of("data", self._job, source, rank, site.me, site.size) or ""
        record = RECORD.pack(self._due.step + 1, checksum)
        at = self._due.step % STEPS * RECORD.size
        file = os.open(self._paths[source, rank], os.O_RDWR | os.O_CREAT, 0o600)
        try:
            before = os.pread(file, RECORD.size, at)
            os.pwrite(file, record, at)
        finally:
            os.close(file)
        return before != record and len(before) == RECORD.size and RECORD.unpack(before)[0] == self._due.step + 1
