"""What a Lightning script learns about its rank and its world, in which Lightning itself sees one process."""

import contextlib
import sys
from typing import Any, Callable, Iterator

from .._base.once import WarnOnce
from .._frameworks.main_process import Role, set_rank
from .._launch.leading import leads_late

OWN_PACKAGES = ("lightning", "pytorch_lightning", "lightning_fabric", "tributary")


class SetupLead:
    """Makes the launcher's first process rank zero in the hooks that run before the job says which process leads.

    Outside of hooks no process is rank zero yet. Loggers thus make no folder, and all processes choose the same one.
    """

    def __init__(self, role: Role, strategy: Any) -> None:
        self._role = role
        self._barrier = role.barrier
        self._strategy = strategy
        self._between_hooks = False
        self.first = True

    def begin(self, job: str, connection: dict) -> None:
        """Chooses the process. The others wait for it in Lightning's barriers."""
        self.first = leads_late(f"{job} setup", connection)
        self._role.barrier = self._barrier
        self._role.move(0, self.first)
        self._role.waits = True
        self._between_hooks = True
        set_rank(self._strategy, 1)

    @contextlib.contextmanager
    def profile(self, own: Callable, name: str) -> Iterator[Any]:
        """Takes the place of the profiler's context, within which Lightning calls each hook."""
        outermost = self._between_hooks
        if outermost:
            self._between_hooks = False
            set_rank(self._strategy, int(not self.first))
        try:
            with own(name) as action:
                yield action
        finally:
            if outermost:
                self._between_hooks = True
                set_rank(self._strategy, 1)

    def end(self) -> None:
        """Lets processes that come later pass all barriers of the setup."""
        self._between_hooks = False
        self._role.move(sys.maxsize, self.first)
        self._role.waits = False


def warn_of_world(trainer: Any, job: str, ranks: int) -> None:
    """Warns of `sync_batchnorm` now, and of `world_size` when the script reads it, if the job has several ranks."""
    if ranks == 1:
        return
    warn = WarnOnce()
    if trainer._accelerator_connector._layer_sync is not None:
        warn(
            "job %r: sync_batchnorm=True has no effect, and each rank normalizes over its own batch: "
            "leave it out, and use larger batches or GroupNorm",
            job,
        )

    def world_size(strategy: object) -> int:
        reader = sys._getframe(1)
        if reader.f_code.co_name == "world_size" and reader.f_back is not None:  # This is the Trainer's property.
            reader = reader.f_back
        if reader.f_globals.get("__name__", "").partition(".")[0] not in OWN_PACKAGES:
            warn(
                "job %r: trainer.world_size is 1, although a step has the batches of %d ranks: "
                "scale batches and rates by the number that you pass to adopt as ranks=",
                job,
                ranks,
            )
        return 1

    type(trainer.strategy).world_size = property(world_size)  # Role has given the strategy a class of its own.
