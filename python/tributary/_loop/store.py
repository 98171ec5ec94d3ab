"""Divides the argument `store=` into tensors, which become buffers of the job, and objects with a state_dict."""

from typing import Iterable, Mapping, Protocol, Union, runtime_checkable

import torch

from ..errors import Invalid
from ..model import Named, is_sharded, own_name

OUTSIDE = "tributary_store"  # The names of stored tensors that are not the model's begin with this.


@runtime_checkable
class Stateful(Protocol):
    """An object that saves and loads its state, such as a module, a scheduler or a GradScaler."""

    def state_dict(self) -> Mapping:
        """Returns the state."""

    def load_state_dict(self, state: dict, /) -> object:
        """Continues from a state."""


Part = Union[torch.Tensor, Stateful]
Store = Union[Part, Iterable["Store"], Mapping[str, "Store"], None]


def parts_of(store: object) -> list[Part]:
    """Returns the tensors, modules and other objects in `store`, which may be nested in lists and dictionaries."""
    if store is None:
        return []
    if isinstance(store, (torch.Tensor, Stateful)):
        return [store]
    if not isinstance(store, Iterable) or isinstance(store, str):
        raise Invalid(
            f"store= has a {type(store).__name__}: "
            "want tensors, modules, or objects with state_dict() and load_state_dict()"
        )
    return [part for inner in (store.values() if isinstance(store, Mapping) else store) for part in parts_of(inner)]


def stored_objects(store: Store) -> list[Stateful]:
    """Returns the parts of `store` that are neither tensors nor modules."""
    return [part for part in parts_of(store) if not isinstance(part, (torch.Tensor, torch.nn.Module))]


def stored_tensors(model: torch.nn.Module, store: Store) -> Named:
    """Returns the tensors in `store` by the names that they have in the job."""
    parts = parts_of(store)
    names = {**_names(outside_of(model, parts)), **_names(model)}
    return {names[id(t)]: t for part in parts for t in _tensors_in(part) if _is_finite(t)}


def outside_of(model: torch.nn.Module, store: Store) -> torch.nn.Module:
    """Returns a module that holds, and so names, the stored tensors and modules that are not part of the model."""
    known = _names(model)
    outside = [part for part in parts_of(store) if any(id(t) not in known for t in _tensors_in(part))]
    for part in parts_of(store):
        if isinstance(part, torch.nn.Module) and part not in model.modules():
            _refuse_extra_state(part)
    holder = torch.nn.Module()
    for i, part in enumerate(outside):
        if isinstance(part, torch.nn.Module):
            holder.add_module(str(i), part)
        elif isinstance(part, torch.Tensor) and _is_finite(part):
            holder.register_buffer(str(i), part)
        else:
            raise Invalid("store= has a tensor with inf or NaN, which the job cannot average: use a large number")
    return torch.nn.ModuleDict({OUTSIDE: holder} if outside else {})


def with_outside(model: torch.nn.Module, store: Store) -> torch.nn.Module:
    """Returns a module with all tensors of the job, into which their values can be loaded."""
    outside = dict(outside_of(model, store).named_children())
    if not outside:
        return model
    whole = torch.nn.Module()
    for name, module in (*model.named_children(), *outside.items()):
        whole.add_module(name, module)
    for name, t in (*model.named_parameters(recurse=False), *model.named_buffers(recurse=False)):
        whole.register_buffer(name, t)
    return whole


def _refuse_extra_state(module: torch.nn.Module) -> None:
    known = _names(module)
    for key, value in module.state_dict(keep_vars=True).items():
        if id(value) not in known:
            raise Invalid(
                f"store= keeps the parameters and buffers of a module, and {key} of {type(module).__name__} "
                "is neither: make it a buffer"
            )


def _names(module: torch.nn.Module) -> dict[int, str]:
    return {id(t): own_name(name) for name, t in (*module.named_parameters(), *module.named_buffers())}


def _tensors_in(part: Part) -> list[torch.Tensor]:
    saved = part.state_dict(keep_vars=True).values() if isinstance(part, torch.nn.Module) else [part]
    return [t for t in saved if isinstance(t, torch.Tensor) and t.numel()]


def _is_finite(t: torch.Tensor) -> bool:
    return is_sharded(t) or bool(torch.isfinite(t).all())
