"""Random numbers that follow the rank, as the data do.

torch.manual_seed is not used where it can be avoided: it takes up to a millisecond.
"""

import hashlib
import random
from typing import Any, Iterable, Optional, Sequence

import numpy as np
import torch


def seed_of(*of: object) -> int:
    """64 bits that depend on nothing but some names and numbers."""
    return int.from_bytes(hashlib.sha256(repr(of).encode()).digest()[:8], "little")


def generators(devices: Iterable[torch.device]) -> list[Any]:
    """Torch's own generators for some devices, that of the CPU first."""
    out: list[Any] = [torch.default_generator]
    for d in sorted({(d.type, d.index or 0) for d in devices if d.type != "cpu"}):
        own = getattr(getattr(torch, d[0], None), "default_generators", None)
        out.append(own[d[1]] if own else torch)  # torch.manual_seed has all devices
    return out


def seed_all(seed: int, own: Sequence[Any] = (torch.default_generator,)) -> None:
    """Seeds numpy, random, and torch on the devices whose generators are given."""
    for g in own:
        g.manual_seed(seed)
    np.random.seed(seed % 2**32)
    random.seed(seed)


class Batch(list):
    """The indexes of a batch, with the seed for whatever its examples draw. It is set
    where the examples are made: here, or in the loader process that gets the batch."""

    def __init__(self, indexes: Iterable[int], seed: int) -> None:
        super().__init__(indexes)
        self.seed = seed

    def __reduce__(self) -> tuple:
        return _arrived, (self.seed, list(self))


def _arrived(seed: int, indexes: list[int]) -> list[int]:
    seed_all(seed)
    return indexes


class Draws:
    """Notices a loop whose gradients depend on random numbers that nobody seeded for
    the unit: they would be others where the rank's step is repeated."""

    ENOUGH = 20  # units; after that the loop is taken for one without random numbers

    def __init__(self, generator: Any) -> None:
        self.generator, self.left = generator, self.ENOUGH if hasattr(generator, "get_state") else 0
        self.first = generator.initial_seed()
        self.before: Optional[torch.Tensor] = None

    def watch(self, generator: Any) -> None:
        """Follows the generator of the device to which the model has moved."""
        if generator is not self.generator and hasattr(generator, "get_state"):
            self.generator = generator
            self.first = generator.initial_seed()

    def begin(self) -> None:
        """A unit begins."""
        if self.left:
            self.before = self.generator.get_state()

    def seeded(self) -> None:
        """The unit has random numbers of its own."""
        self.left = 0

    def unseeded(self) -> bool:
        """Whether the unit drew numbers. A loop that sets torch's seed has its own ways."""
        if not self.left or self.before is None:
            return False
        self.left -= 1
        if self.generator.initial_seed() != self.first:
            self.left = 0
            return False
        return not torch.equal(self.generator.get_state(), self.before)
