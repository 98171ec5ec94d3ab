"""Keeps the best checkpoint of a Trainer, and gives it to all processes with the history and the final metrics."""

import json
import logging
import os
import re
import shutil
from typing import Any

from transformers.trainer import TRAINER_STATE_NAME

from .._frameworks.best_place import BestPlace
from .._frameworks.mirror import Mirror
from .._frameworks.outcome import Outcome
from .._frameworks.records import plain
from .._launch import machines
from .._launch.leading import hidden_file
from ..errors import Invalid, Refused

log = logging.getLogger("tributary")


class BestCheckpoint(Outcome):
    """The outcome of a Trainer, in a hidden file beside its output folder."""

    def __init__(self, folder: str, job: str, last_step: int, mirror: Mirror | None = None) -> None:
        super().__init__(hidden_file(folder or ".", f"{job}.outcome"), [job, last_step], mirror)

    def publish_state(self, state: Any, metrics: dict, callbacks: dict[str, str]) -> None:
        """Publishes what the leader's `train()` has found."""
        result = {
            "name": state.best_model_checkpoint and os.path.basename(state.best_model_checkpoint),
            "metric": state.best_metric,
            "step": state.best_global_step,
            "history": state.log_history,
            "metrics": metrics,
            "callbacks": callbacks,
        }
        self.publish(json.loads(json.dumps(result, default=plain, skipkeys=True)))

    def copy_to(self, trainer: Any, metrics: dict) -> None:
        """Gives the result to a process that does not lead."""
        assert self.result is not None
        state = trainer.state
        metrics.update(self.result["metrics"])
        state.log_history = self.result["history"]
        state.best_metric = self.result["metric"]
        state.best_global_step = self.result["step"]
        name = self.result["name"]
        if name != os.path.basename(state.best_model_checkpoint or ""):
            state.best_model_checkpoint = name and os.path.join(trainer.args.output_dir or "", name)


def _has_best(folder: str, state: Any) -> bool:
    """Reports whether a folder has a whole checkpoint, and not another run's of the best step."""
    try:
        with open(os.path.join(folder, TRAINER_STATE_NAME), encoding="utf-8") as file:
            saved = json.load(file)
    except OSError, ValueError:
        return False
    if saved.get("global_step") != state.best_global_step or saved.get("best_metric") == state.best_metric:
        return True
    # The save at a step's end precedes the evaluation at the epoch's end, so the checkpoint lacks that metric.
    logs = saved.get("log_history", [])
    own = json.dumps(state.log_history[: len(logs)], default=plain, sort_keys=True)
    return saved.get("best_global_step") != state.best_global_step and own == json.dumps(logs, sort_keys=True)


def _step_of(folder: str) -> int:
    found = re.search(r"\d+$", os.path.basename(folder))
    return int(found[0]) if found else 0


