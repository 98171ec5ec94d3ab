"""Refuses a `TorchClient` that returns its parameters unchanged in two rounds in a row.

The Go worker remembers the first such round, because a simulation's calls may go to any process.
"""

import contextlib
from typing import Any, Iterator, Sequence

import numpy as np

from ...errors import Invalid
from .lost_optimizers import around_steps

HEAD = 64  # Nearly every update differs within this many values.


def are_equal(given: Sequence[np.ndarray], trained: Sequence[np.ndarray]) -> bool:
    """Reports whether trained arrays have the given values in float32."""
    return all(
        np.array_equal(x.flat[:HEAD], y.flat[:HEAD].astype(np.float32)) and np.array_equal(x, y.astype(np.float32))
        for x, y in zip(given, trained)
    )


class Steps:
    """Watches the optimizers of a call, whose steps show whether an update of zero is the right result."""

    def __init__(self, client: Any) -> None:
        self._client = client
        self._taken = False  # whether an optimizer has had gradients of the model
        self._should_move = False

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Surrounds the call."""
        with around_steps(lambda _: None, self._note):
            yield

    def _note(self, optimizer: Any) -> None:
        own = set(map(id, self._client.model.parameters()))
        for group in optimizer.param_groups:
            gradients = [p.grad for p in group["params"] if id(p) in own and p.grad is not None]
            self._taken |= bool(gradients)
            if not self._should_move and group.get("lr") != 0:
                self._should_move = any(bool(g.abs().sum()) for g in gradients)

    def refuse(self) -> None:
        """Raises `Invalid`, unless all steps had a rate or a gradient of zero."""
        if self._taken and not self._should_move:
            return
        causes = (
            "its optimizer's steps are too small for the parameters' dtype, or are undone: raise the rate, or keep the "
            "trained parameters in float32"
            if self._taken
            else "the usual causes are a trainer that was built outside of train and has already finished, and a train "
            "that builds its own model: train the model that train receives, and build the trainer inside train or "
            "use tributary.hf.client or tributary.lightning.client"
        )
        raise Invalid(f"train has left all parameters unchanged in two rounds in a row; {causes}")
