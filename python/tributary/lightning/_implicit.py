"""Warns of what Lightning does with the data under DDP without being asked, and a job does not."""

import sys
from typing import Any

import torch

from .._base.guard import guarded
from .._base.once import WarnOnce
from .._base.script_files import is_library
from ._contract import package_of

PREDICTION_HOOKS = ("on_predict_batch_end", "on_predict_epoch_end", "on_predict_end")


@guarded
def warn_of_order(trainer: Any, loader: torch.utils.data.DataLoader, job: str, warn: WarnOnce) -> None:
    """Warns of training data in its stored order, which DDP would shuffle."""
    is_ordered = type(getattr(loader.batch_sampler, "sampler", None)) is torch.utils.data.SequentialSampler
    if is_ordered and trainer._accelerator_connector.use_distributed_sampler and not trainer.overfit_batches:
        warn.in_launch(
            f"order {job}",
            "job %r: the training data is not shuffled, although Lightning would shuffle it under DDP: "
            "pass shuffle=True to the DataLoader, or use_distributed_sampler=False to the Trainer to keep this order",
            job,
        )


@guarded
def warn_of_predictions(trainer: Any, job: str, warn: WarnOnce) -> None:
    """Warns of code that writes predictions, since each process makes all of them."""
    writer = sys.modules[package_of(trainer)].callbacks.BasePredictionWriter
    for owner in (*trainer.callbacks, trainer.lightning_module):
        modules = (getattr(getattr(owner, hook), "__module__", None) or "" for hook in PREDICTION_HOOKS)
        if isinstance(owner, writer) or not all(map(is_library, modules)):
            warn.in_launch(
                f"predictions {job}",
                "job %r: predict() does not divide the data as under DDP, so %s gets all predictions in each process, "
                "and may write them twice: call it only if trainer.is_global_zero, after fit()",
                job,
                type(owner).__name__,
            )


def warn_of_inner_validation(job: str, warn: WarnOnce) -> None:
    """Is called when a process with several ranks validates between two batches of one step."""
    warn(
        "job %r: this process serves several ranks and validates within a step, so the batches of some ranks are on "
        "the other side of the validation than under DDP: if the validation changes the loss, validate after a "
        "multiple of accumulate_grad_batches",
        job,
    )
