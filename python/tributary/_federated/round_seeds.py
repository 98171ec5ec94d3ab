"""Seeds the global generators for a call of a client, from the round's seed or from a secret one."""

import contextlib
import hashlib
import random
import secrets
import sys
from typing import Any, Iterator, Sequence

import numpy as np

from .._base.generators import TWISTER_WORDS, set_twister
from .._base.seed_of import seed_of
from .._checks.federated.replaced_seeds import SeedWatch
from . import library_seeds, random_states


class SecretSeed(int):
    """A seed that nobody else knows.

    Its 31 bits could be searched, so the generators get whole states, which follow from the 256 bits of `key`.
    """

    key: bytes

    def __new__(cls, value: int | None = None) -> "SecretSeed":
        seed = super().__new__(cls, secrets.randbits(31) if value is None else value)
        seed.key = secrets.token_bytes(32)
        return seed


class RoundSeed:
    """The seed of one call. `own` are torch's generators of the devices that hold the client's model."""

    def __init__(self, seed: int, own: Sequence[Any] = ()) -> None:
        self._seed = seed
        self._own = own
        self._watch = SeedWatch()
        self._seedings = 0

    @contextlib.contextmanager
    def applied(self, must_stay_secret: bool = False) -> Iterator[None]:
        """Seeds the generators, and mixes this seed into those that trainers set within the block.

        With `must_stay_secret`, it raises `Invalid` after a block that has replaced a secret seed.
        """
        self._set(self._seed)
        watches = must_stay_secret and isinstance(self._seed, SecretSeed)
        with library_seeds.mixing(self), self._watch.watching() if watches else contextlib.nullcontext():
            yield

    def mixed(self, given: object) -> int:
        """Returns 31 bits that follow from this seed and from the one that a library was given."""
        return seed_of("library", getattr(self._seed, "key", None) or int(self._seed), str(given)) >> 33

    @contextlib.contextmanager
    def overriding(self, given: object) -> Iterator[None]:
        """Surrounds a library's seeding of all generators, and then seeds them again."""
        with self._watch.paused():
            yield
            self._set(self.mixed(given))

    def _set(self, public: int) -> None:
        if not isinstance(self._seed, SecretSeed):
            random_states.seed(public)
            return
        self._seedings += 1  # Noise that is drawn after each of two seedings must differ too.
        key = self._seed.key + self._seedings.to_bytes(8, "little")
        np.random.seed(np.frombuffer(_derived(key, "numpy", 32), np.uint32))
        random.seed(_derived(key, "random", 32))
        if torch := sys.modules.get("torch"):
            self._watch.note_secret(_seed_torch(torch, key, self._own))


def _derived(key: bytes, purpose: str, size: int) -> bytes:
    return hashlib.shake_256(key + purpose.encode()).digest(size)


def _seed_torch(torch: Any, key: bytes, own: Sequence[Any]) -> list[Any]:
    """Seeds torch on all devices, and returns the generators that it knows.

    The given generators and those of CUDA each get their own seed, because equal noise on two GPUs could be subtracted.
    """
    if torch.cuda.device_count() > 1:
        with contextlib.suppress(RuntimeError):  # A forked process may be unable to use CUDA.
            torch.cuda.init()  # It fills default_generators.
    generators = [torch, *own, *torch.cuda.default_generators]
    for index, generator in enumerate(generators):
        purpose = f"torch {getattr(generator, 'device', index)}"
        generator.manual_seed(int.from_bytes(_derived(key, purpose, 8), "little") >> 1)
    set_twister(torch.default_generator, np.frombuffer(_derived(key, "state", 4 * TWISTER_WORDS), np.uint32))
    return generators
