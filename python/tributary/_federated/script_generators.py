"""Lets the hooks and `evaluate=` draw from the script's global generators, wherever the clients run."""

import contextlib
import sys
from typing import Iterator

from . import random_states
from .state_files import CallState


class _File(CallState):
    _function = "the script's random generators"


class ScriptGenerators:
    """Keeps the script's sequences of random numbers while clients seed the same generators, and saves them."""

    def __init__(self) -> None:
        self._states = random_states.states()  # as the script's code has left them
        self._torch_seed = _torch_seed()
        self._drawn: set[str] = set()  # the generators that the hooks have changed
        self._is_loaded = False
        self._is_saved = True

    def load(self, call: dict) -> None:
        """Reads the generators of a resumed run, at the first call that names their files."""
        if self._is_loaded:
            return
        self._is_loaded = True
        if saved := _File(call["generators"], "the resumed run").load():
            self._drawn = set(saved["states"])
            random_states.set_states(saved["states"])
            self._states = random_states.states()
            self._torch_seed = _torch_seed()

    @contextlib.contextmanager
    def drawing(self) -> Iterator[None]:
        """Gives the block the script's generators, and the clients theirs afterwards."""
        of_clients = random_states.states()
        if self._torch_seed is not None:
            random_states.seed_devices(of_clients.keys() - self._states.keys(), self._torch_seed)
        random_states.set_states({name: self._states[name] for name in of_clients if name in self._states})
        before = random_states.states()
        try:
            yield
        finally:
            self._states = random_states.states()
            self._torch_seed = _torch_seed()
            random_states.set_states(of_clients)
        if drawn := {name for name, state in self._states.items() if state != before.get(name)}:
            self._drawn |= drawn
            self._is_saved = False

    def store(self, call: dict) -> bool:
        """Writes the generators if the call ends a round in which the hooks have drawn, and reports whether it did."""
        if self._is_saved or "write" not in call["generators"]:
            return False
        self._is_saved = True
        file = _File({"write": call["generators"]["write"]}, f"round {call['round']}")
        states = {name: state for name, state in self._states.items() if name in self._drawn}
        file.load().update(states=states)
        return file.store()


def _torch_seed() -> int | None:
    torch = sys.modules.get("torch")
    return torch.initial_seed() if torch else None
