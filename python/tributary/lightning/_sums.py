"""Keeps the numbers that `self.log` gets in training batches apart by rank, and combines them for `sync_dist`."""

from typing import Any, Callable

import torch

FIELDS = ("value", "cumulated_batch_size", "_forward_cache")  # of Lightning's result for one name
REDUCTIONS: dict[str, Callable] = {"mean": torch.mean, "sum": torch.sum, "max": torch.max, "min": torch.min}

Sums = dict[str, dict[str, torch.Tensor]]  # the fields by the key of their result


def portable(x: torch.Tensor) -> torch.Tensor:
    """Returns a copy that the notes of a rank can carry."""
    return x.detach().to(torch.float32 if x.dtype == torch.bfloat16 else x.dtype, copy=True)


def is_synced(result: Any) -> bool:
    """Reports whether DDP would combine a logged number over its processes."""
    return bool(result.is_tensor and result.meta.sync.should and not result.meta.sync.rank_zero_only)


class LoggedSums:
    """Has the sums of one rank at a time, and shows them in the trainer's results."""

    def __init__(self, trainer: Any) -> None:
        self._trainer = trainer
        self._results = trainer.fit_loop.epoch_loop._results
        self._sums: Sums = {}

    def update(self, own: Callable, key: str, *args: Any) -> None:
        """Takes the place of the results' `update_metrics` in a batch."""
        self._show(key)  # The result may be new. Lightning also resets it in the first batch of a process.
        own(key, *args)
        result = self._results[key]
        fields = {name: vars(result).get(name) for name in FIELDS}
        self._sums[key] = {name: portable(x) for name, x in fields.items() if isinstance(x, torch.Tensor)}

    def save(self) -> Sums:
        """Returns the sums, which later updates leave unchanged."""
        return dict(self._sums)

    def load(self, saved: Sums) -> None:
        """Replaces the sums by those of another rank or step."""
        device = self._trainer.strategy.root_device
        dropped = self._sums.keys() - saved.keys()
        self._sums = {
            key: {name: saved[key][name].to(device) for name in FIELDS if name in saved[key]} for key in saved
        }
        for key in dropped & self._results.keys():
            if self._results[key].is_tensor:
                self._results[key].reset()
            self._results[key].has_reset = True
        for key in self._sums.keys() & self._results.keys():
            self._show(key)

    def _show(self, key: str) -> None:
        if key in self._sums:
            vars(self._results[key]).update(self._sums[key], _computed=None, _update_count=1, has_reset=False)

    def synced(self) -> list[str]:
        """Returns the keys of the epoch's results that have to cover all ranks."""
        return [key for key, x in self._results.items() if key in self._sums and not x.has_reset and is_synced(x)]

    def combine(self, key: str, ranks: list[Sums], with_step: bool) -> None:
        """Shows the epoch's figure over the sums of some ranks, and `with_step` also that of their last batches."""
        result = self._results[key]
        reduce = REDUCTIONS[result.meta.sync.op]

        def combined(name: str) -> torch.Tensor:
            values = [sums[key][name].to(result.value.device) for sums in ranks if key in sums]
            return reduce(torch.stack(values).to(result.value.dtype))

        if result.meta.on_step and with_step:
            result._forward_cache = combined("_forward_cache")
        if result.meta.on_epoch:
            total = combined("value")
            result._computed = total / combined("cumulated_batch_size") if result.meta.is_mean_reduction else total
