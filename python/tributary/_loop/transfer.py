"""Copies tensors between their devices and the memory that this process shares with the Go worker."""

import itertools
from typing import Iterable, Sequence

import numpy as np
import torch

from .._core.memory import Pinned
from .._core.model import is_sharded, real
from .._core.session import Views
from .member import Member
from .sharded import as_sharded, put


def dense(x: torch.Tensor) -> torch.Tensor:
    """Returns a gradient in the form in which it is sent: dense, and with pairs of real numbers for complex ones."""
    return real(x.to_dense() if x.is_sparse else x)


def _as_tensor(x: np.ndarray) -> torch.Tensor:
    return torch.from_numpy(x).view(torch.bfloat16) if x.dtype == np.int16 else torch.from_numpy(x)


def _for_tensor(t: torch.Tensor, x: torch.Tensor) -> torch.Tensor:
    """Returns the values x as float32 unless t has their type. A script may have converted a packed parameter."""
    return x if x.dtype in (torch.float32, t.dtype) else x.float()


def _stays_narrow(p: torch.Tensor) -> bool:
    """Reports whether a parameter is bfloat16, and neither has nor accepts a gradient of another type."""
    return p.dtype == getattr(p, "grad_dtype", p.dtype) == (p if p.grad is None else p.grad).dtype == torch.bfloat16


class Transfer:
    """Reads and writes the shared memory, which it pins if the model is on a GPU.

    All processes of a group call `read` and `write` together. Those without a session pass None as `views`.
    """

    def __init__(self, member: Member) -> None:
        self._member = member
        self._site = member.site
        self._pinned: Pinned | None = None
        self._writing = False  # whether a copy to the shared memory may be under way

    def note_devices(self, tensors: Iterable[torch.Tensor]) -> None:
        """Takes note of the GPUs that the tensors are on, so that the memory is pinned and `wait` covers them."""
        for t in tensors:
            if not t.is_cuda or self._member.session is None or self._member.closed:
                continue
            if self._pinned is None:
                self._pinned = Pinned(t.device)
                self._member.worker.regions.changing = self._pinned.drop
            self._pinned.devices.add(t.device)

    def as_tensors(self, views: Views, read_only: bool = True) -> list[torch.Tensor]:
        """Returns tensors that share their memory with the session's arrays, in the order of the job's layout."""
        if views.tensors is None:
            views.tensors = [_as_tensor(x) for x in views.values()]
        if self._pinned is not None:
            self._pinned.add(list(views.values()), read_only)
        return views.tensors

    def read(self, views: Views | None, tensors: Sequence[torch.Tensor], indexes: Sequence[int]) -> None:
        """Copies the arrays with the given indexes into the tensors with the same indexes."""
        self.note_devices(tensors)
        values = None if views is None else self.as_tensors(views)
        chosen = values and [_for_tensor(tensors[i], values[i]) for i in indexes]
        put(self._site, [tensors[i] for i in indexes], chosen)

    def fits(self, tensors: Sequence[torch.Tensor]) -> bool:
        """Reports whether the shared memory has all digits of the job's tensors and of their gradients."""
        session = self._member.session
        if session is None or not session._packs:
            return True
        return all(_stays_narrow(t) for t, place in zip(tensors, session._places) if place.get("bfloat16"))

    def follow_types(self, tensors: Sequence[torch.Tensor]) -> None:
        """Makes the shared memory float32 if the script has given a packed tensor another type."""
        if not self.fits(tensors):
            self._member.own_session._unpack()

    def write(self, views: Views | None, values: Iterable[torch.Tensor | None], start: int = 0) -> None:
        """Copies values into the arrays from index `start` on, and waits for the copies. None stands for zeros."""
        targets = itertools.repeat(None) if views is None else self.as_tensors(views, read_only=False)[start:]
        for x, target in zip(values, targets):
            if is_sharded(x):
                as_sharded(self._site).gather(x, target)
            elif target is None:
                continue
            elif x is None:
                target.zero_()
            else:
                self.start_copy(target, x)
        self.wait()

    def start_copy(self, target: torch.Tensor, x: torch.Tensor) -> None:
        """Copies a value into the shared memory. On a GPU, the copy is complete only after `wait`."""
        later = x.is_cuda and bool(self._pinned)
        if later:
            self.note_devices([x])
            self._writing = True
        target.copy_(dense(x), non_blocking=later)

    def wait(self) -> None:
        """Waits until the shared memory has all values that were copied to it."""
        if self._writing and self._pinned is not None:
            self._pinned.wait()
        self._writing = False

    def close(self) -> None:
        """Unpins the memory."""
        if self._pinned is not None:
            self._pinned.close()
            self._pinned = None
