"""Gives all ranks of a process the same tensors at the start of a step."""

import torch

from .member import Member
from .tensors import ModelTensors


class StepStart:
    """Remembers the buffers with which the first rank of a step began, and puts them back for the others."""

    def __init__(self, member: Member, tensors: ModelTensors) -> None:
        self._member = member
        self._site = member.site
        self._due = member.due
        self._tensors = tensors
        self._begun_with: dict[int, torch.Tensor] | None = None  # buffers as they were before the step's first rank

    def new_step(self) -> None:
        """Takes note that the next unit is the first of a step in this process."""
        self._begun_with = None

    @torch.no_grad()
    def begin(self) -> None:
        """Makes all ranks of a step begin alike, however often the code between two steps runs."""
        tensors = self._tensors
        tensors.find_buffers()
        if self._begun_with is None:
            # If one buffer was written, any may have changed: torch does not count all writes of batch norm.
            indexes = tensors.buffer_indexes.values() if tensors.buffers_written() else tensors.stored
            self._begun_with = {i: tensors.all[i].clone() for i in indexes}
            return
        if self._site.size == 1:
            if tensors.installed is not None and (self._due.step, self._due.phase) == (0, 0):
                tensors.install(self._member.work_values)  # The code after step() has run before any update.
            elif tensors.buffers_written():
                tensors.reset_buffers()
        if self._begun_with:
            tensors.put_back(self._begun_with.items())
