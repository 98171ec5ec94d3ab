"""Keeps a process that takes the lead from running the script's hooks of a validation or an epoch a second time.

That process has run them already. It repeats the end of the step only for Lightning's own callbacks and loggers, which
write in the leader alone. In place of each hook of the script, it repeats what that hook did to the trainer.

All hooks run again after a rollback. Otherwise a hook runs again in two cases. That of a subclass of ModelCheckpoint is
the save which the last leader may not have made. And a callback whose state is large, or whose state or monitored
figure differs from the leader's, has gone back to a state that has yet to see the hook. What the second call does to
the module and to variables is undone.
"""

import contextlib
import dataclasses
import functools
import sys
from typing import Any, Callable, Iterator

import torch

from .._base.attributes import replacing
from .._base.script_files import is_library
from .._evaluation.effects import Snapshot
from .._frameworks.job_state import SmallStates
from .._loop.objects import from_text
from ._attributes import Attributes, changes
from ._contract import package_of

EPOCH_START = ("on_train_epoch_start",)
EPOCH_END = ("on_train_epoch_end",)
VALIDATION = ("on_validation_start", "on_validation_epoch_start", "on_validation_epoch_end", "on_validation_end")

Calls = list[tuple[tuple, dict]]


@dataclasses.dataclass
class _Effects:
    """What one call of a hook has done."""

    before: str | None  # the state of its callback, or None if that is large or no plain data
    score: float | None  # that an EarlyStopping has monitored
    after: str | None = None
    stops: bool = False
    logs: Calls = dataclasses.field(default_factory=list)
    saves: Calls = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class _Moment:
    """A validation, or the start or the end of an epoch."""

    hooks: tuple[str, ...]
    epoch: int
    step: int
    effects: dict[str, list[_Effects]] = dataclasses.field(default_factory=dict)  # by the profiler's name of a hook
    rows: Calls = dataclasses.field(default_factory=list)  # that a validation has given to the loggers
    metrics: dict = dataclasses.field(default_factory=dict)  # that it has changed
    others: dict = dataclasses.field(default_factory=dict)  # the same, for the other ranks
    values: dict = dataclasses.field(default_factory=dict)  # of the script's attributes, that it has changed


