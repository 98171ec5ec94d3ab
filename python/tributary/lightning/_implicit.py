"""Handles what Lightning does without being asked, under DDP or SLURM."""

import copy
import sys
from typing import Any, Callable

import torch

from .._base.guard import guarded
from .._base.once import WarnOnce
from .._base.script_files import is_library
from ._contract import package_of

PREDICTION_HOOKS = ("on_predict_batch_end", "on_predict_epoch_end", "on_predict_end")


def batch_sampler_of(trainer: Any, loader: torch.utils.data.DataLoader) -> Any:
    """Returns the batch sampler of the training data. As under DDP, data in its stored order is shuffled."""
    own: Any = loader.batch_sampler
    is_ordered = type(getattr(own, "sampler", None)) is torch.utils.data.SequentialSampler
    if not is_ordered or not trainer._accelerator_connector.use_distributed_sampler or trainer.overfit_batches:
        return own
    shuffled = copy.copy(own)
    shuffled.sampler = torch.utils.data.RandomSampler(own.sampler.data_source)
    return shuffled


def without_requeue_file(connector: Any, own: Callable, stage: Any, path: Any, *args: Any, **options: Any) -> Any:
    """Takes the place of `_parse_ckpt_path`, which under SLURM would choose the file of any earlier requeue.

    A job resumes from its own state, and a new one must not begin where an earlier experiment has ended.
    """
    kind = type(connector)
    if path is None:
        connector.__class__ = type(kind.__name__, (kind,), {"_hpc_resume_path": None})
    try:
        return own(stage, path, *args, **options)
    finally:
        connector.__class__ = kind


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
