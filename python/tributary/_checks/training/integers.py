"""Refuses a quantized base that is not constant, and a buffer whose integers the job would round.

An optimizer checks when it joins, in every 15th step and in the last step. Federated clients, decentralised nodes and
learners check everything that they send.
"""

import weakref

import torch

from ..._base.findings import Refusals
from ..._base.guard import guarded
from ..._loop.member import Member
from ..._loop.quantized import checksum, is_plain
from ..._loop.tensors import ModelTensors
from ..._core.model import Named, local
from ..samples import Samples
from .check import Check

LOOK_EVERY = 15  # steps; an odd number, so that a counter is not even at every look
KEEP_IN_JOB = "to average its buffers over the ranks in every step, pass that module as store= to a new job"


class _Seen:
    """The state of a buffer when its checksum was taken."""

    def __init__(self, t: torch.Tensor, crc: int) -> None:
        self._tensor = weakref.ref(t)
        self._writes = _writes(t)
        self.dtype = t.dtype
        self.crc = crc

    def is_untouched(self, t: torch.Tensor) -> bool:
        return self._tensor() is t and self._writes == _writes(t)


def _writes(t: torch.Tensor) -> int:
    return 0 if t.is_inference() else t._version


class ConstantBase(Check):
    """Watches the buffers that stay in this process. The worker compares them with those of the job's creator."""

    def __init__(self, member: Member, tensors: ModelTensors) -> None:
        self._member = member
        self._tensors = tensors
        base = tensors.base()
        own = member.base_checksums
        self._seen = guarded(lambda: {name: _Seen(t, own[name]) for name, t in base.items()}, otherwise={})()
        self._samples = Samples(base)  # They show writes through `.data`, which torch does not count.
        # Checksums become rare if the loop keeps writing the same values, as DDP's broadcast of buffers does.
        self._next_look = 0
        self._pause = 1
        for theirs in member.site.all(own) if base else ():
            if name := next((name for name in base if theirs.get(name) != own[name]), None):
                self._refuse("other-weights", f"the processes of this group have different values in the buffer {name}")

    def sending(self) -> None:
        step = self._member.due.step
        if not self._seen or step < min(self._next_look, self._member.steps - 1):
            return
        base = {name: t for name, t in self._tensors.base().items() if is_plain(t)}
        sampled = self._samples.changed(exact=True)
        touched = {name: t for name, t in base.items() if name in sampled or not self._seen[name].is_untouched(t)}
        for name, t in touched.items():
            before = self._seen[name]
            self._seen[name] = _Seen(t, checksum(t))
            if before.dtype == t.dtype and before.crc != self._seen[name].crc:
                self._refuse("frozen-changes", f"the loop changes the buffer {name}, and a restart would reset it")
                self.close()
                return
        if touched:
            self._samples = Samples(base)
            self._next_look = step + self._pause
            self._pause *= 2

    def _refuse(self, name: str, finding: str) -> None:
        self._member.refuse(
            name,
            f"job {self._member.job!r}: {finding}, because a module with an integer matrix and no trained parameter "
            f"stays in each process: {KEEP_IN_JOB}",
        )

    def close(self) -> None:
        self._seen = {}
        self._samples = Samples({})


class LargeIntegers(Check):
    """Looks at the job's integer buffers before the job replaces their values, and later now and then."""

    def __init__(self, member: Member, tensors: ModelTensors) -> None:
        self._member = member
        self._tensors = tensors
        self._look()

    def sending(self) -> None:
        done = self._member.due.step + 1
        if done % LOOK_EVERY == 0 or done == self._member.steps:
            self._look()

    def _look(self) -> None:
        member = self._member
        buffers = {member.in_words(name): self._tensors.all[i] for name, i in self._tensors.buffer_indexes.items()}
        refuse_large_integers(member.job, buffers, member.refuse)


def _is_wide_integer(t: torch.Tensor) -> bool:
    return t.element_size() >= 4 and not (t.is_floating_point() or t.is_complex())


@guarded
def refuse_large_integers(job: str, buffers: Named, refuse: Refusals) -> None:
    """Refuses a buffer with an integer that float32 cannot hold."""
    if refuse.allows("large-integers"):
        return
    wide = {name: local(t) for name, t in buffers.items() if _is_wide_integer(t)}
    rounded = {name: (t.float().long() != t.long()).any() for name, t in wide.items()}
    for device in {x.device for x in rounded.values()}:  # The process waits once for each device.
        names = [name for name, x in rounded.items() if x.device == device]
        found = torch.stack([rounded[name] for name in names]).tolist()
        if any(found):
            refuse(
                "large-integers",
                f"job {job!r} keeps the buffer {names[found.index(True)]} in float32, which would round its integers "
                "beyond 16,777,216: split them into smaller numbers, or register a constant buffer with "
                "persistent=False",
            )
