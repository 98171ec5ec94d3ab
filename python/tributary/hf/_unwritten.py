"""Lets a process that takes the lead write what the last leader may not have written since the last update.

Every process has had that step's events, so the new leader must not change anything again. It saves the checkpoint, and
calls the hooks that ask who leads, each with the state of that moment. Then it returns to the present state.
"""

import contextlib
import copy
import functools
from typing import Any, Callable, ContextManager, Iterator, NamedTuple

import torch

from .._base.attributes import replacing
from ._callbacks import CallbackStates, Texts, differences
from ._code import LEAD_WORDS, has_own_hook, uses
from ._gradients import AFTER, zero_gradients

EVENTS = ("on_log", "on_evaluate", "on_save")  # Their hooks in libraries are repeated too.
SAVE = "the checkpoint"


class _Moment(NamedTuple):
    """An event or a save, and the state before it."""

    what: str
    figures: tuple
    state: Any
    logs: int
    control: Any
    callbacks: Texts
    is_training: bool
    restore_store: Callable[[], None] | None


class Unwritten:
    """Records the end of the last step."""

    def __init__(self, trainer: Any, model: Any, callbacks: CallbackStates) -> None:
        self._trainer = trainer
        self._model = model
        self._callbacks = callbacks
        self._moments: list[_Moment] = []
        self._before: Texts | None = None  # the callbacks' state before that end, unless this process has led it
        self._has_lead = False
        self._asks: dict[tuple[int, str], tuple[Any, bool]] = {}  # by the id of a callback, which it keeps, and event

    def begin(self) -> None:
        """Is called before the end of a step."""
        self._moments = []
        self._before = None if self._trainer._leads and self._has_lead else self._callbacks.texts()
        self._has_lead = self._trainer._leads

    @property
    def has_save(self) -> bool:
        """Whether a checkpoint has yet to be written."""
        return any(moment.what == SAVE for moment in self._moments)

    def recording(self) -> ContextManager[None]:
        """Surrounds the logging, the evaluation and the save of a process that does not lead."""
        handler = self._trainer.callback_handler
        return replacing(handler, **{e: functools.partial(self._on_event, e, getattr(handler, e)) for e in EVENTS})

    def _on_event(
        self, event: str, own: Callable, args: Any, state: Any, control: Any, *more: Any, **named: Any
    ) -> Any:
        self.note(event, *map(copy.copy, (*more, *named.values())))
        return own(args, state, control, *more, **named)

    def _asks_who_leads(self, callback: Any, event: str) -> bool:
        key = id(callback), event
        if key not in self._asks:
            self._asks[key] = callback, uses(callback, event, LEAD_WORDS)
        return self._asks[key][1]

    def _is_asked(self, event: str) -> bool:
        return any(self._asks_who_leads(c, event) for c in self._trainer.callback_handler.callbacks)

    def note_if_asked(self, event: str) -> None:
        """Records an event of the training, if a hook may do more in the leader."""
        if self._is_asked(event):
            self.note(event)

    def note(self, what: str, *figures: Any) -> None:
        """Records an event, or `SAVE`."""
        trainer = self._trainer
        state = copy.copy(trainer.state)
        state.stateful_callbacks = {name: copy.copy(x) for name, x in state.stateful_callbacks.items()}
        control, texts = copy.copy(trainer.control), self._callbacks.texts()
        store = self._callbacks.mark_store() if what != SAVE and self._is_asked(what) else None
        self._moments.append(
            _Moment(what, figures, state, len(state.log_history), control, texts, self._model.training, store)
        )

    def forget(self) -> None:
        """Is called when the leader has written everything."""
        self._moments = []

    def write(self, of_leader: Texts | None, save: Callable[[], None]) -> None:
        """Repeats the moments. `of_leader` is the callbacks' state that the last leader had before them.

        The attributes that this process has not changed since may be those that only a leader changes. They continue
        from that leader's state.
        """
        moments, self._moments = self._moments, []
        present = self._callbacks.texts()
        before = present if self._before is None else self._before
        own = {key for texts in (present, *(m.callbacks for m in moments)) for key in differences(before, texts)}
        if of_leader is not None and self._before is not None:
            self._callbacks.apply({key: x for key, x in differences(before, of_leader).items() if key not in own})
        self._before = None
        self._has_lead = True
        modes = [(module, module.training) for module in self._model.modules()]
        for moment in moments:
            self._return_to(moment.callbacks, own)
            with self._undoing(moment.restore_store) if moment.restore_store else contextlib.nullcontext():
                self._repeat(moment, save)
        self._return_to(present, own)
        for module, is_training in modes:
            module.training = is_training

    @contextlib.contextmanager
    def _undoing(self, restore_store: Callable[[], None]) -> Iterator[None]:
        """Surrounds hooks of the script, whose writes to the weights, the rates and `store=` must count only once."""
        trainer = self._trainer
        return_store = self._callbacks.mark_store()
        groups = [(group, dict(group)) for group in trainer.optimizer.param_groups]
        weights = [(p, p.detach().to("cpu", copy=True)) for p in trainer._trained.parameters() if p.requires_grad]
        restore_store()
        yield
        return_store()
        for group, options in groups:
            group.update(options)
        for p, values in weights:
            if not torch.equal(p.detach().cpu(), values):
                p.data.copy_(values)

    def _return_to(self, texts: Texts, keys: set[str]) -> None:
        self._callbacks.apply({key: x for key, x in differences(self._callbacks.texts(), texts).items() if key in keys})

    def _repeat(self, moment: _Moment, save: Callable[[], None]) -> None:
        trainer = self._trainer
        handler = trainer.callback_handler
        state = moment.state
        state.log_history = state.log_history[: moment.logs]
        state.is_world_process_zero = trainer.state.is_world_process_zero
        state.is_local_process_zero = trainer.state.is_local_process_zero
        self._model.train(moment.is_training)
        with contextlib.ExitStack() as stack:
            stack.enter_context(replacing(trainer, state=state, control=moment.control))
            if moment.what == SAVE:
                save()
            else:
                told = [c for c in handler.callbacks if self._may_write(c, moment.what)]
                stack.enter_context(zero_gradients(trainer) if moment.what == AFTER else contextlib.nullcontext())
                stack.enter_context(replacing(handler, callbacks=told))
                getattr(handler, moment.what)(trainer.args, state, moment.control, *moment.figures)

    def _may_write(self, callback: Any, event: str) -> bool:
        return self._asks_who_leads(callback, event) or event in EVENTS and not has_own_hook(callback, event)
