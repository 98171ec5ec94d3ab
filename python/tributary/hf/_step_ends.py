"""Runs the end of each step of a Trainer: the callbacks' events, the logging, the evaluation and the save."""

import contextlib
import copy
import functools
import logging
from typing import Any, Callable, ContextManager, Iterator, Optional

import torch
from transformers.trainer_callback import TrainerControl

from .._base.once import WarnOnce
from .._evaluation.effects import replacing
from .._frameworks.job_state import JobState, before_first_batch
from .._wrap.schedulers import SchedulerReplay
from ._forms import Form
from ._seen import SeenEvents
from ._state import KeptState
from ._steering import SteeringWatch, in_every_process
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
        self._asked: dict[str, TrainerControl] = {}  # by the callbacks, in each event that has ended the present step
        self._rate: Optional[float] = None  # of that step
        self._epoch: Optional[int] = None  # the one that has begun for the callbacks, and has not ended
        self._rewound: list = []  # the callbacks whose loaded state is from before that beginning
        self._seen = SeenEvents(trainer)
        self._steering = SteeringWatch(trainer)
        self._warn = WarnOnce()
        self._has_begun = False  # whether the evaluation before the first step is over
        self._has_trained = False
        self._was_training = False  # the model's mode at the end of this process's last step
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

    def begin_epoch(self) -> None:
        """Is called before each step, and tells the callbacks if it is their first one of an epoch."""
        trainer = self._trainer
        epoch = trainer.state.global_step // trainer._epoch_steps
        if epoch != self._epoch:
            self._event("on_epoch_begin")
        elif self._rewound:
            with replacing(trainer.callback_handler, callbacks=self._seen.replay("on_epoch_begin", self._rewound)):
                self._event("on_epoch_begin")
        self._epoch = epoch
        self._rewound = []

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
        self._rate = rate
        self._was_training = self._model.training
        for passed in range(before + 1, step):  # The job has gone on without this process.
            self.totals.note_own(passed, loss)
            trainer._set_step(passed)
            self._event("on_step_end")
            if passed % trainer._epoch_steps == 0:
                self._event("on_epoch_end")
                self.begin_epoch()
        self.totals.note_own(step, loss)
        if self._job is not None and trainer._leads and trainer._counts_tokens():
            self._read_ranks(self._job)  # A callback may end the training after some number of tokens.
        for event in self._end_events(step, last=self._form is not None and self._form.ended):
            self._end_with(event)
        self._stop_if_asked()

    def _go_back(self, step: int) -> None:
        trainer = self._trainer
        trainer._set_step(step)
        trainer._globalstep_last_logged = step
        trainer._joined_at = min(step, trainer._joined_at)
        self.totals.step = step
        self.totals.unlogged = 0.0
        self._asked = {}

    def _event(self, name: str) -> None:
        trainer = self._trainer
        with contextlib.nullcontext() if trainer._leads or self._job is None else self._seen.recording(name):
            trainer.control = getattr(trainer.callback_handler, name)(trainer.args, trainer.state, trainer.control)
        if name == "on_epoch_end":
            self._epoch = None

    def _end_events(self, step: int, last: bool) -> Iterator[str]:
        """Yields the events that end a step. The caller obeys the callbacks after each, as transformers does."""
        trainer = self._trainer
        trainer._set_step(step)
        self._asked = {}
        yield "on_step_end"
        stops = trainer.control.should_training_stop and not self._stopping
        if last or stops or step % trainer._epoch_steps == 0:
            yield "on_epoch_end"
        elif trainer.control.should_epoch_stop:
            trainer._refuse(
                "epoch-stop",
                f"job {trainer.job!r}: a callback has set should_epoch_stop, but the job's step determines the epoch: "
                "set should_training_stop to end the training, or shorten the data set",
            )

    def _end_with(self, event: str) -> None:
        self._event(event)
        self._asked[event] = copy.copy(self._trainer.control)
        self._obey()

    def _obey(self) -> None:
        """Logs, evaluates and saves, as far as the callbacks have asked for it."""
        trainer = self._trainer
        if trainer._leads:
            with self._watching():
                self._log_evaluate_and_save()
            return
        asked = self._log_alone()
        callbacks = in_every_process(trainer.callback_handler.callbacks)
        if callbacks and (asked.should_evaluate or asked.should_save):
            trainer.control.should_evaluate = asked.should_evaluate
            trainer.control.should_save = asked.should_save
            with replacing(trainer.callback_handler, callbacks=callbacks), replacing(trainer, _save_checkpoint=_skip):
                self._call_trainer(None)
        elif asked.should_evaluate:
            trainer._evaluations.help_leader(trainer)

    def _log_alone(self) -> TrainerControl:
        """Logs in a process that does not lead, and returns the requests for an evaluation and a save."""
        trainer = self._trainer
        handler = trainer.callback_handler
        asked = copy.copy(trainer.control)
        trainer.control.should_evaluate = trainer.control.should_save = False
        on_log = handler.on_log
        if self._job is not None:  # With DiLoCo, each process has only its own figures.
            on_log = functools.partial(_asking_in, asked if self._has_job_figures else copy.copy(asked), on_log)
        with replacing(handler, on_log=on_log):
            self._log_evaluate_and_save()
        return asked

    @property
    def _has_job_figures(self) -> bool:
        """Whether the logs of this process cover all ranks."""
        return self._trainer._leads or bool(in_every_process(self._trainer.callback_handler.callbacks))

    def _watching(self) -> ContextManager[None]:
        has_peers = self._form is not None and self._trainer._job_ranks > 1
        return self._steering.watching() if has_peers else contextlib.nullcontext()

    def _evaluate_for_leader(self) -> None:
        """Computes a share of the batches, or makes the whole call if some callbacks need its result."""
        trainer = self._trainer
        callbacks = in_every_process(trainer.callback_handler.callbacks)
        if not callbacks:
            trainer._evaluations.help_leader(trainer)
            return
        with replacing(trainer.callback_handler, callbacks=callbacks):
            trainer._evaluate(None, trainer._ignore_keys, skip_scheduler=True)
        trainer.control.should_save = False

    def _log_evaluate_and_save(self) -> None:
        trainer = self._trainer
        grad_norm = self._add_up()
        if trainer.control.should_log:
            trainer._tr_loss.copy_(torch.tensor(float(self.totals.unlogged)))  # fill_ raises an error on overflow.
            self.totals.unlogged = 0.0
        self._call_trainer(grad_norm)
        if trainer._leads:
            self.kept.note_checkpoint()

    def _call_trainer(self, grad_norm: Optional[float]) -> None:
        trainer = self._trainer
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

    def _add_up(self) -> Optional[float]:
        """Updates the totals if they are needed, and then returns the gradient's norm."""
        trainer = self._trainer
        step = trainer.state.global_step
        control = trainer.control
        if self._job is None or not self._has_job_figures:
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
            self._asked = self._asked if self._step == step else {}
            trainer._set_step(self._step)

    def finish(self) -> None:
        """Ends an epoch within which another process has stopped the job, and reads the totals of the whole job."""
        leads = self._trainer._leads
        if list(self._asked) == ["on_step_end"]:
            self._trainer.control.should_training_stop = True
            self._end_with("on_epoch_end")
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
            self._asked = {}
        if saved is None and step > trainer._first_step:
            return False
        if step < trainer.state.global_step and step % trainer._epoch_steps == 0:
            self._epoch = None
        self._stopping = False
        trainer._joined_at = min(step, trainer._joined_at)
        if saved is None:
            self._start_over(step)
        else:
            self._repeat(self._job, step, saved)
        return True

    def _start_over(self, step: int) -> None:
        self._rewound = self.kept.load(self._initial)
        self.kept.begin_history(step, list(self._initial_logs))
        if self._has_trained:
            self._trainer.control = TrainerControl()
        self._go_back(step)
        self._evaluate_on_start()

    def _evaluate_on_start(self) -> None:
        trainer = self._trainer
        if trainer.args.eval_on_start and trainer._leads:
            with self._watching(), self._without(self._evaluated(self._rewound) if self._has_begun else []):
                trainer._evaluate(None, trainer._ignore_keys, skip_scheduler=True)
        elif trainer.args.eval_on_start:
            self._evaluate_for_leader()
        self._has_begun = True

    def _evaluated(self, loaded: list) -> list:
        """Returns the callbacks that have had an evaluation in this process, and have not gone back to before it."""
        return [c for c in in_every_process(self._trainer.callback_handler.callbacks) if c not in loaded]

    def _without(self, callbacks: list) -> ContextManager[None]:
        handler = self._trainer.callback_handler
        others = [c for c in handler.callbacks if c not in callbacks]
        return replacing(handler, callbacks=others) if callbacks else contextlib.nullcontext()

    def _repeat(self, job: JobState, step: int, saved: dict) -> None:
        trainer = self._trainer
        handler = trainer.callback_handler
        seen = self._asked
        obeys = self._has_job_figures
        if self._was_training and not self._model.training:  # It has evaluated since.
            self._model.train()
        if not seen and trainer.state.global_step != step - 1:
            self.kept.load_callbacks(saved["callbacks"])  # After a rollback, their own state is that of a later step.
            trainer._set_step(step - 1)
            self.begin_epoch()
            if obeys:
                trainer.accelerator.sync_gradients = trainer._count_batches(step - 1) == 1
                self._event("on_step_begin")
                trainer.accelerator.sync_gradients = True
        loaded = self._load(job, step, saved)
        epoch = self._epoch
        trainer.control = TrainerControl()
        with self._schedule.borrowed():
            self._schedule.move(step - 1)
            self._rate = float(trainer.optimizer.param_groups[0]["lr"])
            self._schedule.move(step)
            for event in self._end_events(step, last=step == trainer._last_step or step == saved["last"]):
                told = handler.callbacks if obeys else loaded
                if event in seen:  # No callback should see an event twice.
                    told = self._seen.replay(event, loaded)
                    _add_requests(trainer.control, seen[event])
                with replacing(handler, callbacks=told), replacing(trainer.state, max_steps=saved["last"]):
                    with self._guard(event):
                        self._event(event)
                if obeys:
                    self._asked[event] = copy.copy(trainer.control)
                    with self._without(self._evaluated(loaded) if event in seen else []):
                        self._obey_again()
        if not obeys:
            self._asked = seen
        if "on_epoch_end" in seen:  # The next epoch may have begun already.
            self._epoch = epoch
            self._rewound = loaded
        if saved["last"] < trainer._last_step:  # More steps continue a job that a callback has ended.
            trainer.control.should_training_stop = False
        self._stop_if_asked()

    def _load(self, job: JobState, step: int, saved: dict) -> list:
        """Goes back to before the end of a step, and returns the callbacks whose state the job has."""
        trainer = self._trainer
        loaded = self.kept.load(saved)
        self.kept.load_history(step, saved["logs"])
        self._read_ranks(job)
        if not self._has_trained:
            trainer._initial_num_input_tokens_seen = trainer.state.num_input_tokens_seen
        for callback in () if self._asked else self._evaluated(loaded):
            self._warn.about(
                type(callback).__name__,
                "job %r: this process continues at step %d without the state of %s, so the ranks may train different "
                "objectives: derive that class from ExportableState, and let the loss read its attributes",
                trainer.job,
                step,
                type(callback).__name__,
            )
        return loaded

    def _obey_again(self) -> None:
        """Logs first, so that a failure there does not cost the evaluation and the save."""
        trainer = self._trainer
        asked = copy.copy(trainer.control)
        trainer.control.should_evaluate = trainer.control.should_save = False
        on_log = functools.partial(_deferring, asked, trainer.callback_handler.on_log)
        with self._guard("the logging"), replacing(trainer.callback_handler, on_log=on_log):
            self._obey()
        trainer.control.should_log = False
        trainer.control.should_evaluate = asked.should_evaluate
        trainer.control.should_save = asked.should_save
        with self._guard("the evaluation and the save"), replacing(trainer, _repeats_save=True):
            self._obey()

    def _guard(self, what: str) -> ContextManager[None]:
        if self._has_trained:
            return contextlib.nullcontext()
        return before_first_batch(self._trainer.job, f"{what} of step {self._step}", self._trainer._refuse)


def _asking_in(
    asked: TrainerControl, on_log: Callable, args: Any, state: Any, control: TrainerControl, *more: Any, **options: Any
) -> Any:
    """Runs `on_log` in a process that does not lead. The callbacks' requests go to `asked`, and not to the trainer."""
    vars(asked).update(vars(on_log(args, state, asked, *more, **options)))
    control.should_log = False
    return control


def _deferring(
    asked: TrainerControl, on_log: Callable, args: Any, state: Any, control: TrainerControl, *more: Any, **options: Any
) -> Any:
    """Runs `on_log` with the requests for an evaluation and a save in `asked`, and leaves them there for later."""
    control.should_evaluate = asked.should_evaluate
    control.should_save = asked.should_save
    control = on_log(args, state, control, *more, **options)
    asked.should_evaluate = control.should_evaluate
    asked.should_save = control.should_save
    control.should_evaluate = control.should_save = False
    return control


def _skip(*args: Any, **options: Any) -> None:
    pass


def _add_requests(control: TrainerControl, asked: TrainerControl) -> None:
    for name, value in vars(asked).items():
        setattr(control, name, getattr(control, name) or value)
