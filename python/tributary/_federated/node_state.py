"""Passes the dict of `client_state()` between a node under `run_nodes` and the Go worker, in their shared memory.

The Go worker keeps the bytes between calls, and sends them to the servers once per step
(cmd/internal/bridge/federation/node_states.go).
"""

import os

import numpy as np

from .._base import plain_values
from ..errors import Invalid
from .._worker import Worker
from .state_files import CallState


class NodeState(CallState):
    """A node's state during one call of `fit`. `place` is the call's entry `node_state`."""

    def __init__(self, worker: Worker, place: dict[str, int], where: str) -> None:
        super().__init__({}, where)
        self._worker = worker
        self._at = place["at"]
        self.size = place["bytes"]  # of the encoded state; `store` changes it

    def load(self) -> dict:
        """Returns the state, which is read at the first use."""
        if self._values is None:
            try:
                self._values = plain_values.decode(self._read_into, self.size) if self.size else {}
            except plain_values.Malformed as e:
                raise Invalid(f"{self._where}: the stored client_state() cannot be read: {e}") from None
        return self._values

    def store(self) -> bool:
        """Copies the state to the shared memory if it was used, and reports whether it did."""
        if self._values is None:
            return False
        try:
            parts = plain_values.encode(self._values) if self._values else []
        except plain_values.Unsupported as e:
            raise Invalid(
                f"{self._where}: client_state(){e.path} is a {e.kind}, which cannot travel between processes: "
                "keep numbers, strings, arrays, tensors and containers of them, such as a state_dict()"
            ) from None
        self.size = 0
        for part in parts:
            if len(part):
                self.size += self._worker.write_at(self._at + self.size, part)
        return True

    def _read_into(self, target: np.ndarray, offset: int) -> None:
        rest = target.data
        at = self._at + offset
        while len(rest):
            block = os.pread(self._worker.memory, min(len(rest), 1 << 20), at)
            if not block:
                raise plain_values.Malformed("the shared memory ends early")
            rest[: len(block)] = block
            rest = rest[len(block) :]
            at += len(block)
