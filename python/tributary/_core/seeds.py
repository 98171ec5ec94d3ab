"""Random numbers that follow the rank, as the data do.

torch.manual_seed is not used where it can be avoided: it takes up to a millisecond.
"""

import functools
import inspect
from typing import Any, Iterable, Optional, Sequence

import torch

from .._base.generators import seed_global
from .._base.once import WarnOnce
from .._base.seed_of import seed_of as seed_of

_warn = WarnOnce()


class _DeviceGenerator:
    """Stands for the generator of a device whose module does not list its generators, such as torch.mps."""

    def __init__(self, module: Any, device: torch.device) -> None:
        where = {"device": device} if "device" in inspect.signature(module.get_rng_state).parameters else {}
        self.get_state = functools.partial(module.get_rng_state, **where)
        self.set_state = functools.partial(module.set_rng_state, **where)
        self.manual_seed = torch.manual_seed  # It reaches all devices.
        self.initial_seed = torch.initial_seed


_device_generator = functools.lru_cache(maxsize=None)(_DeviceGenerator)


def generators(devices: Iterable[torch.device]) -> list[Any]:
    """Torch's own generators for some devices, that of the CPU first."""
    out: list[Any] = [torch.default_generator]
    for d in sorted({(d.type, d.index or 0) for d in devices if d.type != "cpu"}):
        module = getattr(torch, d[0], None)
        if own := getattr(module, "default_generators", None):
            out.append(own[d[1]])
        elif hasattr(module, "get_rng_state"):
            out.append(_device_generator(module, torch.device(*d)))
        else:
            out.append(torch)  # torch.manual_seed has all devices
    return out


def readable(own: Sequence[Any]) -> list[Any]:
    """Returns the generators whose state can be read, and warns of the others."""
    if torch in own:
        _warn("torch has no get_rng_state for the model's device, so the calls of one closure draw different random numbers there: "
              "turn dropout off, or seed the device at the start of the closure")
    return [g for g in own if g is not torch]


def seed_all(seed: int, own: Sequence[Any] = (torch.default_generator,)) -> None:
    """Seeds numpy, random, and torch on the devices whose generators are given."""
    seed_global(seed, own)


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
