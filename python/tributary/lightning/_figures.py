"""Lets `sync_dist=True` and torchmetrics cover the training batches of all ranks, without a collective.

A process with two ranks would wait for itself in a collective. So each push carries what its rank has summed up, which
then follows the rank and goes back with the job. A process reads the notes of the other ranks only when a figure is
needed: for a logger, for a hook that asks, and before a validation or the end of an epoch.

A rank's notes precede the end of their step, in which hooks may reset a metric. Every process runs or repeats those
hooks before it computes the next step, and so knows which states no longer count.
"""

import contextlib
import functools
import sys
from typing import Any, Callable, Iterator, NoReturn

from .._base.attributes import replacing
from .._frameworks.job_state import JobState
from ..errors import Refused
from .._optimizers.optimizer import Optimizer
from ._collected import Collected
from ._rank_metrics import MOST_BYTES, RankMetrics
from ._sums import LoggedSums, is_synced

KEY = "figures"  # in the notes of each rank
OWN_RANK = "or give it sync_on_compute=False, so that it covers one rank"


def _too_large(name: str) -> str:
    return (
        f"the states of {name} exceed the {MOST_BYTES >> 10} KiB that a rank's metrics may have in an epoch: "
        "let it keep counts, as thresholds=200 does for AUROC"
    )


def _names_of(result: Any) -> tuple[str, str, str]:
    """Returns the name of a logged number, and those of its value for a batch and for an epoch."""
    return result.meta.name, result.meta.forked_name(True), result.meta.forked_name(False)


