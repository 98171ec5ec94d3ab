"""What a Lightning Trainer keeps besides the model, brought to the job's step: its schedulers and the state of its callbacks."""

import copy
import os
import warnings
from typing import Any, Optional

import torch


class Schedules:
    """Steps the schedulers that follow the step or the epoch, as the module has configured them, forwards and back."""

    def __init__(self, trainer: Any) -> None:
        self._module = trainer.lightning_module
        self._optimizer = trainer.optimizers[0]
        self._accumulate = trainer.accumulate_grad_batches
        self._configs = [c for c in trainer.lr_scheduler_configs if not c.reduce_on_plateau]
        self.plateaus = [c.scheduler for c in trainer.lr_scheduler_configs if c.reduce_on_plateau]
        for group in self._optimizer.param_groups:
            group.setdefault("initial_lr", group["lr"])  # the job's base rate, also after a checkpoint has changed lr
        self._initial = copy.deepcopy(([c.scheduler.state_dict() for c in self._configs], self.rates))
        self._at = 0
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
        self._at = step
        self._epoch_steps = epoch_steps

    def move(self, step: int) -> None:
        """Gives the parameter groups the rates of a step."""
        if step < self._at and self._configs:
            states, rates = copy.deepcopy(self._initial)
            for config, state in zip(self._configs, states):
                config.scheduler.load_state_dict(state)
            self.set_rates(rates)
            self._at = 0
        for done in range(self._at + 1, step + 1) if self._configs else ():
            epoch, within = divmod(done - 1, self._epoch_steps)
            counts = {
                "step": (within + 1) * self._accumulate,
                **({"epoch": epoch + 1} if within + 1 == self._epoch_steps else {}),
            }
            for config in self._configs:
                if config.interval in counts and counts[config.interval] % config.frequency == 0:
                    with warnings.catch_warnings():
                        warnings.simplefilter("ignore")  # they warn that the optimizer has not stepped
                        self._module.lr_scheduler_step(config.scheduler, None)
        self._at = step


class SharedState:
    """The state that follows metrics, which cannot be computed again: that of callbacks and of ReduceLROnPlateau.

    The leading process writes it to a file in the Trainer's `default_root_dir`, for processes that restart or take over.
    """

    def __init__(self, trainer: Any, schedules: Schedules, name: str) -> None:
        self._trainer = trainer
        self._schedules = schedules
        self._path = os.path.join(trainer.default_root_dir, f".tributary-{name}.state")
        # the step at which this process's own state changed last, and whether an epoch ended then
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
        """Takes the state from the file. If its own is newer, the process takes only the checkpoints, which it has not written.
        Returns the file's step, and whether an epoch ended then."""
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
            # as Lightning reads its own checkpoints
            return dict(torch.load(self._path, map_location="cpu", weights_only=False))
        except FileNotFoundError:
            return None
