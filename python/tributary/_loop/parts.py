"""Divides the argument `store=` into tensors, which become buffers of the job, and the rest, for the ranks' notes."""

import types
from typing import Iterable, Mapping, MutableMapping, Union

import torch

from ..errors import Invalid
from .._core.model import is_sharded
from .fields import Attributes, Entries, Fields, Held, LargeState, address, is_data, leaves
from .module_fields import EXTRA, InnerNumbers, Numbers, overrides
from .objects import Stateful, save_states

LARGE = 16 << 10  # bytes of tensors, above which they do not travel in the notes
DICTIONARY = 'a dictionary, as in store={"best": 0.0}'

WithTensors = Union[torch.Tensor, torch.nn.Module]


class Parts:
    """Finds the parts of `store=`. Their order decides the names of the job's tensors, so it must never change.

    Attributes:
        buffers: The tensors and modules, each with its name for messages.
        objects: The other objects that have a `state_dict`.
        small: Those of them whose whole state travels in the notes.
        fields: All else that travels there.
        seen: All objects that belong to `store=`, by their ids.
    """

    def __init__(self, model: torch.nn.Module, store: object) -> None:
        self.buffers: list[tuple[str, WithTensors]] = []
        self.objects: list[Stateful] = []
        self.fields: list[Fields] = []
        self._model = model
        self._known = {address(t): t for t in (*model.parameters(), *model.buffers())} if store is not None else {}
        self.seen: dict[int, object] = {}
        self._plain: list[object] = []  # the objects without a state_dict
        self._add(store, "store")
        for x in self._plain:
            self._add_attributes(x)
        self.small = list(self.objects)
        self._divide_objects()
        for fields in self.fields:
            fields.start()

    def _add(self, x: object, where: str) -> None:
        if x is None:
            return
        self.seen[id(x)] = x
        if isinstance(x, torch.Tensor):
            self._add_buffers("in store=" if where == "store" else where, x)
        elif isinstance(x, torch.nn.Module):
            if x not in self._model.modules():
                _refuse_computed_state(x)
            self._add_buffers(type(x).__name__, x)
            self.fields.append(Numbers(type(x).__name__, x))
            self.fields.append(InnerNumbers(f"a submodule of {type(x).__name__}", x))
        elif isinstance(x, Stateful):
            self.objects.append(x)
        elif isinstance(x, MutableMapping):
            self._add_entries(x, where)
        elif isinstance(x, Iterable) and not isinstance(x, str):
            for key, inner in x.items() if isinstance(x, Mapping) else enumerate(x):
                self._add(inner, f"{where}[{key!r}]")
        elif _has_only_attributes(x):
            self._plain.append(x)
        else:
            raise Invalid(
                f"store= has a {type(x).__name__}, which the job cannot restore in place: "
                f"want a tensor, a module, an object with state_dict() and load_state_dict(), or {DICTIONARY}"
            )

    def _add_buffers(self, label: str, part: WithTensors) -> None:
        self.buffers.append((label, part))
        for t in tensors_in(part):
            self._known.setdefault(address(t), t)

    def _add_entries(self, entries: MutableMapping, where: str) -> None:
        """Adds a dictionary. All of its tensors become buffers, as they do in a list."""
        fields = Entries(where, entries)
        self.fields.append(fields)
        for key, value in entries.items():
            if not is_data(value):
                fields.left_out.add(key)
                self._add(value, fields.name_of(key))
                continue
            for path, t in _tensors_by_path({key: value}):
                if is_finite(t):
                    fields.held.append(Held(path, t, self._known.get(address(t))))
                    self._add_buffers(_name(fields, path), t)

    def _add_attributes(self, x: object) -> None:
        fields = Attributes(type(x).__name__, vars(x))
        self.fields.append(fields)
        for name, value in vars(x).items():
            if not is_data(value):
                fields.left_out.add(name)
                for path, inner in leaves(value, (name,)):
                    self._add_referred(inner, _name(fields, path))
        self._hold(fields, LARGE)

    def _add_referred(self, x: object, where: str) -> None:
        """Adds an object to which an attribute refers, unless it is code, or the job has its state already."""
        if id(x) in self.seen or isinstance(x, torch.optim.Optimizer):
            return
        if isinstance(x, torch.nn.Module):
            trained = {id(p) for p in self._model.parameters() if p.requires_grad}
            if not any(id(p) in trained for p in x.parameters()):
                self._add(x, where)
        elif isinstance(x, Stateful) and not isinstance(x, type):
            self._add(x, where)
        elif _has_only_attributes(x):
            self.seen[id(x)] = x
            self.fields.append(Numbers(where, x))

    def _divide_objects(self) -> None:
        """Makes buffers of the tensors of the largest objects, until the others fit into the notes."""
        while True:
            try:
                save_states(self.small)
                return
            except Invalid:  # If the size is not the reason, LargeState raises the error again.
                sizes = [sum(_bytes(t) for _, t in _tensors_by_path(x.state_dict())) for x in self.small]
                if not any(sizes):
                    raise
            largest = self.small.pop(sizes.index(max(sizes)))
            self.fields.append(LargeState(type(largest).__name__, largest, self._model))
            self._hold(self.fields[-1], 0)

    def _hold(self, fields: Fields, above: int) -> None:
        """Makes buffers of the tensors in some fields, if they have more than `above` bytes together."""
        found = _tensors_by_path({key: x for key, x in fields.read().items() if key not in fields.left_out})
        large = sum(_bytes(t) for _, t in found if address(t) not in self._known) > above
        for path, t in found:
            if address(t) in self._known:
                fields.held.append(Held(path, t, self._known[address(t)]))
            elif large and _suits_buffer(t):
                fields.held.append(Held(path, t))
                self._add_buffers(_name(fields, path), t)


