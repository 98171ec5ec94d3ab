"""Makes Lightning's Trainer a federated client.

A Trainer fits only once, so each call works on a copy of it. That copy begins at the epoch and the step which the study
has reached, and ends with the round.
"""

import copy
import functools
import importlib
import math
from typing import Any

import torch
from torch.utils.data import DataLoader, IterableDataset

from .._base.seed_of import seed_of
from .._frameworks.trainer_client import TrainerClient, advancing, skip_to_last
from ..errors import Invalid
from ._round_batches import RoundBatches


class Client(TrainerClient):
    """See `tributary.lightning.client`."""

    def __init__(
        self, trainer: Any, module: Any, loader: Any, val_loader: Any, steps: int | None, keep_optimizer: bool
    ) -> None:
        _check(trainer, module, loader, val_loader, steps)
        super().__init__(module, val_loader is not None, steps, keep_optimizer)
        self.trainer = trainer
        self._loader = loader
        self._val_loader = val_loader

    def _process_group(self) -> Any:
        strategy = self.trainer.strategy
        if not _is_distributed(self.trainer):
            return None
        if not torch.distributed.is_initialized():
            strategy.setup_environment()
        return torch.distributed.group.WORLD

    def _new_trainer(self) -> Any:
        """Returns a copy of the trainer. It shares the loggers and the user's own callbacks, and saves nothing."""
        lightning = _package(self.trainer)
        dropped = (lightning.callbacks.Checkpoint, lightning.callbacks.ModelSummary)
        own = [x for x in self.trainer.callbacks if not type(x).__module__.startswith(lightning.__name__ + ".")]
        trainer = copy.deepcopy(self.trainer, {id(x): x for x in (*own, *self.trainer.loggers, self.model)})
        trainer.callbacks = [x for x in trainer.callbacks if not isinstance(x, dropped)]
        trainer._accelerator_connector.use_distributed_sampler = False
        return trainer

    def _train_round(self, number: int, rounds: int) -> dict[str, Any]:
        assert self._study is not None
        trainer = self._new_trainer()
        seed = seed_of(self._study.seed, self._study.client)
        batches = RoundBatches(
            self._loader, seed, lambda: trainer.current_epoch, trainer.global_rank, trainer.world_size
        )
        limit = trainer.limit_train_batches
        batches.per_epoch = min(batches.per_epoch, limit) if isinstance(limit, int) else int(batches.per_epoch * limit)
        steps_in_epoch = math.ceil(batches.per_epoch / trainer.accumulate_grad_batches)
        if not steps_in_epoch:
            return {"examples": 0}
        steps = self._steps or _own_length(trainer, steps_in_epoch)
        start = (number - 1) * steps
        epoch, skipped = divmod(start, steps_in_epoch)
        batches.skip(epoch, skipped * trainer.accumulate_grad_batches)
        _span_study(trainer, rounds * steps, steps_in_epoch, bool(self.model.automatic_optimization))
        _begin_at(trainer, epoch, start)
        callback = _callback_class(_package(trainer))(self, start, steps)
        trainer.callbacks.append(callback)
        trainer.fit(self.model, batches.loader())
        self._store_optimizers(trainer.optimizers)
        return {"examples": len(self._loader.dataset), **callback.metrics}

    def _begin(self, trainer: Any, start: int) -> None:
        """Brings the new optimizers and schedulers to the round's first step."""
        module: Any = self.model
        self._load_optimizers(trainer.optimizers)
        if trainer.lr_scheduler_configs and not module.automatic_optimization:
            raise Invalid(
                "under manual optimization, only your code knows when its schedulers step, so a round cannot continue "
                "them: set the rates from self.current_epoch, or write a tributary.TorchClient"
            )
        for config in trainer.lr_scheduler_configs:
            count = (start if config.interval == "step" else trainer.current_epoch) // config.frequency
            with advancing(config.scheduler):
                for _ in range(skip_to_last(config.scheduler, count)):
                    module.lr_scheduler_step(config.scheduler, None)

    def _score(self) -> dict[str, Any]:
        (logged,) = self._new_trainer().validate(self.model, self._val_loader, verbose=False) or [{}]
        metrics = {name.removeprefix("val_").removeprefix("val/"): value for name, value in logged.items()}
        losses = ["loss"] if "loss" in metrics else [name for name in metrics if name.endswith("loss")]
        if len(losses) != 1:
            raise Invalid(
                f"validation_step logs {', '.join(logged) or 'nothing'}, and the client reports one loss: "
                'call self.log("val_loss", loss) there'
            )
        return {**metrics, "examples": len(self._val_loader.dataset), "loss": metrics[losses[0]]}


