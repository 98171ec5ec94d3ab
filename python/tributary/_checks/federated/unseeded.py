"""Notices clients that draw from the script's global generators, whose states a resumed run does not restore."""

import logging
import random
import sys
from typing import Any, Callable, Iterator

import numpy as np

from ..._base.guard import guarded_block

log = logging.getLogger("tributary")

CALLS = 2  # A client that sets a constant seed seems to continue the script's numbers once.
SEARCHED = 1 << 22  # A call that draws more 32-bit words from numpy or `random` is taken to have set a seed.


class UnseededDraws:
    """Warns once if calls continue the sequence of a global generator. Calls that set its seed are left alone."""

    def __init__(self) -> None:
        self._watched: dict[str, tuple[Callable[[], Any], Callable[[Any, Any], bool]]] = {
            "random": (_python_state, continues),
            "numpy.random": (_numpy_state, continues),
            "torch": (_torch_state, _has_same_seed),
        }
        self._continued = dict.fromkeys(self._watched, 0)

    @guarded_block
    def watching(self) -> Iterator[None]:
        """Surrounds a call."""
        before = {name: read() for name, (read, _) in self._watched.items()}
        yield
        for name, (read, follows) in list(self._watched.items()):
            after = read()
            if after == before[name] or before[name] is None:
                continue
            if not follows(before[name], after):
                del self._watched[name]
                continue
            self._continued[name] += 1
            if self._continued[name] == CALLS:
                log.warning(
                    "the clients draw from the global generator of %s, which a resumed run does not restore, so the "
                    'result may differ from an undisturbed run: seed it from config["seed"], or pass processes=',
                    name,
                )
                self._watched.clear()
                return


def _python_state() -> tuple[bytes, int]:
    *key, position = random.getstate()[1]
    return np.array(key, np.uint32).tobytes(), position


def _numpy_state() -> Any:
    state: Any = np.random.get_state(legacy=False)
    return (state["state"]["key"].tobytes(), state["state"]["pos"]) if state["bit_generator"] == "MT19937" else None


TWISTERS: dict[str, Callable[[], Any]] = {"random": _python_state, "numpy.random": _numpy_state}


def _torch_state() -> Any:
    torch = sys.modules.get("torch")
    return torch and (torch.initial_seed(), torch.get_rng_state().numpy().tobytes())


def _has_same_seed(before: tuple, after: tuple) -> bool:
    return before[0] == after[0]


def continues(before: tuple[bytes, int], after: tuple[bytes, int]) -> bool:
    """Reports whether the Mersenne Twister reaches the state `after` by drawing from the state `before`."""
    following = _next_words(after, 4)
    return any(following in _next_words(before, count) for count in (SEARCHED >> 8, SEARCHED))


def _next_words(state: tuple[bytes, int], count: int) -> bytes:
    twister: Any = np.random.MT19937(0)
    twister.state = {"bit_generator": "MT19937", "state": {"key": np.frombuffer(state[0], np.uint32), "pos": state[1]}}
    return twister.random_raw(count).astype(np.uint32).tobytes()
