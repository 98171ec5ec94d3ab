"""Handles callbacks that change the training in an event which, by default, only the leader has as under DDP."""

import contextlib
import copy
import functools
import time
from typing import Any, Callable, ContextManager, Iterator

import transformers

from .._base.guard import guarded_block
from .._base.once import WarnOnce
from .._base.script_files import is_library
from .._evaluation.effects import Snapshot, name_of, replacing
from ._subclasses import overrides

REASONS = {
    "on_evaluate": "only the leader evaluates",
    "on_save": "only the leader saves",
    "on_log": "only the leader's logs cover all ranks and the evaluations",
}
EVENTS_AFTER = {"should_log": ("on_log",), "should_evaluate": tuple(REASONS), "should_save": ("on_save",)}
# A script may log after every step, so on_log is watched only while that has cost less than this.
FREE_SECONDS = 0.1
SHARE_OF_TIME = 0.005


def in_every_process(callbacks: list) -> list:
    """Returns the callbacks that ask for the leader's events in every process."""
    return [c for c in callbacks if getattr(c, "in_every_process", False)]


def has_own_hook(callback: Any, event: str) -> bool:
    """Reports whether a callback handles an event with code that is not a library's."""
    return not is_library(getattr(getattr(callback, event, None), "__module__", None) or "")


class SteeringWatch:
    """Names the other callbacks that change the model in such an event, since the ranks then have different losses."""

    def __init__(self, trainer: Any) -> None:
        self._trainer = trainer
        self._warn = WarnOnce()
        # With DiLoCo, no process has the figures of the others.
        self._events = [event for event in REASONS if event != "on_log" or trainer._diloco is None]
        self._began = time.monotonic()
        self._spent = dict.fromkeys(REASONS, 0.0)  # seconds of this thread's CPU time

    def watching(self) -> ContextManager[None]:
        """Surrounds the leader's logging, evaluation and save."""
        handler = self._trainer.callback_handler
        events = {event: functools.partial(self._on_event, event, getattr(handler, event)) for event in self._events}
        return replacing(handler, **events)

    def _on_event(self, event: str, own: Callable, *args: Any, **kwargs: Any) -> Any:
        if event == "on_log" and self._spent[event] > FREE_SECONDS + SHARE_OF_TIME * (time.monotonic() - self._began):
            return own(*args, **kwargs)
        with contextlib.ExitStack() as stack:
            for c in self._trainer.callback_handler.callbacks:
                if self._is_watched(c, event):
                    patch = stack.enter_context(contextlib.ExitStack())
                    patch.enter_context(replacing(c, **{event: functools.partial(self._observe, patch, c, event)}))
            return own(*args, **kwargs)

    def _is_watched(self, callback: Any, event: str) -> bool:
        if not isinstance(callback, transformers.TrainerCallback) or in_every_process([callback]):
            return False
        return has_own_hook(callback, event) and type(callback).__name__ not in self._warn

    def _observe(self, patch: contextlib.ExitStack, callback: Any, event: str, *args: Any, **kwargs: Any) -> Any:
        patch.close()  # The hook may save the callback's attributes.
        is_everywhere = "loss" in (kwargs.get("logs") or ())
        with self._watching_model(callback, event, is_everywhere):
            return getattr(callback, event)(*args, **kwargs)

    @contextlib.contextmanager
    def _timing(self, event: str) -> Iterator[None]:
        began = time.thread_time()
        yield
        self._spent[event] += time.thread_time() - began

    @guarded_block
    def _watching_model(self, callback: Any, event: str, is_everywhere: bool) -> Iterator[None]:
        trainer = self._trainer
        control = copy.copy(trainer.control)
        with self._timing(event):
            before = _snapshot(trainer)
        yield
        with self._timing(event):
            # Each training step sets the mode again, and the trainer's private attributes belong to transformers.
            changed = [p for p in before.changes() if p[-1] != "training" and not _is_private_to_trainer(p)]
        if not is_everywhere:
            changed += [("control", flag) for flag in _steering_requests(trainer, control)]
        if changed:
            name = type(callback).__name__
            self._warn.about(
                name,
                "job %r: %s.%s changes %s, but %s, so the ranks may now train "
                "different objectives: set in_every_process = True in that class, and it runs in all, as under DDP",
                trainer.job,
                name,
                event,
                name_of(changed[0]),
                REASONS[event],
            )


def _snapshot(trainer: Any) -> Snapshot:
    roots = {"model": trainer.model, "compute_loss_func": trainer.compute_loss_func}
    ignored = [trainer.train_dataset, trainer.eval_dataset, trainer.optimizer]
    if overrides(trainer, "compute_loss") or overrides(trainer, "training_step"):
        roots["trainer"] = trainer
    else:
        ignored.append(trainer)
    return Snapshot(roots, ignored)


def _steering_requests(trainer: Any, before: Any) -> Iterator[str]:
    """Yields the changed flags which decide on an event that a callback needs in every process."""
    callbacks = in_every_process(trainer.callback_handler.callbacks)
    for flag, events in EVENTS_AFTER.items():
        if getattr(trainer.control, flag) != getattr(before, flag):
            if any(has_own_hook(c, event) for c in callbacks for event in events):
                yield flag


def _is_private_to_trainer(path: tuple) -> bool:
    return path[0] == "trainer" and str(path[1]).startswith("_")
