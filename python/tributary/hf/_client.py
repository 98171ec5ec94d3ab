"""Makes Hugging Face's Trainer a federated client.

To the Trainer, the study is one long training, and each round resumes it from a checkpoint that holds only the step.
So the Trainer itself finds its place in the data, and its callbacks and logs see the steps of the whole study.
"""

import contextlib
import copy
import math
import os
import tempfile
from typing import Any, Callable, Iterator, cast

import accelerate.accelerator
import torch
import transformers
from transformers.trainer import TRAINER_STATE_NAME
from transformers.trainer_utils import SaveStrategy, has_length

from .._federated import library_seeds
from .._federated.state_files import client_state
from .._frameworks.trainer_client import TrainerClient, advancing, skip_to_last
from ..errors import Invalid
from . import _trainer
from ._contract import check_transformers

# These results of `evaluate` describe the process, and not the model.
NOT_METRICS = ("runtime", "_per_second", "model_preparation_time", "jit_compilation_time", "num_tokens")
# Accelerate leaves these attributes on a model that it has prepared.
PREPARED = ("forward", "_original_forward", "_is_accelerate_prepared")
_ABSENT = object()


def client(trainer: transformers.Trainer, steps: int | None = None, *, keep_optimizer: bool = False) -> TrainerClient:
    """Turns a plain `Trainer`, or a subclass such as TRL's `SFTTrainer`, into a federated client.

    The result is a `TorchClient` for `simulate`, `submit` and `run_client`. Each round continues the trainer's data
    order and its learning rate schedule, which spans all rounds of the study. The client reports the size of
    `train_dataset` as its examples, and the mean loss of its steps. With an `eval_dataset`, it evaluates through
    `trainer.evaluate`, and reports those metrics without the prefix `eval_`. Under FedProx it adds the proximal term.

    The rate is the trainer's `learning_rate`, so the job's `federated.local.lr` is refused. The trainer saves no
    checkpoints. Under torchrun, all processes are one site with DDP. FSDP, DeepSpeed and data sets without a length are
    refused.

    Args:
        trainer: A `transformers.Trainer`. `tributary.hf.Trainer` is for data-parallel jobs, and is refused.
        steps: The optimizer steps of each round. The default is the trainer's `max_steps` or `num_train_epochs`.
        keep_optimizer: Whether the optimizer's state lasts from round to round, in `client_state()`. By default each
            round starts with a new optimizer, and under `fp16` with a new loss scale.
    """
    if not isinstance(trainer, transformers.Trainer):
        raise TypeError(
            f"client() got {trainer!r:.60}: want a Trainer, as in tributary.hf.client(Trainer(model, args))"
        )
    _check(trainer)
    return _Client(trainer, steps, keep_optimizer)


def _check(trainer: Any) -> None:
    check_transformers()
    args = trainer.args
    own_loop = "or write a tributary.TorchClient"
    for is_refused, text in (
        (
            isinstance(trainer, _trainer.Trainer),
            "tributary.hf.Trainer, which joins a job itself: use the plain Trainer",
        ),
        (trainer.is_fsdp_enabled or args.fsdp, "FSDP: leave out fsdp=, and torchrun gives the site DDP"),
        (trainer.is_deepspeed_enabled, "DeepSpeed: leave out deepspeed=, and torchrun gives the site DDP"),
        (trainer.model_init, "model_init, which would replace the job's weights: pass model="),
        (args.auto_find_batch_size, "auto_find_batch_size, because rounds count in batches: set the batch size"),
        (args.load_best_model_at_end, "load_best_model_at_end: pass keep_best= to simulate or run_server"),
        (not has_length(trainer.train_dataset), f"a train_dataset without a length: pass one that has it, {own_loop}"),
    ):
        if is_refused:
            raise Invalid(f"a federated client does not support {text}")


