"""Warns a script that relies on the number of processes of Accelerate or Lightning, without importing either.

`_loop/world_check.py` checks the source of every script. This module adds the reads that only a run can tell apart.
"""

import functools
import sys
import types
from typing import Any, Callable, Optional

from .._base.imports import after_import
from .._base.once import WarnOnce
from .._base.readers import outer_reader
from .._base.script_files import FRAMEWORKS

# The functions of the frameworks that only pass the number on.
_FORWARDERS = ("world_size", "num_processes", "__getattr__", "__get__")
# For each module that keeps a number of processes: the attribute, and the classes whose instances have it.
_COUNTS = {
    "accelerate.state": ("num_processes", "PartialState", "AcceleratorState"),
    "lightning.fabric.strategies.single_device": ("world_size", "SingleDeviceStrategy"),
    "lightning_fabric.strategies.single_device": ("world_size", "SingleDeviceStrategy"),
}


class World:
    """Warns a script that relies on its framework's number of processes, which does not count the job's ranks."""

    def __init__(self, job: str = "", ranks: int = 1) -> None:
        self._job = job
        self._ranks = ranks
        self._warn = WarnOnce()

    def note_read(self, name: str, size: int) -> None:
        """Warns that the script has read the number of processes under a name."""
        if self._ranks > 1:
            self._warn(
                "job %r: %s is %d, although a step has the batches of %d ranks: "
                "scale batches and rates by tributary.world_size(), and count a schedule in optimizer steps",
                self._job,
                name,
                size,
                self._ranks,
            )

    def note_scheduler(self, prepared: Any) -> None:
        """Warns of a scheduler that Accelerate would step once for each process."""
        if self._ranks > 1 and prepared.step_with_optimizer and not prepared.split_batches:
            self._warn(
                "job %r: Accelerate does not step a prepared scheduler once for each of the %d ranks, so only 1/%d of "
                "a schedule for that many processes runs: leave the scheduler out of prepare(), give it the length "
                "opt.steps, and step it if accelerator.sync_gradients",
                self._job,
                self._ranks,
                self._ranks,
            )


class Count:
    """Takes the place of a framework's attribute with the number of processes, and reports the script's reads."""

    def __init__(self, name: str, world: Callable[[], Optional[World]]) -> None:
        """`world` returns None while no job is known. A read then waits for `report_early_read`."""
        self._name = name
        self.world = world
        self._early: Optional[tuple[str, int]] = None

    def __set__(self, instance: object, size: int) -> None:
        vars(instance)[self._name] = size

    def __get__(self, instance: object, owner: Optional[type] = None) -> Any:
        if instance is None:
            return self
        if self._name not in vars(instance):
            raise AttributeError(self._name)
        size: int = vars(instance)[self._name]
        reader = outer_reader(sys._getframe(), FRAMEWORKS, _FORWARDERS)
        if reader.package not in FRAMEWORKS:
            names = [self._name, *(name for name in reader.through if not name.startswith("__"))]
            self._note_read(names[-1], size)
        return size

    def _note_read(self, name: str, size: int) -> None:
        world = self.world()
        if world is None:
            self._early = name, size
        else:
            world.note_read(name, size)

    def report_early_read(self, world: World) -> None:
        """Tells a world if the script has read the number before its job was known."""
        if self._early is not None:
            world.note_read(*self._early)
        self._early = None


counts = {name: Count(name, type(None)) for name in ("num_processes", "world_size")}


@functools.lru_cache(maxsize=None)
def watch_counts() -> None:
    """Puts `counts` into the frameworks that the script has imported, or will import."""
    for module in _COUNTS:
        after_import(module, _install)


def _install(module: types.ModuleType) -> None:
    name, *classes = _COUNTS[module.__name__]
    for cls in filter(None, (getattr(module, cls, None) for cls in classes)):
        if name not in vars(cls):  # A version with a property of its own keeps it.
            setattr(cls, name, counts[name])
