"""Schedulers that advance several times in one step of the job, as Accelerate makes them do under DDP."""

from typing import Any

from torch.optim import lr_scheduler

_Scheduler: Any = lr_scheduler.LRScheduler


class Repeated:
    """Steps a scheduler several times in each call."""

    _step_count = 0  # Accelerate may add to it.

    def __init__(self, scheduler: Any, times: int) -> None:
        self.scheduler = scheduler
        self.times = times
        self.omitted = 0

    def step(self, *args: object, **options: object) -> None:
        """As in Accelerate, a `OneCycleLR` stays at its end."""
        for _ in range(self.times):
            if hasattr(self.scheduler, "total_steps") and self.scheduler.last_epoch >= self.scheduler.total_steps:
                self.omitted += 1
            else:
                self.scheduler.step(*args, **options)


class RepeatedScheduler(Repeated, _Scheduler):
    """Looks like a `ChainedScheduler` that counts the calls, so the job finds and moves it in place of its part."""

    @property
    def optimizer(self) -> Any:
        return self.scheduler.optimizer

    @property
    def last_epoch(self) -> int:
        counting = self.scheduler
        while not hasattr(counting, "last_epoch"):
            counting = counting._schedulers[0]
        return int(counting.last_epoch + self.omitted) // self.times

    @property
    def _schedulers(self) -> list:
        return [self.scheduler]

    @property
    def _last_lr(self) -> Any:
        return getattr(self.scheduler, "_last_lr", None)