class _Round:
    """A callback that ends the training after the steps of one round, and averages their losses."""

    def __init__(self, client: Client, start: int, steps: int) -> None:
        self._client = client
        self._start = start
        self._left = steps
        self._losses: list[torch.Tensor] = []
        self.metrics: dict[str, float] = {}

    def on_train_start(self, trainer: Any, module: Any) -> None:
        self._client._begin(trainer, self._start)

    def on_train_batch_end(self, trainer: Any, module: Any, outputs: Any, batch: Any, index: int) -> None:
        loss = outputs.get("loss") if isinstance(outputs, dict) else outputs
        if isinstance(loss, torch.Tensor):  # Lightning has divided it for the accumulation.
            self._losses.append(loss.detach().float().mean() * trainer.accumulate_grad_batches)
        if (index + 1) % trainer.accumulate_grad_batches == 0 or index + 1 == trainer.num_training_batches:
            self._left -= 1
        trainer.should_stop |= self._left == 0

    def on_train_end(self, trainer: Any, module: Any) -> None:
        sums = torch.tensor([float(sum(self._losses)), len(self._losses)], device=module.device)
        total, count = trainer.strategy.reduce(sums, reduce_op="sum").tolist()
        if count:
            self.metrics["loss"] = total / count


@functools.cache
def _callback_class(lightning: Any) -> Any:
    return type("FederatedRound", (_Round, lightning.Callback), {})


def _package(trainer: Any) -> Any:
    """Returns `lightning.pytorch` or `pytorch_lightning`, whichever has the trainer's class."""
    return importlib.import_module(type(trainer.fit_loop).__module__.partition(".loops.")[0])


def _is_distributed(trainer: Any) -> bool:
    return isinstance(trainer.strategy, _package(trainer).strategies.DDPStrategy)


def _own_length(trainer: Any, steps_in_epoch: int) -> int:
    limits = [trainer.max_steps, (trainer.max_epochs or -1) * steps_in_epoch]
    return min(limit for limit in limits if limit > 0)


def _span_study(trainer: Any, steps: int, steps_in_epoch: int, is_automatic: bool) -> None:
    """Gives the trainer the study's length, from which `configure_optimizers` computes its schedule."""
    loop = trainer.fit_loop
    loop.min_epochs = loop.epoch_loop.min_steps = None
    loop.max_epochs = math.ceil(steps / steps_in_epoch)
    loop.epoch_loop.max_steps = steps if is_automatic else -1  # Otherwise it counts the steps of each optimizer.
    trainer.__class__ = _with_estimate(trainer.__class__, steps)  # Lightning would count a shortened epoch.
    trainer.limit_train_batches = 1.0
    trainer.reload_dataloaders_every_n_epochs = 1  # It then reads the length of each epoch.
    trainer.limit_val_batches = trainer.num_sanity_val_steps = 0  # The job says when clients evaluate.


@functools.lru_cache(maxsize=64)
def _with_estimate(cls: Any, steps: int) -> type:
    return type(cls.__name__, (cls,), {"estimated_stepping_batches": steps})


def _begin_at(trainer: Any, epoch: int, step: int) -> None:
    loop = trainer.fit_loop
    progress = loop.epoch_progress.current
    progress.ready = progress.started = progress.processed = progress.completed = epoch
    loop.epoch_loop.automatic_optimization.optim_progress.optimizer.step.total.completed = step
    loop.epoch_loop.manual_optimization.optim_step_progress.total.completed = step
    loop.epoch_loop._batches_that_stepped = step  # Loggers count by it.


def _check(trainer: Any, module: Any, loader: Any, val_loader: Any, steps: int | None) -> None:
    if not hasattr(trainer, "fit_loop") or not isinstance(module, _package(trainer).LightningModule):
        raise TypeError(
            "client() wants a Trainer and a LightningModule, as in client(Trainer(max_epochs=1), module, loader)"
        )
    for name, given in (("loader", loader), ("val_loader", loader if val_loader is None else val_loader)):
        if not isinstance(given, DataLoader) or isinstance(given.dataset, IterableDataset):
            raise Invalid(
                f"{name} is a {type(getattr(given, 'dataset', given)).__name__}: want one DataLoader of a data set "
                "with indexes, such as datamodule.train_dataloader() returns, or write a tributary.TorchClient"
            )
    strategies = _package(trainer).strategies
    strategy = trainer.strategy
    is_plain = isinstance(strategy, strategies.SingleDeviceStrategy)
    if not is_plain and (not _is_distributed(trainer) or isinstance(strategy, strategies.DeepSpeedStrategy)):
        raise Invalid(
            f'a federated client does not support {type(strategy).__name__}: use strategy="ddp" under torchrun'
        )
    if not is_plain and not strategy.cluster_environment.creates_processes_externally:
        raise Invalid("the Trainer would start processes of its own: pass devices=1, or start the site with torchrun")
    if "setup_optimizers" in vars(strategy) or trainer.lightning_module is not None:
        raise Invalid("the Trainer has been adopted or used before: give the client a new, plain Trainer")
    if steps is None and trainer.max_steps <= 0 and (trainer.max_epochs or -1) <= 0:
        raise Invalid("the Trainer has no length, so a round would not end: pass steps=, or give it max_epochs")
