"""Brings the schedulers and the callbacks of a Lightning Trainer to the job's step."""

import contextlib
import copy
import io
import os
from typing import Any, Callable, Iterator

import torch

from .._frameworks.mirror import Mirror
from .._wrap.schedulers import SchedulerReplay
from ._best import model_checkpoints

HISTORY = 1 << 20  # bytes of earlier states in the file, for a job that goes back. The last one is always there.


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

    def save_plateaus(self) -> dict:
        """Returns the state of the schedulers that follow a metric, with the rates. It is empty without any."""
        return {"plateaus": [s.state_dict() for s in self.plateaus], "rates": self.rates} if self.plateaus else {}

    def load_plateaus(self, saved: dict, step: int) -> None:
        """Loads a result of `save_plateaus` from a step, and moves the other schedulers there."""
        self.move(step)
        for scheduler, state in zip(self.plateaus, saved["plateaus"]):
            scheduler.load_state_dict(state)
        self.set_rates(saved["rates"])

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

    The leading process writes it to a file in the job's folder, for the end of `fit` in the other processes. A new
    process takes from it only what the job lacks: large states, and all states after a step of 0.8.0.
    """

    def __init__(self, trainer: Any, callbacks: list, schedules: Schedules, path: str, mirror: Mirror) -> None:
        """Only `callbacks` are restored, because the job has a newer state of those in `store=`."""
        self._callbacks = callbacks
        self._trainer = trainer
        self._schedules = schedules
        self.path = path
        self._mirror = mirror
        self._is_kept = True  # whether other machines have the file as this process has written it
        # The step at which this process's own state changed last, and whether an epoch ended then.
        self._noted = (-1, False)
        self.changed = False

    def note(self, step: int, leads: bool, epoch_ends: bool = False, within_step: bool = False) -> None:
        """Writes the state if this process leads, and it has `changed` or an epoch ends.

        `within_step` says that the state follows some of the batches that the next step accumulates. An epoch ends
        there only if the training stops.
        """
        if not self.changed and not epoch_ends:
            return
        self.changed = False
        self._noted = (step, epoch_ends)
        if leads:
            state = {
                "step": step,
                "epoch_ends": epoch_ends,
                "within_step": within_step,
                "cwd": os.getcwd(),
                "callbacks": {c.state_key: c.state_dict() for c in self._trainer.callbacks},
                "plateaus": [s.state_dict() for s in self._schedules.plateaus],
                "rates": self._schedules.rates,
                "metrics": dict(self._trainer._logger_connector._callback_metrics),
            }
            if epoch_ends:
                state["end"] = self._end(within_step)
            self._write({**state, "earlier": self._history(step + 1 if within_step else step)})

    @property
    def step(self) -> int:
        """The step at which this process's own state has changed last, or -1."""
        return self._noted[0]

    def keep(self, everywhere: bool = False) -> None:
        """Has other machines copy the file, if it has changed."""
        if everywhere or not self._is_kept:
            self._is_kept = True
            self._mirror.keep("state", 0, self.path, everywhere)

    def receive(self) -> bool:
        """Fetches the file with which the leader has ended, and reports whether that was on another disk."""
        copy = self._mirror.fetch("state", 0)
        if not copy or os.path.exists(self.path) and os.path.samefile(copy, self.path):
            return False
        return self._mirror.restore("state", 0, self.path, waits=False)

    def _end(self, within_step: bool) -> dict:
        trainer = self._trainer
        return {
            "metrics": dict(trainer._logger_connector._callback_metrics),
            "logged": dict(trainer._logger_connector._logged_metrics),
            "epoch": trainer.current_epoch,
            "stops": bool(trainer.should_stop),
            "within_step": within_step,
            "batches": trainer.fit_loop.epoch_loop.batch_progress.state_dict(),
            "last_saved": {c.state_key: c._last_checkpoint_saved for c in model_checkpoints(trainer)},
        }

    def end_at(self, step: int) -> dict:
        """Returns the figures of the leader that has ended an epoch at a step. The file of 0.9.0 has none."""
        state = self._read(step)
        return state.get("end", {}) if state is not None and state["step"] == step else {}

    def restore_end(self, step: int) -> None:
        """Gives the trainer the metrics and the counters with which the leader has ended the training."""
        trainer = self._trainer
        if end := self.end_at(step):
            trainer._logger_connector._callback_metrics = end["metrics"]
            trainer._logger_connector._logged_metrics = end["logged"]
            trainer.should_stop = end["stops"]
            for tracker in trainer.fit_loop.epoch_progress.total, trainer.fit_loop.epoch_progress.current:
                tracker.ready = tracker.started = tracker.processed = tracker.completed = end["epoch"]
            trainer.fit_loop.epoch_loop.batch_progress.load_state_dict(end["batches"])
            for c in model_checkpoints(trainer):  # If it has saved nothing, it saves in on_train_end.
                c._last_checkpoint_saved = end["last_saved"].get(c.state_key, "")

    def _history(self, step: int) -> list[tuple[int, bytes]]:
        """Returns the file's states before a step, the newest first, as far as they are small."""
        history: list[tuple[int, bytes]] = []
        own = {c.state_key for c in self._callbacks}
        for last, earlier in self._files()[:1]:
            packed = io.BytesIO()
            torch.save({**last, "callbacks": {key: x for key, x in last["callbacks"].items() if key in own}}, packed)
            history = [entry for entry in ((last["step"], packed.getvalue()), *earlier) if entry[0] < step]
        while len(history) > 1 and sum(len(data) for _, data in history) > HISTORY:
            history.pop()
        return history

    def create(self, outputs: dict) -> None:
        """Writes the file before the first step, so that a missing file always means a loss.

        It says only where the checkpoints and the logs go. `outputs` is a result of `Outputs.save`.
        """
        checkpoints = {c.state_key: c.state_dict() for c in model_checkpoints(self._trainer)}
        places = {"cwd": os.getcwd(), "callbacks": checkpoints, "outputs": outputs}
        self._write({"step": -1, "epoch_ends": False, "plateaus": [], "rates": [], **places})

    def restore_beginning(self) -> dict | None:
        """Takes the checkpoints' folders from an earlier `create`, and returns its `outputs`. 0.9.0 wrote neither."""
        state = self._read(-1)
        if state is None:
            return None
        self._take(state, -1)
        return state.get("outputs")

    def restore_step_end(self, step: int) -> None:
        """Takes the state that the end of a step has left in the leader, without any validation within the next one."""
        state = next((x for x in self._states_until(step) if x["epoch_ends"] or not x.get("within_step")), None)
        if state is not None and state["step"] == step:
            self.forget_own()
            self._take(state, step)
            self._trainer._logger_connector._callback_metrics.update(state.get("metrics", {}))  # 0.9.0 wrote none.

    def written_at(self, step: int) -> tuple[int, bool]:
        """Returns what `restore` would return."""
        state = self._read(step)
        return (-1, False) if state is None else (state["step"], state["epoch_ends"])

    def forget_own(self) -> None:
        """Makes the next `restore` replace this process's own state, even if that is newer."""
        self._noted = (-1, False)

    def is_missing(self, step: int, changed_at: int = -1) -> bool:
        """Reports whether no machine has the state for a step, although the Trainer has one that belongs there.

        A state from before the step `changed_at` is outdated.
        """

        def is_found() -> bool:
            return (self._read(step) or {"step": -2})["step"] >= changed_at

        if is_found() or not (self._schedules.plateaus or any(c.state_dict() for c in self._callbacks)):
            return False
        self._mirror.fetch("state", 0, waits=True)
        return not is_found()

    def _write(self, state: dict) -> None:
        folder = os.path.dirname(self.path)
        os.makedirs(folder, exist_ok=True)
        if "://" in self._trainer.default_root_dir and not os.access(folder, os.W_OK):
            return  # A script that writes only to a URL needs no folder. Its successor reports the missing file.
        torch.save(state, f"{self.path}.{os.getpid()}")
        os.replace(f"{self.path}.{os.getpid()}", self.path)
        self._is_kept = False

    def restore(self, step: int) -> tuple[int, bool]:
        """Takes the state from the file.

        If its own is newer, the process takes only the checkpoints, which it has not written.
        Returns the file's step, and whether an epoch ended then.
        """
        state = self._read(step)
        if state is None or state["step"] < 0:
            return -1, False
        self._take(state, step)
        return state["step"], state["epoch_ends"]

    def _take(self, state: dict, step: int) -> None:
        current = (state["step"], state["epoch_ends"]) >= self._noted
        for callback in self._callbacks:
            saved = state["callbacks"].get(callback.state_key)
            if saved and callback in self._trainer.checkpoint_callbacks and "dirpath" in saved:
                load_checkpoint_state(callback, saved, state.get("cwd"))
            elif saved and current:
                callback.load_state_dict(saved)
        if current:
            self._noted = max(self._noted, (state["step"], False))
        if current and self._schedules.plateaus and state["step"] >= 0:
            self._schedules.load_plateaus(state, state["step"])
            self._schedules.move(step)

    def _read(self, step: int) -> dict | None:
        """Returns the last state that was written until a step, or None if it is gone."""
        return next(self._states_until(step), None)

    def _states_until(self, step: int) -> Iterator[dict]:
        """Yields the file's states up to a step, the newest first."""
        for state, earlier in self._files():
            if state["step"] <= step:
                yield state
            yield from (_load(io.BytesIO(data)) for at, data in earlier if at <= step)

    def _files(self) -> list[tuple[dict, list]]:
        """Returns the last state and the earlier ones of this disk's file and of another leader's, the later first."""
        paths = {os.path.realpath(path) for path in (self.path, self._mirror.fetch("state", 0)) if path}
        files = []
        for path in sorted(paths):
            with contextlib.suppress(FileNotFoundError):
                state = _load(path)
                files.append((state, state.pop("earlier", [])))
        return sorted(files, key=lambda file: (file[0]["step"], file[0]["epoch_ends"]), reverse=True)


