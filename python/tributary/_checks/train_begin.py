"""Finds the callbacks of Hugging Face's Trainer whose `on_train_begin` acts only in the leading process.

A process that takes the lead later must not call that method again, because it may truncate the last leader's files.
"""

import contextlib
import inspect
import logging
from typing import Any, Iterator, Sequence

from .._base.guard import guarded

log = logging.getLogger("tributary")

FLAGS = ("is_world_process_zero", "is_local_process_zero")


class TrainBegin:
    """Observes which callbacks ask whether this process leads, and are told that it does not."""

    def __init__(self, job: str) -> None:
        self._job = job
        self._watches = False
        self._askers: set[int] = set()  # the ids of the callbacks

    @contextlib.contextmanager
    def watching(self, state: Any) -> Iterator[None]:
        """Surrounds the event `on_train_begin`, whose callbacks get `state`."""
        cls = type(state)
        defaults = {name: getattr(cls, name) for name in FLAGS}
        for name in FLAGS:  # The state keeps its class, so that a callback can still pickle it.
            setattr(cls, name, self._flag(name))
        self._watches = True
        try:
            yield
        finally:
            self._watches = False
            for name, default in defaults.items():
                setattr(cls, name, default)

    def _flag(self, name: str) -> property:
        return property(lambda state: self.answer(vars(state)[name]), lambda state, x: vars(state).update({name: x}))

    def answer(self, leads: bool) -> bool:
        """Returns `leads`, and takes note of the callback that is asking."""
        if self._watches and not leads:
            self._note_askers()
        return leads

    @guarded
    def _note_askers(self) -> None:
        frame = inspect.currentframe()
        while frame is not None:
            if frame.f_code.co_name == "on_train_begin" and frame.f_code.co_argcount:
                self._askers.add(id(frame.f_locals.get(frame.f_code.co_varnames[0])))
            frame = frame.f_back

    def warn_of(self, callbacks: Sequence[object]) -> None:
        """Names those of some callbacks that have asked. A process calls it when it takes the lead."""
        if names := [type(callback).__name__ for callback in callbacks if id(callback) in self._askers]:
            log.warning(
                "job %r: this process takes the lead, but is_world_process_zero was false in on_train_begin of %s, "
                "which is not called again: if it opens a log there, let it open that for appending at its first write",
                self._job,
                " and ".join(names),
            )
