"""Keeps the random numbers of torch clients apart from those of the script in whose process they run."""

import contextlib
import random
from typing import Any, Iterator

import numpy as np
import torch

from ..seeds import generators, seed_all, seed_of, states_of


def _active_generators() -> list[Any]:
    """Returns the generators of the CPU and of the accelerators, without initializing CUDA."""
    devices = [
        torch.device(kind, index)
        for kind in ("cuda", "xpu")
        for index in range(len(getattr(getattr(torch, kind, None), "default_generators", ())))
    ]
    if hasattr(torch, "mps") and torch.backends.mps.is_available():
        devices.append(torch.device("mps"))
    return generators(devices)


@contextlib.contextmanager
def _restoring(active: list[Any]) -> Iterator[None]:
    """Restores the given generators of torch, and those of numpy and `random`, after the block."""
    of_python = random.getstate()
    of_numpy = np.random.get_state()
    of_torch = states_of(active)
    try:
        yield
    finally:
        random.setstate(of_python)
        np.random.set_state(of_numpy)
        for generator, state in of_torch:
            generator.set_state(state)


@contextlib.contextmanager
def restored() -> Iterator[None]:
    """Gives the script its global generators back after the block."""
    seed = torch.initial_seed()
    with _restoring(_active_generators()):
        try:
            yield
        finally:
            torch.manual_seed(seed)  # A device that was not in use before the block starts from the script's seed.


@contextlib.contextmanager
def of_client(job_seed: int, number: int) -> Iterator[None]:
    """Gives the block the same random numbers whenever it runs for this client.

    They end with the block. Code that is not seeded afterwards, such as a hook, would draw the same in every round.
    """
    active = _active_generators()  # The first client has initialized the devices that make_client uses.
    with _restoring(active):
        seed_all(seed_of("client", job_seed, number), active)
        yield
