"""Refuses an update if the client's code has replaced the secret seed of a global generator."""

import collections
import contextlib
import contextvars
import random
import threading
from typing import Any, Callable, Iterator, Sequence

import numpy as np

from ...errors import Invalid

SEARCHED = 1 << 22  # the 32-bit words that a call may draw after it has set a seed and restored the earlier state

State = tuple[bytes, int]  # the words of a Mersenne Twister, and its position

_current: contextvars.ContextVar["SeedWatch" | None] = contextvars.ContextVar("seed_watch", default=None)
_secret: collections.deque[int] = collections.deque(maxlen=4096)  # Sites in threads share torch's generators.


class SeedWatch:
    """Watches one call. Code that sets a seed and then restores the state, as `fork_rng` does, replaces nothing."""

    def __init__(self) -> None:
        self._of_torch: Sequence[Any] = ()
        self._before: dict[str, State | None] = {}  # the states that calls of `seed` have replaced, by module
        self._replaced: str | None = None

    def note_secret(self, of_torch: Sequence[Any]) -> None:
        """Takes torch's generators, which have just got secret seeds."""
        self._of_torch = of_torch
        _secret.extend(generator.initial_seed() for generator in of_torch)

    def note_seed(self, module: str) -> None:
        """Notes that `seed` of numpy or `random` is about to be called with a value."""
        self._before.setdefault(module, _TWISTERS[module][1]())

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Surrounds the call."""
        with _wrappers.installed(), _as_current(self):
            yield
        self._examine()
        if self._replaced:
            raise Invalid(
                f"train has replaced this site's secret seed of {self._replaced}, so others could compute its random "
                "numbers: remove the call that sets the seed, or seed a generator of your own; if the client adds no "
                "noise for privacy, you may pass reproducible=True to run_client"
            )

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Surrounds a seeding that ends with new secret seeds."""
        if _current.get() is self:
            self._examine()
        with _as_current(None):
            yield

    def _examine(self) -> None:
        replaced = [name for name, before in self._before.items() if not _continues(before, _TWISTERS[name][1]())]
        if any(generator.initial_seed() not in _secret for generator in self._of_torch):
            replaced.insert(0, "torch")
        self._replaced = self._replaced or next(iter(replaced), None)
        self._before.clear()


@contextlib.contextmanager
def _as_current(watch: SeedWatch | None) -> Iterator[None]:
    token = _current.set(watch)
    try:
        yield
    finally:
        _current.reset(token)


class _Wrappers:
    """Wraps `seed` of numpy and `random` while any call is watched. Unlike torch, they do not remember their seed."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._users = 0
        self._undo = contextlib.ExitStack()

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        with self._lock:
            self._users += 1
            for name, (module, _) in _TWISTERS.items() if self._users == 1 else ():
                self._undo.callback(setattr, module, "seed", module.seed)
                module.seed = _noting(name, module.seed)
        try:
            yield
        finally:
            with self._lock:
                self._users -= 1
                if not self._users:
                    self._undo.close()


def _noting(module: str, original: Callable[..., None]) -> Callable[..., None]:
    def seed(*args: Any, **options: Any) -> None:
        watch = _current.get()
        if watch and any(x is not None for x in (*args, *options.values())):  # None asks the operating system.
            watch.note_seed(module)
        original(*args, **options)

    return seed


def _python_state() -> State:
    *key, position = random.getstate()[1]
    return np.array(key, np.uint32).tobytes(), position


def _numpy_state() -> State | None:
    state: Any = np.random.get_state(legacy=False)
    return (state["state"]["key"].tobytes(), state["state"]["pos"]) if state["bit_generator"] == "MT19937" else None


def _continues(before: State | None, after: State | None) -> bool:
    """Reports whether the Mersenne Twister reaches the state `after` by drawing from the state `before`."""
    if before is None or after is None:
        return False
    following = _next_words(after, 4)
    return any(following in _next_words(before, count) for count in (SEARCHED >> 8, SEARCHED))


def _next_words(state: State, count: int) -> bytes:
    twister: Any = np.random.MT19937(0)
    twister.state = {"bit_generator": "MT19937", "state": {"key": np.frombuffer(state[0], np.uint32), "pos": state[1]}}
    return twister.random_raw(count).astype(np.uint32).tobytes()


_TWISTERS: dict[str, tuple[Any, Callable[[], State | None]]] = {
    "random": (random, _python_state),
    "numpy.random": (np.random, _numpy_state),
}
_wrappers = _Wrappers()
