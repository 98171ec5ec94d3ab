"""Keeps the entries of a dictionary, or the attributes or large state of an object, one field at a time."""

import collections
import dataclasses
from typing import Any, Iterator, Mapping, MutableMapping

import numpy as np
import torch

from ..errors import Invalid
from .._core.model import local
from .objects import MOST_BYTES, Stateful, from_text, is_plain, to_text, too_large

Texts = dict[str, str]  # the saved values of some fields, by their saved keys
GONE = ""  # the text of a field that the loop has deleted


def leaves(tree: object, path: tuple = ()) -> Iterator[tuple[tuple, Any]]:
    """Yields the values in nested dictionaries, lists and tuples, each with the keys that lead to it."""
    if not isinstance(tree, (dict, list, tuple, collections.deque)) or hasattr(type(tree), "load_state_dict"):
        yield path, tree
        return
    for key, inner in tree.items() if isinstance(tree, dict) else enumerate(tree):
        yield from leaves(inner, (*path, key))


def is_data(tree: object) -> bool:
    """Reports whether a value consists of numbers, text, tensors and arrays."""
    return all(is_plain(leaf) for _, leaf in leaves(tree))


def address(t: torch.Tensor) -> int:
    """Returns a number that is equal for tensors that begin at the same place in memory."""
    return local(t).data_ptr() if t.layout == torch.strided and t.numel() else id(t)


@dataclasses.dataclass
class Held:
    """A tensor within a field whose values the job has, so that the notes only refer to it."""

    path: tuple
    tensor: torch.Tensor
    owner: torch.Tensor | None = None  # the tensor of a module, or of another part, that this one only points to

    def find(self, values: Any) -> torch.Tensor | None:
        """Returns the tensor that is at this place now, or None if there is no such tensor."""
        try:
            for key in self.path:
                values = values.get(key) if isinstance(values, Mapping) else values[key]
        except LookupError, TypeError:
            return None
        if not isinstance(values, torch.Tensor) or values.shape != self.tensor.shape:
            return None
        if self.owner is not None and address(values) != address(self.owner):
            return None
        return values if values.is_floating_point() == self.tensor.is_floating_point() else None


