"""Lets the figures of all ranks decide on an early stop and on a best checkpoint, as they do under DDP.

There, each process monitors its own value of a figure without `sync_dist`. The training stops if any of them wants to,
and a checkpoint is better only if it is for all. The scores of the ranks from 1 on become a part of the callback's
state, so the job keeps them with it.
"""

import contextlib
import functools
import math
from typing import Any, Callable, Iterator

import torch

from .._base.attributes import replacing
from ._best import model_checkpoints
from ._figures import Figures

KEY = "tributary"  # in the state of a callback


class Monitors:
    """Extends the trainer's instances of EarlyStopping and ModelCheckpoint."""

    def __init__(self, trainer: Any, figures: Figures, others: dict[str, list[float]]) -> None:
        """`others` has the latest figures of the ranks from 1 on, by name."""
        self._trainer = trainer
        self._figures = figures
        self._others = others
        self._stoppers = trainer.early_stopping_callbacks
        self._savers = [c for c in model_checkpoints(trainer) if c.monitor and c.save_top_k > 0]
        self._scores: dict[int, list] = {}  # by the id of a callback, and by rank

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Surrounds the training."""
        with contextlib.ExitStack() as stack:
            for c in (*self._stoppers, *self._savers):
                methods: dict[str, Callable] = {"state_dict": self._save, "load_state_dict": self._load}
                if c in self._stoppers:
                    methods["_evaluate_stopping_criteria"] = self._stops
                else:
                    methods["check_monitor_top_k"] = self._is_better
                bound = {name: functools.partial(method, c, getattr(c, name)) for name, method in methods.items()}
                stack.enter_context(replacing(c, **bound))
            yield

    def end_epoch(self) -> None:
        """Notes the training's figures, which the next epoch may still monitor, or steer by."""
        for name in (*self._figures.epoch_names(), *(c.monitor for c in (*self._stoppers, *self._savers))):
            if values := self._figures.of_each_rank(name, ends_epoch=True):
                self._others[name] = values[1:]

    def of_each_rank(self, name: str, own: Any) -> list[float]:
        """Returns a figure by rank, or [] if it is the same for all. `own` is its value in this process."""
        ends_epoch = self._trainer.training and self._trainer._logger_connector._first_loop_iter is None
        values = self._figures.of_each_rank(name, ends_epoch)
        if not values and name in self._others:
            values = [float(own), *self._others[name]]
        return values if len(set(map(repr, values))) > 1 else []

    def _values(self, callback: Any, current: torch.Tensor) -> list[torch.Tensor]:
        values = self.of_each_rank(callback.monitor, current)
        if not values and id(callback) in self._scores:
            return [current] * (len(self._scores[id(callback)]) + 1)
        return [current.new_tensor(x) for x in values]

    def _stops(self, callback: Any, own: Callable, current: torch.Tensor) -> tuple:
        values = self._values(callback, current)
        if not values:
            return own(current)
        first = [callback.wait_count, float(callback.best_score)]
        scores = self._scores.setdefault(id(callback), [first] * (len(values) - 1))
        stops = False
        for i, (value, (waits, best)) in enumerate(zip(values[1:], scores)):
            with replacing(callback, **{**vars(callback), "wait_count": waits, "best_score": value.new_tensor(best)}):
                stops |= own(value)[0]
                scores[i] = [callback.wait_count, float(callback.best_score)]
        stops_itself, reason = own(values[0])
        return stops or stops_itself, reason

    def _is_better(self, callback: Any, own: Callable, trainer: Any, current: Any = None) -> bool:
        if callback._every_n_train_steps and trainer.accumulate_grad_batches > 1:
            self._figures.refuse_monitor(callback.monitor)
        values = [] if current is None else self._values(callback, current)
        if not values:
            return own(trainer, current)
        sign = 1 if callback.mode == "min" else -1
        first = sorted(sign * float(x) for x in callback.best_k_models.values())
        scores = self._scores.setdefault(id(callback), [first] * (len(values) - 1))
        new = [math.inf if x.isnan() else sign * float(x) for x in values[1:]]
        is_full = len(first) >= callback.save_top_k
        if not own(trainer, values[0]) or is_full and not all(x < kept[-1] for x, kept in zip(new, scores)):
            return False
        scores[:] = [sorted([*kept, x])[: callback.save_top_k] for x, kept in zip(new, scores)]
        return True

    def _save(self, callback: Any, own: Callable) -> dict:
        return {**own(), KEY: list(self._scores[id(callback)])} if id(callback) in self._scores else own()

    def _load(self, callback: Any, own: Callable, state: dict) -> None:
        self._scores.pop(id(callback), None)
        if KEY in state:
            self._scores[id(callback)] = list(state[KEY])
        own({key: x for key, x in state.items() if key != KEY})