class BestFiles:
    """Mirrors the checkpoint of each best step, and gives it to a process whose disk lacks it.

    Attributes:
        place: The last checkpoint that was the best at the end of its step. The state may name it only later.
    """

    def __init__(self, trainer: Any, mirror: Mirror) -> None:
        self._trainer = trainer
        self._mirror = mirror
        self.load(None)

    def load(self, place: list | None) -> None:
        """Continues from the job's state."""
        self.place = BestPlace(*place) if place else None
        self._saved_at: int | None = None  # the step of the last save, until it is the best or has ended
        self._written: str | None = None  # the best checkpoint, if this process has written it

    def _folder(self, step: int) -> str:
        return os.path.join(self._trainer.args.output_dir or "", f"checkpoint-{step}")

    def _keep(self, name: str, step: int, path: str, everywhere: bool = False) -> None:
        if self._trainer.is_world_process_zero() and os.path.exists(path):
            self._mirror.keep(name, step, path, everywhere)

    def note_save(self) -> None:
        """Is called after each save, also in the processes that leave it to the leader."""
        state = self._trainer.state
        step = self._saved_at = state.global_step
        self._keep("state", step, os.path.join(self._folder(step), TRAINER_STATE_NAME))
        is_saved = state.best_global_step == step or self.place and self.place.step == state.best_global_step
        if is_saved and not self._trainer._leads:
            state.best_model_checkpoint = self._folder(state.best_global_step)

    def note_step(self) -> None:
        """Is called after each evaluation or save."""
        state = self._trainer.state
        step = state.global_step
        if state.best_global_step == step == self._saved_at:
            self._saved_at = None
            self.place = BestPlace.here(step, self._folder(step))
            self._written = self._folder(step) if self._trainer._leads else None
            self._keep("best", step, self._folder(step))

    def _locate(self, named: str) -> str | None:
        """Returns a folder of this disk that has a checkpoint."""
        step = _step_of(named)
        own = os.path.join(self._trainer.args.output_dir or "", os.path.basename(named))
        folders = [named, own, *([self.place.path] if self.place and self.place.step == step else [])]
        found = (
            named if named == self._written else next((f for f in folders if _has_best(f, self._trainer.state)), None)
        )
        return found or (own if self._mirror.restore("best", step, own, waits=False) else None)

    def fetch(self) -> None:
        """Is called when this process takes the lead, since transformers looks for the best checkpoint in each save."""
        state = self._trainer.state
        if self.place and self.place.step == state.best_global_step:
            self._locate(self._folder(self.place.step))
        if found := state.best_model_checkpoint and self._locate(state.best_model_checkpoint):
            state.best_model_checkpoint = found
            if not self._mirror.fetch("best", _step_of(found)):  # It is from before the job, or of an earlier release.
                self._keep("best", _step_of(found), found)

    def find(self, is_rerun: bool = False, earlier: dict | None = None) -> None:
        """Makes `best_model_checkpoint` a folder of this disk at the end of the training, and in a leader of all disks.

        If it is missing, a script that would load it is refused. `earlier` is the result of an earlier start, if this
        one `is_rerun` of a finished job.
        """
        trainer = self._trainer
        named = trainer.state.best_model_checkpoint
        if named is None:
            return
        found = trainer.state.best_model_checkpoint = self._locate(named)
        if found is not None:
            self._keep("best", _step_of(found), found, everywhere=True)
            return
        best = self.place or BestPlace(_step_of(named), "the leader's machine", named)
        folder = os.path.abspath(trainer.args.output_dir or ".")
        was_here = (best.machine, os.path.dirname(best.path)) == (machines.name(), folder)
        if is_rerun and trainer.args.load_best_model_at_end and (earlier["name"] if earlier else was_here):
            raise Invalid(
                f"job {trainer.job!r} has finished, and its best checkpoint {named} is gone, so this start could only "
                "replace the saved model by the last weights: use the saved model, or put that folder back, or set "
                "load_best_model_at_end=False to continue with the last weights"
            )
        if trainer.args.load_best_model_at_end:
            refuse_last_weights(trainer, best.absence(trainer.job, "the model would keep the last weights"))
        if trainer._leads:
            log.warning("%s", best.absence(trainer.job, "the model keeps the last weights"))


def refuse_last_weights(trainer: Any, text: str) -> None:
    """Raises an error in place of the best weights. `Refused` would also end the leader, which may still be saving."""
    trainer._refuse.stop()
    raise (Refused if trainer._leads else Invalid)(f"{text}, or set load_best_model_at_end=False")


def keep_only_best(folder: str, best: str) -> None:
    """Deletes the other checkpoints, as transformers does after a training with `save_total_limit=1`."""
    for name in os.listdir(folder):
        path = os.path.join(folder, name)
        if re.fullmatch(r"checkpoint-\d+", name) and os.path.isdir(path) and not os.path.samefile(path, best):
            shutil.rmtree(path, ignore_errors=True)
