"""Gives a validation or a test the result of DDP's rank 0, in every process.

Lightning's loop gets the batches of rank 0. Before the first of them, the process runs the script's code on the shares
of the other ranks, each with logged results of its own, and from the same state of the script's objects. So a number
without `sync_dist`, and a list that the steps fill, cover rank 0's share. The other ranks reach rank 0 only as under
DDP: through `sync_dist` and torchmetrics.

A script that gathers its own lists sees a world of one process. Its lists therefore keep the batches of all ranks.
"""

import collections
import contextlib
import functools
import importlib
import itertools
import re
import sys
import traceback
from typing import Any, Callable, ContextManager, Iterable, Iterator

import torch

from .._base.attributes import replacing
from .._evaluation.effects import Snapshot
from .._evaluation.reader import StandIn
from ..errors import Refused
from ._code import is_scripts, reached
from ._contract import package_of
from ._evaluation import DividedLoop
from ._rank_metrics import RankMetrics
from ._shares import Shares, is_shared_by_ddp
from ._sums import REDUCTIONS, is_synced

GATHERS = re.compile(r"all_?gather|gather_(object|all)|all_reduce|synchronize_|^(get_)?world_size$")
IN_A_BATCH = re.compile(r"_step|_batch_")  # finds the names of such hooks


