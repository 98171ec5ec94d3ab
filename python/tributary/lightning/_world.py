"""What a Lightning script learns about its rank and its world, in which Lightning itself sees one process."""

import contextlib
import os
import sys
from typing import Any, Callable, Iterator

from .._base.attributes import replacing
from .._base.findings import Refusals
from .._frameworks.main_process import Role, set_rank
from .._launch.barrier import Barrier
from .._launch.leading import leads_late


class SetupLead:
    """Makes the launcher's first process rank zero in the hooks that run before the job says which process leads.

    Outside of hooks no process is rank zero yet. Loggers thus make no folder, and all processes choose the same one.
    """

    def __init__(self, role: Role, strategy: Any) -> None:
        self._role = role
        self._strategy = strategy
        self._between_hooks = False
        self.first = True

    def begin(self, job: str, connection: dict, barrier: Barrier) -> None:
        """Chooses the process. The others wait for it in Lightning's barriers."""
        self.first = leads_late(f"{job} setup", connection)
        self._role.barrier = self._barrier = barrier  # Its lock has to outlast the setup.
        self._role.move(0, self.first)
        self._role.waits = True
        self._between_hooks = True
        set_rank(self._strategy, 1)

    @contextlib.contextmanager
    def profile(self, own: Callable, name: str) -> Iterator[Any]:
        """Takes the place of the profiler's context, within which Lightning calls each hook."""
        with self._as_in_hook(), own(name) as action:
            yield action

    def call(self, own: Callable, *args: Any, **options: Any) -> Any:
        """Runs a part of Lightning's setup like a hook, so that the first process shows its warnings."""
        with self._as_in_hook():
            return own(*args, **options)

    @contextlib.contextmanager
    def _as_in_hook(self) -> Iterator[None]:
        outermost = self._between_hooks
        if outermost:
            self._between_hooks = False
            set_rank(self._strategy, int(not self.first))
        try:
            yield
        finally:
            if outermost:
                self._between_hooks = True
                set_rank(self._strategy, 1)

    def end(self) -> None:
        """Lets processes that come later pass all barriers of the setup."""
        self._between_hooks = False
        self._role.move(sys.maxsize, self.first)
        self._role.waits = False


@contextlib.contextmanager
def as_rank(role: Role, strategy: Any, rank: int) -> Iterator[None]:
    """Surrounds hooks that this process runs for another rank than 0, and that neither log nor save."""
    set_rank(strategy, rank)
    try:
        with replacing(role, leads=False), replacing(strategy, global_rank=rank, local_rank=rank):
            yield
    finally:
        set_rank(strategy, int(not role.leads))


def keep_sync_dist(trainer: Any, is_training: Callable[[], bool]) -> None:
    """`self.log` drops `sync_dist` unless the strategy is distributed. Outside of hooks, loaders would change."""

    def is_distributed(_: Any) -> bool:
        has_ranks = trainer.evaluating or trainer.sanity_checking or trainer.training and is_training()
        return bool(has_ranks and getattr(trainer.lightning_module, "_current_fx_name", None))

    type(trainer.strategy).is_distributed = property(is_distributed)  # It is the class of this one object.


class BarLead:
    """Shows the progress bar only while this process leads."""

    def __init__(self, trainer: Any, is_first: bool) -> None:
        self._trainer = trainer
        self._is_hidden = not is_first  # Lightning has disabled the bar in the other processes.

    def follow(self, leads: bool, is_training: bool) -> None:
        """`is_training` says that the bar has had the hooks in which an enabled one creates its display."""
        trainer = self._trainer
        bar = trainer.progress_bar_callback
        if bar is None:
            return
        if not leads and getattr(bar, "is_enabled", True):
            bar.disable()
            self._is_hidden = True
        elif leads and self._is_hidden:
            bar.enable()
            self._is_hidden = False
            if is_training:
                bar.on_train_start(trainer, trainer.lightning_module)
                bar.on_train_epoch_start(trainer, trainer.lightning_module)


def note_saved_config(trainer: Any, is_first: bool, is_resumed: bool) -> None:
    """Keeps LightningCLI's callback from refusing the configuration that an earlier leader of the job has saved."""
    for callback in trainer.callbacks:
        if any(cls.__name__ == "SaveConfigCallback" for cls in type(callback).__mro__):
            if not is_first:  # Under DDP, rank 0 would broadcast this.
                callback.already_saved = True
            elif is_resumed and callback.save_to_log_dir and not callback.overwrite:
                callback.already_saved |= os.path.isfile(os.path.join(trainer.log_dir, callback.config_filename))


def refuse_batch_norm(trainer: Any, job: str, ranks: int, refuse: Refusals) -> None:
    """Refuses `sync_batchnorm` if the job has several ranks."""
    if ranks > 1 and trainer._accelerator_connector._layer_sync is not None:
        refuse(
            "sync-batch-norm",
            f"job {job!r}: with sync_batchnorm=True each rank would still normalize over its own batch: "
            "leave it out, and use larger batches or GroupNorm",
        )