def tensors_in(part: WithTensors) -> list[torch.Tensor]:
    """Returns a tensor itself, or the parameters and buffers that a module saves."""
    saved = part.state_dict(keep_vars=True) if isinstance(part, torch.nn.Module) else {"": part}
    return [t for key, t in saved.items() if isinstance(t, torch.Tensor) and t.numel() and not key.endswith(EXTRA)]


def is_finite(t: torch.Tensor) -> bool:
    """Reports whether the job can average a tensor."""
    return is_sharded(t) or bool(torch.isfinite(t).all())


def _suits_buffer(t: torch.Tensor) -> bool:
    """Reports whether a tensor of a large object is averaged in float32. Counters and scores stay exact instead."""
    fits_float32 = t.is_floating_point() and t.dtype != torch.float64
    return t.dim() > 0 and (fits_float32 or _bytes(t) > LARGE) and is_finite(t)


def _tensors_by_path(values: Mapping) -> list[tuple[tuple, torch.Tensor]]:
    return [(path, t) for path, t in leaves(values) if isinstance(t, torch.Tensor) and t.numel()]


def _bytes(t: torch.Tensor) -> int:
    return t.numel() * t.element_size()


def _name(fields: Fields, path: tuple) -> str:
    return fields.name_of(path[0]) + "".join(f"[{key!r}]" for key in path[1:])


def _has_only_attributes(x: object) -> bool:
    """Reports whether vars() has all of an object's state. That is not so for a function or a random generator."""
    return hasattr(x, "__dict__") and (type(x).__new__ is object.__new__ or isinstance(x, types.SimpleNamespace))


def _refuse_computed_state(module: torch.nn.Module) -> None:
    known = {id(t) for t in (*module.parameters(), *module.buffers())}
    owners = dict(module.named_modules())
    for key, value in module.state_dict(keep_vars=True).items():
        path, _, name = key.rpartition(".")
        can_load = name == EXTRA and overrides(owners.get(path), "set_extra_state")
        is_number = isinstance(value, (int, float)) and getattr(owners.get(path), name, None) == value
        if id(value) not in known and not can_load and not is_number:
            raise Invalid(
                f"store= cannot restore {key} of {type(module).__name__}: "
                "make it a buffer, or give the module get_extra_state() and set_extra_state()"
            )
