"""Gives a process the state of the job's last leader after a takeover, a rollback or a resume."""

from typing import Any

from .._frameworks.csv_logs import begin_new_versions
from .._frameworks.job_state import JobState
from .._launch.last_leader import LastLead
from .._wrap.finished import Finished, has_own_eval
from .._optimizers.optimizer import Optimizer
from ._figures import KEY, Figures
from ._kept import KeptState
from ._outputs import Outputs
from ._state import SharedState


class Succession:
    """Chooses between the job's state and the file's. All steps are the Trainer's global steps.

    Attributes:
        owed: The job's state, while this process has yet to repeat the end of the job's last step.
    """

    def __init__(
        self,
        trainer: Any,
        opt: Optimizer,
        job: JobState,
        kept: KeptState,
        shared: SharedState,
        figures: Figures,
        outputs: Outputs,
        first: int,
    ) -> None:
        self._trainer = trainer
        self._opt = opt
        self._job = job
        self._kept = kept
        self._shared = shared
        self._figures = figures
        self._first = first
        self._step = 0  # of the job, at the last `is_stale`
        self._went_back = False
        self.outputs = outputs
        self._initial = self._save()
        self._has_led = False
        self._has_pushed = False
        self._is_stale = False
        self.owed: dict | None = None

    def _save(self) -> dict:
        return {
            **self._kept.save(),
            "outputs": self.outputs.save(),
            "steps": self._opt.steps,
            "file": self._shared.step,
        }

    def before_push(self) -> None:
        """Gives the state to a push of rank 0, and its figures to that of any rank."""
        self._has_pushed = True
        if self._job.is_due:
            self.outputs.keep()
            saved = self._save()
            if not self._kept.is_whole(saved):
                self._shared.keep()
            self._job.write(saved)
        self._figures.before_push()

    def is_stale(self) -> bool:
        """Reports whether `load` is due."""
        due = self._opt._due
        self._went_back |= due.steps_done < self._step
        self._is_stale |= self._job.is_stale(self._opt.leads) or self._was_replaced()
        self._step = due.steps_done
        return self._is_stale

    def _was_replaced(self) -> bool:
        """Reports whether another process has computed this one's rank in steps that it has missed."""
        due = self._opt._due
        if due.ended or due.step <= self._step + 1:
            return False
        return bool(self._opt._loop.notes.of_rank().get(KEY, {}).get("step") == due.step)

    def load(self, step: int) -> None:
        """Loads the state for the job's step. It sets `owed` if the job has a state, and this process has work."""
        self._is_stale = False
        leads = self._opt.leads
        saved = self._job.read()
        self.outputs.best.load(saved["outputs"]["best"] if saved else {})
        if saved is not None and self._keeps_files(saved, step):
            self._shared.forget_own()
            saved = None
        self.owed = saved if leads or not self._opt._due.ended else None
        self._figures.forget(self._went_back, repeats=self.owed is not None)
        self.outputs.unsaved = ""
        self._went_back = False
        begins = step == self._first and not self._has_ended_within(step)
        if saved is not None:
            self._load_from_job(saved, step)
        elif not begins:
            if leads:
                self._require_file(step)
            self._shared.restore(step)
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
            at = (
                step if "file" not in saved and shared.is_missing(step - 1) else step - 1
            )  # 0.10.0 kept one large state.
            if self.owed is not None:
                self._require_file(at, saved.get("file", -1))
            shared.forget_own()
            shared.restore(at)
        self._kept.load(saved, step - 1)
        if self.owed is None:
            shared.restore_step_end(step)

    def _require_file(self, step: int, changed_at: int = -1) -> None:
        if self._shared.is_missing(step, min(changed_at, step)):
            self._opt._refuse(
                "unstored-value",
                f"job {self._opt.job!r}: no machine has the state of its callbacks for step {step}, which is too large "
                f"for the job or no plain data: put back {self._shared.path}, or train again under another job name",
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

    def _take_outputs(self, saved: dict | None, step: int) -> None:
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
        self._figures.in_place_of_push(self._kept.sums_of_earlier_release(self.owed))
