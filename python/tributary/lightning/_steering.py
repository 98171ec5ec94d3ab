"""Refuses a hook that steers the training by a figure which it would not get under DDP.

Before a step's update, a number with `sync_dist` lacks the other ranks. And the hooks that end a step, a validation or
an epoch run once in a process, so they cannot steer each rank by its own figure. A hook may still look at such figures.
"""

import contextlib
import dis
import functools
from typing import Any, Callable, Iterator

from .._base.attributes import replacing
from .._base.inspection import attributes_of
from .._frameworks.gradient_use import GradientUse
from ._attributes import CONTAINERS, Attributes, changes
from ._code import function_in, members_of, reached
from ._figures import Figures
from ._monitors import Monitors

GRADIENT_HOOKS = (".on_after_backward", ".on_before_optimizer_step")  # Under DDP, they see the mean gradient.


class _Watched(dict):
    """A copy of `callback_metrics` that reports the names of the values which are read. Writes reach the original."""

    def __init__(self, metrics: dict, read: Callable) -> None:
        super().__init__(metrics)
        self._metrics = metrics
        self._read = read

    def __getitem__(self, name: str) -> Any:
        self._read([name])
        return super().__getitem__(name)

    def get(self, name: str, default: Any = None) -> Any:
        return self[name] if name in self else default

    def __iter__(self) -> Iterator:  # With this override, dict() takes each value through __getitem__.
        return super().__iter__()

    def items(self) -> Any:
        self._read(self.keys())
        return super().items()

    def values(self) -> Any:
        self._read(self.keys())
        return super().values()

    def __setitem__(self, name: str, value: Any) -> None:
        self.update({name: value})

    def update(self, *args: Any, **values: Any) -> None:
        values = dict(*args, **values)
        self._metrics.update(values)
        super().update(values)

    def __delitem__(self, name: str) -> None:
        self.pop(name)

    def pop(self, name: str, *default: Any) -> Any:
        self._metrics.pop(name, None)
        return super().pop(name, *default)

    def __reduce__(self) -> tuple:
        return dict, (dict(self),)


class _Call:
    """What one call of a script's hook has read."""

    def __init__(self, hook: str) -> None:
        self.hook = hook
        self.names: set[str] = set()
        self.steering: dict | None = None  # at the first read
        self.early: tuple[str, object] | None = None  # the first incomplete figure, and the trainer's state then


