"""Gives a loop's script its job's size as the number of processes of Accelerate or Fabric, without importing either.

The frameworks themselves still read their own number. So does the script of a trainer or of DiLoCo, with a warning.
`script.py` checks the source of every script. This module adds the reads that only a run can tell apart.
"""

import functools
import re
import sys
import traceback
import types
import weakref
from typing import TYPE_CHECKING, Any, Callable

from ..._base import script_files
from ..._base.findings import Refusals
from ..._base.guard import guarded
from ..._base.imports import after_import
from ..._base.once import WarnOnce
from ..._base.readers import outer_reader
from ..._base.script_files import FRAMEWORKS, is_library, is_pythons
from .partial import find_partial

if TYPE_CHECKING:
    from ..._launch.lengths import Joined

# The functions of the frameworks that only pass the number on.
_FORWARDERS = ("world_size", "num_processes", "__getattr__", "__get__")
# For each module that keeps a number of processes: the attribute, and the classes whose instances have it.
_COUNTS = {
    "accelerate.state": ("num_processes", "PartialState", "AcceleratorState"),
    "lightning.fabric.strategies.single_device": ("world_size", "SingleDeviceStrategy"),
    "lightning_fabric.strategies.single_device": ("world_size", "SingleDeviceStrategy"),
}
_JOINS = re.compile(r"\b(wrap|ZerothOrder|tributary\.Optimizer)\(")


class World:
    """Knows which number of processes a script has read, and compares that with its job.

    Attributes:
        size: The number that a loop's script reads, or 0 if the script reads the framework's own number.
    """

    def __init__(self, job: str = "", ranks: int = 1, refuse: Refusals | None = None, size: int = 0) -> None:
        self.job = job
        self.size = size
        self._refuse = refuse or Refusals()
        self._ranks = ranks
        self._warn = WarnOnce()
        self._other: tuple[str, int] | None = None  # the name and value of a read that was not the job's size
        self._has_scheduler = False
        self._is_checked = False

    def note_read(self, name: str, value: int, own: int) -> None:
        """Takes note that the script has read a number of processes, where the framework has `own`."""
        if value != own and not self._is_checked:
            self._is_checked = True
            self._refuse_partial(name, value)
        if (value != max(self.size, own)) if self.size else (self._ranks > 1 or value != own):
            self._other = name, value
            self._refuse_other_schedule()
            self._warn(
                "job %r: %s is %d, although a step has the batches of %d ranks: "
                "scale batches and rates by tributary.world_size(), and count a schedule in optimizer steps",
                self.job,
                name,
                value,
                self._ranks,
            )

    @guarded
    def _refuse_partial(self, name: str, value: int) -> None:
        for (path, line), divides_data in find_partial(script_files.sources()):
            place = f"{script_files.shown(path)}:{line}"
            if divides_data:
                problem = (
                    f"{place} divides data by the process's index, which is no rank: "
                    "pass all of the data to opt.epochs, opt.loader or opt.map, which divide it"
                )
            else:
                problem = (
                    f"the value that {place} gathers covers one process: compute without it and without {name}, "
                    "and to weigh a batch by its tokens, pass their number to opt.record(examples=…)"
                )
            self._refuse("one-process", f"job {self.job!r}: {name} is {value}, but {problem}")

    def scheduler_steps(self) -> int:
        """Returns how often a prepared scheduler advances in a step, or 0 to leave that to Accelerate."""
        self._has_scheduler = bool(self.size)
        self._refuse_other_schedule()
        return self._other[1] if self.size and self._other else self.size

    def _refuse_other_schedule(self) -> None:
        if self._has_scheduler and self._other is not None:
            name, value = self._other
            self._refuse(
                "world-size",
                f"job {self.job!r}: {name} was {value}, but a prepared scheduler advances by {self.size} in each step: "
                f"read {name} after wrap(), or give the launcher the job's ranks, as --ranks {self._ranks}",
            )


