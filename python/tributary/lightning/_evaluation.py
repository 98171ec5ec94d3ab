"""Divides the calls of `validation_step` and `test_step`, and lets Lightning's loop repeat their effects in order."""

import functools
import importlib
from typing import Any, Callable, Iterator

import torch

from .._base.attributes import replacing
from .._base.inspection import signature_of
from .._evaluation.divider import Divider
from .._evaluation.reader import StandIn, as_loader
from .._evaluation.undivided import Undivided
from .._evaluation.work import Evaluation
from ._contract import package_of
from ._logged import LoggedValues
from ._metrics import Metrics, copied

ADVICE = "to divide it, call tributary.lightning.adopt(trainer, divide_evaluation=True)"
REDUCTIONS = {torch.mean: "mean", torch.sum: "sum", torch.max: "max", torch.min: "min"}


class _Events(list):
    """Stands for a batch that has been evaluated: its calls of `self.log` and its updates of metrics."""


def _nothing(*args: Any, **kwargs: Any) -> None:
    pass


class DividedLoop:
    """Overrides the step of one of Lightning's evaluation loops."""

    def __init__(self, loop: Any, divider: Callable[[], Divider]) -> None:
        self._loop = loop
        self._trainer = loop.trainer
        self._divider = divider

    @property
    def _stage(self) -> str:
        return "test" if self._trainer.testing else "validation"

    def stand_ins(self, loaders: list, places: list[list]) -> list:
        """Returns stand-ins for the loaders, which evaluate when they are asked for their first batch.

        If the loaders have the shares of ranks, `places` has the rank and the index of each of their batches.
        """
        self._places = places
        try:
            if not self._trainer.sanity_checking:
                self._check(loaders)
                return [StandIn(x, functools.partial(self._batches, k, x)) for k, x in enumerate(loaders)]
        except Undivided as reason:
            self._divider().explain(reason, asked=True)
        return loaders

    def _check(self, loaders: list) -> None:
        trainer = self._trainer
        step = getattr(trainer.lightning_module, f"{self._stage}_step")
        if not self._loop._is_sequential or "dataloader_iter" in signature_of(step).parameters:
            raise Undivided("its step takes more than one batch: let it take batch and batch_idx")
        for loader in loaders:
            as_loader(loader)
        for x in (trainer.lightning_module, *trainer.callbacks):
            for name in (f"on_{self._stage}_batch_start", f"on_{self._stage}_batch_end"):
                source = getattr(getattr(x, name), "__module__", "")
                if not source.startswith(f"{package_of(trainer)}.") or source.endswith(".throughput_monitor"):
                    raise Undivided(f"{type(x).__name__}.{name} needs every batch: move its code into the step")

    def _batches(self, index: int, loader: Any) -> Iterator:
        module = self._trainer.lightning_module
        self._metrics = Metrics(module)
        self._logged: LoggedValues | None = None
        evaluation = Evaluation(
            functools.partial(self._record, index),
            loader,
            module,
            name=(self._stage, index),
            limit=None if self._places else int(self._loop.max_batches[index]),
            owner=module,
            ignored=self._metrics.parts,
        )
        results = self._divider().divide(evaluation)
        yield from loader if results is None else map(_Events, results)

    def _record(self, index: int, number: int, batch: Any) -> list:
        """Runs the step on a batch, and returns its events."""
        trainer, loop = self._trainer, self._loop
        module = trainer.lightning_module
        batch = trainer.precision_plugin.convert_input(batch)
        batch = module._on_before_batch_transfer(batch, dataloader_idx=index)
        batch = trainer.strategy.batch_to_device(batch, dataloader_idx=index)
        hook = f"{self._stage}_step"
        number = self._places[index][number][1] if self._places else number
        named = loop._build_kwargs(batch, number, index if loop.num_dataloaders > 1 else None)
        events: list = []

        def log(name: str, value: Any, *args: Any, **options: Any) -> None:
            metric = next((key for key, m in self._metrics.by_name.items() if m is value), None)
            if metric is None and options.get("batch_size") is None:
                options["batch_size"] = self._size_of(batch)
            if options.get("reduce_fx") in REDUCTIONS:
                options["reduce_fx"] = REDUCTIONS[options["reduce_fx"]]
            events.append(("log", name, metric, None if metric else copied(value), args, options))

        with replacing(module, log=log, _current_fx_name=hook), self._metrics.recording(events):
            getattr(trainer.strategy, hook)(*loop._build_step_args_from_hook_kwargs(named, hook))
        return events

    def _size_of(self, batch: Any) -> int | None:
        """Returns the weight that Lightning would give to a batch in a mean."""
        utilities = importlib.import_module(f"{package_of(self._trainer)}.utilities.data")
        try:
            return utilities.extract_batch_size(batch)
        except utilities.MisconfigurationException:
            raise Undivided("Lightning cannot infer the size of its batches: pass batch_size= to self.log") from None

    def evaluation_step(self, own: Callable, batch: Any, *args: Any) -> None:
        """Runs Lightning's bookkeeping around the events of a batch."""
        if not isinstance(batch, _Events):
            return own(batch, *args)
        step = {f"{self._stage}_step": self._replay}
        with replacing(self._trainer.lightning_module, _on_before_batch_transfer=_nothing):
            with replacing(self._trainer.strategy, batch_to_device=_nothing, **step):
                with replacing(self._loop, _build_step_args_from_hook_kwargs=lambda *_: (batch,)):
                    own(None, *args)

    def replay_unseen(self, batch: Any) -> bool:
        """Repeats only the events of a batch of another rank, and reports whether it has any.

        No hook or logger sees such a batch, so Lightning's bookkeeping is needed only for the first one of a rank.
        """
        if not isinstance(batch, _Events):
            return False
        with replacing(self._trainer.lightning_module, _current_fx_name=f"{self._stage}_step"):
            with replacing(self._trainer._logger_connector, _first_loop_iter=False):
                self._replay(batch)
        return True

    def _replay(self, events: _Events) -> None:
        if self._logged is None or self._logged.results is not self._loop._results:  # Each rank has its own.
            self._logged = LoggedValues(self._trainer.lightning_module, self._loop._results, package_of(self._trainer))
        with self._trainer.precision_plugin.forward_context():
            for kind, name, *fields in events:
                if kind != "log":
                    self._metrics.replay(kind, name, *fields)
                    continue
                metric, value, args, options = fields
                value = self._metrics.by_name[metric] if metric else value
                self._logged.log(name, value, args, options)
