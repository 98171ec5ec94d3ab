"""Keeps the learning-rate schedulers of a training loop at the job's step.

That also holds if the script loads a scheduler from an older or newer checkpoint of its own. A restarted process
repeats its first iteration if the job does not know yet whether a scheduler steps per epoch.
"""

import contextlib
import copy
import gc
import itertools
import math
from typing import Any, Callable, Iterator, NamedTuple, Sequence

from torch.optim import lr_scheduler

from .._base.arguments import plain
from .._base.heap import instances_of
from .._base.inspection import signature_of
from .._base.threads import without_warnings
from .._loop.rates import EpochClock
from .overrides import momentum_key, read, write
from .repeated import RepeatedScheduler


def find(groups: Sequence[dict], metric: bool = False, in_use: Any = None) -> list[Any]:
    """Returns the torch schedulers of some parameter groups, without those inside of others.

    With `metric` it returns those that
    follow a metric instead.

    An optimizer does not know its schedulers, so this searches the objects of the process. If it finds only the
    scheduler `in_use`, it saves a garbage collection, which takes long once a framework is imported.
    """
    if not metric and not any("initial_lr" in g for g in groups):  # every other scheduler adds this key
        return []
    base: Any = lr_scheduler.ReduceLROnPlateau if metric else lr_scheduler.LRScheduler
    ours = {id(g) for g in groups}

    def search() -> list[Any]:
        return [s for s in instances_of(base) if any(id(g) in ours for g in _groups_of(s))]

    found = search()
    if set(map(id, found)) - set(map(id, _parts(in_use))):
        found.clear()
        gc.collect()  # a scheduler that was replaced must not be found
        found = search()
    inner = {id(part) for s in found for part in _parts(s)[1:]}
    return [s for s in found if id(s) not in inner and needs_metric(s) == metric]


def own(scheduler: Any) -> Any:
    """Returns the script's own scheduler for a result of `find`."""
    return scheduler.scheduler if isinstance(scheduler, RepeatedScheduler) else scheduler


def _groups_of(scheduler: Any) -> Sequence[dict]:
    return getattr(getattr(scheduler, "optimizer", None), "param_groups", ())


def needs_metric(scheduler: Any) -> bool:
    """Whether a scheduler follows a metric, as ReduceLROnPlateau does, and not the step."""
    return "metrics" in signature_of(scheduler.step).parameters


def _parts(scheduler: Any) -> list[Any]:
    """Returns a scheduler and, for SequentialLR and ChainedScheduler, all inside of it."""
    return [scheduler, *(part for inner in getattr(scheduler, "_schedulers", ()) for part in _parts(inner))]


def last_rates(schedulers: Sequence[Any]) -> dict[int, list[float]]:
    """Returns the rates that the schedulers have set last, by the id of the group.

    A scheduler that keeps no record is taken to have set the present rates.
    """
    rates: dict[int, list[float]] = {}
    for scheduler in schedulers:
        groups = scheduler.optimizer.param_groups
        for group, lr in zip(groups, getattr(scheduler, "_last_lr", None) or [g["lr"] for g in groups]):
            rates.setdefault(id(group), []).append(float(lr))
    return rates


class _Saved(NamedTuple):
    step: int
    fields: list[dict]
    rates: list
    momenta: Sequence[float]  # of the groups whose momentum a scheduler cycles


