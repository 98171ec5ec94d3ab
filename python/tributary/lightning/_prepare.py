"""Calls `prepare_data` once, as DDP does, unless a process needs the call for its own variables.

A process skips the call if a running process with the same working directory has made it, and that call has changed no
attribute, variable or random generator. Each machine makes its own call, unless `prepare_data_per_node` is false.
"""

import inspect
import os
from typing import Any, Callable

import torch

from .._base.attributes import replacing
from .._base.generators import global_states
from .._base.guard import guarded
from .._base.inspection import attributes_of
from .._base.script_files import is_library
from .._evaluation.effects import Snapshot
from .._launch.turns import FinishedBlock, one_at_a_time


def prepare_data(trainer: Any, own: Callable[[], None]) -> None:
    """Lets the processes take turns. Those in one working directory skip a call that has only written files."""
    owners = [x for x in (trainer.datamodule, trainer.lightning_module) if x is not None]
    own_code = [x for x in owners if not is_library(getattr(x.prepare_data, "__module__", None) or "")]
    is_local = any(x.prepare_data_per_node for x in own_code)
    block = FinishedBlock(_paths_in(own_code), is_local) if own_code else None
    with one_at_a_time("prepare_data()"), replacing(trainer.strategy, local_rank=0):
        if block is None:
            own()
        elif block.is_marked() or _leaves_process_unchanged(trainer, owners, own):
            block.mark()


def _paths_in(owners: list) -> list[str]:
    """Returns the attributes that may be paths, since each process may have chosen a temporary folder of its own."""
    values = (x for owner in owners for x in (*vars(owner).values(), *owner.hparams.values()))
    return sorted(str(x) for x in values if isinstance(x, (str, os.PathLike)))


def _leaves_process_unchanged(trainer: Any, owners: list, call: Callable[[], None]) -> bool:
    """Makes a call, and reports whether it has changed no attribute, variable or random generator."""
    is_unchanged = guarded(_watch, lambda: False)(trainer, owners)
    call()
    return guarded(is_unchanged, False)()


def _watch(trainer: Any, owners: list) -> Callable[[], bool]:
    roots = {str(i): owner for i, owner in enumerate(owners)}
    # A snapshot does not look into data sets and the objects of libraries, such as a scaler that the call fits.
    members = (x for owner in owners for x in vars(owner).values() if x is not trainer and not inspect.isroutine(x))
    roots.update({f"member {i}": attributes_of(x) for i, x in enumerate(members)})
    snapshot = Snapshot(roots, ignored=[trainer])
    before = _unwatched(trainer.lightning_module)
    return lambda: not snapshot.changes() and _unwatched(trainer.lightning_module) == before


def _unwatched(module: torch.nn.Module) -> list:
    """Returns the state that a snapshot lacks."""
    return [
        global_states([torch.default_generator, *torch.cuda.default_generators]).values,
        [p._version for p in module.parameters()],
        dict(os.environ),
        os.getcwd(),
    ]