class Steering:
    """Watches the hooks of a job with several ranks, through the profiler."""

    def __init__(
        self,
        trainer: Any,
        figures: Figures,
        monitors: Monitors,
        attributes: Attributes,
        states: Callable[[], object],
        refuse: Callable[[str, str], None],
    ) -> None:
        """`states` returns those of the script's callbacks, which a checkpoint saves. `refuse` takes a finding."""
        self._trainer = trainer
        self._figures = figures
        self._monitors = monitors
        self._attributes = attributes
        self._states = states
        self._refuse = functools.partial(refuse, "one-process")
        self._refuse_gradient = functools.partial(refuse, "gradient-edit")
        self._calls: list[_Call | None] = [None]
        module = trainer.lightning_module
        code = reached([module, *module.modules()], ("training_step", "forward"))
        names = code.operands("LOAD_ATTR") - code.operands("STORE_ATTR")
        self._keys = [  # of the values that other hooks set, and that the loss may depend on
            key
            for key, (owner, name) in attributes.places.items()
            if name in names and (id(owner) in code.owners or "callbacks" in code.words)
            if type(attributes_of(owner).get(name)) not in CONTAINERS
        ]
        self._hooks = {f"[Strategy]{type(trainer.strategy).__name__}.training_step": ("training_step", False)}
        owners = [(f"[Callback]{c.state_key}", c, 3) for c in trainer.callbacks]
        for label, owner, place in (*owners, (f"[LightningModule]{type(module).__name__}", module, 1)):
            for name, member in reversed(list(members_of(owner))):
                if name.startswith("on_") and (f := function_in(member)):
                    uses_batch = name == "on_train_batch_end" and _uses_arguments(f, place)
                    self._hooks[f"{label}.{name}"] = f"{type(owner).__name__}.{name}", uses_batch

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Surrounds the training."""
        profiler = self._trainer.profiler
        with replacing(profiler, profile=functools.partial(self._profile, profiler.profile)):
            with replacing(self._figures, shown=self._shown):
                yield

    def _profile(self, own: Callable, name: str) -> Any:
        return self._watch(own(name), *self._hooks[name]) if name in self._hooks else own(name)

    @contextlib.contextmanager
    def _watch(self, profile: Any, hook: str, uses_batch: bool) -> Iterator[Any]:
        call = _Call(hook)
        uses_batch &= not self._figures.is_in_batch
        if uses_batch:
            call.steering = self._attributes.values(self._keys)
        self._calls.append(call)
        try:
            with profile as action, self._refusing_logged_gradients(hook):
                yield action
        finally:
            self._calls.pop()
        if call.early and call.early[1] != self._state():
            self._refuse_early(call)
        if call.steering is not None and (changed := changes(call.steering, self._attributes.values(self._keys))):
            if call.early:
                self._refuse_early(call)
            elif uses_batch:
                self._refuse(
                    f"{hook} sets {min(changed)}, which training_step reads, from one rank's batch, and a process may "
                    "compute several ranks: set it in training_step"
                )
            else:
                self._refuse_own_figures(call, f"sets {min(changed)}, which training_step reads,")

    @contextlib.contextmanager
    def _refusing_logged_gradients(self, hook: str) -> Iterator[None]:
        logs = self._figures.logs
        uses: list[None] = []
        with contextlib.ExitStack() as stack:
            if hook.endswith(GRADIENT_HOOKS):
                stack.enter_context(GradientUse(self._trainer.lightning_module.parameters(), lambda: uses.append(None)))
            yield
        if uses and self._figures.logs != logs:
            self._refuse_gradient(
                f"{hook} logs a figure of one rank's gradient, where DDP has the mean: compute it in a hook from "
                "optimizer.register_step_pre_hook, and log it in on_train_batch_end"
            )

    def _shown(self, metrics: dict) -> dict:
        call = self._calls[-1]
        return metrics if call is None else _Watched(metrics, functools.partial(self._read, call))

    def _read(self, call: _Call, names: Any) -> None:
        call.names.update(names)
        if call.steering is None:
            call.steering = self._attributes.values(self._keys)
        if call.early is None and (early := self._figures.incomplete().intersection(names)):
            call.early = min(early), self._state()
        if call.hook == "training_step" and call.early:
            self._refuse_early(call)
        elif call.hook == "training_step":
            self._refuse_own_figures(call, "may compute the loss")

    def decides(self) -> None:
        """Is called when the script combines a decision over the processes."""
        if call := self._calls[-1]:
            self._refuse_own_figures(call, "decides for all processes")

    def _state(self) -> object:
        trainer = self._trainer
        rates = [float(group["lr"]) for group in trainer.optimizers[0].param_groups]
        return bool(trainer.should_stop), rates, self._states(), self._figures.logs

    def _refuse_early(self, call: _Call) -> None:
        assert call.early is not None
        self._refuse(
            f"{call.hook} acts on {call.early[0]!r} before the step's update, when it still lacks the other ranks: "
            "act in on_train_batch_end, and only if trainer.global_step has changed"
        )

    def _refuse_own_figures(self, call: _Call, action: str) -> None:
        metrics = self._trainer._logger_connector._callback_metrics
        for name in sorted(call.names & metrics.keys()):
            if self._monitors.of_each_rank(name, metrics[name]):
                self._refuse(f"{call.hook} {action} by {name!r}, which differs by rank: log it with sync_dist=True")


def _uses_arguments(f: Any, place: int) -> bool:
    """Reports whether `on_train_batch_end` uses its outputs or its batch, which are its arguments from `place` on."""
    names = f.__code__.co_varnames[: f.__code__.co_argcount][place : place + 2]
    loads = (x.argval for x in dis.get_instructions(f) if "LOAD_FAST" in x.opname or x.opname == "LOAD_DEREF")
    is_passed_on = "super" in f.__code__.co_names
    return not is_passed_on and any(name in (x if type(x) is tuple else (x,)) for x in loads for name in names)
