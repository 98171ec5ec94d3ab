"""The events of a training loop that a check can observe."""

from typing import Any, Callable, Iterator, NamedTuple, SupportsFloat

import torch

from ..._loop.due import Assignment


class Data(NamedTuple):
    """What a loader knows about a step."""

    batches: int  # of one process for one rank
    size: int | None = None  # of a batch; None if it varies, or is unknown
    epoch_steps: float | None = None


class Push(NamedTuple):
    """What step() is about to push beside the gradients."""

    loss: SupportsFloat | None
    examples: float
    null: bool  # whether the step goes on without a gradient of this rank


class Check:
    """A check overrides the events that it needs. They are listed in the order in which a unit has them.

    The processes of a group reach `assigned`, `pulled`, `before_push` and `sending` together, so these may communicate
    in an `UnguardedCheck`. The events of all other checks run within `guarded`.
    """

    def epochs_planned(self, epoch_of: Callable[[int], int]) -> None:
        """A trainer, which does not use `Optimizer.epochs`, has joined. `epoch_of` returns the epoch of a step."""

    def assigned(self, work: Assignment) -> None:
        """An assignment has arrived, and the model does not have its values yet."""

    def installed(self, version: int) -> None:
        """The model has got a version of the job's values."""

    def pulled(self) -> None:
        """The assignment is due, or the job has ended."""

    def data_planned(self, describe: Callable[[], Data]) -> None:
        """A trainer is about to load batches. `describe` computes the data of the job's first step."""

    def loader_made(self, dataset: Any, batch_size: int, seed: int, sampler: str | None) -> None:
        """The loop has a new loader. `sampler` is the digest of its order, if the script chooses that."""

    def placed(self, devices: set[torch.device]) -> None:
        """The process's first unit has found the model on these devices."""

    def beginning(self, late: bool) -> None:
        """A unit begins, and the model is as the loop has left it. `late` says that its gradients exist already."""

    def began(self) -> None:
        """The model and `store=` are ready for the forward pass. Late units and DiLoCo's rounds lack this event."""

    def first_batch_due(self, source: str, read: Callable[[int], Iterator]) -> None:
        """The unit's first batch is about to be read. `read(step)` yields that of an earlier step again and again."""

    def first_batch(self, source: str, batch: object) -> None:
        """The unit's first batch has been read. `source` names the order of its loader."""

    def batch(self, batch: object, source: str) -> None:
        """The loop is about to get a batch. `source` names its loader in all processes."""

    def seeded(self) -> None:
        """The global generators have got the unit's seed."""

    def computed(self, follows: bool) -> None:
        """step() has the gradients, and has not unscaled them yet. `follows` is `Loop.follows`."""

    def before_push(self, push: Push) -> None:
        """The unit is complete."""

    def sending(self) -> None:
        """The unit is about to leave, since no process of the group has stopped the job."""

    def left(self, loads: bool, closing: bool) -> None:
        """The script leaves a job that goes on. `loads` is `Loop.loads`, and `closing` says that it calls close()."""

    def close(self) -> None:
        """The check has to remove its hooks."""


class UnguardedCheck(Check):
    """A check whose events communicate, or do more than warn. It guards the local computation of warnings itself."""
