"""Gives a process the state of the job's last leader after a takeover, a rollback or a resume."""

import logging
from typing import Any, Optional

from .._frameworks.csv_logs import begin_new_versions
from .._frameworks.job_state import JobState
from .._frameworks.records import Records
from .._launch.last_leader import LastLead
from .._wrap.finished import Finished, has_own_eval
from ..torch import Optimizer
from ._kept import KeptState
from ._outputs import Outputs
from ._state import SharedState

log = logging.getLogger("tributary")


class Succession:
    """Chooses between the job's state and the file's. All steps are the Trainer's global steps.

    Attributes:
        owed: The job's state, while this process has yet to repeat the end of the job's last step.
    """

    def __init__(
        self, trainer: Any, opt: Optimizer, job: JobState, kept: KeptState, shared: SharedState, first: int
    ) -> None:
        self._trainer = trainer
        self._opt = opt
        self._job = job
        self._kept = kept
        self._shared = shared
        self._first = first
        self.outputs = Outputs(trainer, Records(shared.path.removesuffix("state") + "files", job.submission))
        self._initial = self._save()
        self._has_led = False
        self._has_pushed = False
        self._is_stale = False
        self.owed: Optional[dict] = None

    def _save(self) -> dict:
        return {**self._kept.save(), "outputs": self.outputs.save(), "steps": self._opt.steps}

    def before_push(self) -> None:
        """Gives the state to a push of rank 0, and drops what a leader's other ranks have logged."""
        self._has_pushed = True
        if self._job.is_due:
            self._job.write(self._save())
        elif self._opt.leads:
            self._kept.show_first_rank()

    def is_stale(self) -> bool:
        """Reports whether `load` is due."""
        self._is_stale |= self._job.is_stale(self._opt.leads)
        return self._is_stale

    def load(self, step: int, epoch_steps: int) -> None:
        """Loads the state for the job's step. In a leader it sets `owed`, if the job has a state."""
        self._is_stale = False
        leads = self._opt.leads
        saved = self._job.read()
        if saved is not None and self._keeps_files(saved, step):
            self._shared.forget_own()
            saved = None
        self.owed = saved if leads else None
        begins = step == self._first and not self._has_ended_within(step)
        if saved is not None:
            self._load_from_job(saved, step)
        elif not begins:
            self._load_from_file(step, epoch_steps)
        elif self._has_pushed:
            self._kept.load(self._initial, step)
            self._trainer._logger_connector.reset_results()  # They have another rank's numbers, or those of lost steps.
        if leads and begins:
            self._begin_outputs(step)
        elif leads:
            self._take_outputs(saved, step)

    def _has_ended_within(self, step: int) -> bool:
        """Reports whether the training has stopped after some batches of a further step, which the job lacks."""
        return self._opt._due.ended and bool(self._shared.end_at(step).get("within_step"))

    def owes_train_end(self, step: int) -> bool:
        """Reports whether this process has no step to repeat, but the last leader may have died in `on_train_end`."""
        return self._opt.leads and LastLead(self._opt.job).is_repeat and self._has_ended_within(step)

    def _keeps_files(self, saved: dict, step: int) -> bool:
        """Reports whether the job had finished, and its last checkpoint needs no repetition or would suffer by one."""
        is_finished = isinstance(self._opt, Finished)
        if is_finished and has_own_eval(self._trainer.optimizers):
            return True
        if self._has_ended_within(step):
            return True
        if LastLead(self._opt.job).is_repeat or not (is_finished or saved["steps"] < self._opt.steps):
            return False
        return self._shared.written_at(step) == (step, True)

    def _load_from_job(self, saved: dict, step: int) -> None:
        shared = self._shared
        if not self._kept.is_whole(saved):
            self._warn_if_missing(step)
            shared.restore(step if shared.is_missing(step - 1) else step - 1)
        self._kept.load(saved, step - 1)
        if not self._opt.leads:
            shared.restore_step_end(step)

    def _load_from_file(self, step: int, epoch_steps: int) -> None:
        self._warn_if_missing(step)
        is_behind = self._shared.restore(step) < (step, True)
        if is_behind and step % epoch_steps == 0 and self._opt.leads and not self._opt._due.ended:
            log.warning(
                "job %r: the last leading process may have ended before it had validated and saved epoch %d, "
                "and that is not repeated",
                self._opt.job,
                step // epoch_steps - 1,
            )

    def _warn_if_missing(self, step: int) -> None:
        if self._shared.is_missing(step):
            self._opt._warn(
                "job %r: this process cannot find the state of callbacks that the job lacks, such as large ones, "
                "for step %d in %s, so they may start over: keep that folder on a file system that all "
                "processes share, or copy the file to default_root_dir",
                self._opt.job,
                step,
                self._shared.path,
            )

    def _begin_outputs(self, step: int) -> None:
        """Uses the folders of an earlier leader that was lost within the first step, if there was one."""
        outputs = self._shared.restore_beginning() or self._initial["outputs"]
        self.outputs.take_over(step, outputs, cuts_logs=True)
        self.outputs.note_logs()
        # A rollback keeps the earlier rows, such as those of validate() or of another fit.
        self._initial["outputs"] = self.outputs.save()
        self._shared.create(self._initial["outputs"])
        self._has_led = True

    def _take_outputs(self, saved: Optional[dict], step: int) -> None:
        # The log of a job that had finished may have later rows, such as those of a test.
        others = self.outputs.take_over(step, saved and saved["outputs"], cuts_logs=not self.is_extended)
        if not self._has_led:
            begin_new_versions(others)
        self.outputs.note_logs()
        self._has_led = True

    @property
    def is_extended(self) -> bool:
        """Whether the job has been given more steps since the step whose end is `owed`."""
        return self.owed is not None and self.owed["steps"] < self._opt.steps

    def in_place_of_push(self, step: int) -> None:
        """Loads the state again, where the last leader has saved it. The hooks before may have changed it."""
        assert self.owed is not None
        self._kept.load(self.owed, step - 1)
        self._kept.show_first_rank()
