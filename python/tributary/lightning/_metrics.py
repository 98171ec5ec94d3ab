"""Records what a step does to the metrics of torchmetrics, so that any process can do it in the loader's order."""

import contextlib
import functools
import operator
import sys
from typing import Any, Callable, Iterator

import torch

from .._base.attributes import replacing
from .._evaluation.effects import Snapshot
from .._evaluation.undivided import Undivided

MERGES: dict[str, Callable] = {"dim_zero_sum": torch.add, "dim_zero_max": torch.maximum, "dim_zero_min": torch.minimum}


def _merge_of(metric: Any, state: str) -> Callable | None:
    default = metric._defaults[state]
    if isinstance(default, list):
        return operator.add
    merge = MERGES.get(getattr(metric._reductions[state], "__name__", ""))
    return None if merge is torch.add and default.any() else merge


def _merges_of(metric: Any) -> dict[str, Any]:
    """Returns the merge of each state, if merging the states of single updates gives the bits of updating one state."""
    package = type(metric).update.__module__
    if not package.startswith("torchmetrics.") or ".wrappers." in package:
        return {}
    merges = {state: _merge_of(metric, state) for state in metric._defaults}
    return merges if all(merges.values()) else {}


def copied(x: Any) -> Any:
    """Returns a value that the rest of the step cannot change in place."""
    return x.detach().clone() if isinstance(x, torch.Tensor) else x


class Metrics:
    """The metrics of a module. An update travels as the states that it adds, or else as its arguments.

    Attributes:
        parts: The metrics and their collections.
    """

    def __init__(self, module: torch.nn.Module) -> None:
        package = sys.modules["torchmetrics"]  # Lightning imports it.
        self.by_name = {name: m for name, m in module.named_modules() if isinstance(m, package.Metric)}
        self._collections = [m for m in module.modules() if isinstance(m, package.MetricCollection)]
        self.parts = [*self.by_name.values(), *self._collections]
        self._merges = {name: _merges_of(m) for name, m in self.by_name.items()}
        self._is_inside = False  # whether a metric's method is running

    @contextlib.contextmanager
    def recording(self, events: list) -> Iterator[None]:
        """Within the block, updates are appended to `events`, and leave the metrics as they are."""
        with contextlib.ExitStack() as stack:
            for collection in self._collections:  # It would take all metrics that stay empty for equal ones.
                stack.enter_context(replacing(collection, _enable_compute_groups=False, _groups_checked=False))
            for name, metric in self.by_name.items():
                methods = {
                    method: functools.partial(self._record, events, name, method, getattr(metric, method))
                    for method in ("update", "forward", "compute", "reset")
                }
                stack.enter_context(replacing(metric, **methods))
            yield

    def _record(self, events: list, name: str, method: str, own: Callable, /, *args: Any, **kwargs: Any) -> Any:
        if self._is_inside:
            return own(*args, **kwargs)
        if method in ("compute", "reset"):
            raise Undivided(f"its step calls self.{name}.{method}(): call that at the end of the epoch")
        metric = self.by_name[name]
        with replacing(self, _is_inside=True):
            if self._merges[name]:
                with _emptied(metric):
                    value = own(*args, **kwargs)
                    events.append(("states", name, metric.metric_state, copied(value)))
                return value
            events.append((method, name, list(map(copied, args)), {key: copied(x) for key, x in kwargs.items()}))
            return _without_effect(metric, functools.partial(own, *args, **kwargs)) if method == "forward" else None

    def replay(self, kind: str, name: str, *fields: Any) -> None:
        """Makes an update that `recording` has noted."""
        metric = self.by_name[name]
        if kind == "states":
            _add_states(metric, self._merges[name], *fields)
            return
        for state, x in metric.metric_state.items():  # The metrics of a collection may share their states.
            setattr(metric, state, list(x) if isinstance(x, list) else copied(x))
        args, kwargs = fields
        (metric if kind == "forward" else metric.update)(*args, **kwargs)


def _emptied(metric: Any) -> contextlib.AbstractContextManager:
    empty: dict[str, Any] = {
        name: [] if isinstance(x, list) else x.clone().to(metric.device) for name, x in metric._defaults.items()
    }
    return replacing(metric, _update_count=0, _computed=None, _forward_cache=None, **empty)


def _without_effect(metric: Any, call: Callable[[], Any]) -> Any:
    before = Snapshot({"metric": metric})
    try:
        return copied(call())
    finally:
        before.restore()


def _add_states(metric: Any, merges: dict[str, Callable], states: dict, value: Any) -> None:
    fields = vars(metric)  # A module's `__setattr__` takes longer than the merge.
    for state, merge in merges.items():
        fields[state] = merge(fields[state], states[state])
    fields["_update_count"] += 1
    fields["_computed"] = None
    if value is not None:
        fields["_forward_cache"] = value
