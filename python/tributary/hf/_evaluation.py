"""Divides the calls of a Trainer's `prediction_step`, and lets its own loop collect their results in order."""

import contextlib
import functools
import inspect
from typing import Any, Callable, Iterator

import torch
import transformers

from .._base.attributes import replacing
from .._evaluation.divider import Divider
from .._evaluation.effects import Snapshot
from .._evaluation.reader import StandIn, as_loader
from .._evaluation.undivided import Undivided
from .._evaluation.work import ASK, Evaluation

STEPS = ("evaluate", "evaluation_loop", "prediction_step", "compute_loss")


def _is_stock(method: Any) -> bool:
    code = getattr(getattr(method, "__func__", None), "__globals__", {})  # functools.wraps changes __module__.
    return code.get("__name__", "").startswith(("transformers.", "tributary."))


class Evaluations:
    """The evaluations of one Trainer, which each method takes, so that no cycle keeps its model alive."""

    def __init__(self, job: str, connection: dict) -> None:
        self._divider = Divider.before_training(job, connection)

    def follow(self, trainer: Any, divider: Divider) -> None:
        """Takes the divider of the job that the Trainer has joined."""
        self._divider = divider
        divider.advise("")
        if self._divides(trainer) and trainer.eval_dataset is not None:
            divider.prepare()

    def _divides(self, trainer: Any) -> bool:
        asked = trainer.divide_evaluation
        if asked is False:
            self._divider.advise("to divide it, set trainer.divide_evaluation = True")
        if not (self._divider.has_peers if asked is None else asked) or trainer.args.world_size > 1:
            return False
        if trainer._diloco is not None:
            self._divider.explain("each process of DiLoCo has its own weights", bool(asked))
            return False
        own = [name for name in STEPS if not _is_stock(getattr(trainer, name))]
        if own and not asked:
            self._divider.explain(f"{type(trainer).__name__} has its own {own[0]}: {ASK}", asked=False)
        return bool(asked or not own)

    def loop(self, trainer: Any, own: Callable, *args: Any, **kwargs: Any) -> Any:
        """Takes the place of `own`, which is the `evaluation_loop` of transformers."""
        call = inspect.signature(transformers.Trainer.evaluation_loop).bind(trainer, *args, **kwargs)
        call.apply_defaults()
        _, loader, *options = call.args
        if self._divides(trainer) and self._can_read(trainer, loader):
            with contextlib.closing(self._batches(trainer, loader, call.arguments)) as batches:
                return own(StandIn(loader, lambda: batches), *options)
        return own(*args, **kwargs)

    def _can_read(self, trainer: Any, loader: Any) -> bool:
        try:
            return as_loader(loader) is loader
        except Undivided as reason:
            self._divider.explain(reason, bool(trainer.divide_evaluation))
            return False

    def _batches(self, trainer: Any, loader: Any, options: dict) -> Any:
        """Yields the loop's inputs. It begins when the loop has prepared the model."""
        trainer.callback_handler.eval_dataloader = loader
        results = self._divide(trainer, loader, options)
        yield from loader if results is None else _replay(trainer, loader, results)

    def _divide(self, trainer: Any, loader: Any, options: dict) -> Iterator | None:
        args = trainer.args
        if args.torch_compile and not trainer.state.max_steps:  # Only the loop has the compiled model.
            self._divider.explain("torch_compile is set, and train() has not run", bool(trainer.divide_evaluation))
            return None
        loss_only = options["prediction_loss_only"]
        loss_only = args.prediction_loss_only if loss_only is None else loss_only
        model = trainer._wrap_model(trainer.model, training=False)
        name = options["metric_key_prefix"], loss_only, options["ignore_keys"], _plain(vars(trainer).get("_gen_kwargs"))
        evaluation = Evaluation(
            functools.partial(_step, trainer, model, loss_only, options["ignore_keys"]),
            loader,
            trainer.model,
            name,
            asked=bool(trainer.divide_evaluation),
            owner=trainer,
            ignored=(trainer.train_dataset, trainer.eval_dataset, trainer.optimizer),
        )
        # Seq2SeqTrainer fills in defaults after its first batch, which may change the length of the next ones.
        generation = Snapshot({"config": getattr(trainer.model, "generation_config", None)})
        results = self._divider.divide(evaluation)
        if results is None:
            generation.restore()
        return results


def _plain(options: dict | None) -> dict:
    """Leaves out objects, whose text may have their address."""
    return {name: x for name, x in (options or {}).items() if isinstance(x, (int, float, str))}


def _step(trainer: Any, model: torch.nn.Module, loss_only: bool, ignore_keys: Any, _: int, inputs: Any) -> tuple:
    loss, logits, labels = trainer.prediction_step(model, inputs, loss_only, ignore_keys=ignore_keys)
    if logits is not None and trainer.preprocess_logits_for_metrics is not None:
        logits = trainer.preprocess_logits_for_metrics(logits, labels)
    return dict(inputs) if "inputs" in trainer.args.include_for_metrics else {}, (loss, logits, labels)


def _replay(trainer: Any, loader: Any, results: Iterator) -> Iterator[dict]:
    """Yields each batch's inputs, for which `prediction_step` then returns the known outputs."""
    with contextlib.ExitStack() as stack:
        if is_prepared := hasattr(loader, "gradient_state"):  # It tells gather_for_metrics to trim the last batch.
            loader.begin()
            stack.callback(loader.end)
        for i, (inputs, outputs) in enumerate(results):
            if is_prepared:
                loader.end_of_dataloader = i == len(loader) - 1
            with replacing(trainer, prediction_step=lambda *_, **__: outputs, preprocess_logits_for_metrics=None):
                yield inputs
