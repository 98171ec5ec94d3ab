"""Lightning's Trainer on a job: `tributary.lightning.adopt(trainer)` before `fit` is the only change to a script.

It works with `lightning.pytorch` and with `pytorch_lightning`, and imports neither.
"""

from typing import Any, Optional, TypeVar

from .._base.arguments import job_name
from ..errors import Invalid
from ._fit import ENDLESS, OWN_LOOP, Fit, log  # noqa: F401 (release 0.3.0 had these names here)

__all__ = ["adopt"]

T = TypeVar("T")


def adopt(
    trainer: T, job: Optional[str] = None, *, ranks: Optional[int] = None, seed: Optional[int] = None, **options: Any
) -> T:
    """Makes `fit` of a Lightning `Trainer` train a job together with the other processes, and returns the trainer.

    The job takes its optimizer and schedulers from your `configure_optimizers`. Gradient clipping, gradient
    accumulation and the number of training steps come from the Trainer's arguments. Each rank takes its share of the
    batches of the training `DataLoader`, as a process of DDP would. Every process validates; the one that computes rank
    0 logs, saves checkpoints and decides when to stop early. A restarted process continues at the job's step, and
    `ckpt_path` starts a new job from a checkpoint.

    Args:
        trainer: A Trainer with one device.
        job: The job's name, by default the one from `tributary run`.
        ranks: The number of data streams of a new job, by default one for each process that the launcher starts.
        seed: Determines the order of the data and the random numbers of dropout. It defaults to the seed given to
            `seed_everything`.
        **options: Further arguments of `wrap`.
    """
    if not hasattr(trainer, "fit_loop") or isinstance(trainer, type):
        raise TypeError(
            f"adopt() got {trainer!r:.60}: want a Trainer of Lightning, "
            "as in tributary.lightning.adopt(Trainer(max_epochs=3))"
        )
    for name in options.keys() & {"steps", "clip", "schedule", "group"}:
        raise Invalid(
            f"adopt() takes no {name}=: the job's length, clipping and schedule are those of the Trainer and its module"
        )
    Fit(trainer, job_name(job), ranks, seed, options)
    return trainer
