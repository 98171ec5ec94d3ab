"""Refuses optimizers and loaders that Accelerate or Lightning Fabric have prepared, and names the order that works."""

from typing import Iterable, NamedTuple

from ..errors import Invalid


class Framework(NamedTuple):
    """The words of a framework for preparing an optimizer and a loader."""

    name: str
    optimizer_call: str
    loader_call: str
    trap: str  # what goes wrong if the optimizer is not prepared at all


ACCELERATE = Framework("Accelerate", "accelerator.prepare", "accelerator.prepare", "step on every accumulated batch")
FABRIC = Framework("Fabric", "fabric.setup_optimizers", "fabric.setup_dataloaders", "miss Fabric's precision plugin")

_WRAPPERS = {
    "AcceleratedOptimizer": ACCELERATE,
    "DataLoaderShard": ACCELERATE,
    "DataLoaderDispatcher": ACCELERATE,
    "_FabricOptimizer": FABRIC,
    "_FabricDataLoader": FABRIC,
}


def _prepared_by(given: object) -> Framework | None:
    return next((_WRAPPERS[cls.__name__] for cls in type(given).__mro__ if cls.__name__ in _WRAPPERS), None)


def refuse_prepared_optimizers(optimizers: Iterable[object]) -> None:
    """Raises `Invalid` if a framework has wrapped one of the optimizers."""
    for optimizer in optimizers:
        if by := _prepared_by(optimizer):
            raise Invalid(
                f"{by.name} has prepared this {type(optimizer).__name__}: call wrap first and prepare its result, as "
                f"in opt = tributary.wrap(model, optimizer, …); optimizer = {by.optimizer_call}(opt), and leave the "
                f"loader out of {by.loader_call}; an optimizer that is not prepared would {by.trap}"
            )


def refuse_prepared_loader(loader: object) -> None:
    """Raises `Invalid` if a framework has wrapped the loader."""
    if by := _prepared_by(loader):
        raise Invalid(
            f"{by.name} has prepared this {type(loader).__name__}, but the job divides the batches itself: leave the "
            f"loader out of {by.loader_call}, pass the plain DataLoader here, and move its batches to the device in "
            f"the loop; call wrap first, and give its result to {by.optimizer_call}"
        )
