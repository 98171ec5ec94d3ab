"""Handles what Lightning does without being asked, under DDP or SLURM."""

import sys
from typing import Any, Callable

from .._base.guard import guarded
from .._base.once import WarnOnce
from .._base.script_files import is_library
from ..errors import Refused
from ._contract import package_of

PREDICTION_HOOKS = ("on_predict_batch_end", "on_predict_epoch_end", "on_predict_end")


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


def refuse_inner_validation(trainer: Any, job: str, steps: int) -> None:
    """Refuses a validation between the accumulated batches of one of the training's `steps`.

    A process with several ranks would compute some of them before it and some after it. The training's figures would
    also lack the batches that the other ranks have not pushed yet.
    """
    accumulate, batches, every = trainer.accumulate_grad_batches, trainer.num_training_batches, trainer.val_check_batch
    if not trainer.enable_validation or not isinstance(every, int):
        return
    epochs, rest = divmod(steps, -(-batches // accumulate))
    spans_epochs = trainer.check_val_every_n_epoch is None
    end = min(epochs * batches + rest * accumulate, batches * (every if spans_epochs else 1))
    if not any(count % batches % accumulate for count in range(every, end + 1, every)):
        return
    whole = batches - batches % accumulate
    way = f"val_check_interval={max(accumulate, every - every % accumulate)}" if whole else "val_check_interval=1.0"
    if spans_epochs and whole != batches:
        way += f" and limit_train_batches={whole}" if whole else " and check_val_every_n_epoch=1"
    raise Refused(
        f"job {job!r}: a validation after every {every} batches would fall within a step of {accumulate}, where the "
        f"ranks cannot meet: pass {way}"
    )
