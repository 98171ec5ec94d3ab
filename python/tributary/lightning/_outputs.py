"""Lets a leader continue the checkpoints and the CSV logs of earlier leaders, and replace those of repeated steps."""

import contextlib
import csv
import functools
import os
from typing import Any, Callable, Iterator

import torch

from .._base.attributes import replacing
from .._base.state_marks import is_missing
from .._frameworks.csv_logs import begin_new_versions, is_csv, open_without_deleting
from .._frameworks.mirror import Mirror
from .._frameworks.records import Records
from ._best import BestCheckpoints, model_checkpoints


class Incomplete(Exception):
    """Keeps a checkpoint without the optimizer's state from being written. Its text is the reason."""


class Outputs:
    """Records the path and the step of each file that the job's leaders create. No other file is replaced.

    Attributes:
        muted: Whether the hooks belong to another rank than 0 or are a repetition, which neither logs nor saves.
        unsaved: Why a checkpoint was not written, or "". Until the job has gone back, no earlier one is then removed.
    """

    def __init__(self, trainer: Any, records: Records, mirror: Mirror, is_lost: Callable[[], bool]) -> None:
        """`is_lost` reports that the job has gone back from the present step, whose figures are incomplete."""
        self._is_lost = is_lost
        self._trainer = trainer
        self._records = records
        self._mirror = mirror
        self._files: list[list] = []
        self._csv_loggers = [x for x in trainer.loggers if is_csv(x) and "://" not in str(x.save_dir)]
        self._rows = {id(logger): 0 for logger in self._csv_loggers}
        self._kept_rows = dict(self._rows)  # those that other machines have
        self.best = BestCheckpoints(trainer, mirror, self._steps_of, self._note)
        self.muted = False
        self.unsaved = ""
        self.is_watching = False

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Surrounds the training."""
        trainer = self._trainer
        with contextlib.ExitStack() as stack:
            for x in trainer.loggers:
                stack.enter_context(replacing(x, log_metrics=functools.partial(self._log, x, x.log_metrics)))
            for c in model_checkpoints(trainer):
                stack.enter_context(replacing(c, file_exists=functools.partial(self._exists, c.file_exists)))
            save = functools.partial(self._save_checkpoint, trainer.save_checkpoint)
            stack.enter_context(replacing(trainer, save_checkpoint=save))
            remove = functools.partial(self._remove, trainer.strategy.remove_checkpoint)
            stack.enter_context(replacing(trainer.strategy, remove_checkpoint=remove))
            stack.enter_context(replacing(self, is_watching=True))
            yield

    def save(self) -> dict:
        """Returns the lengths of the logs and the places of the best checkpoints, as JSON."""
        return {"logs": [[x.version, self._rows[id(x)]] for x in self._csv_loggers], "best": self.best.save()}

    def keep(self, everywhere: bool = False) -> None:
        """Has other machines copy what `save` is going to name."""
        self.best.keep(everywhere)
        for i, logger in enumerate(self._csv_loggers):
            if self._rows[id(logger)] != (0 if everywhere else self._kept_rows[id(logger)]):
                self._kept_rows[id(logger)] = self._rows[id(logger)]
                self._mirror.keep(f"log {i}", 0, _file_of(logger), everywhere)

    def receive(self, saved: dict, hidden: str) -> None:
        """Fetches the files with which a leader on another disk has ended. Paths of logs begin with `hidden`."""
        self._files = self._records.read()
        self.best.load(saved["best"])
        self.best.restore(waits=False)
        for i in range(len(self._csv_loggers)):  # If the script runs here once more, it continues them.
            self._mirror.restore(f"log {i}", 0, f"{hidden}.log-{i}", waits=False)

    def take_over(self, step: int, saved: dict | None, cuts_logs: bool) -> list[Any]:
        """Continues from a result of `save`, and returns the loggers whose file it has not continued."""
        self._files = self._records.read()
        self._records.take_over(step, self._files)
        if saved is None:
            return list(self._trainer.loggers)
        logs = enumerate(zip(self._csv_loggers, saved["logs"]))
        continued = [x for i, (x, log) in logs if cuts_logs and self._continue_log(x, f"log {i}", *log)]
        self.best.restore(waits=False)  # The repeated step may save a better one.
        return [logger for logger in self._trainer.loggers if logger not in continued]

    def note_logs(self) -> None:
        """Records the folders to which this leader's loggers write."""
        for logger in self._csv_loggers:
            self._note(logger.log_dir)
            self._rows[id(logger)] = 0 if logger._experiment is None else len(_read_log(_file_of(logger))[1:])

    def _note(self, path: str, step: int | None = None) -> None:
        self._files.append([os.path.abspath(path), self._trainer.global_step if step is None else step])
        self._records.save(self._trainer.global_step, self._files)

    def _steps_of(self, path: str) -> list[int]:
        path = os.path.abspath(path)
        return [step for noted, step in self._files if noted == path]

    def _log(self, logger: Any, own: Callable, *args: Any, **kwargs: Any) -> None:
        if self.muted or self._is_lost():
            return
        if id(logger) in self._rows and self._trainer.is_global_zero:
            if self._records.is_replaced(self._trainer.global_step):
                return
            self._rows[id(logger)] += 1
            own(*args, **kwargs)
            logger.save()  # Callbacks log without it, and the job's state counts the row.
        else:
            own(*args, **kwargs)

    def _continue_log(self, logger: Any, name: str, version: object, count: int) -> bool:
        with replacing(logger, _version=version):
            is_own = bool(self._steps_of(logger.log_dir)) and os.path.isdir(logger.log_dir)
            is_free = not os.path.exists(_file_of(logger))
            rows = _read_log(_file_of(logger)) if is_own else []
        if count and len(rows) <= count and (copy := self._mirror.fetch(name, 0, waits=True)):
            rows = max(rows, _read_log(copy), key=len)
        was_empty = not count and is_free and version != logger.version  # A leader on another disk had no row yet.
        if not (is_own or rows or was_empty):
            return False
        if is_own or is_free:
            logger._version = version
        else:
            begin_new_versions([logger])
        rows = rows[: count + 1] if count else []
        self._kept_rows[id(logger)] = 0
        writer = open_without_deleting(logger)
        writer.metrics_keys = rows[0] if rows else []
        path = writer.metrics_file_path
        if rows:
            os.makedirs(logger.log_dir, exist_ok=True)
            with open(f"{path}.{os.getpid()}", "w", newline="") as file:
                csv.writer(file).writerows(rows)
            os.replace(file.name, path)
        elif os.path.exists(path):
            os.unlink(path)
        return True

    def _save_checkpoint(self, own: Callable, filepath: Any, *args: Any, **kwargs: Any) -> None:
        if self._trainer.is_global_zero and isinstance(filepath, (str, os.PathLike)):
            if self.muted or self._is_lost():  # In a repetition, the model has the next step's weights.
                return
            self.best.saved(str(filepath))
            self._note(str(filepath))
        try:
            own(filepath, *args, **kwargs)
        except Incomplete as e:
            self.unsaved = str(e)

    def _remove(self, own: Callable, filepath: Any) -> None:
        if not self.unsaved and not self._is_lost():
            own(filepath)

    def _exists(self, own: Callable, filepath: str, trainer: Any) -> bool:
        """Overlooks the checkpoint of a step that is repeated. Lightning would otherwise add a version to its name."""
        if not own(filepath, trainer):
            if trainer.is_global_zero:  # The name may be that of a link, which is not saved.
                self._note(filepath)
            return False
        kept = ((c.best_model_path, c.last_model_path, *c.best_k_models) for c in model_checkpoints(trainer))
        is_repeated = trainer.global_step in self._steps_of(filepath)
        return not is_repeated or any(filepath in paths for paths in kept)

    def earlier_optimizer_state(self) -> dict | None:
        """Returns the optimizer's state in a checkpoint that an earlier leader has written at the present step."""
        step = self._trainer.global_step
        for path in {path for path, at in self._files if at == step and os.path.isfile(path)}:
            with contextlib.suppress(Exception):  # The file may be torn, or have only weights.
                saved = torch.load(path, map_location="cpu", weights_only=False)  # As Lightning reads it.
                if saved["global_step"] == step and not is_missing(saved["optimizer_states"][0]):
                    return dict(saved["optimizer_states"][0])
        return None


def _file_of(logger: Any) -> str:
    return os.path.join(logger.log_dir, "metrics.csv")


def _read_log(path: str) -> list[list[str]]:
    try:
        with open(path, newline="") as file:
            return list(csv.reader(file))
    except FileNotFoundError:
        return []
