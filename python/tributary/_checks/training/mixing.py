"""Notices a tensor of `store=` to which the processes write different values between two steps."""

import torch

from ..._loop.member import Member
from ..._loop.tensors import ModelTensors
from ..samples import Samples
from .check import Check

TOLERANCE = 1e-4  # The mean of equal values has rounding errors, and so have scores that several GPUs compute.
BFLOAT16_TOLERANCE = 2**-7


class Mixing(Check):
    """Refuses a mean that differs from a value that this process wrote between two steps and then left alone.

    A value that the unit changes follows the batch, and is meant to be averaged. The check needs no message.
    """

    def __init__(self, member: Member, tensors: ModelTensors, settings: dict) -> None:
        self._member = member
        self._tensors = tensors
        # In other jobs, the next parameters need not contain this process's push.
        in_step = member.kind.checks_changes and not settings.get("staleness") and not settings.get("closing")
        self._samples = Samples({member.names[i]: tensors.all[i] for i in sorted(tensors.stored) if in_step})
        self._tolerance = BFLOAT16_TOLERANCE if "bf16" in str(settings) else TOLERANCE
        self._active = bool(self._samples.tensors) and member.ranks > 1
        self._version = -1
        self._given: torch.Tensor | None = None  # the job's values at that version
        self._begun: torch.Tensor | None = None
        self._written: torch.Tensor | None = None  # the values that are checked, and NaN for the others

    def _take(self) -> torch.Tensor:
        for name in self._samples.tensors:
            self._samples.tensors[name] = self._tensors.all[self._tensors.buffer_indexes[name]]
        return self._samples.values()

    def installed(self, version: int) -> None:
        """Compares the job's new values with those that this process has pushed."""
        if not self._active:
            return
        self._given = self._take()
        if self._written is not None and version == self._version + 1:
            mixed = (self._given - self._written).abs() > self._tolerance * self._written.abs() + 1e-30
            if mixed.any():
                self._refuse(self._samples.name_at(int(mixed.nonzero()[0])))
        self._version = version
        self._begun = self._written = None

    def began(self) -> None:
        """Takes note of the values with which a unit begins."""
        if self._active:
            self._begun = self._take()

    def sending(self) -> None:
        """Takes note of the values that the unit has left alone."""
        if self._active and self._begun is not None and self._given is not None:
            unchecked = (self._begun == self._given) | (self._begun != self._take())
            if self._written is not None:
                unchecked |= self._written.isnan()
            self._written = self._begun.masked_fill(unchecked, torch.nan)

    def _refuse(self, name: str) -> None:
        self._active = False
        self._member.refuse(
            "different-writes",
            f"job {self._member.job!r}: the processes wrote different values to the tensor "
            f"{self._member.in_words(name)} between two steps, and the job has averaged them: write it in every "
            'process, or keep a plain number in a dictionary, as in store={"best": 0.0}',
        )
