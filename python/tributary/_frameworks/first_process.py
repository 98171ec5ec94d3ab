"""Makes `main_process_first()` and its variants work among processes that each believe that they are alone."""

import contextlib
import functools
import inspect
import sys
import types
from typing import Any, Iterator, NamedTuple

from .._base.imports import after_import
from .._launch.turns import first_alone
from .contract import warn_of_missing


class Method(NamedTuple):
    """A framework's context manager that lets one process go first."""

    module: str
    owner: str
    name: str
    processes: str  # the owner's attribute with the number of processes
    local: bool = False  # whether each machine has a first process, unless an argument `local` says so


METHODS = (
    Method("transformers.training_args", "TrainingArguments", "main_process_first", "world_size"),
    Method("accelerate.state", "PartialState", "main_process_first", "num_processes"),
    Method("accelerate.state", "PartialState", "local_main_process_first", "num_processes", local=True),
    Method("lightning.fabric.fabric", "Fabric", "rank_zero_first", "world_size"),
    Method("lightning_fabric.fabric", "Fabric", "rank_zero_first", "world_size"),
)


@functools.cache
def install() -> None:
    """Extends the methods of the frameworks that the script has imported, or will import."""
    for method in METHODS:
        after_import(method.module, functools.partial(_extend, method))


def _extend(method: Method, module: types.ModuleType) -> None:
    owner = getattr(module, method.owner, None)
    own = getattr(owner, method.name, None)
    if own is None:
        _warn_of_missing(method, method.name)
        return

    @contextlib.contextmanager
    @functools.wraps(own)
    def goes_first(self: Any, *args: Any, **kwargs: Any) -> Iterator[None]:
        # The framework's barriers stay outside of the lock. After `lead`, those of Accelerate let the leader go first.
        with own(self, *args, **kwargs), contextlib.ExitStack() as stack:
            if not hasattr(self, method.processes):
                _warn_of_missing(method, method.processes)
            if getattr(self, method.processes, 1) == 1 and not _in_process_group():
                call = inspect.signature(own).bind(self, *args, **kwargs)
                what = f"{call.arguments.get('desc', 'its work')} in {method.name}()"
                call.apply_defaults()
                stack.enter_context(first_alone(what, bool(call.arguments.get("local", method.local))))
            yield

    setattr(owner, method.name, goes_first)


def _warn_of_missing(method: Method, name: str) -> None:
    warn_of_missing(
        method.module.partition(".")[0], [f"{method.owner}.{name}"], "letting one process prepare data first"
    )


def _in_process_group() -> bool:
    """Reports whether a collective call within a block could wait for a process that waits for the lock."""
    distributed = sys.modules.get("torch.distributed")
    if distributed is None or not distributed.is_available() or not distributed.is_initialized():
        return False
    return distributed.get_world_size() > 1
