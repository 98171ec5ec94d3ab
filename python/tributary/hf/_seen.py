"""Keeps a process that takes the lead from giving an event to a callback of `ExportableState` a second time.

Such a callback gets the last leader's state, which is from before the end of the step. If it had the same state in this
process, it gets the state that the event has left here, in place of the event.
"""

import contextlib
from typing import Any, Iterator, NamedTuple, Optional

from transformers.trainer_callback import ExportableState

from .._base.once import WarnOnce
from .._frameworks.job_state import SmallStates, warn_of_second_call
from .._loop.objects import from_text
from ._state import attributes_of
from ._steering import has_own_hook


class _Call(NamedTuple):
    """The attributes of a callback around an event, or None if they are large or no plain data."""

    step: int
    before: Optional[str]
    after: Optional[str]
    stops: bool


class SeenEvents:
    """Has the latest call of each event from the time in which this process did not lead."""

    def __init__(self, trainer: Any) -> None:
        self._trainer = trainer
        self._states = SmallStates()
        self._calls: dict[tuple[str, int], _Call] = {}  # by the event and the callback's id
        self._warn = WarnOnce()

    def _text_of(self, callback: Any) -> Optional[str]:
        name = str(id(callback))
        return self._states.texts({name: lambda: attributes_of(callback)}).get(name)

    @contextlib.contextmanager
    def recording(self, event: str) -> Iterator[None]:
        """Surrounds an event."""
        trainer = self._trainer
        stateful = (c for c in trainer.callback_handler.callbacks if isinstance(c, ExportableState))
        before = [(c, self._text_of(c)) for c in stateful if has_own_hook(c, event)]
        yield
        for callback, text in before:
            call = _Call(trainer.state.global_step, text, self._text_of(callback), trainer.control.should_training_stop)
            self._calls[event, id(callback)] = call

    def replay(self, event: str, loaded: list) -> list:
        """Repeats what an event has done to the callbacks in `loaded`, and returns those that need the event itself."""
        return [callback for callback in loaded if not self._replay(event, callback)]

    def _replay(self, event: str, callback: Any) -> bool:
        trainer = self._trainer
        call = self._calls.get((event, id(callback)))
        if call is None or call.step != trainer.state.global_step:
            return False
        if call.before is None or call.after is None or self._text_of(callback) != call.before:
            warn_of_second_call(self._warn, trainer.job, callback, event, "its state differs from the last leader's")
            return False
        if call.after != call.before:
            vars(callback).update(from_text(call.after, trainer.args.device))
        trainer.control.should_training_stop |= call.stops
        return True
