"""Gives all processes of a tributary.hf.Trainer the leader's best checkpoint, history and final metrics."""

import json
import logging
import os
import re
import shutil
from typing import Any

from .._frameworks.outcome import Outcome
from .._frameworks.records import plain
from .._launch.leading import hidden_file

log = logging.getLogger("tributary")


class BestCheckpoint(Outcome):
    """The outcome of a Trainer, in a hidden file beside its output folder."""

    def __init__(self, folder: str, job: str, last_step: int) -> None:
        super().__init__(hidden_file(folder or ".", f"{job}.outcome"), [job, last_step])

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
        """Gives the result to a process that does not lead, and warns if it cannot load the best weights."""
        state = trainer.state
        state.best_model_checkpoint = None
        if self.result is None:
            self._warn_of_absence(trainer)
            return
        metrics.update(self.result["metrics"])
        state.log_history = self.result["history"]
        state.best_metric = self.result["metric"]
        state.best_global_step = self.result["step"]
        if self.result["name"]:
            folder = os.path.join(trainer.args.output_dir or "", self.result["name"])
            if os.path.isdir(folder):
                state.best_model_checkpoint = folder
            elif trainer.args.load_best_model_at_end:
                log.warning("job %r: this process keeps the last weights, since %s is gone", trainer.job, folder)

    def _warn_of_absence(self, trainer: Any) -> None:
        loads_best = trainer.args.load_best_model_at_end
        if self.is_shared:
            log.warning(
                "job %r: the leader was lost before the end of train(), and no successor has come, so this process "
                "keeps the last weights and its own logs: run the script again to repeat the last evaluation and save",
                trainer.job,
            )
        elif loads_best:
            log.warning(
                "job %r: this process keeps the last weights despite load_best_model_at_end, since it finds no best "
                "checkpoint in %s: give all processes an output_dir that they share with the one that serves rank 0",
                trainer.job,
                trainer.args.output_dir,
            )


def keep_only_best(folder: str, best: str) -> None:
    """Deletes the other checkpoints, as transformers does after a training with `save_total_limit=1`."""
    for name in os.listdir(folder):
        path = os.path.join(folder, name)
        if re.fullmatch(r"checkpoint-\d+", name) and os.path.isdir(path) and not os.path.samefile(path, best):
            shutil.rmtree(path, ignore_errors=True)
