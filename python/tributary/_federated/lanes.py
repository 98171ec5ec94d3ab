"""Passes parameters through the lanes of a simulation or a site (cmd/internal/bridge/federation/lanes.go)."""

from typing import Any

import numpy as np

from ..errors import Invalid
from .client_arrays import Arrays
from .client_calls import Calls, is_idle
from .round_seeds import SecretSeed
from .shared_models import is_torch_client


class Lane(Calls):
    """Answers one call, whose parameters are in the vector `given`. The trained parameters go to `trained`.

    `given` stays intact, so that the call can be repeated. The Go worker also uses it for the lane's next call.
    A call with a correction may also have the vector `shift`, which stays intact too, and a vector for the `mean`.
    """

    def __init__(
        self,
        arrays: Arrays,
        given: np.ndarray,
        trained: np.ndarray,
        shift: np.ndarray | None = None,
        mean: np.ndarray | None = None,
    ) -> None:
        self.arrays = arrays
        self.secret_seeds = False
        self.observed = {}
        self.given = given
        self.trained = trained
        self.shift = shift
        self.mean = mean
        self._latest = given

    @classmethod
    def within(cls, memory: Any, arrays: Arrays, call: dict, secret_seeds: bool = False) -> "Lane":
        """Returns the lane of a call in the memory that the Go worker shares."""
        given = np.frombuffer(memory, np.float32, arrays.size, call["lane"]["params"])
        trained = np.frombuffer(memory, np.float32, arrays.size, call["lane"]["trained"])
        offsets = (call.get("correction", {}).get(name) for name in ("shift", "mean"))
        shift, mean = (np.frombuffer(memory, np.float32, arrays.size, at) if at else None for at in offsets)
        lane = cls(arrays, given, trained, shift, mean)
        lane.secret_seeds = secret_seeds
        return lane

    @classmethod
    def apart(cls, arrays: Arrays, given: np.ndarray, shift: np.ndarray | None) -> "Lane":
        """Returns a lane whose results stay in this process."""
        return cls(arrays, given, np.empty_like(given), shift, None if shift is None else np.empty_like(given))

    def invoke(self, client: Any, call: dict, secret: SecretSeed | None = None) -> Any:
        """Calls the client's method, with the correction of its steps that the call asks for."""
        asked = call.get("correction")
        if asked is None:
            return super().invoke(client, call, secret)
        check_correctable(client, asked["strategy"])
        from .corrections import Correction, Vectors

        vectors = Vectors(self.given, self.shift, self.mean if "mean" in asked else None)
        correction = Correction(client, self.arrays, vectors, asked)
        with correction.applied():
            result = super().invoke(client, call, secret)
        if not is_idle(result):  # A client without examples takes no step, and its update is left out.
            self.observed["steps"] = correction.finish()
        return result

    def vector(self) -> np.ndarray:
        """Returns the parameters of the call, or those of its answer once they are written."""
        return self._latest

    def write(self, arrays: object, source: str) -> None:
        """Puts arrays into `trained`. `source` names their origin in errors."""
        self._latest = self.trained
        super().write(arrays, source)


def check_correctable(client: object, strategy: str) -> None:
    """Raises `Invalid` unless the strategy can correct the steps of the client."""
    if not is_torch_client(client):
        raise Invalid(
            f"{strategy} works on the steps of a torch optimizer, and a {type(client).__name__} does not "
            "show its model: use tributary.TorchClient(model, train) as the client"
        )