class RankedLoop:
    """Overrides some methods of one of Lightning's evaluation loops.

    Attributes:
        has_split: Whether the last evaluation has left only rank 0's batches in the script's objects.
    """

    def __init__(
        self,
        loop: Any,
        ranks: Callable[[], int],
        as_rank: Callable[[int], ContextManager],
        others: dict[str, list[float]],
        divided: DividedLoop | None,
    ) -> None:
        """`others` gets the figures of the ranks from 1 on, for each name that is logged without `sync_dist`."""
        self._loop = loop
        self._trainer = loop.trainer
        self._ranks = ranks
        self._as_rank = as_rank
        self._others = others
        self._divided = divided
        self._combined = None
        self._shares: list[Shares] = []
        self._lacks_shares = False  # whether DDP would divide loaders that stay whole here
        self._results: dict[int, Any] = {}  # by rank from 1 on
        self._states: dict[int, Snapshot] = {}  # by rank, if the batches change the script's objects
        self._of_steps: dict[tuple[str, int], list] = collections.defaultdict(list)  # by key and batch
        self._index = 0  # of rank 0's batch
        self._running = ""  # the class of a metric that the script has computed since that batch began
        self.has_split = False

    @property
    def _stage(self) -> str:
        return "test" if self._trainer.testing else "validation"

    def setup_data(self, own: Callable) -> None:
        """Gives the loop the length of one rank."""
        own()
        loop, trainer = self._loop, self._trainer
        if loop._combined_loader is self._combined or loop.skip:
            return
        self._combined = loop._combined_loader
        loaders = loop._combined_loader.flattened
        stage, owners = self._stage, [trainer.lightning_module, *trainer.callbacks]
        self._shares, self._lacks_shares = [], False
        if self._ranks() == 1 or not trainer._accelerator_connector.use_distributed_sampler:
            return
        if not any(map(is_shared_by_ddp, loaders)) or _gathers(owners, f"{stage}_step", f"on_{stage}_batch_end"):
            return
        takes_iterator = "dataloader_iter" in reached(owners[:1], [f"{stage}_step"]).arguments
        if takes_iterator or not loop._is_sequential or not all(map(is_shared_by_ddp, loaders)):
            self._lacks_shares = True
            return
        self._shares = [Shares(loader, self._ranks()) for loader in loaders]
        self._splits = not _gathers(
            owners, f"on_{stage}_epoch_end", f"on_{stage}_end", "on_train_epoch_end", "teardown"
        )
        limit = trainer.limit_test_batches if trainer.testing else trainer.limit_val_batches
        parse = sys.modules[type(loop).__module__]._parse_num_batches
        loop._max_batches = [parse(loop._stage, shares.count(), limit) for shares in self._shares]

    def reset(self, own: Callable) -> None:
        """Gives the loop stand-ins for its loaders. With shares they are empty, and the step reads the batch."""
        combined = self._loop._combined_loader
        loaders = combined.flattened
        self._sources = [shares.loader for shares in self._shares] or loaders
        if self._divided is not None:
            self._sources = self._divided.stand_ins(self._sources, [shares.places for shares in self._shares])
        self._results, self._states = {}, {}
        self._merged: set[str] = set()  # the keys whose sums have the other ranks
        self._of_steps.clear()
        self.has_split = False
        empty = [StandIn(loader, functools.partial(itertools.repeat, None)) for loader in loaders]
        with replacing(combined, _flattened=empty if self._shares else self._sources):
            own()

    def run(self, own: Callable) -> Any:
        """Surrounds an evaluation, in which Lightning recommends `sync_dist` as it does under DDP."""
        results = self._loop._results
        with contextlib.ExitStack() as stack:
            stack.enter_context(replacing(results, update_metrics=functools.partial(self._log, results.update_metrics)))
            is_distributed = {"_distributed_is_initialized": lambda: bool(self._shares and self._trainer.evaluating)}
            stack.enter_context(replacing(sys.modules[type(results).__module__], **is_distributed))
            for metric in _combined(RankMetrics(self._trainer).by_name.values()):
                compute = functools.partial(self._compute, metric, metric.compute, metric._update_count)
                stack.enter_context(replacing(metric, compute=compute))
            try:
                return own()
            finally:
                self._results, self._states, self._batches = {}, {}, iter(())

    def _compute(self, metric: Any, own: Callable, updates_before: int) -> Any:
        """Notes a running figure. Under DDP it has the ranks' batches so far, and here the ranks take turns."""
        if self._shares and metric._update_count != updates_before and not _is_in_forward():
            self._running = type(metric).__name__
        return own()

    def evaluation_step(self, own: Callable, batch: Any, index: int, loader: int, *args: Any) -> None:
        """Runs a batch of rank 0, and before the first one those of the other ranks."""
        if not self._shares:
            return own(batch, index, loader, *args)
        if index == 0:
            self._run_others(own, loader)
        self._index = index
        self._running = ""
        own(next(self._batches), index, loader, *args)

    def _run_others(self, step: Callable, loader: int) -> None:
        shares = self._shares[loader]
        shares.draw(int(self._loop.max_batches[loader]), self._trainer.global_step)
        self._batches = iter(self._sources[loader])
        self._of_steps.clear()
        before = self._snapshot() if self._splits else None
        if not self._results:
            self._first = before
        for rank, places in itertools.groupby(shares.places, key=lambda place: place[0]):
            if rank == 0:
                break
            begun = self._states.get(rank, self._first)
            if begun is not None and begun is not before:
                begun.restore()
            with self._turn_of(rank) as results:
                for _, index in places:
                    batch = next(self._batches)
                    if not (index and self._divided and self._divided.replay_unseen(batch)):
                        step(batch, index, loader, None)
                    for key, result in results.valid_items():
                        if is_synced(result) and result.meta.on_step:
                            self._of_steps[key, index].append(result._forward_cache)
            if before is not None and before.changes():
                self._states[rank] = self._snapshot()
                self.has_split = True
                before.restore()
        self._note_figures()

    def end_epoch(self, own: Callable) -> None:
        """First lets the hooks that log see what each other rank has collected."""
        trainer = self._trainer
        hook = f"on_{self._stage}_epoch_end"
        owners = [*trainer.callbacks, trainer.lightning_module] if self._states else []
        logging = [x for x in owners if reached([x], [hook]).words & {"log", "log_dict"}]
        if logging:
            calls = importlib.import_module(f"{package_of(trainer)}.trainer.call")
            before = Snapshot(self._roots(), [trainer])
            for rank, state in self._states.items():
                state.restore()
                with self._turn_of(rank) as results:
                    results.dataloader_idx = None
                    with _without([c for c in trainer.callbacks if c not in logging], hook):
                        calls._call_callback_hooks(trainer, hook)
                    if logging[-1] is trainer.lightning_module:
                        calls._call_lightning_module_hook(trainer, hook)
                before.restore()
            self._note_figures()
        own()

    @contextlib.contextmanager
    def _turn_of(self, rank: int) -> Iterator[Any]:
        """Keeps Lightning's counters, loggers and callbacks, such as the progress bar, from seeing another rank."""
        loop, trainer = self._loop, self._trainer
        connector = trainer._logger_connector
        results = self._results.setdefault(rank, type(loop._results)(training=False))
        counters = {
            "batch_progress": type(loop.batch_progress)(),
            "_seen_batches_per_dataloader": collections.Counter(),
        }
        counters["batch_progress"].is_last_batch = True  # A signal waits for a batch of rank 0.
        figures = {name: dict(vars(connector)[name]) for name in ("_callback_metrics", "_logged_metrics")}
        figures["_progress_bar_metrics"] = {}
        place = {"_first_loop_iter": None, "_current_fx": None, "log_metrics": lambda *_, **__: None}
        silent = [c for c in trainer.callbacks if not is_scripts(type(c)) or c is trainer.progress_bar_callback]
        hooks = f"on_{self._stage}_batch_start", f"on_{self._stage}_batch_end"
        with replacing(loop, _results=results, **counters), replacing(connector, **figures, **place):
            with replacing(trainer, should_stop=trainer.should_stop), self._as_rank(rank), _without(silent, *hooks):
                yield results

    def _roots(self) -> dict[str, Any]:
        trainer = self._trainer
        roots = [trainer.lightning_module, *(c for c in trainer.callbacks if is_scripts(type(c)))]
        roots += [config.scheduler for config in trainer.lr_scheduler_configs]
        roots += [optimizer.param_groups for optimizer in trainer.optimizers]
        return {str(i): x for i, x in enumerate(roots)}

    def _snapshot(self) -> Snapshot:
        """Leaves out the metrics that DDP would combine, so that they get the updates of all ranks."""
        ignored = [self._trainer, *_combined(self._trainer.lightning_module.modules())]
        snapshot = Snapshot(self._roots(), ignored)
        further = _combined(snapshot.modules)  # such as those of callbacks
        return Snapshot(self._roots(), ignored + further) if further else snapshot

    def _log(self, own: Callable, key: str, *args: Any) -> None:
        """Adds the other ranks to a number with `sync_dist`."""
        own(key, *args)
        result = self._loop._results[key]
        meta = result.meta
        if self._lacks_shares and result.is_tensor and not meta.sync.should and "_step" in meta.fx:
            raise Refused(
                f"{meta.fx} logs {meta.name!r} for one rank's share of the data, and its loaders cannot be divided "
                "into shares here: log it with sync_dist=True, so that it covers all data"
            )
        if self._shares and self._running and result.is_tensor and IN_A_BATCH.search(meta.fx):
            raise Refused(
                f"a batch logs {meta.name!r} after compute() of {self._running}, which covers other batches than "
                f"under DDP: pass the metric itself to self.log, or compute it in on_{self._stage}_epoch_end"
            )
        if not is_synced(result):
            return
        reduce = REDUCTIONS[meta.sync.op]
        if meta.on_step:
            result._forward_cache = reduce(torch.stack([result._forward_cache, *self._of_steps[key, self._index]]))
        others = [results[key] for results in self._results.values() if key in results]
        if meta.on_epoch and others and key not in self._merged:
            self._merged.add(key)
            values = torch.stack([x.value.to(result.value) for x in (result, *others)])
            result.value = values.sum() if meta.is_mean_reduction else reduce(values)
            if meta.is_mean_reduction:
                result.cumulated_batch_size = sum(x.cumulated_batch_size for x in (result, *others))

    def _note_figures(self) -> None:
        figures = collections.defaultdict(list)
        for results in () if self._trainer.sanity_checking else self._results.values():
            for x in results.values():
                if x.is_tensor and x.meta.on_epoch and not x.meta.sync.should and not x.meta.sync.rank_zero_only:
                    value = x.value / x.cumulated_batch_size if x.meta.is_mean_reduction else x.value
                    for name in set(results._forked_name(x, False)):
                        figures[name].append(float(value))
        self._others.update(figures)


