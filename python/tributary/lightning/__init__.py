"""Lightning's Trainer on a job: `tributary.lightning.adopt(trainer)` before `fit` is the only change to a script.

`client` turns a plain Trainer into a federated client.
It works with `lightning.pytorch` and with `pytorch_lightning`, and imports neither.
"""

from typing import Any, TypeVar

from .._base.arguments import job_name
from ..errors import Invalid
from ._client import Client
from ._fit import Fit

__all__ = ["adopt", "client"]

T = TypeVar("T")


def adopt(
    trainer: T,
    job: str | None = None,
    *,
    ranks: int | None = None,
    seed: int | None = None,
    divide_evaluation: bool = False,
    **options: Any,
) -> T:
    """Modifies a Lightning `Trainer` so that `trainer.fit` trains through Tributary, and returns the trainer.

    The job takes its optimizer and schedulers from your `configure_optimizers`. Gradient clipping, gradient
    accumulation and the number of training steps come from the Trainer's arguments. Each rank takes its share of the
    batches of the training `DataLoader`, as a process of DDP would. Every process validates; the one that computes rank
    0 logs and saves checkpoints. A figure without `sync_dist` is that of rank 0's share. A restarted process resumes
    automatically. Use `fit(ckpt_path=…)` only to start a new job from a Lightning checkpoint; under SLURM, the file of
    a requeue is loaded only with `ckpt_path="hpc"`. In the hooks before `on_train_start`, the launcher's first process
    is rank zero.

    Args:
        trainer: A Lightning `Trainer` that was created with `devices=1`.
        job: The job's name. Under `tributary run` it defaults to the value of `--job`, or else the script's name.
        ranks: The number of ranks (gradients per step) of a new job. The default is one for each launched process.
        seed: Determines the order of the data and the random numbers of dropout. The default is the seed that the job's
            creator has given to `seed_everything`, or else its `torch.initial_seed()`.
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
    Fit(trainer, job_name(job), ranks, seed, divide_evaluation, options)
    return trainer


def client(
    trainer: Any,
    module: Any,
    loader: Any,
    val_loader: Any = None,
    *,
    steps: int | None = None,
    keep_optimizer: bool = False,
) -> Client:
    """Turns a plain Lightning `Trainer` with its module and data into a federated client.

    The result is a `TorchClient` for `simulate`, `submit` and `run_client`. Each round continues the order of the data
    and the schedulers of `configure_optimizers`. There, `max_epochs`, `max_steps` and `estimated_stepping_batches` of
    `self.trainer` are those of the whole study. The client reports the size of its data set as its examples, and the
    mean loss of its batches. Under FedProx it adds the proximal term.

    The rate is that of your optimizer, so the job's `federated.local.lr` is refused. Each round runs on a copy of the
    trainer, which shares your own callbacks and the loggers, and neither validates nor saves checkpoints. Under
    torchrun with `strategy="ddp"`, all processes are one site: they divide the batches of `loader`, and each evaluates
    all of `val_loader`. FSDP and DeepSpeed are refused.

    Args:
        trainer: A `Trainer` that has not been used.
        module: The `LightningModule`.
        loader: The `DataLoader` for training. Its sampler is seeded from the job's `seed`, the client and the epoch.
        val_loader: A `DataLoader` for the client's evaluation. It reports what `validation_step` logs, without the
            prefix `val_`, and needs a `val_loss`.
        steps: The optimizer steps of each round. The default is the trainer's `max_steps` or `max_epochs`.
        keep_optimizer: Whether the optimizers' state lasts from round to round, in `client_state()`. By default each
            round starts with new optimizers.
    """
    return Client(trainer, module, loader, val_loader, steps, keep_optimizer)
