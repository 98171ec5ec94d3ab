"""Repeats the calls of `self.log` of a divided evaluation. Every process logs every batch, so this must be quick."""

from typing import Any, NamedTuple

import torch

from .._base.attributes import replacing


class _Update(NamedTuple):
    """The arguments into which Lightning has turned a call of `self.log`."""

    key: str
    value: Any
    batch_size: int


def _kind_of(value: Any) -> object:
    """Returns what Lightning checks in a value, or None if it has to see every such value."""
    if type(value) is torch.Tensor:
        return value.shape, value.dtype, value.device
    if type(value) in (int, float):
        return float
    return id(value) if isinstance(value, torch.nn.Module) else None


class LoggedValues:
    """The values that one pass over a loader logs.

    Most of the time of `self.log` goes into checking its arguments. So Lightning gets the first call for each name, and
    a call that differs from it only in the number and the batch size makes the same update directly.
    """

    def __init__(self, module: Any, results: Any, package: str) -> None:
        self._module = module
        self.results = results
        self._has_own_log = not getattr(module.log, "__module__", "").startswith(f"{package}.")
        self._checked: dict[str, tuple[tuple, _Update]] = {}  # by name

    def log(self, name: str, value: Any, args: tuple, options: dict) -> None:
        """Has the effect of `self.log(name, value, *args, **options)`."""
        kind = _kind_of(value)
        call = kind, args, {**options, "batch_size": None}
        checked, update = self._checked.get(name, (None, None))
        if update is not None and call == checked:
            self._repeat(update, value, options.get("batch_size"))
            return
        updates = self._observe(name, value, args, options)
        if len(updates) == 1 and kind is not None and not self._has_own_log:
            self._checked[name] = call, updates[0]

    def _observe(self, name: str, value: Any, args: tuple, options: dict) -> list[_Update]:
        updates = []
        own = self.results.update_metrics

        def update_metrics(*fields: Any) -> None:
            updates.append(_Update(*fields))
            own(*fields)

        with replacing(self.results, update_metrics=update_metrics):
            self._module.log(name, value, *args, **options)
        return updates

    def _repeat(self, first: _Update, value: Any, batch_size: int | None) -> None:
        if type(value) is torch.Tensor:
            value = value.squeeze()
        elif type(value) in (int, float):
            value = first.value.new_tensor(value)
        self.results.update_metrics(first.key, value, first.batch_size if batch_size is None else batch_size)
