"""Lightning's Trainer on a job: `tributary.lightning.adopt(trainer)` before `fit` is the only change to a script.

It works with `lightning.pytorch` and with `pytorch_lightning`, and imports neither.
"""

from typing import Any, Optional, TypeVar

from .._base.arguments import job_name
from ..errors import Invalid
from ._fit import Fit

__all__ = ["adopt"]

T = TypeVar("T")


def adopt(
    trainer: T,
    job: Optional[str] = None,
    *,
    ranks: Optional[int] = None,
    seed: Optional[int] = None,
    divide_evaluation: bool = False,
    **options: Any,
) -> T:
    """Modifies a Lightning `Trainer` so that `trainer.fit` trains through Tributary, and returns the trainer.

    The job takes its optimizer and schedulers from your `configure_optimizers`. Gradient clipping, gradient
    accumulation and the number of training steps come from the Trainer's arguments. Each rank takes its share of the
    batches of the training `DataLoader`, as a process of DDP would. Every process validates; the one that computes rank
    0 logs, saves checkpoints and decides when to stop early. A restarted process resumes automatically. Use
    `fit(ckpt_path=…)` only to start a new job from a Lightning checkpoint.

    Args:
        trainer: A Lightning `Trainer` that was created with `devices=1`.
        job: The job's name. Under `tributary run` it defaults to the value of `--job`, or else the script's name.
        ranks: The number of ranks (gradients per step) of a new job. The default is one for each launched process.
        seed: Determines the order of the data and the random numbers of dropout. It defaults to the seed given to
            `seed_everything`.
        divide_evaluation: Whether the processes [divide the batches](../evaluation.md) of validation and test.
            Otherwise each computes all of them.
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
    fit = Fit(trainer, job_name(job), ranks, seed, options)
    if divide_evaluation:
        fit.divide_evaluation()
    return trainer
