"""The state of a script that `store=` names: its tensors by their names in the job, and the rest as text."""

import collections
import re
from typing import Any

import torch

from ..errors import Invalid
from .._core.model import Named, own_name
from .fields import Attributes, Fields, Texts
from .objects import MOST_BYTES
from .parts import DICTIONARY, Parts, is_finite, tensors_in

OUTSIDE = "tributary_store"  # The names of stored tensors that are not the model's begin with this.

Store = Any  # a tensor, a module, a dictionary, another object, or a list of these


class Stored:
    """All that a job keeps for a script beside its model.

    Attributes:
        tensors: The tensors that are buffers of the job, by name.
        outside: A module that holds, and so names, those of them that are not the model's.
        objects: The objects with a `state_dict` that are no modules.
        small: Those of them whose whole state travels in the notes.
        ids: The ids of all objects that it was given.
        has_entries: Whether a dictionary, or an object without `state_dict`, has plain values.
    """

    def __init__(self, model: torch.nn.Module, store: Store) -> None:
        parts = Parts(model, store)
        self.objects = parts.objects
        self.small = parts.small
        self.ids = frozenset(parts.seen)
        self.has_entries = any(isinstance(f, Attributes) and f.has_plain_values() for f in parts.fields)
        self._model = model
        self._holder = torch.nn.Module()
        self._labels: list[str] = []  # of the holder's parts
        known = _names(model)
        for label, part in parts.buffers:
            if any(id(t) not in known for t in tensors_in(part)):
                self._add_outside(label, part)
        self.outside = torch.nn.ModuleDict({OUTSIDE: self._holder} if self._labels else {})
        names = {**_names(self.outside), **known}
        self.tensors: Named = {names[id(t)]: t for _, part in parts.buffers for t in tensors_in(part) if is_finite(t)}
        self._held = {names[id(h.tensor)]: h for f in parts.fields for h in f.held if h.owner is None}
        self._holding = [f for f in parts.fields if f.held]
        self._fields: dict[str, Fields] = {}
        count = collections.Counter[str]()
        for f in parts.fields:
            count[f.label] += 1
            self._fields[f.label if count[f.label] == 1 else f"{f.label} number {count[f.label]}"] = f

    def _add_outside(self, label: str, part: object) -> None:
        key = str(len(self._labels))
        self._labels.append(label)
        if isinstance(part, torch.nn.Module):
            self._holder.add_module(key, part)
        elif isinstance(part, torch.Tensor) and is_finite(part):
            self._holder.register_buffer(key, part)
        else:
            raise Invalid(
                f"store= has a tensor with inf or NaN, which the job cannot average: keep such a number in {DICTIONARY}"
            )

    def __bool__(self) -> bool:
        return bool(self.tensors or self.objects or self._fields)

    def follow(self) -> Named:
        """Returns the present tensors of dictionaries and objects, which the loop or a load may have replaced."""
        for f in self._holding:
            f.follow()
        for name, h in self._held.items():
            if h.tensor is not self.tensors[name]:
                self.tensors[name] = h.tensor
                self._holder._buffers[name.rpartition(".")[2]] = h.tensor
        return {name: h.tensor for name, h in self._held.items()}

    def publish(self) -> None:
        """Makes the script's objects see what has been written to the tensors of `follow`."""
        for f in self._holding:
            f.publish()

    def save_fields(self) -> dict[str, Texts]:
        """Returns all that is neither a buffer nor a small object, by the name of its part."""
        saved = {}
        room = MOST_BYTES
        for label, f in self._fields.items():
            if texts := f.save(room):
                saved[label] = texts
                room -= sum(map(len, texts.values()))
        return saved

    def lost(self) -> str:
        """Says why `save_fields` has left out a field, or returns ""."""
        return next((f.lost for f in self._fields.values() if f.lost), "")

    def load_fields(self, saved: dict[str, Texts], device: torch.device) -> None:
        """Loads a result of `save_fields`."""
        for label, f in self._fields.items():
            f.load(saved.get(label, {}), device)

    def in_words(self, message: str) -> str:
        """Replaces the job's names of stored tensors in a message by names that the user knows."""

        def label(found: "re.Match[str]") -> str:
            i = int(found[1])
            return self._labels[i] if i < len(self._labels) else f"store[{i}]"

        return re.sub(rf"{OUTSIDE}\.(\d+)", label, message)

    def with_model(self) -> torch.nn.Module:
        """Returns a module with all tensors of the job, into which their values can be loaded."""
        model = self._model
        if not self._labels:
            return model
        whole = torch.nn.Module()
        for name, module in (*model.named_children(), *self.outside.named_children()):
            whole.add_module(name, module)
        for name, t in (*model.named_parameters(recurse=False), *model.named_buffers(recurse=False)):
            whole.register_buffer(name, t)
        return whole


def as_stored(model: torch.nn.Module, store: Store) -> Stored:
    """Divides the argument `store=`, unless that has been done. It may have iterators, which can be read only once."""
    return store if isinstance(store, Stored) else Stored(model, store)


def stored_tensors(model: torch.nn.Module, store: Store) -> Named:
    """Returns the tensors in `store` by the names that they have in the job."""
    return as_stored(model, store).tensors


def _names(module: torch.nn.Module) -> dict[int, str]:
    return {id(t): own_name(name) for name, t in (*module.named_parameters(), *module.named_buffers())}
