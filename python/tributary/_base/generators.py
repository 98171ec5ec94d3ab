"""Saves, compares, seeds and restores random generators.

The global ones are those of `random` and numpy, and those of torch that a caller passes, so that this module needs no
torch. `seeds.generators` lists torch's for some devices.
"""

import contextlib
import random
from typing import Any, Iterable, Iterator

import numpy as np

OF_PYTHON = (getattr(random.random, "__self__"), getattr(np.random.rand, "__self__"))
TWISTER_WORDS = 624  # the state of a Mersenne Twister
_TWISTER_AT = 24  # the offset of these words, of 64 bits each, in the state of torch's CPU generator


def _get_state(generator: Any) -> Any:
    if isinstance(generator, np.random.Generator):
        return generator.bit_generator.state
    if isinstance(generator, np.random.RandomState):
        return generator.get_state(legacy=False)
    return generator.getstate() if isinstance(generator, random.Random) else generator.get_state()


def _set_state(generator: Any, state: Any) -> None:
    if isinstance(generator, np.random.Generator):
        generator.bit_generator.state = state
    elif isinstance(generator, random.Random):
        generator.setstate(state)
    else:
        generator.set_state(state)


def _comparable(state: Any) -> Any:
    if isinstance(state, dict):
        return [_comparable(x) for x in state.values()]
    if hasattr(state, "numpy"):
        state = state.numpy()
    return state.tobytes() if isinstance(state, np.ndarray) else state


class States:
    """The states that some generators have when this object is made."""

    def __init__(self, generators: Iterable[Any]) -> None:
        self._states = [(g, _get_state(g)) for g in generators]

    @property
    def values(self) -> list:
        """The states in a form that `==` compares."""
        return [_comparable(state) for _, state in self._states]

    def have_changed(self) -> bool:
        """Reports whether a generator has drawn, or was seeded."""
        return any(_comparable(_get_state(g)) != _comparable(state) for g, state in self._states)

    def restore(self) -> None:
        """Gives the generators these states again."""
        for generator, state in self._states:
            _set_state(generator, state)


def global_states(of_torch: Iterable[Any]) -> States:
    """Returns the states of the global generators. It skips a device whose state cannot be read."""
    return States([*(g for g in of_torch if hasattr(g, "get_state")), *OF_PYTHON])


def seed_global(seed: int, of_torch: Iterable[Any]) -> None:
    """Seeds the global generators."""
    for generator in of_torch:
        generator.manual_seed(seed)
    np.random.seed(seed % 2**32)
    random.seed(seed)


@contextlib.contextmanager
def restored(of_torch: Iterable[Any]) -> Iterator[None]:
    """Restores the global generators after the block."""
    states = global_states(of_torch)
    try:
        yield
    finally:
        states.restore()


@contextlib.contextmanager
def seeded(seed: int, of_torch: list[Any]) -> Iterator[None]:
    """Seeds the global generators for the block, and restores them after it."""
    with restored(of_torch):
        seed_global(seed, of_torch)
        yield


def set_twister(generator: Any, words: np.ndarray) -> None:
    """Gives torch's generator of the CPU a whole state. It takes only 32 bits of a seed, which could be searched."""
    state = generator.get_state()
    state.numpy()[_TWISTER_AT : _TWISTER_AT + 8 * TWISTER_WORDS].view(np.uint64)[:] = words
    generator.set_state(state)
