"""Runs the end of each step of a Trainer: the callbacks' events, the logging, the evaluation and the save."""

import contextlib
import copy
import logging
from typing import Any, ContextManager, Optional

import torch
from transformers.trainer_callback import TrainerControl

from .._evaluation.effects import replacing
from .._frameworks.job_state import JobState, before_first_batch
from .._wrap.schedulers import SchedulerReplay
from ._forms import Form
from ._state import KeptState
from ._totals import WINDOW, Totals

log = logging.getLogger("tributary")


class StepEnds:
    """The ends of the steps in one call of `train()`. `job` is None if the job keeps no state, as with DiLoCo."""

    def __init__(self, trainer: Any, model: torch.nn.Module, form: Optional[Form], job: Optional[JobState]) -> None:
        state = trainer.state
        self._trainer = trainer
        self._model = model
        self._form = form
        self._job = job
        self.totals = Totals(state.global_step, state.num_input_tokens_seen, state.total_flos)
        self.kept = KeptState(trainer, self.totals, job.submission if job else "")
        groups = trainer.optimizer.param_groups
        self._schedule = SchedulerReplay([trainer.lr_scheduler], lambda: groups, trainer._first_step)
        self._initial = self.kept.save()
        self._initial_logs = list(state.log_history)
        self._asked: Optional[TrainerControl] = None  # by the callbacks at the trainer's present step
        self._rate: Optional[float] = None  # of that step
        self._has_trained = False
        self._stopping = False

    @property
    def _step(self) -> int:
        trainer = self._trainer
        return trainer._final_step if self._form is None else trainer._first_step + self._form.step

    def begin(self) -> None:
        """Is called after the event `on_train_begin`."""
        if self._step == self._trainer._first_step:
            self._initial = self.kept.save()
            self._initial_logs = list(self._trainer.state.log_history)
            if not self.catch_up():
                self._evaluate_on_start()

    def before_backward(self) -> None:
        """Gives the state to the push of rank 0, which may begin during the backward pass."""
        self._has_trained = True
        if self._job is not None and self._job.is_due:
            self.kept.save_history()
            self._job.write(self.kept.save())

    def report(self, loss: torch.Tensor, rate: float) -> None:
        """Ends the steps that the job has made since the last call. `loss` covers the ranks of this process."""
        trainer = self._trainer
        before = trainer.state.global_step
        step = self._step
        if step < before:
            self._go_back(step)
        if step <= before:
            return
        for passed in range(before + 1, step + 1):  # more than one if the job went on without this process
            self.totals.note_own(passed, loss)
            if passed == step and self._job is not None and trainer._leads and trainer._counts_tokens():
                self._read_ranks(self._job)  # A callback may end the training after some number of tokens.
            self._announce(passed, last=passed == step and self._form is not None and self._form.ended)
        self._asked = copy.copy(trainer.control)
        self._rate = rate
        self._obey()
        self._stop_if_asked()

    def _go_back(self, step: int) -> None:
        trainer = self._trainer
        trainer._set_step(step)
        trainer._globalstep_last_logged = step
        trainer._joined_at = min(step, trainer._joined_at)
        self.totals.step = step
        self.totals.unlogged = 0.0
        self._asked = None

    def _event(self, name: str) -> None:
        trainer = self._trainer
        trainer.control = getattr(trainer.callback_handler, name)(trainer.args, trainer.state, trainer.control)

    def _announce(self, step: int, last: bool) -> None:
        self._trainer._set_step(step)
        self._event("on_step_end")
        if last or step % self._trainer._epoch_steps == 0:
            self._event("on_epoch_end")
            if not last:
                self._event("on_epoch_begin")

    def _obey(self) -> None:
        """Logs, evaluates and saves, as far as the callbacks have asked for it."""
        trainer = self._trainer
        if not trainer._leads:
            if trainer.control.should_evaluate:
                trainer._evaluations.help_leader(trainer)
            trainer.control.should_evaluate = trainer.control.should_save = False
        grad_norm = self._add_up()
        if trainer.control.should_log:
            trainer._tr_loss.copy_(torch.tensor(float(self.totals.unlogged)))  # fill_ raises an error on overflow.
            self.totals.unlogged = 0.0
        trainer._maybe_log_save_evaluate(
            trainer._tr_loss,
            grad_norm,
            self._model,
            None,
            int(trainer.state.epoch or 0),
            trainer._ignore_keys,
            trainer._began,
            learning_rate=self._rate,
        )
        self.kept.note_checkpoint()

    def _add_up(self) -> Optional[float]:
        """Updates the totals if they are needed, and then returns the gradient's norm."""
        trainer = self._trainer
        step = trainer.state.global_step
        control = trainer.control
        if self._job is None or not trainer._leads:
            self.totals.add_until(step)
            return None if self._form is None else self._form.grad_norm
        needed = control.should_log or control.should_evaluate or control.should_save
        return self._read_ranks(self._job) if needed or step - self.totals.step >= WINDOW else None

    def _read_ranks(self, job: JobState) -> Optional[float]:
        pushed = job.read_all()
        self.totals.add_until(self._step, pushed)
        self.totals.show_counts(self._trainer)
        return pushed.grad_norm

    def _stop_if_asked(self) -> None:
        trainer = self._trainer
        step = trainer.state.global_step
        if self._form is None or self._form.ended or self._stopping:
            return
        if trainer.control.should_training_stop and step < trainer._last_step:
            self._stopping = True
            log.warning("job %r: a callback ends the training at step %d", trainer.job, step)
            self._form.stop()
            self._asked = self._asked if self._step == step else None
            trainer._set_step(self._step)

    def finish(self) -> None:
        """Gives every process the totals of the whole job."""
        leads = self._trainer._leads
        if self._job is not None and (not leads or self.totals.step < self._step):
            pushed = self._job.read_all()
            if not leads and pushed.state is not None:
                self.totals.load(pushed.state["totals"])
            self.totals.add_until(self._step, pushed)
        self.totals.show_counts(self._trainer)  # A DDP group that stops early has counted a further batch.

    # After a takeover, a rollback or a resume.

    def catch_up(self) -> bool:
        """Loads the job's state and repeats the end of its last step if that is needed, and reports whether it was."""
        trainer = self._trainer
        if self._job is None or not self._job.is_stale(trainer._leads):
            return False
        step = self._step
        saved = self._job.read()
        if step != trainer.state.global_step:
            self._asked = None
        if saved is None and step > trainer._first_step:
            return False
        self._stopping = False
        trainer._joined_at = min(step, trainer._joined_at)
        if saved is None:
            self._start_over(step)
        else:
            self._repeat(self._job, step, saved)
        return True

    def _start_over(self, step: int) -> None:
        self.kept.load(self._initial)
        self.kept.begin_history(step, list(self._initial_logs))
        if self._has_trained:
            self._trainer.control = TrainerControl()
        self._go_back(step)
        self._evaluate_on_start()

    def _evaluate_on_start(self) -> None:
        trainer = self._trainer
        if trainer.args.eval_on_start and trainer._leads:
            trainer._evaluate(None, trainer._ignore_keys, skip_scheduler=True)
        elif trainer.args.eval_on_start:
            trainer._evaluations.help_leader(trainer)

    def _repeat(self, job: JobState, step: int, saved: dict) -> None:
        trainer = self._trainer
        # Callbacks whose state is not loaded must not see the end of one step twice.
        tells_all = trainer._leads and self._asked is None
        if tells_all and trainer.state.global_step != step - 1:
            trainer._set_step(step - 1)
            self._event("on_step_begin")
        loaded = self.kept.load(saved)
        self.kept.load_history(step, saved["logs"])
        self._read_ranks(job)
        if not self._has_trained:
            trainer._initial_num_input_tokens_seen = trainer.state.num_input_tokens_seen
        trainer.control = copy.copy(self._asked) or TrainerControl()
        with self._schedule.borrowed():
            self._schedule.move(step - 1)
            self._rate = float(trainer.optimizer.param_groups[0]["lr"])
            self._schedule.move(step)
            handler = trainer.callback_handler
            with replacing(handler, callbacks=handler.callbacks if tells_all else loaded):
                with replacing(trainer.state, max_steps=saved["last"]), self._guard("on_step_end"):
                    self._announce(step, last=step == trainer._last_step or step == saved["last"])
            if step == saved["last"] < trainer._last_step:
                self._event("on_epoch_begin")
            if trainer._leads:
                self._asked = copy.copy(trainer.control)
                self._obey_again()
        if saved["last"] < trainer._last_step:  # More steps continue a job that a callback has ended.
            trainer.control.should_training_stop = False
        self._stop_if_asked()

    def _obey_again(self) -> None:
        """Logs first, so that a failure there does not cost the evaluation and the save."""
        trainer = self._trainer
        asked = copy.copy(trainer.control)
        trainer.control.should_evaluate = trainer.control.should_save = False
        with self._guard("the logging"):
            self._obey()
        trainer.control.should_log = False
        trainer.control.should_evaluate |= asked.should_evaluate
        trainer.control.should_save |= asked.should_save
        with self._guard("the evaluation and the save"), replacing(trainer, _repeats_save=True):
            self._obey()

    def _guard(self, what: str) -> ContextManager[None]:
        if self._has_trained:
            return contextlib.nullcontext()
        return before_first_batch(self._trainer.job, f"{what} of step {self._step}")
