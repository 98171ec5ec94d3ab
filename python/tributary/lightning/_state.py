"""Brings the schedulers and the callbacks of a Lightning Trainer to the job's step."""

import copy
import os
from typing import Any, Optional

import torch

from .._wrap.schedulers import SchedulerReplay


class Schedules(SchedulerReplay):
    """Steps the schedulers that follow the step or the epoch, as the module has configured them, forwards and back."""

    def __init__(self, trainer: Any) -> None:
        self._module = trainer.lightning_module
        self._optimizer = trainer.optimizers[0]
        self._accumulate = trainer.accumulate_grad_batches
        self._configs = [c for c in trainer.lr_scheduler_configs if not c.reduce_on_plateau]
        self.plateaus = [c.scheduler for c in trainer.lr_scheduler_configs if c.reduce_on_plateau]
        for group in self._optimizer.param_groups:
            group.setdefault("initial_lr", group["lr"])  # the job's base rate, also after a checkpoint has changed lr
        # Loading a checkpoint replaces the optimizer's groups, so they are looked up each time.
        super().__init__([c.scheduler for c in self._configs], lambda: self._optimizer.param_groups)
        self._epoch_steps = 1

    @property
    def rates(self) -> list:
        """The learning rate of each parameter group."""
        return [group["lr"] for group in self._optimizer.param_groups]

    def set_rates(self, rates: list) -> None:
        """Sets the learning rate of each parameter group."""
        for group, rate in zip(self._optimizer.param_groups, rates):
            group["lr"] = rate

    def begin(self, step: int, epoch_steps: int) -> None:
        """Says for which step the schedulers' present state is, and how long an epoch is."""
        self._step = step
        self._epoch_steps = epoch_steps

    def _pass(self, step: int) -> None:
        epoch, within = divmod(step, self._epoch_steps)
        counts = {"step": (within + 1) * self._accumulate}
        if within + 1 == self._epoch_steps:
            counts["epoch"] = epoch + 1
        for config in self._configs:
            if config.interval in counts and counts[config.interval] % config.frequency == 0:
                self._module.lr_scheduler_step(config.scheduler, None)

    def _get_states(self) -> list[dict]:
        # Lightning accepts any object with state_dict() as a scheduler, so its attributes may not be its state.
        return copy.deepcopy([scheduler.state_dict() for scheduler in self._schedulers])

    def _set_states(self, states: list[dict]) -> None:
        for scheduler, state in zip(self._schedulers, copy.deepcopy(states)):
            scheduler.load_state_dict(state)


class SharedState:
    """The state that follows metrics, which cannot be computed again: that of callbacks and of ReduceLROnPlateau.

    The leading process writes it to a file in the Trainer's `default_root_dir`, for processes that restart or take
    over.
    """

    def __init__(self, trainer: Any, schedules: Schedules, name: str) -> None:
        self._trainer = trainer
        self._schedules = schedules
        self._path = os.path.join(trainer.default_root_dir, f".tributary-{name}.state")
        # The step at which this process's own state changed last, and whether an epoch ended then.
        self._noted = (-1, False)
        self.changed = False

    def note(self, step: int, leads: bool, epoch_ends: bool = False) -> None:
        """Writes the state if this process leads, and it has `changed` or an epoch ends."""
        if not self.changed and not epoch_ends:
            return
        self.changed = False
        self._noted = (step, epoch_ends)
        if leads and "://" not in self._path:
            state = {
                "step": step,
                "epoch_ends": epoch_ends,
                "callbacks": {c.state_key: c.state_dict() for c in self._trainer.callbacks},
                "plateaus": [s.state_dict() for s in self._schedules.plateaus],
                "rates": self._schedules.rates,
            }
            os.makedirs(os.path.dirname(self._path), exist_ok=True)
            torch.save(state, f"{self._path}.{os.getpid()}")
            os.replace(f"{self._path}.{os.getpid()}", self._path)

    def restore(self, step: int) -> tuple[int, bool]:
        """Takes the state from the file.

        If its own is newer, the process takes only the checkpoints, which it has not written.
        Returns the file's step, and whether an epoch ended then.
        """
        state = self._read()
        if state is None or state["step"] > step:
            return -1, False
        current = (state["step"], state["epoch_ends"]) >= self._noted
        for callback in self._trainer.callbacks:
            saved = state["callbacks"].get(callback.state_key)
            if saved and callback in self._trainer.checkpoint_callbacks and "dirpath" in saved:
                callback.dirpath = saved["dirpath"]  # A restarted logger has a new version, and so a new folder.
                callback.load_state_dict(saved)
            elif saved and current:
                callback.load_state_dict(saved)
        if current and self._schedules.plateaus:
            self._schedules.move(state["step"])
            for scheduler, saved in zip(self._schedules.plateaus, state["plateaus"]):
                scheduler.load_state_dict(saved)
            self._schedules.set_rates(state["rates"])
            self._schedules.move(step)
        return state["step"], state["epoch_ends"]

    def _read(self) -> Optional[dict]:
        try:
            # As Lightning reads its own checkpoints.
            return dict(torch.load(self._path, map_location="cpu", weights_only=False))
        except FileNotFoundError:
            return None
