"""Passes parameters through the lanes of a simulation (cmd/internal/attach/lanes.go)."""

from typing import Any

import numpy as np

from .client_arrays import Arrays
from .client_calls import Calls


class Lane(Calls):
    """Answers one call, whose parameters are in the vector `given`. The trained parameters go to `trained`.

    `given` stays intact, so that the call can be repeated. The Go worker also uses it for the lane's next call.
    """

    def __init__(self, arrays: Arrays, given: np.ndarray, trained: np.ndarray) -> None:
        self.arrays = arrays
        self.secret_seeds = False
        self.given = given
        self.trained = trained
        self._latest = given

    @classmethod
    def within(cls, memory: Any, arrays: Arrays, call: dict) -> "Lane":
        """Returns the lane of a call in the memory that the Go worker shares."""
        given = np.frombuffer(memory, np.float32, arrays.size, call["lane"]["params"])
        trained = np.frombuffer(memory, np.float32, arrays.size, call["lane"]["trained"])
        return cls(arrays, given, trained)

    def scratch(self) -> "Lane":
        """Returns a lane for the same call, whose results do not reach the Go worker."""
        return Lane(self.arrays, self.given, np.empty_like(self.given))

    def vector(self) -> np.ndarray:
        """Returns the parameters of the call, or those of its answer once they are written."""
        return self._latest

    def write(self, arrays: object, source: str) -> None:
        """Puts arrays into `trained`. `source` names their origin in errors."""
        self._latest = self.trained
        super().write(arrays, source)
