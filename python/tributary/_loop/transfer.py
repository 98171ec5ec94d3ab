"""Copies tensors between their devices and the memory that this process shares with the Go worker."""

import itertools
from typing import Iterable, Optional, Sequence

import torch

from ..memory import Pinned
from ..model import is_sharded, real
from ..session import Views
from .member import Member
from .sharded import as_sharded, put


def dense(x: torch.Tensor) -> torch.Tensor:
    """Returns a gradient in the form in which it is sent: dense, and with pairs of real numbers for complex ones."""
    return real(x.to_dense() if x.is_sparse else x)


class Transfer:
    """Reads and writes the shared memory, which it pins if the model is on a GPU.

    All processes of a group call `read` and `write` together. Those without a session pass None as `views`.
    """

    def __init__(self, member: Member, parameters: Sequence[torch.Tensor]) -> None:
        self._site = member.site
        self._pinned: Optional[Pinned] = None
        if member.session is not None and parameters and parameters[0].is_cuda:
            self._pinned = Pinned(parameters[0].device)
            member.worker.regions.changing = self._pinned.drop

    def as_tensors(self, views: Views, read_only: bool = True) -> list[torch.Tensor]:
        """Returns tensors that share their memory with the session's arrays, in the order of the job's layout."""
        if views.tensors is None:
            views.tensors = [torch.from_numpy(x) for x in views.values()]
        if self._pinned is not None:
            self._pinned.add(list(views.values()), read_only)
        return views.tensors

    def read(self, views: Optional[Views], tensors: Sequence[torch.Tensor], indexes: Sequence[int]) -> None:
        """Copies the arrays with the given indexes into the tensors with the same indexes."""
        values = None if views is None else self.as_tensors(views)
        put(self._site, [tensors[i] for i in indexes], values and [values[i] for i in indexes])

    def write(self, views: Optional[Views], values: Iterable[Optional[torch.Tensor]], start: int = 0) -> None:
        """Copies values into the arrays from index `start` on, and waits for the copies. None stands for zeros."""
        non_blocking = bool(self._pinned)
        targets = itertools.repeat(None) if views is None else self.as_tensors(views, read_only=False)[start:]
        for x, target in zip(values, targets):
            if is_sharded(x):
                as_sharded(self._site).gather(x, target)
            elif target is None:
                continue
            elif x is None:
                target.zero_()
            else:
                target.copy_(dense(x), non_blocking=non_blocking)
        if non_blocking:
            torch.cuda.synchronize()

    def close(self) -> None:
        """Unpins the memory."""
        if self._pinned is not None:
            self._pinned.close()
            self._pinned = None