class SchedulerReplay:
    """Moves schedulers to any step: forwards by stepping them, and backwards by replaying from a saved state.

    A subclass says in `_pass` which schedulers a step advances.

    Attributes:
        known: The rates that some steps really had. Most schedulers compute a rate from the previous one, so a move
            continues from these.
    """

    def __init__(self, schedulers: Sequence[Any], groups: Callable[[], Sequence[dict]], step: int = 0) -> None:
        """The schedulers' present state is that for the job's `step`. groups() returns their parameter groups."""
        self._schedulers = schedulers
        self._groups = groups
        self._step = step
        self.known: dict[int, list[float]] = {}
        self._parts = [part for s in schedulers for part in _parts(s)]
        self._origin = self._first = self._recent = self._save()

    def move(self, step: int) -> None:
        """Gives the parameter groups the learning rates of a step."""
        if not self._schedulers or step == self._step:
            return
        if step < self._step:
            self._restore(next((saved for saved in (self._recent, self._first) if saved.step <= step), self._origin))
        if step > self._step:
            with without_warnings():  # Schedulers warn that their optimizer has not stepped.
                for passed in range(self._step, step):
                    for group, lr in zip(self._groups(), self.known.get(passed, ())):
                        write(group, "lr", lr)
                    self._pass(passed)
            self._step = step

    @contextlib.contextmanager
    def borrowed(self) -> Iterator[None]:
        """Lets the block `move` schedulers that other code steps, and puts them back afterwards."""
        before = self._save()
        self._restore(self._origin)
        try:
            yield
        finally:
            self._restore(before)

    def _pass(self, step: int) -> None:
        """Steps the schedulers as the loop does after an optimizer step."""
        for scheduler in self._schedulers:
            scheduler.step()

    def _save(self) -> _Saved:
        return _Saved(self._step, self._get_states(), [copy.deepcopy(g["lr"]) for g in self._groups()], self._momenta())

    def _cycled(self) -> list[dict]:
        """Returns the groups whose momentum the schedulers set. The loop may set that of the others by hand."""
        cycling = [part for part in self._parts if getattr(part, "cycle_momentum", False)]
        cycled = {id(g) for part in cycling for g in part.optimizer.param_groups}
        return [g for g in self._groups() if id(g) in cycled]

    def _momenta(self) -> list[float]:
        return [read(g, momentum_key(g)) for g in self._cycled()]

    def _restore(self, saved: _Saved) -> None:
        self._step = saved.step
        self._set_states(saved.fields)
        for g, lr in zip(self._groups(), saved.rates):
            g["lr"] = copy.deepcopy(lr)
        for g, momentum in zip(self._cycled(), saved.momenta):
            write(g, momentum_key(g), momentum)

    def _get_states(self) -> list[dict]:
        return [_copied(vars(part)) for part in self._parts]

    def _set_states(self, states: list[dict]) -> None:
        for part, fields in zip(self._parts, states):
            vars(part).update(_copied(fields))


class Schedulers(SchedulerReplay):
    """Schedulers that the loop steps after every optimizer step.

    The loop's count is not the job's: a process starts in the middle of a job, runs one iteration for each of its
    ranks, or goes back to a checkpoint. So before each update the schedulers are moved to the job's step.
    """

    def __init__(self, schedulers: Sequence[Any], groups: Sequence[dict], step: int = 0) -> None:
        super().__init__(schedulers, lambda: groups, step)
        self._expected: list | None = None  # the counts after the loop's next scheduler.step()
        self._calls = 0
        self._previous: _Saved | None = None  # the state of the step before that of `_recent`
        self._back: list | None = None  # the counts after `step_back`, until `step_forward`

    def describe(self) -> dict:
        """Returns the schedulers' counts and the rates, in a form that can travel in the notes."""
        return {
            "counts": [[_class_name(part), _counters(part)] for part in sorted(self._parts, key=_class_name)],
            "rates": [float(g["lr"]) for g in self._groups()],
            **({"momenta": self._momenta()} if self._cycled() else {}),
        }

    def locate(self, origin: dict, step: int) -> None:
        """Finds the step that the schedulers are at, since the script may have loaded them from its own checkpoint.

        `origin` is what `describe` returned at step 0. Schedulers that fit no step up to `step` go back to there.
        """
        parts = sorted(self._parts, key=_class_name)  # The search finds schedulers in any order.
        if [name for name, _ in origin["counts"]] != list(map(_class_name, parts)):
            return
        noted = {id(part): counters for part, (_, counters) in zip(parts, origin["counts"])}
        loaded = self._save()
        counts = self._counts()
        fields = [{**now, **noted[id(part)]} for part, now in zip(self._parts, loaded.fields)]
        start = _Saved(0, fields, origin["rates"], origin.get("momenta", ()))
        self._restore(start)
        ahead = [now - then for now, then in zip(counts, self._counts())]
        if min(ahead) < 0 or not any(ahead):  # The script has made new schedulers.
            self._restore(loaded)
            return
        fits = next((at for at in range(step + 1) if self._steps_until(at) == ahead), None)
        if fits is not None and loaded.rates != start.rates:  # Otherwise the optimizer may not have been loaded.
            self._restore(loaded._replace(step=fits))
        self._origin = start
        self._first = self._recent = self._save()

    def _steps_until(self, step: int) -> list[int]:
        """Returns how often the loop steps each scheduler before a step of the job."""
        return [step] * len(self._schedulers)

    def remember(self) -> None:
        """Saves the present state as that of the present step."""
        if self._recent.step != self._step:
            self._previous = self._recent
        self._recent = self._save()

    def step_back(self) -> None:
        """Goes back by one step after `follow`, so that the loop's next scheduler.step() leads to the job's step."""
        step = self._step - 1
        if step < self._origin.step:
            return
        if self._previous is not None and self._previous.step == step:
            self._restore(self._previous)
        else:
            self.move(step)
        self._back = self._counts()

    def step_forward(self) -> None:
        """Gives the schedulers the state that they would have if `step_back` had not been called."""
        if self._back is None:
            return
        moved = [now - before for now, before in zip(self._counts(), self._back)]
        self._back = None
        self._restore(self._recent)
        for scheduler, count in zip(self._schedulers, moved):
            advance([scheduler], count)

    def follow(self, step: int, again: bool = True) -> bool:
        """Gives the groups the rates of a step; `again` says that the step may be asked for once more.

        Returns False, and
        must not be called any more, if the loop has not stepped each scheduler once since the last call.
        """
        self._calls += 1
        if self._expected is not None:
            if self._counts() != self._expected:
                if self._calls == 2 and self._step != self._first.step:  # the first call counted epochs as steps
                    self._restore(self._first)
                return False
            self._step += 1
        self.move(step)
        if again:
            self.remember()
        self._expected = [count + 1 for count in self._counts()]
        return True

    def stay(self) -> None:
        """Lets `follow` be called again before the loop has stepped its schedulers."""
        self._expected = None

    def _counts(self) -> list:
        return [next(part.last_epoch for part in _parts(s) if hasattr(part, "last_epoch")) for s in self._schedulers]