class Watch:
    """Passes what a script does to the `World` of its job, or keeps it until a job is known.

    Attributes:
        of_role: Returns the world of `lead` or of a trainer.
    """

    def __init__(self) -> None:
        self.of_role: Callable[[], World | None] = type(None)
        self._early: dict[str, Callable[[World], None]] = {}

    def _choose(self, joined: World | None) -> World | None:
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

    def answer(self, name: str, own: int, reader: str) -> int:
        """Returns the number of processes for the script's file `reader`, or for a trainer's script if that is ""."""
        joined = _joined_world()
        world = self._choose(joined)
        if not reader or (is_pythons(reader) and not _joins(reader)):
            value = own
        elif world is not None:
            value = max(world.size, own)
        elif _joins(reader):
            from ..._launch.lengths import expected_size  # It imports numpy, which the command does not need.

            value = max(expected_size(), own)
        else:
            value = own
        if world is not None:
            world.note_read(name, value, own)
        if joined is None and (world is None or world.size):  # The script may size its next job by the number.
            self._early["read"] = lambda later: later.note_read(name, value, own)
        return value

    def report_early(self, world: World) -> None:
        """Tells a world what the script has done before its job was known."""
        while self._early:
            self._early.pop(next(iter(self._early)))(self._choose(world) or world)


class Count:
    """Takes the place of a framework's attribute with the number of processes, and answers the script's reads."""

    def __init__(self, name: str, watch: Watch) -> None:
        self._name = name
        self._watch = watch

    def __set__(self, instance: object, size: int) -> None:
        vars(instance)[self._name] = size

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        if instance is None:
            return self
        if self._name not in vars(instance):
            raise AttributeError(self._name)
        own: int = vars(instance)[self._name]
        return self._answer(own, sys._getframe()) or own

    @guarded
    def _answer(self, own: int, frame: types.FrameType) -> int:
        reader = outer_reader(frame, FRAMEWORKS, _FORWARDERS)
        if is_library(reader.package):
            return own
        names = [self._name, *(name for name in reader.through if not name.startswith("__"))]
        is_trainers = names[-1] != self._name  # as `TrainingArguments.world_size`
        return self._watch.answer(names[-1], own, "" if is_trainers else reader.place[0])


@functools.cache
def _joins(reader: str) -> bool:
    """Reports whether the project of a file that is running seems to train a job with a loop of its own."""
    texts = (text for path, text in script_files.sources() if is_pythons(path) or not is_pythons(reader))
    return any("tributary" in text and _JOINS.search(text) for text in texts)


def is_in_trainer() -> bool:
    """Reports whether this package's `Trainer` or its adapter for Lightning has made the present call."""
    modules = (str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_stack(sys._getframe()))
    return any(name.startswith(("tributary.hf.", "tributary.lightning.")) for name in modules)


accelerate = Watch()
fabric = Watch()
_joined: Callable[[], "Joined" | None] = type(None)  # the job that this process has joined last
_its_world = World()


def _joined_world() -> World | None:
    job = _joined()
    return _its_world if job is not None and job.trains else None


def enter(member: "Joined", job: str, ranks: int, refuse: Refusals) -> None:
    """Looks at what the script has done so far, and at what it does while it trains a job."""
    global _joined, _its_world
    _joined = weakref.ref(member)
    _its_world = World(job, ranks, refuse, 0 if is_in_trainer() else member.world_size)
    accelerate.report_early(_its_world)
    fabric.report_early(_its_world)


def world_of(job: str, ranks: int, refuse: Refusals) -> World:
    """Returns a world for a loop's job. If `enter` has made one, it returns that world, so no warning is repeated."""
    world = _joined_world()
    return world if world is not None and world.job == job else World(job, ranks, refuse, ranks)


@functools.cache
def watch_frameworks() -> None:
    """Puts the watches into the frameworks that the script has imported, or will import."""
    for module in _COUNTS:
        after_import(module, _watch_count)


@guarded
def _watch_count(module: types.ModuleType) -> None:
    name, *classes = _COUNTS[module.__name__]
    for cls in filter(None, (getattr(module, cls, None) for cls in classes)):
        if name not in vars(cls):  # A version with a property of its own keeps it.
            setattr(cls, name, Count(name, accelerate if name == "num_processes" else fabric))
    made = name == "num_processes" and getattr(module.PartialState, "_shared_state", {}).get(name)
    if made and any(name in text for _, text in script_files.sources()):  # It may have been read already.
        accelerate.answer(name, made, "")