class Fields:
    """Named values that travel in the notes, except for their `held` tensors. A subclass says where the values are."""

    refuses = False  # whether a field that cannot travel is an error before the job is joined

    def __init__(self, label: str) -> None:
        self.label = label
        self.held: list[Held] = []
        self.left_out: set = set()  # the keys of the fields that stay in this process
        self.lost = ""  # why the first of them that the script has meant to store cannot travel
        self._initial: dict[Any, str] = {}
        self._implied: set = set()  # the keys of the fields that have their initial value unless the notes have them
        self._noted: set = set()  # the keys that have come with notes, whose writer may have had other initial values
        self._containers: dict[tuple, object] = {}  # the initial ones by path, to which the script may refer

    def read(self) -> Mapping:
        """Returns the present values."""
        raise NotImplementedError

    def _write(self, values: dict, deleted: list) -> None:
        raise NotImplementedError

    def name_of(self, key: object) -> str:
        """Returns the name of a field for messages."""
        return f"{self.label}.{key}"

    def start(self) -> None:
        """Takes note of the initial values, once `held` and `left_out` are complete."""
        values = self.read()
        self._initial = self._texts(values, self.refuses)
        held = {h.path for h in self.held}
        self._implied = {key for key in self._initial if self._is_implied(key, values[key], held)}
        for key in self._initial:
            self._note_containers((key,), values[key])

    def _is_implied(self, key: object, value: object, held: set[tuple]) -> bool:
        return all(leaf is None or path in held for path, leaf in leaves(value, (key,)))

    # The tensors that the job has.

    def follow(self, values: Mapping | None = None) -> None:
        """Finds the tensors that have replaced held ones."""
        for h, now in self._replaced(self.read() if values is None else values):
            h.tensor = now if h.owner is not None or self._may_overwrite(now) else now.detach().clone()

    def _may_overwrite(self, t: torch.Tensor) -> bool:
        """Reports whether the job can write to a new tensor, which may share its memory with the data or the model."""
        return False

    def _replaced(self, values: Mapping) -> list[tuple[Held, torch.Tensor]]:
        found = ((h, h.find(values)) for h in self.held)
        return [(h, now) for h, now in found if now is not None and address(now) != address(h.tensor)]

    def publish(self) -> None:
        """Puts those held tensors into the fields that are copies, after the job has written to them."""
        values = self.read()
        if keys := {h.path[0] for h, _ in self._replaced(values)}:
            texts = self._texts({key: values[key] for key in keys})
            self._write(self._values(texts, self.held[0].tensor.device), [])

    # The rest.

    def save(self, room: int) -> Texts:
        """Returns the fields for the notes. A field that does not fit into `room` bytes is left out; see `lost`."""
        values = self.read()
        gone = {key: GONE for key in self._initial if key not in values}
        texts = {**self._texts(values), **gone}
        for key in self._implied - self._noted:
            if texts.get(key) == self._initial[key]:
                del texts[key]
        while texts and sum(map(len, texts.values())) > room:
            largest = max(texts, key=lambda key: len(texts[key]))
            self._leave_out(largest, too_large(self.name_of(largest)))
            del texts[largest]
        return {to_text(key, self.label): text for key, text in texts.items()}

    def load(self, saved: Texts, device: torch.device) -> None:
        """Loads a result of `save`. Fields that were added to the script since then keep their values."""
        noted = {from_text(key, device): text for key, text in saved.items()}
        self._noted.update(noted)
        wanted = {**{key: self._initial[key] for key in self._implied}, **noted}
        values = self.read()
        self.follow(values)
        now = self._texts(values)
        changed = {k: text for k, text in wanted.items() if text not in (GONE, now.get(k)) and k not in self.left_out}
        deleted = [key for key in now if wanted.get(key, self._initial.get(key, GONE)) == GONE]
        if changed or deleted:
            self._write(self._values(changed, device), deleted)

    def _texts(self, values: Mapping, refuse: bool = False) -> dict[Any, str]:
        held = {id(now): i for i, h in enumerate(self.held) if (now := h.find(values)) is not None}
        texts = {}
        for key in (key for key in values if key not in self.left_out):
            try:
                text = to_text(values[key], self.name_of(key), held)
                if len(text) > MOST_BYTES:
                    raise too_large(self.name_of(key))
                texts[key] = text
            except Invalid as e:
                if refuse:
                    raise
                self._leave_out(key, e)
        return texts

    def _leave_out(self, key: object, reason: Invalid) -> None:
        self.left_out.add(key)
        self.lost = self.lost or str(reason)

    def _values(self, texts: dict[Any, str], device: torch.device) -> dict:
        held = [h.tensor for h in self.held]
        return {key: from_text(text, device, held) for key, text in texts.items()}

    def _note_containers(self, path: tuple, value: object) -> None:
        if isinstance(value, (dict, list, set, collections.deque, np.ndarray, torch.Tensor)):
            self._containers[path] = value
        for key, inner in value.items() if isinstance(value, dict) else ():
            self._note_containers((*path, key), inner)

    def _filled(self, path: tuple, old: Any, new: Any) -> Any:
        """Returns `new`, or `old` with the content of `new` if the script may have another reference to `old`."""
        if old is None or old is not self._containers.get(path) or not isinstance(old, type(new)):
            return new
        if isinstance(old, (np.ndarray, torch.Tensor)):
            is_held = any(h.tensor is old or h.tensor is new for h in self.held)
            if is_held or (old.shape, old.dtype) != (new.shape, new.dtype):
                return new
            (old.data if isinstance(old, torch.Tensor) else old)[...] = new
            return old
        if isinstance(old, dict):
            new = {key: self._filled((*path, key), old.get(key), inner) for key, inner in new.items()}
        container: Any = old
        container.clear()
        (old.update if isinstance(old, (dict, set)) else container.extend)(new)
        return old


class Attributes(Fields):
    """The attributes of an object without `state_dict`."""

    def __init__(self, label: str, values: MutableMapping) -> None:
        super().__init__(label)
        self._mapping = values

    def read(self) -> Mapping:
        return self._mapping

    def has_plain_values(self) -> bool:
        """Reports whether some field is more than a name for tensors, a module or an object."""
        return bool(self._initial.keys() - {h.path[0] for h in self.held})

    def _write(self, values: dict, deleted: list) -> None:
        for key, value in values.items():
            self._mapping[key] = self._filled((key,), self._mapping.get(key), value)
        for key in deleted:
            del self._mapping[key]


class Entries(Attributes):
    """The entries of a dictionary."""

    def name_of(self, key: object) -> str:
        return f"{self.label}[{key!r}]"


class LargeState(Fields):
    """The `state_dict` of an object that is too large for the notes."""

    refuses = True

    def __init__(self, label: str, target: Stateful, model: torch.nn.Module) -> None:
        super().__init__(label)
        self._target = target
        self._model = model
        self._of_model: set[int] = set()  # the addresses of its tensors, during `follow`

    def read(self) -> Mapping:
        return self._target.state_dict()

    def _write(self, values: dict, deleted: list) -> None:
        self._target.load_state_dict({k: x for k, x in {**self.read(), **values}.items() if k not in deleted})

    def _note_containers(self, path: tuple, value: object) -> None:
        """Keeps nothing, because `load_state_dict` decides what is replaced."""

    def follow(self, values: Mapping | None = None) -> None:
        self._of_model = set()
        super().follow(values)

    def _may_overwrite(self, t: torch.Tensor) -> bool:
        # A copy would have to be loaded in every step, and each load may replace the tensor again.
        self._of_model = self._of_model or {address(x) for x in (*self._model.parameters(), *self._model.buffers())}
        return t.grad_fn is None and t._base is None and not t.is_inference() and address(t) not in self._of_model