def load_checkpoint_state(callback: Any, saved: dict, cwd: str | None) -> None:
    """Loads the state of a ModelCheckpoint that a process with the working directory `cwd` has saved."""
    saved = _seen_from_here(saved, cwd)
    folder = str(saved["dirpath"])
    if "://" in folder or os.path.isdir(os.path.dirname(folder) or "."):  # Another machine may have other paths.
        callback.dirpath = saved["dirpath"]  # A restarted logger has a new version, and so a new folder.
    elif callback.dirpath:
        saved = _with_paths(saved, lambda path: os.path.join(callback.dirpath, os.path.relpath(path, folder)))
    callback.load_state_dict({**saved, "dirpath": callback.dirpath})


def _seen_from_here(saved: dict, cwd: str | None) -> dict:
    """Returns a ModelCheckpoint's state with paths that hold here, if its writer had another working directory."""
    if cwd is None or cwd == os.getcwd() or not os.path.isdir(cwd) or "://" in str(saved["dirpath"]):
        return saved
    return _with_paths(saved, lambda path: os.path.join(cwd, path))


def _with_paths(saved: dict, change: Callable[[str], str]) -> dict:
    paths = {key: change(path) for key, path in saved.items() if key.endswith("path") and path}
    best = {change(path): score for path, score in saved.get("best_k_models", {}).items()}
    return {**saved, **paths, "best_k_models": best}


def _load(file: str | io.BytesIO) -> dict:
    # As Lightning reads its own checkpoints.
    return dict(torch.load(file, map_location="cpu", weights_only=False))
