"""Notices when Accelerate or Fabric prepares a job's optimizer or a scheduler, without importing them or torch."""

import copy
import functools
import sys
import types
import weakref
from typing import Any, Callable

from .._base.imports import after_import
from .._checks.world import counts
from .contract import warn_of_missing

# For each module: its class, and the methods that prepare optimizers.
_PREPARERS = {
    "accelerate.accelerator": ("Accelerator", "prepare_optimizer"),
    "lightning.fabric.fabric": ("Fabric", "setup", "setup_optimizers"),
    "lightning_fabric.fabric": ("Fabric", "setup", "setup_optimizers"),
}


@functools.cache
def install() -> None:
    """Extends the frameworks that the script has imported, or will import."""
    counts.watch_frameworks()
    for name in _PREPARERS:
        after_import(name, _extend_preparers)
    after_import("accelerate.scheduler", _extend_schedulers)


def _extend_preparers(module: types.ModuleType) -> None:
    owner, *methods = _PREPARERS[module.__name__]
    for method in methods:
        _call_after(module, owner, method, _lead)


def _extend_schedulers(module: types.ModuleType) -> None:
    _call_after(module, "AcceleratedScheduler", "__init__", _note_scheduler)


def _call_after(module: types.ModuleType, owner: str, method: str, then: Callable[[Any, list], None]) -> None:
    """Makes a method call `then` with its object and its arguments."""
    own = getattr(getattr(module, owner, None), method, None)
    if own is None:
        warn_of_missing(module.__name__.partition(".")[0], [f"{owner}.{method}"], "prepared optimizers and schedulers")
        return

    @functools.wraps(own)
    def call(self: Any, *args: Any, **options: Any) -> Any:
        result = own(self, *args, **options)
        then(self, [*args, *options.values()])
        return result

    setattr(getattr(module, owner), method, call)


def _lead(framework: Any, prepared: list) -> None:
    ours = getattr(sys.modules.get("tributary._optimizers.optimizer"), "Optimizer", ())
    for optimizer in prepared:
        if isinstance(optimizer, ours) and not counts.is_in_trainer():
            from .main_process import lead_by_default

            lead_by_default(optimizer, framework)


def _note_scheduler(prepared: Any, _: list) -> None:
    if prepared.step_with_optimizer and not prepared.split_batches:
        reference = weakref.ref(prepared)
        counts.accelerate.note(f"scheduler {id(prepared)}", lambda world: _repeat(reference(), world))


def _repeat(prepared: Any, world: counts.World) -> None:
    """Makes a prepared scheduler advance once for each batch of a step."""
    times = 0 if prepared is None else world.scheduler_steps()
    if times <= 1:
        return
    from .._wrap.repeated import Repeated, RepeatedScheduler
    from .._wrap.schedulers import needs_metric

    once = copy.copy(prepared)  # It still decides whether a call counts, and the script still finds its own scheduler.
    once.split_batches = True
    once.scheduler = (Repeated if needs_metric(prepared.scheduler) else RepeatedScheduler)(prepared.scheduler, times)
    prepared.step = once.step