def _combined(modules: Iterable[torch.nn.Module]) -> list:
    """Returns the metrics that DDP would combine."""
    package = sys.modules["torchmetrics"]
    kinds = package.Metric, package.MetricCollection
    return [m for m in modules if isinstance(m, kinds) and vars(m).get("sync_on_compute", True)]


def _is_in_forward() -> bool:
    """Reports whether a metric is computing the value of one batch, for which a wrapper asks its inner metrics."""
    frames = (frame for frame, _ in traceback.walk_stack(sys._getframe()))
    return any(frame.f_code.co_qualname == "Metric.forward" for frame in frames)


@contextlib.contextmanager
def _without(callbacks: list, *hooks: str) -> Iterator[None]:
    """Switches some hooks off. The trainer keeps its callbacks, which the thread of a progress bar reads."""
    with contextlib.ExitStack() as stack:
        for callback in callbacks:
            stack.enter_context(replacing(callback, **dict.fromkeys(hooks)))
        yield


def _gathers(owners: list, *hooks: str) -> bool:
    """Reports whether hooks may gather from other processes, or write a file for each of them."""
    code = reached(owners, hooks)
    writes_by_rank = code.words & {"global_rank", "local_rank"} and code.words & {"save", "open", "to_csv", "dump"}
    return bool(writes_by_rank) or code.words >= {"strategy", "reduce"} or any(map(GATHERS.search, code.words))
