"""The state of a Trainer that its job keeps."""

from typing import Any

from .._frameworks.mirror import Mirror
from .._launch.leading import hidden_file
from ._best import BestFiles
from ._callbacks import CallbackStates
from ._logs import KeptLogs
from ._totals import Totals
from ._value_files import ValueFiles


class KeptState:
    """Saves and loads the best score, the callbacks' attributes and the totals. It also has the history."""

    def __init__(self, trainer: Any, totals: Totals, submission: str, mirror: Mirror) -> None:
        self._trainer = trainer
        self._totals = totals
        folder = hidden_file(trainer.args.output_dir or ".", f"{trainer.job}.callbacks")
        self.callbacks = CallbackStates(trainer, ValueFiles(folder, submission, mirror))
        self.logs = KeptLogs(trainer, submission, mirror)
        self.best = BestFiles(trainer, mirror)

    def save(self) -> dict:
        """Returns the state as JSON, without the history."""
        trainer = self._trainer
        state = trainer.state
        return {
            "best_metric": None if state.best_metric is None else float(state.best_metric),
            "best_step": state.best_global_step,
            "best_checkpoint": state.best_model_checkpoint,
            "best_place": self.best.place,
            "callbacks": self.callbacks.texts(),
            "totals": self._totals.save(),
            "logged_at": trainer._globalstep_last_logged,
            "last": state.max_steps,
        }

    def load(self, saved: dict) -> list[Any]:
        """Continues from a result of `save`, and returns the callbacks that this has changed."""
        trainer = self._trainer
        trainer.state.best_metric = saved["best_metric"]
        trainer.state.best_global_step = saved["best_step"]
        trainer.state.best_model_checkpoint = saved["best_checkpoint"]
        self.best.load(saved["best_place"])
        trainer._globalstep_last_logged = saved["logged_at"]
        self._totals.load(saved["totals"])
        return self.callbacks.load(saved["callbacks"])