def advance(schedulers: Sequence[Any], steps: int) -> None:
    """Steps schedulers without their optimizer."""
    with without_warnings():
        for _ in range(steps):
            for s in schedulers:
                s.step()


def _class_name(scheduler: object) -> str:
    return type(scheduler).__name__


def _counters(scheduler: object) -> dict[str, int]:
    """Returns the whole numbers in a scheduler that are not its settings."""
    settings = set(signature_of(type(scheduler)).parameters) - {"last_epoch"}
    return {name: x for name, x in vars(scheduler).items() if type(x) is int and name not in settings}


def _copied(fields: dict) -> dict:
    return {k: list(v) if isinstance(v, list) else v for k, v in fields.items()}


class EpochSchedulers(Schedulers):
    """Schedulers that a loop over `Optimizer.epochs` steps either after every optimizer step or after every epoch.

    Which of the two it does shows in the loop's first iteration. `per_epoch` has the answer by class name, for other
    processes.
    """

    def __init__(
        self,
        schedulers: Sequence[Any],
        groups: Sequence[dict],
        step: int,
        epochs: EpochClock,
        per_epoch: dict | None,
    ) -> None:
        super().__init__(schedulers, groups, step)
        self._epochs = epochs
        self._ends = epochs.ends
        self._names = [type(s).__name__ for s in schedulers]
        self._kinds = (
            [per_epoch[name] for name in self._names] if per_epoch and set(self._names) <= set(per_epoch) else None
        )

    @property
    def per_epoch(self) -> dict | None:
        """Whether each class of scheduler is stepped per epoch; None if that is unknown or differs within a class."""
        pairs = sorted(set(zip(self._names, self._kinds or ())))
        return dict(pairs) if pairs and len(dict(pairs)) == len(pairs) else None

    def _steps_until(self, step: int) -> list[int]:
        return [self._epochs.epoch_of(step) if per_epoch else step for per_epoch in self._kinds or ()]

    def must_watch(self, step: int) -> bool:
        """Reports whether one iteration has to show how the loop steps its schedulers before they can be moved."""
        return self._kinds is None and self._expected is None and step != self._step

    def follow(self, step: int, again: bool = True) -> bool:
        step = self._step if self.must_watch(step) else step
        epoch_of = self._epochs.epoch_of
        ends = self._epochs.ends - self._ends
        self._ends = self._epochs.ends
        if self._expected is not None:
            moved = [now - before for now, before in zip(self._counts(), self._expected)]
            if self._kinds is None and not ends:
                self._kinds = [count == 0 for count in moved]
            if moved != [ends if per_epoch else 1 for per_epoch in self._kinds or [False] * len(moved)]:
                return False
            if step > self._step and ends == epoch_of(self._step + 1) - epoch_of(self._step):
                self._step += 1
            else:
                self._restore(self._recent)
        self.move(step)
        self._step = step  # A rollback may go back further than the first saved state.
        self.remember()
        self._expected = self._counts()
        return True

    def drop_stalled(self) -> int | None:
        """Lets go of the schedulers that the loop has stepped after each step, and has not since an epoch began.

        Returns the first step of that epoch, or None if there are no such schedulers.
        """
        epoch_of = self._epochs.epoch_of
        if self._expected is None or self._kinds is None or epoch_of(self._step) == epoch_of(self._step - 1):
            return None
        stays = [kind or now != then for kind, now, then in zip(self._kinds, self._counts(), self._expected)]
        if all(stays):
            return None
        of_parts = [stay for scheduler, stay in zip(self._schedulers, stays) for _ in _parts(scheduler)]

        def trimmed(saved: _Saved) -> _Saved:
            return saved._replace(fields=list(itertools.compress(saved.fields, of_parts)))

        self._schedulers = list(itertools.compress(self._schedulers, stays))
        self._parts = list(itertools.compress(self._parts, of_parts))
        self._names = list(itertools.compress(self._names, stays))
        self._kinds = list(itertools.compress(self._kinds, stays))
        self._expected = list(itertools.compress(self._expected, stays))
        self._origin = self._first = trimmed(self._origin)
        self._recent = trimmed(self._recent)
        self._previous = self._previous and trimmed(self._previous)
        return self._step

    def start_with(self, found: Sequence[Any]) -> bool:
        """Reports whether `found` are the remaining schedulers, and give the last step's rates by themselves.

        That is what a restarted process does. Later moves then begin with the same rates as there.
        """
        if set(map(id, found)) != set(map(id, self._schedulers)) or len(self._origin.momenta) != len(self._cycled()):
            return False
        now = self._save()
        self._restore(self._origin)
        own = last_rates(found)
        for group in self._groups():
            write(group, "lr", own.get(id(group), [float(group.get("initial_lr", group["lr"]))])[-1])
        self._origin = self._first = self._save()
        self.move(self._recent.step)
        same = all(math.isclose(g["lr"], lr, rel_tol=1e-9) for g, lr in zip(self._groups(), self._recent.rates))
        self._restore(now)
        return same

    def _pass(self, step: int) -> None:
        by_epoch = [s for s, per_epoch in zip(self._schedulers, self._kinds or ()) if per_epoch]
        by_step = [s for s in self._schedulers if s not in by_epoch]
        ends = self._epochs.epoch_of(step + 1) - self._epochs.epoch_of(step)
        for scheduler in by_step + by_epoch * ends:
            scheduler.step()


class Plateaus:
    """Schedulers that follow a metric. Their state cannot be computed again, so it travels with the ranks."""

    def __init__(self, schedulers: Sequence[Any], groups: Sequence[dict]) -> None:
        self._schedulers = schedulers
        self._groups = groups

    def save(self) -> dict:
        """Returns the schedulers' numbers and the learning rates."""
        fields = [
            {
                k: plain(v)
                for k, v in vars(s).items()
                if k in ("best", "num_bad_epochs", "cooldown_counter", "last_epoch")
            }
            for s in self._schedulers
        ]
        return {"fields": fields, "rates": [float(g["lr"]) for g in self._groups]}

    def catch_up(self, saved: dict | None, always: bool = False) -> None:
        """Continues from what `save` returned in another process, if that had seen more metrics or `always`."""
        if saved is None:
            return
        if not always and all(
            fields["last_epoch"] <= s.last_epoch for s, fields in zip(self._schedulers, saved["fields"])
        ):
            return
        for s, fields in zip(self._schedulers, saved["fields"]):
            vars(s).update(fields)
        for g, lr in zip(self._groups, saved["rates"]):
            g["lr"] = lr
