"""Warns a script that relies on the number of processes of Accelerate or Lightning, without importing either.

`script.py` checks the source of every script. This module adds the reads that only a run can tell apart.
"""

import functools
import sys
import types
import weakref
from typing import Any, Callable, Optional

from ..._base.findings import Refusals
from ..._base.guard import guarded
from ..._base.imports import after_import
from ..._base.once import WarnOnce
from ..._base.readers import outer_reader
from ..._base.script_files import FRAMEWORKS, is_library
from ..._launch.lengths import Joined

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

    def __init__(self, job: str = "", ranks: int = 1, refuse: Optional[Refusals] = None) -> None:
        self.job = job
        self._refuse = refuse or Refusals()
        self._has_read = False
        self._ranks = ranks
        self._warn = WarnOnce()

    def note_read(self, name: str, size: int) -> None:
        """Warns that the script has read the number of processes under a name."""
        self._has_read = True
        if self._ranks > 1:
            self._warn(
                "job %r: %s is %d, although a step has the batches of %d ranks: "
                "scale batches and rates by tributary.world_size(), and count a schedule in optimizer steps",
                self.job,
                name,
                size,
                self._ranks,
            )

    def note_scheduler(self) -> None:
        """Refuses a scheduler that Accelerate would step once for each process.

        A script that has read the number of processes may have multiplied the schedule's length by it, which is right.
        """
        if self._ranks == 1 or self._refuse.allows("prepared-scheduler"):
            return
        text = (
            f"job {self.job!r}: Accelerate does not step a prepared scheduler once for each of the {self._ranks} "
            f"ranks, so only 1/{self._ranks} of a schedule for that many processes runs: leave the scheduler out of "
            "prepare(), give it the length opt.steps, and step it if accelerator.sync_gradients"
        )
        if not self._has_read:
            self._refuse("prepared-scheduler", text)
        self._warn.about("scheduler", "%s", text)


class Watch:
    """Passes what a script does to the `World` of its job, or keeps it until a job is known.

    Attributes:
        of_role: Returns the world of `lead` or of a trainer.
    """

    def __init__(self) -> None:
        self.of_role: Callable[[], Optional[World]] = type(None)
        self._early: dict[str, Callable[[World], None]] = {}

    def _choose(self, joined: Optional[World]) -> Optional[World]:
        """Returns the role's world, unless the script has joined another job: a role may outlive its own."""
        of_role = self.of_role()
        return of_role if joined is None or (of_role is not None and of_role.job == joined.job) else joined

    def note(self, kind: str, event: Callable[[World], None]) -> None:
        """Calls `event` with the world, now or in `report_early`. Only the last early event of a kind is kept."""
        world = self._choose(_joined_world())
        if world is None:
            self._early[kind] = event
        else:
            event(world)

    def report_early(self, world: World) -> None:
        """Tells a world what the script has done before its job was known."""
        while self._early:
            self._early.pop(next(iter(self._early)))(self._choose(world) or world)


class Count:
    """Takes the place of a framework's attribute with the number of processes, and reports the script's reads."""

    def __init__(self, name: str, watch: Watch) -> None:
        self._name = name
        self._watch = watch

    def __set__(self, instance: object, size: int) -> None:
        vars(instance)[self._name] = size

    def __get__(self, instance: object, owner: Optional[type] = None) -> Any:
        if instance is None:
            return self
        if self._name not in vars(instance):
            raise AttributeError(self._name)
        size: int = vars(instance)[self._name]
        self._note_read(size, sys._getframe())
        return size

    @guarded
    def _note_read(self, size: int, frame: types.FrameType) -> None:
        reader = outer_reader(frame, FRAMEWORKS, _FORWARDERS)
        if not is_library(reader.package):
            names = [self._name, *(name for name in reader.through if not name.startswith("__"))]
            self._watch.note("read", lambda world: world.note_read(names[-1], size))


accelerate = Watch()
fabric = Watch()
_joined: Callable[[], Optional[Joined]] = type(None)  # the job that this process has joined last
_its_world = World()


def _joined_world() -> Optional[World]:
    job = _joined()
    return _its_world if job is not None and job.trains else None


def enter(member: Joined, job: str, ranks: int, refuse: Refusals) -> None:
    """Warns of what the script has done so far, and of what it does while it trains a job."""
    global _joined, _its_world
    _joined = weakref.ref(member)
    _its_world = World(job, ranks, refuse)
    watch_frameworks()
    accelerate.report_early(_its_world)
    fabric.report_early(_its_world)


def world_of(job: str, ranks: int, refuse: Refusals) -> World:
    """Returns a world for a job. If `enter` has made one, it returns that world, so no warning is repeated."""
    world = _joined_world()
    return world if world is not None and world.job == job else World(job, ranks, refuse)


@functools.lru_cache(maxsize=None)
def watch_frameworks() -> None:
    """Puts the watches into the frameworks that the script has imported, or will import."""
    for module in _COUNTS:
        after_import(module, _watch_count)
    after_import("accelerate.scheduler", _watch_schedulers)


@guarded
def _watch_count(module: types.ModuleType) -> None:
    name, *classes = _COUNTS[module.__name__]
    for cls in filter(None, (getattr(module, cls, None) for cls in classes)):
        if name not in vars(cls):  # A version with a property of its own keeps it.
            setattr(cls, name, Count(name, accelerate if name == "num_processes" else fabric))


@guarded
def _watch_schedulers(module: types.ModuleType) -> None:
    cls = getattr(module, "AcceleratedScheduler", None)
    if cls is None:
        return
    own = cls.__init__

    @functools.wraps(own)
    def prepare(self: Any, *args: object, **options: object) -> None:
        own(self, *args, **options)
        if steps_for_each_process(self):
            accelerate.note("scheduler", World.note_scheduler)

    cls.__init__ = prepare


def steps_for_each_process(prepared: object) -> bool:
    """Reports whether Accelerate would step a prepared scheduler once for each process under DDP."""
    return getattr(prepared, "step_with_optimizer", False) and not getattr(prepared, "split_batches", False)