class _Client(TrainerClient):
    def __init__(self, trainer: Any, steps: int | None, keep_optimizer: bool) -> None:
        super().__init__(trainer.model, trainer.eval_dataset is not None, steps, keep_optimizer)
        self.trainer = trainer

    def _process_group(self) -> Any:
        return torch.distributed.group.WORLD if self.trainer.args.world_size > 1 else None

    def _train_round(self, number: int, rounds: int) -> dict[str, Any]:
        trainer = self.trainer
        if not len(trainer.train_dataset):
            return {"examples": 0}
        with self._borrowed(), _own_optimizer_restored(trainer), tempfile.TemporaryDirectory() as checkpoint:
            loader = _ordered_loader(trainer)
            batches_in_step = trainer.args.gradient_accumulation_steps
            steps_in_epoch = math.ceil(len(loader) / batches_in_step)
            if not steps_in_epoch:  # dataloader_drop_last has left no batch.
                return {"examples": 0}
            own_length = trainer.args.max_steps if trainer.args.max_steps > 0 else None
            steps = self._steps or own_length or math.ceil(trainer.args.num_train_epochs * steps_in_epoch)
            start = (number - 1) * steps
            loader.set_epoch(start // steps_in_epoch)  # The loader that skips batches may not pass its epoch on.
            settings = {"max_steps": rounds * steps, "save_strategy": SaveStrategy.NO, "ignore_data_skip": False}
            callback = _Round(self, start, start + steps)
            with (
                _replaced(trainer.args, **settings),
                _replaced(trainer.callback_handler, callbacks=[*trainer.callback_handler.callbacks, callback]),
                _replaced(trainer, get_train_dataloader=lambda: loader, _load_from_checkpoint=lambda *_: None),
                _replaced(trainer, floating_point_ops=_operations(trainer)),
            ):
                _write_state(trainer, start, checkpoint)
                output = trainer.train(resume_from_checkpoint=checkpoint)
            self._store_optimizers([trainer.optimizer])
            if self._keeps_optimizer and trainer.accelerator.scaler:
                client_state()["scaler"] = trainer.accelerator.scaler.state_dict()
        return {"examples": len(trainer.train_dataset), "loss": output.training_loss}

    def _begin(self, start: int) -> None:
        """Brings the new optimizer and scheduler to the round's first step."""
        trainer = self.trainer
        self._load_optimizers([trainer.optimizer])
        if self._keeps_optimizer and "scaler" in client_state() and trainer.accelerator.scaler:
            trainer.accelerator.scaler.load_state_dict(client_state()["scaler"])
        with advancing(trainer.lr_scheduler):
            for _ in range(skip_to_last(trainer.lr_scheduler, start)):
                trainer.lr_scheduler.step()

    def _score(self) -> dict[str, Any]:
        with self._borrowed():
            found = self.trainer.evaluate()
        metrics = {
            name.removeprefix("eval_"): value
            for name, value in found.items()
            if name.startswith("eval_") and not name.endswith(NOT_METRICS)
        }
        data = self.trainer.eval_dataset
        parts = {f"{name}_loss": part for name, part in data.items()} if isinstance(data, dict) else {"loss": data}
        if not all(name in metrics and has_length(part) for name, part in parts.items()):
            raise Invalid(
                "the trainer's evaluation has no loss or no size: want an eval_dataset with labels and a length"
            )
        examples = sum(map(len, parts.values()))
        loss = sum(metrics[name] * len(part) for name, part in parts.items()) / max(examples, 1)
        return {**metrics, "examples": examples, "loss": loss}

    @contextlib.contextmanager
    def _borrowed(self) -> Iterator[None]:
        """Surrounds a use of the trainer, and takes Accelerate's wrappers off the model, because they would pile up."""
        trainer = self.trainer
        wrapped = trainer.model_wrapped
        before = {name: vars(self.model).get(name, _ABSENT) for name in PREPARED}
        try:
            # Each train() would collect all garbage, which takes longer than a few steps.
            with _replaced(accelerate.accelerator, release_memory=lambda *objects: [None] * len(objects)):
                yield
        finally:
            if trainer.model_wrapped is wrapped:  # The Trainer keeps a model in DDP, and does not prepare it again.
                _set_attributes(self.model, before)


class _Round(transformers.TrainerCallback):
    """Limits a training to the steps of one round."""

    def __init__(self, client: _Client, start: int, end: int) -> None:
        self._client = client
        self._start = start
        self._end = end

    def on_train_begin(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        self._client._begin(self._start)

    def on_step_end(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        if state.global_step >= self._end:
            control.should_training_stop = True


def _operations(trainer: Any) -> Callable[[Any], float]:
    """Returns a `floating_point_ops` for one round. The Trainer's own counts the model's parameters in every step."""
    own = trainer.floating_point_ops
    if getattr(own, "__func__", None) is not transformers.Trainer.floating_point_ops:
        return own
    name = getattr(trainer.model, "main_input_name", "input_ids")
    per_value = own({name: torch.empty(1)})
    return lambda inputs: per_value * inputs[name].numel() if per_value and name in inputs else 0


def _write_state(trainer: Any, step: int, folder: str) -> None:
    state = transformers.TrainerState(global_step=step, train_batch_size=trainer.args.train_batch_size)
    state.compute_steps(trainer.args, trainer.args.max_steps)
    state.save_to_json(os.path.join(folder, TRAINER_STATE_NAME))


def _ordered_loader(trainer: Any) -> Any:
    """Returns the trainer's loader, whose order depends only on the trainer's seed and on the epoch."""
    seed = trainer.args.seed if trainer.args.data_seed is None else trainer.args.data_seed
    own_sampler = trainer._get_train_sampler

    def get_sampler(*args: Any) -> Any:
        sampler = own_sampler(*args)
        # Accelerate does the same for a RandomSampler.
        is_random = isinstance(sampler, torch.utils.data.RandomSampler)
        if hasattr(sampler, "generator") and not hasattr(sampler, "set_epoch") and not is_random:
            sampler.set_epoch = lambda epoch: setattr(sampler, "generator", torch.Generator().manual_seed(seed + epoch))
        return sampler

    with (
        library_seeds.mixing(None),
        _replaced(trainer.accelerator.dataloader_config, use_seedable_sampler=True, data_seed=seed),
        _replaced(trainer, _get_train_sampler=get_sampler),
    ):
        loader = trainer.get_train_dataloader()
    if not hasattr(loader, "set_epoch"):
        raise Invalid(
            "get_train_dataloader returns a loader that cannot skip to a round: return accelerator.prepare(loader)"
        )
    return loader


@contextlib.contextmanager
def _own_optimizer_restored(trainer: Any) -> Iterator[None]:
    """Leaves the trainer without an optimizer and a scheduler, or with the user's own as they were."""
    parts = [x for x in (trainer.optimizer, trainer.lr_scheduler, trainer.accelerator.scaler) if x is not None]
    states = [copy.deepcopy(x.state_dict()) for x in parts]
    try:
        with _replaced(trainer, optimizer=trainer.optimizer, lr_scheduler=trainer.lr_scheduler):
            yield
    finally:
        trainer.callback_handler.optimizer = trainer.optimizer
        trainer.callback_handler.lr_scheduler = trainer.lr_scheduler
        for x, state in zip(parts, states):
            x.load_state_dict(state)


@contextlib.contextmanager
def _replaced(owner: object, **values: Any) -> Iterator[None]:
    """Gives an object other attributes within the block."""
    before = {name: vars(owner).get(name, _ABSENT) for name in values}
    _set_attributes(owner, values)
    try:
        yield
    finally:
        _set_attributes(owner, before)


def _set_attributes(owner: object, values: dict[str, Any]) -> None:
    attributes = cast(dict, vars(owner))
    for name, value in values.items():
        if value is _ABSENT:
            attributes.pop(name, None)
        else:
            attributes[name] = value
