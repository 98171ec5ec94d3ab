"""Keeps the random numbers of clients apart from those of the script in whose process they run.

The generators of torch are included if the process has imported torch.
"""

import contextlib
import pickle
import random
import sys
from typing import Any, Collection, ContextManager, Iterator, Mapping

import numpy as np

from .._base import generators
from .._base.attributes import replacing
from .._base.seed_of import seed_of


def _active_generators() -> list[Any]:
    """Returns torch's generators of the CPU and of the accelerators, without initializing CUDA."""
    if not (torch := sys.modules.get("torch")):
        return []
    from .._core import seeds

    devices = [
        torch.device(kind, index)
        for kind in ("cuda", "xpu")
        for index in range(len(getattr(getattr(torch, kind, None), "default_generators", ())))
    ]
    if hasattr(torch, "mps") and torch.backends.mps.is_available():
        devices.append(torch.device("mps"))
    return seeds.generators(devices)


def _named_generators() -> dict[str, Any]:
    """Returns those active generators of torch that have a state, by their device."""
    return {str(getattr(g, "device", "mps")): g for g in _active_generators() if hasattr(g, "get_state")}


def states() -> dict[str, bytes]:
    """Returns the state of each global generator, by name."""
    of_torch = {name: g.get_state().numpy().tobytes() for name, g in _named_generators().items()}
    of_numpy = np.random.get_state(legacy=False)
    return {"random": pickle.dumps(random.getstate()), "numpy.random": pickle.dumps(of_numpy), **of_torch}


def set_states(given: Mapping[str, bytes]) -> None:
    """Sets the named generators to results of `states`. It skips devices that this process lacks."""
    if "random" in given:
        random.setstate(pickle.loads(given["random"]))
    if "numpy.random" in given:
        np.random.set_state(pickle.loads(given["numpy.random"]))
    if not given.keys() - {"random", "numpy.random"}:
        return
    import torch  # A resumed script may import it, and use its GPUs, only later.

    if any(name.startswith("cuda") for name in given) and torch.cuda.is_available():
        torch.cuda.init()
    for name, generator in _named_generators().items():
        if name in given:
            generator.set_state(torch.frombuffer(bytearray(given[name]), dtype=torch.uint8))


def seed_devices(names: Collection[str], value: int) -> None:
    """Seeds the named generators of torch."""
    for name in names:
        _named_generators()[name].manual_seed(value)


@contextlib.contextmanager
def restored() -> Iterator[None]:
    """Gives the script its global generators back after the block."""
    with generators.restored(_active_generators()), contextlib.ExitStack() as stack:
        if torch := sys.modules.get("torch"):
            # A device that was not in use before the block starts from the script's seed.
            stack.callback(torch.manual_seed, torch.initial_seed())
        yield


def of_client(job_seed: int, number: int) -> ContextManager[None]:
    """Gives the block the same random numbers whenever it runs for this client.

    They end with the block. Code that is not seeded afterwards, such as a hook, would draw the same in every round.
    """
    return seeded(seed_of("client", job_seed, number))


def seeded(value: int) -> ContextManager[None]:
    """Seeds the global generators for the block, and restores them after it."""
    # The first client has initialized the devices that make_client uses.
    return generators.seeded(value, _active_generators())


def seed(value: int) -> None:
    """Seeds the global generators as a `TorchClient` does before it trains."""
    # For each kind of device that is not in use yet, torch would format the whole stack, which takes a millisecond.
    with replacing(sys, tracebacklimit=0):
        generators.seed_global(value, [sys.modules["torch"]] if "torch" in sys.modules else [])
