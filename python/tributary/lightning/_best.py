"""Keeps the best checkpoint of each ModelCheckpoint on other machines, and fetches it for a process that lacks it."""

import itertools
import os
from typing import Any, Callable, Iterator

from .._frameworks.best_place import BestPlace
from .._frameworks.mirror import Mirror
from ..errors import Refused


def model_checkpoints(trainer: Any) -> list[Any]:
    """Returns the trainer's instances of ModelCheckpoint."""
    return [c for c in trainer.checkpoint_callbacks if hasattr(c, "best_k_models")]


class BestCheckpoints:
    """Knows the step and the place of each `best_model_path`, which may be the path of an earlier leader."""

    def __init__(self, trainer: Any, mirror: Mirror, steps_of: Callable[[str], list[int]], note: Callable) -> None:
        """`note` records a path and a step as a file of this job, and `steps_of` returns a path's steps."""
        self._trainer = trainer
        self._mirror = mirror
        self._steps_of = steps_of
        self._note = note
        self._places: dict[str, BestPlace] = {}  # by the path that a callback has
        self._saved_at: dict[str, int] = {}  # the steps of the checkpoints that this process has written

    def _callbacks(self) -> Iterator[tuple[str, Any]]:
        """Yields those that name a local file, each with its name in the mirror."""
        for i, callback in enumerate(model_checkpoints(self._trainer)):
            if callback.best_model_path and "://" not in callback.best_model_path:
                yield f"best {i}", callback

    def saved(self, path: str) -> None:
        """Takes note that this process writes a checkpoint."""
        self._saved_at[path] = self._trainer.global_step

    def save(self) -> dict[str, BestPlace]:
        """Returns the places as JSON."""
        paths = (callback.best_model_path for _, callback in self._callbacks())
        return {path: place for path in paths if (place := self._place_of(path))}

    def load(self, saved: dict) -> None:
        """Continues from a result of `save`."""
        self._places = {path: BestPlace(*place) for path, place in saved.items()}
        self._saved_at.clear()

    def _place_of(self, path: str) -> BestPlace | None:
        """Also finds the place of a path that has moved to this process's folder."""
        alike = (x for other, x in self._places.items() if os.path.basename(other) == os.path.basename(path))
        return self._places.get(path) or next(alike, None)

    def keep(self, everywhere: bool = False) -> None:
        """Has other machines copy the checkpoints that they lack."""
        for name, callback in self._callbacks():
            path = callback.best_model_path
            known = self._place_of(path)
            step = self._saved_at.get(path, known.step if known else self._trainer.global_step)
            is_kept = known is not None and known.step == step
            if (everywhere or not is_kept) and os.path.exists(path):  # A plugin may write it later, or never.
                self._mirror.keep(name, step, path, everywhere)
                self._places = {**self.save(), path: BestPlace.here(step, path)}

    def restore(self, waits: bool) -> None:
        """Fetches the checkpoints that this disk lacks. If it `waits`, their machines may still be starting."""
        for name, callback in self._callbacks():
            path = callback.best_model_path
            place = self._place_of(path)
            if place is None or path in self._saved_at:
                continue
            is_there = os.path.exists(path)
            if is_there and max(self._steps_of(path), default=-1) >= place.step:
                continue
            copy = self._mirror.fetch(name, place.step, waits=waits)
            if not copy or is_there and os.path.samefile(copy, path):
                continue
            if is_there and not self._steps_of(path):  # Another experiment has left a file of that name.
                path = _rename(callback, path)
                self._places[path] = place
            os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
            if self._mirror.restore(name, place.step, path, waits=False):
                self._note(path, place.step)

    def require(self, job: str) -> None:
        """Raises `Refused` if a callback names a checkpoint that no machine has."""
        self.restore(waits=True)
        for _, callback in self._callbacks():
            path = callback.best_model_path
            if path not in self._saved_at and not os.path.exists(path):
                outcome = "fit() cannot return it"
                place = self._place_of(path)
                gone = f"job {job!r}: the best checkpoint, {path}, is gone, so {outcome}"
                text = place.absence(job, outcome) if place else gone
                raise Refused(f"{text}; or train again under another job name")


def _rename(callback: Any, path: str) -> str:
    """Gives a callback's best checkpoint the next free version, as Lightning does."""
    stem, ending = os.path.splitext(path)
    free = next(name for i in itertools.count(1) if not os.path.exists(name := f"{stem}-v{i}{ending}"))
    callback.best_k_models = {free if key == path else key: score for key, score in callback.best_k_models.items()}
    if callback.kth_best_model_path == path:
        callback.kth_best_model_path = free
    callback.best_model_path = free
    return free
