"""The state of a Trainer that its job keeps, and the file with its history of logs."""

import collections
import functools
import json
import logging
import os
from typing import Any, Optional

from transformers.trainer import TRAINER_STATE_NAME
from transformers.trainer_callback import ExportableState

from .._frameworks.best_place import BestPlace
from .._frameworks.job_state import SmallStates
from .._frameworks.records import Records, plain
from .._launch import machines
from .._launch.leading import hidden_file
from .._loop.objects import from_text
from ..errors import Invalid
from ._totals import Totals

log = logging.getLogger("tributary")


def stateful_callbacks(trainer: Any) -> dict[str, Any]:
    """Returns the callbacks that export a state, by their class and their number within it."""
    count = collections.Counter[str]()
    found = {}
    for callback in trainer.callback_handler.callbacks:
        if isinstance(callback, ExportableState):
            name = type(callback).__name__
            count[name] += 1
            found[f"{name} {count[name]}"] = callback
    return found


def attributes_of(callback: Any) -> dict:
    """Returns the state that a callback exports."""
    return callback.state().get("attributes", {})


def _has_best(folder: str, state: Any) -> bool:
    """Reports whether a folder has a whole checkpoint, and not another run's of the best step."""
    try:
        with open(os.path.join(folder, TRAINER_STATE_NAME), encoding="utf-8") as file:
            saved = json.load(file)
    except (OSError, ValueError):
        return False
    if saved.get("global_step") != state.best_global_step or saved.get("best_metric") == state.best_metric:
        return True
    # The save at a step's end precedes the evaluation at the epoch's end, so the checkpoint lacks that metric.
    logs = saved.get("log_history", [])
    own = json.dumps(state.log_history[: len(logs)], default=plain, sort_keys=True)
    return saved.get("best_global_step") != state.best_global_step and own == json.dumps(logs, sort_keys=True)


class KeptState:
    """Saves and loads the best score, the callbacks' attributes, the totals and the history of a Trainer."""

    def __init__(self, trainer: Any, totals: Totals, submission: str) -> None:
        self._trainer = trainer
        self._totals = totals
        self._small = SmallStates()
        self._history = Records(hidden_file(trainer.args.output_dir or ".", f"{trainer.job}.history"), submission)
        self._best: Optional[BestPlace] = None
        self._wrote_best = False  # whether this process has written it since the last `load`

    def save(self) -> dict:
        """Returns the state as JSON."""
        trainer = self._trainer
        state = trainer.state
        return {
            "best_metric": None if state.best_metric is None else float(state.best_metric),
            "best_step": state.best_global_step,
            "best_checkpoint": state.best_model_checkpoint,
            "best_place": self._best,
            "callbacks": self.save_callbacks(),
            "totals": self._totals.save(),
            "logged_at": trainer._globalstep_last_logged,
            "logs": len(state.log_history),
            "last": state.max_steps,
        }

    def save_callbacks(self) -> dict[str, str]:
        """Returns the small states of the callbacks as text."""
        callbacks = stateful_callbacks(self._trainer)
        return self._small.texts({name: functools.partial(attributes_of, c) for name, c in callbacks.items()})

    def load(self, saved: dict) -> list[Any]:
        """Continues from a result of `save`, and returns the callbacks whose state that has."""
        trainer = self._trainer
        trainer.state.best_metric = saved["best_metric"]
        trainer.state.best_global_step = saved["best_step"]
        trainer.state.best_model_checkpoint = saved["best_checkpoint"]
        self._best = saved["best_place"] and BestPlace(*saved["best_place"])
        self._wrote_best = False
        trainer._globalstep_last_logged = saved["logged_at"]
        self._totals.load(saved["totals"])
        return self.load_callbacks(saved["callbacks"])

    def load_callbacks(self, texts: dict[str, str]) -> list[Any]:
        """Loads a result of `save_callbacks`, and returns the callbacks whose state that has."""
        trainer = self._trainer
        callbacks = {name: c for name, c in stateful_callbacks(trainer).items() if name in texts}
        own = self.save_callbacks()
        for name, callback in callbacks.items():
            if own.get(name) != texts[name]:  # A copy would replace objects that the script shares.
                vars(callback).update(from_text(texts[name], trainer.args.device))
        return list(callbacks.values())

    def save_history(self) -> None:
        """Appends the new logs to the file."""
        if self._trainer.is_world_process_zero():
            self._history.save(self._trainer.state.global_step, self._trainer.state.log_history)

    def load_history(self, step: int, count: int) -> None:
        """Takes the `count` logs before the end of a step from the file, and cuts off the later ones."""
        state = self._trainer.state
        own = [entry for entry in state.log_history if entry.get("step", 0) < step]
        if not self._trainer.is_world_process_zero():
            state.log_history = own
            return
        logs = [entry for entry in self._history.read()[:count] if entry.get("step", 0) < step]
        if len(logs) < count:
            steps = {entry.get("step") for entry in logs}
            logs = sorted(logs + [x for x in own if x.get("step") not in steps], key=lambda x: x.get("step", 0))
            log.warning(
                "job %r: %s lacks earlier leaders' logs, so log_history may be incomplete before step %d: "
                "keep that folder on a file system that all machines share",
                self._trainer.job,
                self._history.path,
                step,
            )
        self.begin_history(step, logs)

    def begin_history(self, step: int, logs: list[dict]) -> None:
        """Replaces the history."""
        self._trainer.state.log_history = logs
        if self._trainer.is_world_process_zero():
            self._history.take_over(step, logs)

    def note_checkpoint(self) -> None:
        """Is called at the end of each step, in which this process may have written the best checkpoint."""
        state = self._trainer.state
        if state.best_model_checkpoint and state.best_global_step == state.global_step:
            self._best = BestPlace.here(state.global_step, state.best_model_checkpoint)
            self._wrote_best = True

    def find_best(self, is_rerun: bool = False, earlier: Optional[dict] = None) -> None:
        """Makes `best_model_checkpoint` a folder of this machine, or warns and makes it None.

        A rerun of a finished job is refused instead, if an earlier start may have saved the best weights in the same
        output folder. `earlier` is the result that such a start has published.
        """
        trainer = self._trainer
        named = trainer.state.best_model_checkpoint
        if named is None or self._wrote_best:
            return
        best = self._best or BestPlace(trainer.state.best_global_step or 0, "an earlier leader's machine", named)
        folders = named, best.path, os.path.join(trainer.args.output_dir or "", os.path.basename(named))
        found = next((f for f in folders if _has_best(f, trainer.state)), None)
        trainer.state.best_model_checkpoint = found
        if found is not None:
            return
        folder = os.path.abspath(trainer.args.output_dir or ".")
        was_here = (best.machine, os.path.dirname(best.path)) == (machines.name(), folder)
        if is_rerun and trainer.args.load_best_model_at_end and (earlier["name"] if earlier else was_here):
            raise Invalid(
                f"job {trainer.job!r} has finished, and its best checkpoint {named} is gone, so this start could only "
                "replace the saved model by the last weights: use the saved model, or put that folder back, or set "
                "load_best_model_at_end=False to continue with the last weights"
            )
        text = best.absence(trainer.job, "the model keeps the last weights")
        if trainer.args.load_best_model_at_end:
            trainer._refuse("missing-best", text)
        log.warning("%s", text)
