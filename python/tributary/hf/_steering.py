"""Handles callbacks whose `on_evaluate` changes the training. By default, only the leader has that event."""

import contextlib
import functools
from typing import Any, Callable, ContextManager, Iterator

import transformers

from .._base.guard import guarded_block
from .._base.once import WarnOnce
from .._base.script_files import is_library
from .._evaluation.effects import Snapshot, name_of, replacing
from ._subclasses import overrides


def in_every_process(callbacks: list) -> list:
    """Returns the callbacks that ask for the events of an evaluation in every process."""
    return [c for c in callbacks if getattr(c, "in_every_process", False)]


class SteeringWatch:
    """Names the other callbacks that change the model in `on_evaluate`, since the ranks then have different losses."""

    def __init__(self, trainer: Any) -> None:
        self._trainer = trainer
        self._warn = WarnOnce()

    def watching(self) -> ContextManager[None]:
        """Surrounds an evaluation of the leader."""
        handler = self._trainer.callback_handler
        return replacing(handler, on_evaluate=functools.partial(self._on_evaluate, handler.on_evaluate))

    def _on_evaluate(self, own: Callable, *args: Any, **kwargs: Any) -> Any:
        with contextlib.ExitStack() as stack:
            for c in filter(self._is_watched, self._trainer.callback_handler.callbacks):
                stack.enter_context(replacing(c, on_evaluate=functools.partial(self._observe, c, c.on_evaluate)))
            return own(*args, **kwargs)

    def _is_watched(self, callback: Any) -> bool:
        if not isinstance(callback, transformers.TrainerCallback) or in_every_process([callback]):
            return False
        is_own = not is_library(getattr(callback.on_evaluate, "__module__", None) or "")
        return is_own and type(callback).__name__ not in self._warn

    def _observe(self, callback: Any, own: Callable, *args: Any, **kwargs: Any) -> Any:
        with self._watching_model(callback):
            return own(*args, **kwargs)

    @guarded_block
    def _watching_model(self, callback: Any) -> Iterator[None]:
        trainer = self._trainer
        roots = {"model": trainer.model, "compute_loss_func": trainer.compute_loss_func}
        ignored = [trainer.train_dataset, trainer.eval_dataset, trainer.optimizer]
        if overrides(trainer, "compute_loss") or overrides(trainer, "training_step"):
            roots["trainer"] = trainer
        else:
            ignored.append(trainer)
        before = Snapshot(roots, ignored)
        yield
        # Each training step sets the mode again, and the trainer's private attributes belong to transformers.
        changed = [p for p in before.changes() if p[-1] != "training" and not _is_private_to_trainer(p)]
        if changed:
            name = type(callback).__name__
            self._warn.about(
                name,
                "job %r: %s.on_evaluate changes %s, but only the leader evaluates, so the ranks may now train "
                "different objectives: set in_every_process = True in that class, and it runs in all, as under DDP",
                trainer.job,
                name,
                name_of(changed[0]),
            )


def _is_private_to_trainer(path: tuple) -> bool:
    return path[0] == "trainer" and str(path[1]).startswith("_")