class SeenHooks:
    """Records the latest moments while this process does not lead, and replays those that come again."""

    def __init__(self, trainer: Any, attributes: Attributes, others: dict) -> None:
        """`others` has the figures of the ranks from 1 on."""
        self._trainer = trainer
        self._attributes = attributes
        self._others = others
        self._kinds = sys.modules[package_of(trainer)].callbacks
        self._moments: dict[tuple, _Moment] = {}
        self._states = SmallStates()
        self._step = 0

    def move(self, step: int) -> None:
        """Takes the job's step. After a rollback, all hooks run again."""
        if step < self._step:
            self._moments.clear()
        self._step = step

    def run(self, hooks: tuple[str, ...], own: Callable[[], Any], has_effects: bool = True) -> None:
        """Runs or replays the part of Lightning's loop that calls some hooks."""
        trainer = self._trainer
        key = hooks, trainer.current_epoch, trainer.fit_loop.epoch_loop.batch_idx if hooks is VALIDATION else None
        if key in self._moments:
            self._replay(self._moments[key], own, has_effects)
        elif trainer.is_global_zero:
            own()
        else:
            self._moments = {k: m for k, m in self._moments.items() if self._may_recur(m)}
            moment = _Moment(hooks, trainer.current_epoch, self._step)
            self._record(moment, own)
            self._moments[key] = moment

    def _may_recur(self, moment: _Moment) -> bool:
        is_recent = moment.hooks is not VALIDATION or moment.step >= self._step - 1
        return is_recent and moment.epoch >= self._trainer.current_epoch - 1

    def _of_script(self, hooks: tuple[str, ...]) -> Iterator[tuple[str, Any, str]]:
        """Yields the profiler's name, the owner and the name of each hook that the script has written."""
        trainer = self._trainer
        owners = [(f"[Callback]{c.state_key}", c) for c in trainer.callbacks]
        owners.append((f"[LightningModule]{type(trainer.lightning_module).__name__}", trainer.lightning_module))
        for label, owner in owners:
            for hook in hooks:
                method = getattr(owner, hook)
                if callable(method) and not is_library(getattr(method, "__module__", None) or ""):
                    yield f"{label}.{hook}", owner, hook

    def _state_of(self, owner: Any) -> str | None:
        if owner is self._trainer.lightning_module:  # A takeover leaves the module as it is.
            return ""
        return self._states.texts({owner.state_key: owner.state_dict}).get(owner.state_key)

    def _score_of(self, owner: Any) -> float | None:
        if not isinstance(owner, self._kinds.EarlyStopping):
            return None
        score = self._trainer.callback_metrics.get(owner.monitor)
        return None if score is None else float(torch.as_tensor(score).sum().nan_to_num())

    def _record(self, moment: _Moment, own: Callable[[], Any]) -> None:
        """Observes the hooks through the profiler, because the script may copy or pickle its objects in them."""
        trainer = self._trainer
        connector = trainer._logger_connector
        owners = {name: owner for name, owner, _ in self._of_script(moment.hooks)}
        own_profile = trainer.profiler.profile
        results = trainer.fit_loop.epoch_loop.val_loop._results

        @contextlib.contextmanager
        def profile(name: str) -> Iterator[Any]:
            with own_profile(name) as action, contextlib.ExitStack() as stack:
                if name in owners and trainer.fit_loop.epoch_loop.val_loop._results is results:  # not another rank's
                    moment.effects.setdefault(name, []).append(stack.enter_context(self._observing(owners[name])))
                yield action

        before = dict(connector._callback_metrics)
        values, others = self._attributes.values(), dict(self._others)
        with replacing(trainer.profiler, profile=profile), _noting(connector, "log_metrics", moment.rows):
            own()
        moment.values = changes(values, self._attributes.values())
        moment.others = changes(others, self._others)
        moment.metrics = {name: x for name, x in connector._callback_metrics.items() if x is not before.get(name)}

    @contextlib.contextmanager
    def _observing(self, owner: Any) -> Iterator[_Effects]:
        trainer = self._trainer
        effects = _Effects(self._state_of(owner), self._score_of(owner))
        stopped = trainer.should_stop
        with _noting(trainer, "save_checkpoint", effects.saves):
            with _noting(trainer.fit_loop.epoch_loop._results, "log", effects.logs):
                yield effects
        effects.after = self._state_of(owner)
        effects.stops = trainer.should_stop and not stopped

    def _replay(self, moment: _Moment, own: Callable[[], Any], has_effects: bool) -> None:
        self._others.update(moment.others)
        self._attributes.assign(moment.values if has_effects else {})
        recorded = {name: iter(effects) for name, effects in moment.effects.items()}
        with contextlib.ExitStack() as stack:
            for name, owner, hook in self._of_script(moment.hooks):
                if effects := next(recorded.get(name, iter(())), None):
                    stand_in = functools.partial(self._repeat, effects, owner, getattr(owner, hook))
                    stack.enter_context(replacing(owner, **{hook: stand_in if has_effects else lambda *_: None}))
            if moment.hooks is VALIDATION:
                self._replay_validation(moment)
            else:
                own()

    def _replay_validation(self, moment: _Moment) -> None:
        loop = self._trainer.fit_loop.epoch_loop.val_loop
        connector = self._trainer._logger_connector
        with torch.no_grad():
            loop.on_run_start()
            connector._callback_metrics.update(moment.metrics)
            for args, options in moment.rows:
                connector.log_metrics(*args, **options)
            loop.on_run_end()

    def _must_run(self, effects: _Effects, owner: Any) -> bool:
        """Reports whether the recorded effects of a hook are not enough."""
        if isinstance(owner, self._kinds.Checkpoint) or effects.before is None or effects.after is None:
            return True
        return self._state_of(owner) not in (effects.before, effects.after) or self._score_of(owner) != effects.score

    def _repeat(self, effects: _Effects, owner: Any, hook: Callable, *args: Any) -> None:
        trainer = self._trainer
        if self._must_run(effects, owner):
            reached = {"module": trainer.lightning_module, "hook": getattr(hook, "__func__", hook)}
            before = Snapshot(reached, ignored=[trainer, *trainer.callbacks])
            hook(*args)
            before.restore()
            return
        if effects.after is not None and self._state_of(owner) != effects.after:
            owner.load_state_dict(from_text(effects.after, trainer.strategy.root_device))
        trainer.should_stop |= effects.stops
        for log_args, options in effects.logs:
            if all(getattr(x, "update_called", True) for x in log_args):  # A torchmetric may have been reset since.
                trainer.fit_loop.epoch_loop._results.log(*log_args, **options)
        for save_args, options in effects.saves:
            trainer.save_checkpoint(*save_args, **options)


def _noting(target: Any, name: str, calls: Calls) -> contextlib.AbstractContextManager:
    own = getattr(target, name)

    def call(*args: Any, **options: Any) -> Any:
        calls.append((args, options))
        return own(*args, **options)

    return replacing(target, **{name: call})
