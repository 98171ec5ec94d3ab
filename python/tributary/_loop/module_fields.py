"""Keeps what a stored module has beside its parameters and buffers."""

import itertools
import operator
from typing import Any, Mapping

import numpy as np
import torch

from .._core.model import own_name
from .fields import Fields, Texts, leaves
from .objects import MOST_BYTES, is_plain

NUMBERS = (int, float, np.number, type(None))
EXTRA = "_extra_state"  # torch's name for the result of a module's get_extra_state()
_OF_TORCH = frozenset(vars(torch.nn.Module()))


class Numbers(Fields):
    """The numbers of an object. For a module, they include its other plain attributes and all extra state within it.

    Most of them are settings, such as the size of a layer, so only those that the loop has changed travel.
    """

    def __init__(self, label: str, target: object) -> None:
        super().__init__(label)
        owners = target.named_modules() if isinstance(target, torch.nn.Module) else [("", target)]
        self._owners: dict[str, Any] = {own_name(f"{name}.") if name else "": owner for name, owner in owners}
        self._with_extra = [prefix for prefix, owner in self._owners.items() if overrides(owner, "set_extra_state")]

    def read(self) -> Mapping:
        values = {prefix + EXTRA: self._owners[prefix].get_extra_state() for prefix in self._with_extra}
        takes_data = isinstance(self._owners[""], torch.nn.Module)
        for name, x in _attributes(self._owners[""]).items():
            if isinstance(x, NUMBERS) or (takes_data and name[0] != "_" and _is_own_data(x)):
                values[name] = x
        return values

    def _is_implied(self, key: object, value: object, held: set[tuple]) -> bool:
        return True

    def _write(self, values: dict, deleted: list) -> None:
        now = self.read()
        for key in (*values, *deleted):
            path, dot, name = key.rpartition(".")
            owner = self._owners.get(path + dot)
            if owner is None:
                continue
            if name == EXTRA:
                owner.set_extra_state(values[key])
            elif key in deleted and key not in self._initial:
                del vars(owner)[name]
            elif key in values and (key in now or not hasattr(owner, name)):
                vars(owner)[name] = self._filled((key,), now.get(key), values[key])


class InnerNumbers(Numbers):
    """The numbers of a module's submodules. They are many, so they are read only after some attribute was assigned."""

    def __init__(self, label: str, target: torch.nn.Module) -> None:
        super().__init__(label, target)
        del self._owners[""]
        self._views = [vars(owner).values() for owner in self._owners.values()]
        self._saved: Texts = {}
        self._saved_from: list = []  # all attributes at that time

    def read(self) -> Mapping:
        values = {}
        for prefix, owner in self._owners.items():
            own = _attributes(owner)
            if not _has_cache(owner, own):  # Otherwise the numbers describe tensors that another process would lack.
                values.update({prefix + name: x for name, x in own.items() if isinstance(x, NUMBERS)})
        return values

    def save(self, room: int) -> Texts:
        now = list(itertools.chain.from_iterable(self._views))
        if len(now) != len(self._saved_from) or not all(map(operator.is_, now, self._saved_from)):
            self._saved = super().save(room)
            self._saved_from = now
        return self._saved

    def load(self, saved: Texts, device: torch.device) -> None:
        if saved != self.save(MOST_BYTES):
            super().load(saved, device)
            self._saved_from = []


def _attributes(owner: object) -> dict[str, Any]:
    return {name: x for name, x in vars(owner).items() if name not in _OF_TORCH}


def overrides(module: object, method: str) -> bool:
    """Reports whether the class of a module has its own version of a method."""
    return isinstance(module, torch.nn.Module) and getattr(type(module), method) is not getattr(torch.nn.Module, method)


def _has_cache(module: torch.nn.Module, attributes: dict) -> bool:
    return bool(module._non_persistent_buffers_set) or any(isinstance(x, torch.Tensor) for x in attributes.values())


def _is_own_data(value: object) -> bool:
    """Reports whether a value is plain data, and has neither parameters nor tensors that were computed from some."""
    return all(
        is_plain(x) and not isinstance(x, torch.nn.Parameter) and not getattr(x, "requires_grad", False)
        for _, x in leaves(value)
    )