class Figures:
    """Shows the figures of one rank at a time in the trainer and its metrics. All steps are those of the job.

    Attributes:
        is_partial: Whether the job has gone back, and so lacked the notes for the figures of this step.
        logs: The number of values that training batches have logged.
        shown: Turns `callback_metrics` into what a hook gets.
    """

    def __init__(self, trainer: Any, opt: Optimizer, job: JobState, epoch_steps: int) -> None:
        self._trainer = trainer
        self._opt = opt
        self._due = opt._due
        self._job = job
        self._epoch_steps = epoch_steps
        self._sums = LoggedSums(trainer)
        self._metrics: RankMetrics | None = None
        self._collected: Collected | None = None
        self._rank = 0  # whose figures are shown
        self._shown_at = -1  # the step before which they are that rank's
        self._in_batch = False  # whether they may have updates that the job lacks
        self._logged: set[str] = set()  # the keys of such updates
        self._is_complete = True
        self._repeats = False  # whether the hooks precede the push of a repeated step
        self._pushed: dict[int, dict] = {}  # by rank, in this process's last step
        self._fetched: tuple[int, list[dict]] = -1, []
        self._resets: dict[str, int] = {}  # by metric, the step before which a hook has reset it
        self._earlier_resets: dict[str, int] = {}  # those before a repetition, which skips the hooks that have run
        self._in_forward = False
        self._has_all_batches = False  # whether this process has computed the other ranks' batches of its step
        self.is_partial = False
        self.logs = 0
        self.shown: Callable[[dict], dict] = lambda metrics: metrics

    @property
    def is_in_batch(self) -> bool:
        """Whether the hooks precede the update of a step, or its repetition."""
        return self._in_batch or self._repeats

    @property
    def metrics(self) -> RankMetrics:
        """Finds the metrics at their first use, since hooks may make them before the training."""
        self._metrics = self._metrics or RankMetrics(self._trainer)
        return self._metrics

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Surrounds the training. The script may copy its metrics, so their class gets the other methods."""
        connector = self._trainer._logger_connector
        results = self._trainer.fit_loop.epoch_loop._results
        kind = type(connector)
        metric = sys.modules["torchmetrics"].Metric

        def completing(name: str) -> property:
            def get(connector: Any) -> Any:
                self.complete()
                metrics = getattr(kind, name).__get__(connector)
                return self.shown(metrics) if name == "callback_metrics" else metrics

            return property(get)

        def around(own: Callable, method: Callable) -> Callable:
            return functools.wraps(own)(lambda *args, **options: method(own, *args, **options))

        with contextlib.ExitStack() as stack:
            for name, method in {"sync": self._combine_states, "reset": self._reset, "forward": self._forward}.items():
                stack.callback(setattr, metric, name, getattr(metric, name))
                setattr(metric, name, around(getattr(metric, name), method))
            stack.enter_context(replacing(results, update_metrics=functools.partial(self._log, results.update_metrics)))
            write_row = functools.partial(self._write_row, connector.update_train_step_metrics)
            stack.enter_context(replacing(connector, update_train_step_metrics=write_row))
            stack.callback(setattr, connector, "__class__", kind)
            readers = {name: completing(name) for name in ("callback_metrics", "logged_metrics")}
            connector.__class__ = type(kind.__name__, (kind,), readers)
            yield
            self._leave_totals()

    # The turns of the ranks.

    def begin(self) -> None:
        """Is called before the batches of the rank that is due."""
        rank, step = self._due.rank, self._due.step
        notes = self._opt._loop.notes
        saved = notes.of_rank().get(KEY, {})
        self._resets.update((name, at) for name, at in self._earlier_resets.items() if at == step)
        # Every process runs all of a validation, so only rank 0 keeps what that has added to a metric.
        is_changed = bool(rank and self.metrics.trained.intersection(self.metrics.updated()))
        if notes.extended_at(step):
            self._show(rank, {})
        elif (rank, step) != (self._rank, self._shown_at) or is_changed or self._earlier_resets:
            self._show(rank, self._continued(saved))
        self._earlier_resets = {}
        self.begin_batches()

    def begin_batches(self) -> None:
        """Lets the rank that is shown go on. The batches need not belong to a step of the job."""
        if not self._trainer.fit_loop.epoch_loop.batch_progress.current.ready:
            self._sums.load({})
        self._shown_at = -1
        self._in_batch = True
        self._repeats = self.is_partial = self._has_all_batches = False
        self.metrics.mark()
        if self._collected is None:
            self._collected = Collected(self._trainer if self._opt.ranks > 1 else None)

    def before_push(self) -> None:
        """Puts the figures into the notes of the rank that is due."""
        known = len(self.metrics.trained)
        metrics = self.metrics.save()
        if len(metrics) > known and self._opt.ranks > 1:
            if name := self.metrics.too_large(metrics, self._epoch_steps):
                self._refuse(f"{_too_large(name)}, or give it sync_on_compute=False if each batch's value is enough")
        self._check_collected()
        saved = {"step": self._due.step + 1, "epoch": self._trainer.current_epoch, "sums": self._sums.save()}
        self._pushed[self._rank] = self._opt._loop.notes.of_rank()[KEY] = {**saved, "metrics": metrics}

    @contextlib.contextmanager
    def turn_of(self, rank: int) -> Iterator[None]:
        """Surrounds batches of another rank that the job will never get, because the training stops within the step."""
        own_rank, own = self._rank, {"sums": self._sums.save(), "metrics": self.metrics.save()}
        notes = list(self._of_ranks())
        self._show(rank, self._continued(notes[rank]))
        self.begin_batches()
        yield
        place = {"step": self._due.steps_done + 1, "epoch": self._trainer.current_epoch}
        notes[rank] = {**place, "sums": self._sums.save(), "metrics": self.metrics.save()}
        self._fetched = self._due.steps_done, notes
        self._show(own_rank, own)
        self.metrics.mark()
        self._has_all_batches = True

    def after_step(self, rank: int) -> None:
        """Shows the figures of a rank that this process has pushed, when the job has made that step."""
        if rank != self._rank:
            self._show(rank, self._pushed[rank])
        self._step_has_ended()

    def after_batch_end(self) -> None:
        """Is called after the hooks that end a step's last batch."""
        for name in self.metrics.updated() if self._opt.ranks > 1 else ():
            if self.metrics.by_name[name].sync_on_compute:
                self._refuse(
                    f"{name} is updated after the optimizer's step, when the ranks have exchanged their figures: "
                    f"update it in training_step, {OWN_RANK}"
                )
        self._check_collected()
        if self._collected:
            self._collected.end()

    def drop_batches(self) -> None:
        """Goes back to the last step of a job that has ended without the batches of this process."""
        if self._in_batch:
            self._show(self._rank, self._continued(self._of_ranks()[self._rank]))
            self._step_has_ended()

    def forget(self, went_back: bool, repeats: bool) -> None:
        """Is called when this process has to load the job's state."""
        self._earlier_resets = {} if went_back else {**self._earlier_resets, **self._resets}
        self._resets = {}
        self._shown_at = -1
        self._fetched = -1, []
        self._pushed.clear()
        self._in_batch = self.is_partial = False
        self._repeats = repeats
        self._is_complete = True

    def in_place_of_push(self, of_earlier_release: dict) -> None:
        """Shows the figures of rank 0 in the job's last step. Until 0.10.0, the trainer's state had its sums."""
        self._repeats = False
        self._show(0, self._of_ranks()[0] or {"sums": of_earlier_release})
        self._step_has_ended()

    def _step_has_ended(self) -> None:
        self._shown_at = self._due.steps_done
        self._in_batch = self._is_complete = False
        self._logged.clear()
        self.metrics.mark()

    def _show(self, rank: int, saved: dict) -> None:
        self._rank = rank
        self._logged.clear()
        self._is_complete = False
        self._sums.load(saved.get("sums", {}))
        self.metrics.load(saved.get("metrics", {}))

    def _continued(self, saved: dict) -> dict:
        """Returns a rank's notes without what has been reset since."""
        sums = saved["sums"] if saved.get("epoch") == self._trainer.current_epoch else {}
        metrics = saved.get("metrics", {})
        return {"sums": sums, "metrics": {k: x for k, x in metrics.items() if self._resets.get(k, -1) < saved["step"]}}

    # The figures of all ranks.

    def _of_ranks(self) -> list[dict]:
        step = self._due.steps_done
        if self._fetched[0] != step:
            notes = [x.get(KEY, {}) for x in self._job.read_all().notes] if step else []
            self._fetched = step, notes or [{}] * self._opt.ranks
            has_pushed = self._pushed.get(self._rank, {}).get("step") == step
            self.is_partial = has_pushed and not self._fetched[1][self._rank] and not self._due.ended
        return self._fetched[1]

    def complete(self) -> None:
        """Lets the logged numbers cover all ranks, as far as they have pushed them."""
        if self._is_complete or self._repeats or self._opt.ranks == 1:
            return
        self._is_complete = True
        keys = self._sums.synced()
        if not keys:
            return
        ranks = [self._continued(saved)["sums"] for saved in self._of_ranks()]
        ranks[self._rank] = self._sums.save()
        for key in keys:
            self._sums.combine(key, ranks, with_step=key not in self._logged)
        connector = self._trainer._logger_connector
        figures = self._trainer.fit_loop.epoch_loop._results.metrics(True)
        connector._callback_metrics.update(figures["callback"])
        connector._logged_metrics.update(figures["log"])
        connector._progress_bar_metrics.update(figures["pbar"])

    def _named(self, name: str) -> Iterator[tuple[str, Any]]:
        """Yields the key and the result of the numbers that training batches have logged under a name."""
        for key in self._sums.save():
            result = self._trainer.fit_loop.epoch_loop._results.get(key)
            if result is not None and result.is_tensor and name in _names_of(result):
                yield key, result

    def epoch_names(self) -> list[str]:
        """Returns the names of the epoch's figures that training batches have logged."""
        results = map(self._trainer.fit_loop.epoch_loop._results.get, self._sums.save())
        return [x.meta.forked_name(False) for x in results if x is not None and x.meta.on_epoch]

    def incomplete(self) -> set[str]:
        """Returns the names of the numbers with `sync_dist` whose last batch the other ranks have yet to push."""
        results = self._trainer.fit_loop.epoch_loop._results
        logged = (results[key] for key in self._logged if self._in_batch and not self._has_all_batches)
        return {name for x in logged if is_synced(x) and x.meta.on_step for name in _names_of(x)[:2]}

    def of_each_rank(self, name: str, ends_epoch: bool) -> list[float]:
        """Returns the present value of a training's number without `sync_dist` in each rank, or else []."""
        for key, result in self._named(name) if self._opt.ranks > 1 and not self._repeats else ():
            meta = result.meta
            of_epoch = meta.on_epoch and ends_epoch and name != f"{meta.name}_step"
            if meta.sync.should or meta.fx == "on_train_batch_end":
                continue
            if of_epoch or meta.on_step and name != f"{meta.name}_epoch":
                own = self._sums.save()[key]
                ranks = [self._continued(saved)["sums"].get(key, own) for saved in self._of_ranks()]
                ranks[self._rank] = own
                if not of_epoch:
                    return [float(x["_forward_cache"]) for x in ranks]
                return [float(x["value"] / x.get("cumulated_batch_size", 1)) for x in ranks]
        return []

    def refuse_monitor(self, name: str) -> None:
        """Is called for a figure that a ModelCheckpoint also checks between accumulated batches."""
        if self._opt.ranks > 1 and any(x.meta.on_step and name in _names_of(x)[:2] for _, x in self._named(name)):
            self._refuse(
                f"a ModelCheckpoint would compare {name!r} between accumulated batches, where it lacks the other "
                "ranks: leave out its monitor or its every_n_train_steps"
            )

    def _log(self, own: Callable, key: str, *args: Any) -> None:
        if self._trainer._logger_connector._first_loop_iter is None:  # outside of the epoch's batches
            return own(key, *args)
        result = self._trainer.fit_loop.epoch_loop._results[key]
        if is_synced(result) and not (self._in_batch or self._repeats) and self._opt.ranks > 1:
            self._refuse(
                f"{result.meta.fx} logs {result.meta.name!r} with sync_dist=True after the optimizer's step, when the "
                "ranks have exchanged their figures: log it in training_step, or leave out sync_dist"
            )
        self._logged.add(key)
        self.logs += 1
        self._is_complete &= not is_synced(result)
        self._sums.update(own, key, *args)

    def _write_row(self, own: Callable) -> None:
        trainer = self._trainer
        if trainer.loggers and trainer.is_global_zero and not self._in_batch:
            if trainer._logger_connector.should_update_logs:
                self.complete()
        own()

    def _states_of_all(self, name: str) -> dict | None:
        """Returns the combined states of a metric, or None if some could not travel."""
        metric = self.metrics.by_name[name]
        others = (self._continued(saved)["metrics"].get(name, (0, metric._defaults)) for saved in self._of_ranks())
        ranks: list = [states for _, states in others]
        ranks[self._rank] = None if name in self.metrics.lost else metric.metric_state
        return None if None in ranks else self.metrics.combined(name, ranks)

    def _combine_states(self, own: Callable, metric: Any, *args: Any, should_sync: bool = True, **options: Any) -> None:
        name = self._metrics.name_of(metric) if self._metrics and not self._repeats else ""
        combines = should_sync and self._opt.ranks > 1
        in_hook_of_batch = self._trainer.training and self._trainer._logger_connector._first_loop_iter is not None
        if name and combines and self._in_batch and in_hook_of_batch and name in self.metrics.updated():
            self._refuse(
                f"{name} is computed within a training step, which the other ranks have not reported yet: "
                f"pass the metric to self.log, or compute it in on_train_batch_end, {OWN_RANK}"
            )
        states = None
        if name and not self._in_forward and not metric._is_synced and name in self.metrics.trained:
            states = self._states_of_all(name) if combines else None
            if name in self.metrics.lost or combines and states is None:
                self._opt._refuse("unstored-value", f"job {self._opt.job!r}: {_too_large(name)}")
        if states is None:
            return own(metric, *args, should_sync=should_sync, **options)
        vars(metric).update(states, _cache=metric.metric_state, _is_synced=True)

    def _forward(self, own: Callable, /, *args: Any, **kwargs: Any) -> Any:
        with replacing(self, _in_forward=True):  # It resets the metric, and then puts the states back.
            return own(*args, **kwargs)

    def _reset(self, own: Callable, metric: Any) -> None:
        own(metric)
        name = self._metrics.name_of(metric) if self._metrics else ""
        if name and not self._in_forward:
            self.metrics.lost.discard(name)
            if not self._in_batch and not self._repeats:
                self._resets[name] = self._due.steps_done

    def _leave_totals(self) -> None:
        """Gives the metrics the states of all ranks, for a script that computes them after `fit`."""
        for name in self._metrics.trained if self._metrics and self._opt.ranks > 1 else ():
            metric = self.metrics.by_name[name]
            if metric.sync_on_compute and metric._update_count and (states := self._states_of_all(name)):
                for state, x in states.items():
                    is_joined = isinstance(metric._defaults[state], list) and not isinstance(x, list)
                    vars(metric)[state] = [x] if is_joined else x

    # Refusals.

    def _check_collected(self) -> None:
        if self._collected and (text := self._collected.finding()):
            self._refuse(text)

    def _refuse(self, text: str) -> NoReturn:
        self._opt._refuse.stop()
        raise Refused(f"job {self._opt.job!r}: {text}")
