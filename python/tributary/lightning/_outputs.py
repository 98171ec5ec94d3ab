"""Lets a leader continue the checkpoints and the CSV logs of earlier leaders, and replace those of repeated steps."""

import contextlib
import csv
import functools
import logging
import os
from typing import Any, Callable, Iterator, Optional

import torch

from .._base.findings import Refusals
from .._base.state_marks import is_missing
from .._evaluation.effects import replacing
from .._frameworks.best_place import BestPlace
from .._frameworks.csv_logs import is_csv, open_without_deleting
from .._frameworks.records import Records

log = logging.getLogger("tributary")

LAST_WEIGHTS = "last-weights.ckpt"


def model_checkpoints(trainer: Any) -> list[Any]:
    """Returns the trainer's instances of ModelCheckpoint."""
    return [c for c in trainer.checkpoint_callbacks if hasattr(c, "best_k_models")]


class Outputs:
    """Records the path and the step of each file that the job's leaders create. No other file is replaced.

    Attributes:
        muted: Whether the hooks belong to another rank than 0 or are a repetition, so that the loggers drop their rows.
    """

    def __init__(self, trainer: Any, records: Records) -> None:
        self._trainer = trainer
        self._records = records
        self._files: list[list] = []
        self._csv_loggers = [x for x in trainer.loggers if is_csv(x) and "://" not in str(x.save_dir)]
        self._rows = {id(logger): 0 for logger in self._csv_loggers}
        self._inherited: dict[str, BestPlace] = {}  # by the path of a best checkpoint
        self._saved_at: dict[str, int] = {}  # the steps of the checkpoints that this process has written
        self.muted = False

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
            yield

    def save(self) -> dict:
        """Returns the lengths of the logs and the places of the best checkpoints, as JSON."""
        places = {**self._inherited}
        best = [c.best_model_path for c in model_checkpoints(self._trainer)]
        places.update({path: BestPlace.here(self._saved_at[path], path) for path in best if path in self._saved_at})
        return {
            "logs": [[logger.version, self._rows[id(logger)]] for logger in self._csv_loggers],
            "best": {path: places[path] for path in best if path in places},
        }

    def take_over(self, step: int, saved: Optional[dict], cuts_logs: bool) -> list[Any]:
        """Continues from a result of `save`, and returns the loggers whose file it has not continued."""
        self._files = self._records.read()
        self._records.take_over(step, self._files)
        if saved is None:
            return list(self._trainer.loggers)
        self._inherited = {path: BestPlace(*place) for path, place in saved["best"].items()}
        # A leader with another working directory has made the paths absolute.
        self._inherited.update({place.path: place for place in self._inherited.values()})
        self._saved_at.clear()
        continued = [x for x, log in zip(self._csv_loggers, saved["logs"]) if cuts_logs and self._continue_log(x, *log)]
        return [logger for logger in self._trainer.loggers if logger not in continued]

    def note_logs(self) -> None:
        """Records the folders to which this leader's loggers write."""
        for logger in self._csv_loggers:
            self._note(logger.log_dir)
            self._rows[id(logger)] = 0 if logger._experiment is None else len(_read_log(logger)[1:])

    def _note(self, path: str) -> None:
        self._files.append([os.path.abspath(path), self._trainer.global_step])
        self._records.save(self._trainer.global_step, self._files)

    def _steps_of(self, path: str) -> list[int]:
        path = os.path.abspath(path)
        return [step for noted, step in self._files if noted == path]

    def _log(self, logger: Any, own: Callable, *args: Any, **kwargs: Any) -> None:
        if self.muted:
            return
        if id(logger) in self._rows and self._trainer.is_global_zero:
            if self._records.is_replaced(self._trainer.global_step):
                return
            self._rows[id(logger)] += 1
            own(*args, **kwargs)
            logger.save()  # Callbacks log without it, and the job's state counts the row.
        else:
            own(*args, **kwargs)

    def _continue_log(self, logger: Any, version: object, count: int) -> bool:
        with replacing(logger, _version=version):
            if not self._steps_of(logger.log_dir) or not os.path.isdir(logger.log_dir):
                return False
        logger._version = version
        rows = _read_log(logger)[: count + 1] if count else []
        writer = open_without_deleting(logger)
        writer.metrics_keys = rows[0] if rows else []
        path = writer.metrics_file_path
        if rows:
            with open(f"{path}.{os.getpid()}", "w", newline="") as file:
                csv.writer(file).writerows(rows)
            os.replace(file.name, path)
        elif os.path.exists(path):
            os.unlink(path)
        return True

    def _save_checkpoint(self, own: Callable, filepath: Any, *args: Any, **kwargs: Any) -> None:
        if self._trainer.is_global_zero and isinstance(filepath, (str, os.PathLike)):
            if self.muted and self._trainer.global_step in self._steps_of(str(filepath)):
                return  # The file has this step already. In a repetition, the model has the next step's weights.
            self._saved_at[str(filepath)] = self._trainer.global_step
            self._note(str(filepath))
        own(filepath, *args, **kwargs)

    def _exists(self, own: Callable, filepath: str, trainer: Any) -> bool:
        """Overlooks the checkpoint of a step that is repeated. Lightning would otherwise add a version to its name."""
        if not own(filepath, trainer):
            if trainer.is_global_zero:  # The name may be that of a link, which is not saved.
                self._note(filepath)
            return False
        kept = ((c.best_model_path, c.last_model_path, *c.best_k_models) for c in model_checkpoints(trainer))
        is_repeated = trainer.global_step in self._steps_of(filepath)
        return not is_repeated or any(filepath in paths for paths in kept)

    def earlier_optimizer_state(self) -> Optional[dict]:
        """Returns the optimizer's state in a checkpoint that an earlier leader has written at the present step."""
        step = self._trainer.global_step
        for path in {path for path, at in self._files if at == step and os.path.isfile(path)}:
            with contextlib.suppress(Exception):  # The file may be torn, or have only weights.
                saved = torch.load(path, map_location="cpu", weights_only=False)  # As Lightning reads it.
                if saved["global_step"] == step and not is_missing(saved["optimizer_states"][0]):
                    return dict(saved["optimizer_states"][0])
        return None

    def replace_absent_best(self, job: str, refuse: Refusals) -> bool:
        """Saves the last weights in place of a best checkpoint that this machine lacks, and reports whether it did."""
        replaced = False
        for callback in model_checkpoints(self._trainer):
            path = callback.best_model_path
            if path in self._inherited and path not in self._saved_at and not callback._fs.exists(path):
                text = self._inherited[path].absence(job, f"best_model_path names the last weights, {LAST_WEIGHTS}")
                refuse("missing-best", text)
                callback.best_model_path = os.path.join(callback.dirpath, LAST_WEIGHTS)
                self._trainer.save_checkpoint(callback.best_model_path, callback.save_weights_only)
                log.warning("%s", text)
                replaced = True
        return replaced


def _read_log(logger: Any) -> list[list[str]]:
    try:
        with open(os.path.join(logger.log_dir, "metrics.csv"), newline="") as file:
            return list(csv.reader(file))
    except FileNotFoundError:
        return []
