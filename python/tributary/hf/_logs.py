"""Keeps a Trainer's `log_history`. The job has its latest entries, and a mirrored file has the earlier ones."""

import json
import logging
from typing import Any

from .._frameworks.mirror import Mirror
from .._frameworks.records import Records, plain
from .._launch.leading import hidden_file

log = logging.getLogger("tributary")

# The leader writes the file when its pushes would carry more than this.
MOST_ENTRIES = 16
MOST_BYTES = 8 << 10


class KeptLogs:
    """The history of one call of `train()`."""

    def __init__(self, trainer: Any, submission: str, mirror: Mirror) -> None:
        self._trainer = trainer
        self._mirror = mirror
        self._file = Records(hidden_file(trainer.args.output_dir or ".", f"{trainer.job}.history"), submission)
        self._waits = True  # for a process with the file, until that has once been in vain
        self.forget_file()

    def forget_file(self) -> None:
        """Is called when another leader may have written the file, or when the history has been replaced."""
        self._filed = 0
        self._count = 0
        self._latest = "[]"

    def save(self) -> dict:
        """Returns the fields of the job's state, once other machines have the entries that these lack."""
        state = self._trainer.state
        logs = state.log_history
        if len(logs) < self._count:  # A callback has shortened it.
            self.forget_file()
        if len(logs) != self._count and self._trainer.is_world_process_zero():
            self._count = len(logs)
            self._latest = json.dumps(logs[self._filed :], default=plain, skipkeys=True)
            if len(logs) - self._filed > MOST_ENTRIES or len(self._latest) > MOST_BYTES:
                (self._file.save if self._filed else self._file.take_over)(state.global_step, logs)
                self._mirror.keep("history", len(logs), self._file.path)
                self._filed = len(logs)
                self._latest = "[]"
        return {"logs": len(logs), "latest_logs": self._latest}

    def load(self, step: int, saved: dict) -> None:
        """Returns to the logs before the end of a step."""
        state = self._trainer.state
        latest = json.loads(saved.get("latest_logs", "[]"))  # Up to 0.10.0, the file had all entries.
        count = saved["logs"] - len(latest)
        own = [entry for entry in state.log_history if entry.get("step", 0) < step]
        logs = self._file.read()[:count]
        if len(logs) < count and len(own) == saved["logs"]:
            logs = own[:count]
        if len(logs) < count and self._mirror.restore("history", count, self._file.path, self._waits, or_later=True):
            logs = self._file.read()[:count]
        logs = [entry for entry in logs + latest if entry.get("step", 0) < step]
        if len(logs) < saved["logs"]:
            steps = {entry.get("step") for entry in logs}
            logs = sorted(logs + [x for x in own if x.get("step") not in steps], key=lambda x: x.get("step", 0))
        if len(logs) < saved["logs"] and self._waits:
            self._waits = False
            log.warning(
                "job %r: no process that this one can reach has %s, so log_history is incomplete before step %d",
                self._trainer.job,
                self._file.path,
                step,
            )
        state.log_history = logs
        self.forget_file()

    def finish(self) -> None:
        """Gives this disk the file at the end of the training, and in the leader all disks, for a later launch."""
        if self._mirror.restore("history", 0, self._file.path, waits=False, or_later=True):
            if self._trainer.is_world_process_zero():
                self._mirror.keep("history", len(self._file.read()), self._file.path, everywhere=True)
