"""Gives a process that does not lead the log level of DDP's replicas, and no progress bars of transformers."""

import functools
import logging
from typing import Any, Callable, Iterable

import transformers
from transformers.training_args import trainer_log_levels

from .._base import launchers
from .._launch import machines
from .._launch.leading import unsaved_job


class Level(int):
    """A log level that knows its values for both roles. Loggers keep the object, so they can follow the lead."""

    leading: int
    following: int

    @classmethod
    def of(cls, leading: int, following: int, leads: bool) -> "Level":
        """Returns the level for one role."""
        level = cls(leading if leads else following)
        level.leading = leading
        level.following = following
        return level


class Verbosity:
    """Sets how much this process prints. Until a job names its leader, the launch's first process counts as that."""

    def __init__(self) -> None:
        self._leads = bool(unsaved_job()) or (launchers.is_first() and not machines.follows())

    def install(self) -> None:
        """Extends the method from which the Trainer and scripts take their log level, and the creation of bars."""
        own = transformers.TrainingArguments.get_process_log_level

        @functools.wraps(own)
        def get_process_log_level(args: transformers.TrainingArguments) -> int:
            level = own(args)
            leading = getattr(level, "leading", level)  # The level "passive" is the one that was set last.
            replica = trainer_log_levels[args.log_level_replica]
            return Level.of(leading, leading if replica < 0 else replica, self._leads)

        setattr(transformers.TrainingArguments, "get_process_log_level", get_process_log_level)
        if set_hook := getattr(transformers.utils.logging, "set_tqdm_hook", None):
            self._next_hook = set_hook(self._create_bar)

    def _create_bar(self, factory: Callable, args: tuple, options: dict) -> Any:
        if not self._leads:
            options = {**options, "disable": True}
        return self._next_hook(factory, args, options) if self._next_hook else factory(*args, **options)

    def follow(self, leads: bool, callbacks: Iterable[object]) -> None:
        """Changes the role, with all loggers that have got its level and the progress bar among the callbacks."""
        if leads == self._leads:
            return
        self._leads = leads
        for logger in (logging.root, *logging.root.manager.loggerDict.values()):
            if isinstance(logger, logging.Logger) and isinstance(logger.level, Level):
                logger.setLevel(Level.of(logger.level.leading, logger.level.following, leads))
        for callback in callbacks:
            bar: Any = getattr(callback, "training_bar", None)
            if hasattr(bar, "last_print_t"):  # A bar that was disabled from its start lacks that, and cannot draw.
                bar.clear()
                bar.disable = not leads


verbosity = Verbosity()
verbosity.install()
