"""Seeds the global random generators, from which Flower samples nodes and draws the noise of differential privacy."""

import random
import secrets
import sys
from typing import Any

import numpy as np

from .._base.generators import TWISTER_WORDS, set_twister
from .._base.imports import after_import
from .._base.seed_of import seed_of

SECRET_BITS = 128


class Generators:
    """Seeds `random`, numpy, torch, TensorFlow and Keras. If torch is imported later, it gets the latest seed."""

    def __init__(self, seed: int | None) -> None:
        self.seed(seed)
        after_import("torch", self._seed_torch)

    def seed(self, value: int | None) -> None:
        """Seeds the generators. None stands for a new secret seed."""
        self._value = secrets.randbits(SECRET_BITS) if value is None else value
        if keras := sys.modules.get("keras"):  # It seeds numpy and `random` too, so it comes first.
            keras.utils.set_random_seed(seed_of("keras", self._value) % 2**32)
        if tensorflow := sys.modules.get("tensorflow"):
            tensorflow.random.set_seed(seed_of("tensorflow", self._value) % 2**63)
        if torch := sys.modules.get("torch"):
            self._seed_torch(torch)
        random.seed(f"random {self._value}")  # The same words would give it the same numbers as numpy.
        np.random.seed(np.frombuffer(self._value.to_bytes(SECRET_BITS // 8, "little"), "<u4"))

    def _seed_torch(self, torch: Any) -> None:
        torch.manual_seed(seed_of("torch", self._value) % 2**63)
        if self._value < 2**64:
            return
        set_twister(torch.default_generator, np.random.SeedSequence(self._value).generate_state(TWISTER_WORDS))
        if torch.cuda.device_count() > 1:  # Equal noise on two GPUs could be subtracted.
            torch.cuda.init()
            for index, generator in enumerate(torch.cuda.default_generators):
                generator.manual_seed(seed_of("cuda", index, self._value) % 2**63)
