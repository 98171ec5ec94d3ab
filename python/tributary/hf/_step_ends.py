"""Runs the events around each step of a Trainer, and the logging, the evaluation and the save at its end."""

import contextlib
import copy
import functools
import time
from typing import Any, Callable, ContextManager, Iterator

import torch
from transformers.trainer_callback import ExportableState, TrainerControl

from .._base.attributes import replacing
from .._base.once import WarnOnce
from .._frameworks.job_state import JobState, before_first_batch
from .._frameworks.mirror import Mirror, pause
from .._wrap.schedulers import SchedulerReplay
from ..errors import Refused
from ._callbacks import Texts, differences
from ._code import has_own_hook
from ._forms import Form
from ._gradients import AFTER, BEFORE, UpdateEvents, after_update, refusing_gradients, zero_gradients
from ._state import KeptState
from ._totals import WINDOW, Totals
from ._unwritten import SAVE, Unwritten

BATCH_EVENTS = ("on_substep_end", BEFORE)
ARRIVAL = 5.0  # seconds for which a process waits until the leader has come to the same step's end


class StepEnds:
    """The ends of the steps in one call of `train()`. `job` is None if the job keeps no state, as with DiLoCo.

    If the trainer `_is_alike`, every process logs, evaluates and has all events. Otherwise only the leader evaluates.
    """

    def __init__(
        self, trainer: Any, model: torch.nn.Module, form: Form | None, job: JobState | None, mirror: Mirror
    ) -> None:
        state = trainer.state
        self._trainer = trainer
        self._data = trainer._data
        self._model = model
        self._form = form
        self._job = job
        self._mirror = mirror
        self.totals = Totals(state.global_step, state.num_input_tokens_seen, state.total_flos)
        self.kept = KeptState(trainer, self.totals, job.submission if job else "", mirror)
        self._unwritten = Unwritten(trainer, model, self.kept.callbacks)
        self._update = UpdateEvents(trainer, self.kept.callbacks)
        groups = trainer.optimizer.param_groups
        self._schedule = SchedulerReplay([trainer.lr_scheduler], lambda: groups, trainer._first_step)
        self._initial = self.kept.save()
        self._initial_logs = list(state.log_history)
        self._asked: dict[str, TrainerControl] = {}  # by the callbacks, in each event that has ended the present step
        self._rate: float | None = None  # of that step
        self._epoch: int | None = None  # the one that has begun for the callbacks, and has not ended
        self._ended: int | None = None  # the last step whose end this process has had, with the job's state
        self._begun: int | None = None  # the last step whose beginning it has had
        self._before_batches: Texts | None = None  # the callbacks' state then, if a batch's event may change it
        self._undo: Texts = {}  # takes back what the last rank's batches have changed in that state
        self._of_first_rank: Texts = {}  # what those of rank 0 have changed
        self._partial_at: int | None = None  # the job's pulls at the last read of the ranks, if that has lacked some
        self._held_logs: list[dict] = []  # those of such a read, which the callbacks have not had
        self._end_rehearsal: Callable[[], None] | None = None  # restores `store=`
        self._has_first_result = False  # whether `_initial` is the state after eval_on_start
        self._has_trained = False
        self._stopping = False
        self._warn = WarnOnce()

    @property
    def _step(self) -> int:
        trainer = self._trainer
        return trainer._final_step if self._form is None else trainer._first_step + self._form.step

    def _has_hook(self, *events: str) -> bool:
        return any(has_own_hook(c, event) for c in self._trainer.callback_handler.callbacks for event in events)

    @contextlib.contextmanager
    def keeping_store(self) -> Iterator[None]:
        """Surrounds events whose changes of `store=` the job has had already, unless it is at its first step."""
        restore = self.kept.callbacks.mark_store() if self._step > self._trainer._first_step else None
        yield
        if restore is not None:
            restore()

    def training(self) -> ContextManager[None]:
        """Surrounds the steps."""
        return self._update.within(self._form and self._form.job, self._take_first_rank)

    def begin(self) -> None:
        """Is called after the event `on_train_begin`."""
        self.kept.callbacks.begin()
        if self._step == self._trainer._first_step:
            self._note_initial()
            if not self.catch_up():
                self._evaluate_on_start()

    def _note_initial(self) -> None:
        self._initial = self.kept.save()
        self._initial_logs = list(self._trainer.state.log_history)

    # A process may compute several ranks of a step. Its callbacks then end with the state that one rank gives them.

    def begin_unit(self) -> None:
        """Is called before the batches of each rank."""
        step = self._trainer.state.global_step
        if self._form is not None and self._job is not None and self._begun != step - 1:
            self._form.job._loop.rates.preview()
        if self._begun == step and self._job is not None and self._step == step:
            self.kept.callbacks.apply(self._undo)
        else:
            self._begin_step()
            self._before_batches = self.kept.callbacks.texts() if self._job and self._has_hook(*BATCH_EVENTS) else None
            self._undo = self._of_first_rank = {}
        if self._form is not None and self._job is not None and self._form.job._due.rehearses:
            # That unit goes back to before the last step's end, which `catch_up` has repeated already.
            self._end_rehearsal = self.kept.callbacks.mark_store()

    def _begin_step(self) -> None:
        trainer = self._trainer
        self._begun = step = trainer.state.global_step
        self._begin_epoch()
        trainer.accelerator.sync_gradients = self._data.count(step) == 1
        self._event("on_step_begin")

    def _begin_epoch(self) -> None:
        epoch = self._data.epoch_of(self._trainer.state.global_step)
        if epoch != self._epoch:
            self._event("on_epoch_begin")
        self._epoch = epoch

    def before_update(self) -> None:
        """Is called after the batches of each rank."""
        if not self._update.is_on:
            self._event(BEFORE)

    def before_push(self) -> None:
        """Gives the state to the push of rank 0. That may begin during the last backward pass."""
        self._has_trained = True
        if self._job is None:
            return
        if self._before_batches is not None:
            texts = self.kept.callbacks.texts()
            self._undo = differences(texts, self._before_batches)
            if self._job.is_due:
                self._of_first_rank = differences(self._before_batches, texts)
        if self._job.is_due:
            state = self.kept.save()
            self.kept.callbacks.check()
            self.kept.callbacks.share(state["callbacks"])
            self._job.write({**state, **self.kept.logs.save()})

    def _take_first_rank(self) -> None:
        if self._of_first_rank and self._before_batches is not None:
            changes = {**self._undo, **self._of_first_rank}
            texts = self.kept.callbacks.texts()
            self.kept.callbacks.apply({key: x for key, x in changes.items() if texts.get(key) != x})
            self._undo = {key: self._before_batches.get(key) for key in changes}
            self._of_first_rank = {}

    def after_push(self) -> None:
        """Tells the callbacks of the update, if the job has made one."""
        if self._end_rehearsal is not None:
            self._end_rehearsal()
            self._end_rehearsal = None
        is_made = self._job is None or self._step > self._trainer.state.global_step
        were_told = self._update.settle(is_made)
        if not is_made:
            return
        self._refuse_incomplete()
        self._partial_at = None
        self._take_first_rank()
        self._release_logs()
        self._unwritten.begin()
        if not were_told:
            self._event(AFTER)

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
        for passed in range(before + 1, step):  # The job has gone on without this process.
            self.totals.note_own(passed, loss)
            trainer._set_step(passed)
            self._event("on_step_end")
            if self._data.is_between_epochs(passed):
                self._event("on_epoch_end")
                self._begin_epoch()
        self.totals.note_own(step, loss)
        if self._job is not None and self._has_job_figures and trainer._counts_tokens():
            self._read_ranks(self._job)  # A callback may end the training after some number of tokens.
        for event in self._end_events(step, last=self._form is not None and self._form.ended):
            self._end_with(event)
        self._stop_if_asked()

    def _go_back(self, step: int) -> None:
        trainer = self._trainer
        trainer._set_step(step)
        trainer._globalstep_last_logged = step
        trainer._joined_at = min(step, trainer._joined_at)
        self.totals.go_back(step)
        self._asked = {}
        self._begun = None

    def _event(self, name: str) -> None:
        trainer = self._trainer
        if trainer._is_alike and not trainer._leads and name != BEFORE:  # A new leader has rank 0's batches anyway.
            self._unwritten.note_if_asked(name)
        with refusing_gradients(trainer, name):
            trainer.control = getattr(trainer.callback_handler, name)(trainer.args, trainer.state, trainer.control)
        if name == "on_epoch_end":
            self._epoch = None

    def _end_events(self, step: int, last: bool) -> Iterator[str]:
        """Yields the events that end a step. The caller obeys the callbacks after each, as transformers does."""
        trainer = self._trainer
        trainer._set_step(step)
        self._asked = {}
        self._ended = step
        yield "on_step_end"
        stops = trainer.control.should_training_stop and not self._stopping
        if last or stops or self._data.is_between_epochs(step):
            yield "on_epoch_end"
        elif trainer.control.should_epoch_stop:
            trainer._refuse.stop()
            raise Refused(
                f"job {trainer.job!r}: a callback has set should_epoch_stop, but the job's step determines the epoch: "
                "set should_training_stop to end the training, or shorten the data set"
            )

    def _end_with(self, event: str) -> None:
        self._event(event)
        self._asked[event] = copy.copy(self._trainer.control)
        self._obey()

    @property
    def _has_job_figures(self) -> bool:
        """Whether the logs of this process cover all ranks."""
        return self._trainer._leads or self._trainer._is_alike

    def _obey(self) -> None:
        """Logs, evaluates and saves, as far as the callbacks have asked for it."""
        trainer = self._trainer
        control = trainer.control
        grad_norm = self._add_up()
        if not (control.should_log or control.should_evaluate or control.should_save):
            self._call_trainer(grad_norm)  # A subclass may have its own reasons.
            return
        if control.should_log and trainer.state.global_step > trainer._globalstep_last_logged:
            trainer._tr_loss.copy_(torch.tensor(self.totals.take_unlogged()))  # fill_ raises an error on overflow.
        with contextlib.ExitStack() as stack:
            if not self._has_job_figures:
                control.should_evaluate = control.should_save = False
                on_log = functools.partial(_alone, self._job is None, trainer.callback_handler.on_log)
                stack.enter_context(replacing(trainer.callback_handler, on_log=on_log))
            elif not trainer._leads:
                stack.enter_context(self._unwritten.recording())
            elif self._has_hook("on_save"):
                self._mirror.tell(ends=trainer.state.global_step)
                stack.callback(self._mirror.tell, ends=None)
            if self._partial_at is not None and trainer._is_alike and self._form is not None and not self._form.ended:
                stack.enter_context(replacing(trainer.callback_handler, on_log=self._hold_log))
            self._call_trainer(grad_norm)
        self.kept.best.note_step()

    def _hold_log(self, args: Any, state: Any, control: TrainerControl, logs: dict, **_: Any) -> TrainerControl:
        """Takes the place of `on_log` if a lost server may have taken figures with it. The job then goes back."""
        self._held_logs.append(logs)
        control.should_log = False
        return control

    def _release_logs(self) -> None:
        """Is called when the job has not gone back after all, as with a quorum."""
        trainer = self._trainer
        held, self._held_logs = self._held_logs, []
        for logs in held:
            should_log = trainer.control.should_log  # It belongs to the next step.
            trainer.control = trainer.callback_handler.on_log(trainer.args, trainer.state, trainer.control, logs)
            trainer.control.should_log = should_log

    def _call_trainer(self, grad_norm: float | None) -> None:
        trainer = self._trainer
        save = functools.partial(self._save, trainer._save_checkpoint) if trainer._leads else self._await_save
        with replacing(trainer, _save_checkpoint=save):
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

    def _save(self, save: Callable, *args: Any, **kwargs: Any) -> None:
        trainer = self._trainer
        self._unwritten.forget()
        self._unwritten.note(SAVE)
        trainer._lacks_state = ""
        save(*args, **kwargs)
        if not trainer._of_group(trainer._lacks_state):
            self._unwritten.forget()
        self.kept.best.note_save()
        self._mirror.tell(saved=trainer.state.global_step)

    def _await_save(self, *args: Any, **kwargs: Any) -> None:
        """Takes the place of the save in the other processes. `on_save` follows when the leader has reported it."""
        trainer = self._trainer
        step = trainer.state.global_step
        self._unwritten.note(SAVE)
        self.kept.best.note_save()
        for callback in (*trainer.callback_handler.callbacks, trainer.control):  # A later save_state() writes these.
            name = type(callback).__name__
            if isinstance(callback, ExportableState) and isinstance(trainer.state.stateful_callbacks.get(name), dict):
                trainer.state.stateful_callbacks[name] = callback.state()
        deadline = time.monotonic() + ARRIVAL
        while self._has_hook("on_save") and step not in self._mirror.told("saved") and self._mirror.told("leads"):
            if step in self._mirror.told("ends"):
                deadline = time.monotonic() + ARRIVAL
            elif time.monotonic() > deadline:  # The job may have gone back, and wait for this process.
                return
            pause()

    def _refuse_incomplete(self) -> None:
        """Is called when the job has passed a step, so that its checkpoint can no longer be completed."""
        if self._trainer._leads and self._unwritten.has_save and self._trainer._lacks_state:
            self._trainer._refuse_incomplete(self._trainer._lacks_state)

    def _add_up(self) -> float | None:
        """Updates the totals if they are needed, and then returns the gradient's norm."""
        trainer = self._trainer
        step = trainer.state.global_step
        control = trainer.control
        if self._job is None or not self._has_job_figures:
            self.totals.add_until(step)
            return None if self._form is None else self._form.grad_norm
        needed = control.should_log or control.should_evaluate or control.should_save
        return self._read_ranks(self._job) if needed or step - self.totals.step >= WINDOW else None

    def _read_ranks(self, job: JobState) -> float | None:
        pushed = job.read_all()
        self._partial_at = None if pushed.notes and all(pushed.notes) else job.pulls
        self.totals.add_until(self._step, pushed)
        self.totals.show_counts(self._trainer)
        return pushed.grad_norm

    def _stop_if_asked(self) -> None:
        trainer = self._trainer
        step = trainer.state.global_step
        if self._form is None or self._form.ended or self._stopping:
            return
        if self._mirror.is_denied and not trainer._leads:  # Its credentials cannot finish the job either.
            return
        if trainer.control.should_training_stop and step < trainer._last_step:
            self._stopping = True
            self._warn.in_launch(
                f"stop {trainer.job} {step}", "job %r: a callback ends the training at step %d", trainer.job, step
            )
            self._form.stop()
            if self._step > step or (self._step < step and self._job is None):  # `catch_up` follows a rollback.
                self._asked = {}
                trainer._set_step(self._step)

    def finish(self) -> None:
        """Ends an epoch within which another process has stopped the job, and reads the totals of the whole job."""
        trainer = self._trainer
        self._release_logs()
        if list(self._asked) == ["on_step_end"]:
            trainer.control.should_training_stop = True
            self._end_with("on_epoch_end")
        if trainer._leads and self._unwritten.has_save:
            self._write_unwritten(None)
            is_best = trainer.state.best_global_step in (None, trainer.state.global_step)
            if is_best or trainer.args.save_total_limit != 1:  # Otherwise the end of the training deletes it.
                self._refuse_incomplete()
        is_current = self._has_job_figures and (trainer._leads or self._ended is not None)
        if self._job is not None and (not is_current or self.totals.step < self._step):
            pushed = self._job.read_all()
            if not is_current and pushed.state is not None:
                self.totals.load(pushed.state["totals"])
            self.totals.add_until(self._step, pushed)
        self.totals.show_counts(trainer)  # A DDP group that stops early has counted a further batch.

    @property
    def knows_best(self) -> bool:
        """Whether this process has had the last step's evaluation."""
        return self._has_job_figures and self._ended == self._step

    # After a takeover, a rollback or a resume.

    def catch_up(self) -> bool:
        """Loads the job's state and repeats the end of its last step if that is needed, and reports whether it was."""
        trainer = self._trainer
        if self._job is None:
            return False
        is_stale = self._job.is_stale(trainer._leads)
        step = self._step
        if trainer._is_alike and step == self._ended and self._partial_at not in (None, self._job.pulls):
            is_stale = True  # The job has gone back to the very step whose figures a lost server could not give.
        elif trainer._is_alike and self._ended is not None:
            if step == self._ended or (step == self._ended + 1 and self._begun == self._ended):
                if is_stale and trainer._leads:
                    self._take_over(self._job)
                return False
            # The job has gone on without this process, which has therefore missed events.
            is_stale = is_stale or (self._job.read() or {}).get("step") == step - trainer._first_step
        if not is_stale:
            return False
        self._partial_at = None
        self._held_logs = []
        saved = after_update(self._job.read())
        if step != trainer.state.global_step or trainer._is_alike:
            self._asked = {}
        if saved is None and step > trainer._first_step:
            return False
        if step < trainer.state.global_step and self._data.is_between_epochs(step):
            self._epoch = None
        self._stopping = False
        trainer._joined_at = min(step, trainer._joined_at)
        if saved is None:
            self._start_over(step)
        else:
            self._repeat(self._job, step, saved)
        self._begun = None
        return True

    def _take_over(self, job: JobState) -> None:
        """Takes the lead in a process that has had all events."""
        self.kept.logs.forget_file()
        self.kept.best.fetch()
        of_leader = (after_update(job.read()) or {}).get("callbacks")
        self.kept.callbacks.fetch(of_leader or {})
        self._write_unwritten(of_leader)

    def _write_unwritten(self, of_leader: Texts | None) -> None:
        trainer = self._trainer
        with self._schedule.borrowed():
            self._schedule.move(trainer.state.global_step)
            self._unwritten.write(of_leader, lambda: self._save(trainer._save_checkpoint, self._model, None))
        self.kept.best.note_step()

    def _start_over(self, step: int) -> None:
        trainer = self._trainer
        self.kept.load(self._initial)
        trainer.state.log_history = list(self._initial_logs)
        self.kept.logs.forget_file()
        if trainer._leads:
            self.kept.best.fetch()
        if self._has_trained:
            trainer.control = TrainerControl()
        self._go_back(step)
        self._evaluate_on_start()

    def _evaluate_on_start(self) -> None:
        """A rollback keeps its result, because `store=` and the rates go back only with the next batch."""
        trainer = self._trainer
        self._ended = trainer.state.global_step
        self._unwritten.begin()
        if trainer.args.eval_on_start and self._has_job_figures and not self._has_first_result:
            with contextlib.nullcontext() if trainer._leads else self._unwritten.recording():
                trainer._evaluate(None, trainer._ignore_keys, skip_scheduler=True)
            self._has_first_result = True
            self._note_initial()
        elif self._has_first_result:
            self._model.eval()  # The evaluation has left it so.

    def _repeat(self, job: JobState, step: int, saved: dict) -> None:
        """`seen` has the events that a process of a job with staleness has had before it took the lead."""
        trainer = self._trainer
        handler = trainer.callback_handler
        seen = self._asked
        obeys = self._has_job_figures
        with self._schedule.borrowed():
            self._schedule.move(step - 1)
            if not seen and trainer.state.global_step != step - 1:
                self._load(job, step, saved)  # After a rollback, the hooks would read the state of a later step.
                trainer._set_step(step - 1)
                with self.keeping_store():
                    self._begin_step()
                trainer.accelerator.sync_gradients = True
            changed = self._load(job, step, saved)
            epoch = self._epoch
            trainer.control = TrainerControl()
            vars(trainer.control).update(dict.fromkeys(saved.get("requests", ()), True))
            self._model.train()
            self._unwritten.begin()
            if not seen and "requests" not in saved:
                trainer._set_step(step - 1)
                with self._guard(AFTER), zero_gradients(trainer):
                    self._event(AFTER)
            self._rate = float(trainer.optimizer.param_groups[0]["lr"])
            self._schedule.move(step)
            for event in self._end_events(step, last=step == trainer._last_step or step == saved["last"]):
                told = changed if event in seen else handler.callbacks
                if event in seen:
                    _add_requests(trainer.control, seen[event])
                with replacing(handler, callbacks=told), replacing(trainer.state, max_steps=saved["last"]):
                    with self._guard(event):
                        self._event(event)
                self._asked[event] = copy.copy(trainer.control)
                if obeys:
                    self._obey_again()
        if "on_epoch_end" in seen:  # The next epoch may have begun already.
            self._epoch = epoch
        if saved["last"] < trainer._last_step:  # More steps continue a job that a callback has ended.
            trainer.control.should_training_stop = False
        self._stop_if_asked()

    def _load(self, job: JobState, step: int, saved: dict) -> list:
        """Goes back to before the end of a step, and returns the callbacks that this has changed."""
        trainer = self._trainer
        changed = self.kept.load(saved)
        if self._has_job_figures:
            self.kept.logs.load(step, saved)
        if trainer._leads:
            self.kept.best.fetch()
        self._read_ranks(job)
        if not self._has_trained:
            trainer._initial_num_input_tokens_seen = trainer.state.num_input_tokens_seen
        return changed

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
        with self._guard("the evaluation and the save"):
            self._obey()

    def _guard(self, what: str) -> ContextManager[None]:
        if self._has_trained:
            return contextlib.nullcontext()
        return before_first_batch(self._trainer.job, f"{what} of step {self._step}", self._trainer._refuse)


def _alone(
    may_stop: bool, on_log: Callable, args: Any, state: Any, control: TrainerControl, *more: Any, **options: Any
) -> Any:
    """Runs `on_log` with the figures of only this process, and drops the callbacks' requests."""
    asked = on_log(args, state, copy.copy(control), *more, **options)
    control.should_log = False
    control.should_training_stop |= may_stop and asked.should_training_stop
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


def _add_requests(control: TrainerControl, asked: TrainerControl) -> None:
    for name, value in vars(asked).items():
        setattr(control, name, getattr(control, name) or value)
