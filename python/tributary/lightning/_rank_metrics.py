"""Keeps the states of the torchmetrics that training batches update apart by rank, and combines them as DDP does."""

import sys
from typing import Any, Iterator

import torch

from ._sums import portable

MOST_BYTES = 384 << 10  # of one rank. In base64 and beside the other notes, they stay within the 1 MiB of a head.

# By the name of a metric: its number of updates, and its states. Those are None if they cannot travel.
States = dict[str, tuple[int, dict | None]]


def _modules_of(label: str, owner: Any) -> Iterator[tuple[str, torch.nn.Module]]:
    """Yields the modules within an object, also those in its plain lists and dictionaries."""
    if isinstance(owner, torch.nn.Module):
        yield from owner.named_modules(prefix=label)
    for name, x in vars(owner).items():
        members = x.items() if type(x) is dict else enumerate(x) if type(x) in (list, tuple) else [("", x)]
        for key, member in members if name != "_modules" else ():
            if isinstance(member, torch.nn.Module):
                yield from member.named_modules(prefix=f"{label}.{name}.{key}".rstrip("."))


def _is_cat(metric: Any, state: str) -> bool:
    return getattr(metric._reductions[state], "__name__", "") == "dim_zero_cat"


def _states_of(metric: Any) -> dict | None:
    states = metric.metric_state
    for name, x in states.items():
        if not all(isinstance(t, torch.Tensor) for t in _tensors_in(x)):
            return None
        if isinstance(x, list) and len(x) > 1 and _is_cat(metric, name):
            states[name] = [metric._reductions[name](x)]
    return states


def _tensors_in(state: Any) -> list:
    return state if isinstance(state, list) else [state]


def _size_of(states: dict, steps: int = 1) -> int:
    """Returns the bytes of a metric's states, if its lists had grown for `steps` times as long."""
    sizes = {name: sum(64 + t.numel() * t.element_size() for t in _tensors_in(x)) for name, x in states.items()}
    return sum(size * steps if isinstance(states[name], list) else size for name, size in sizes.items())


def _copy(states: dict, device: torch.device) -> dict:
    return {
        name: [portable(t).to(device) for t in x] if isinstance(x, list) else portable(x).to(device)
        for name, x in states.items()
    }


class RankMetrics:
    """The metrics of a module and its callbacks, which have the states of one rank at a time.

    Attributes:
        trained: The names of those that training batches update.
        lost: The names of those whose states could not travel, and so are not those of the rank.
    """

    def __init__(self, trainer: Any) -> None:
        package = sys.modules["torchmetrics"]  # Lightning imports it.
        owners = [("self", trainer.lightning_module), *((c.state_key, c) for c in trainer.callbacks)]
        modules = {id(m): (name, m) for label, owner in reversed(owners) for name, m in _modules_of(label, owner)}
        self.by_name = {name: m for name, m in modules.values() if isinstance(m, package.Metric) and m._defaults}
        self._collections = [m for _, m in modules.values() if isinstance(m, package.MetricCollection)]
        self._names = {id(m): name for name, m in self.by_name.items()}
        self._counts: dict[str, int] = {}
        self.trained: set[str] = set()
        self.lost: set[str] = set()

    def name_of(self, metric: Any) -> str:
        """Returns "" for a metric that is none of these."""
        return self._names.get(id(metric), "")

    def mark(self) -> None:
        """Sets the moment with which `updated` compares."""
        self._counts = self._update_counts()

    def updated(self) -> list[str]:
        """Returns the names of the metrics that have been updated since `mark`."""
        return [name for name, count in self._update_counts().items() if count and count != self._counts.get(name)]

    def _update_counts(self) -> dict[str, int]:
        for collection in self._collections:  # It updates only one of its equal metrics, and now tells the others.
            collection.values(copy_state=False)
        return {name: m._update_count for name, m in self.by_name.items()}

    def save(self) -> States:
        """Returns the states of the trained metrics."""
        self.trained.update(self.updated())
        saved: States = {}
        room = MOST_BYTES
        for name in sorted(self.trained, key=lambda name: (not self.by_name[name].sync_on_compute, name)):
            metric = self.by_name[name]
            states = None if name in self.lost else _states_of(metric)
            if states is None or _size_of(states) > room:
                saved[name] = metric._update_count, None
            else:
                room -= _size_of(states)
                saved[name] = metric._update_count, _copy(states, torch.device("cpu"))
        return saved

    def too_large(self, first: States, steps: int) -> str:
        """Returns a metric that DDP would combine, if steps like the first one give more states than can travel."""
        synced = {name: states for name, (_, states) in first.items() if self.by_name[name].sync_on_compute}
        sizes = {name: MOST_BYTES + 1 if x is None else _size_of(x, steps) for name, x in synced.items()}
        return max(sizes, key=sizes.__getitem__) if sum(sizes.values()) > MOST_BYTES else ""

    def load(self, saved: States) -> None:
        """Replaces the states by those of another rank or step. A trained metric that `saved` lacks becomes empty."""
        self.trained.update(saved.keys() & self.by_name.keys())
        self.lost.clear()
        for name in self.trained:
            metric = self.by_name[name]
            count, states = saved.get(name, (0, None))
            if states is None and count:
                self.lost.add(name)
                continue
            if states is not None and states.keys() != metric._defaults.keys():  # The script has changed the metric.
                count, states = 0, None
            vars(metric).update(_copy(states or metric._defaults, metric.device), _update_count=count, _computed=None)

    def combined(self, name: str, ranks: list[dict]) -> dict:
        """Returns the states from which DDP computes a metric, for those of some ranks."""
        metric = self.by_name[name]
        parts = [_copy(states, metric.device) for states in ranks if states.keys() == metric._defaults.keys()]
        combined = {}
        for state, reduce in metric._reductions.items():
            values: Any = [t for part in parts for t in _tensors_in(part[state])]
            if values and not isinstance(metric._defaults[state], list) and not _is_cat(metric, state):
                values = torch.stack(values)
            combined[state] = reduce(values) if reduce is not None and len(values) else values
        return combined
