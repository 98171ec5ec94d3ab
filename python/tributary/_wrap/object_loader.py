"""Gives objects the state that `object_state` has described in another process. It unpickles and imports nothing.

It creates only classes of the optimizers' own packages and of the script, and none with `__del__`.
"""

import collections
from typing import Any

import numpy as np
import torch

from .._loop.objects import from_text
from .object_state import (
    FACTORIES,
    ONCE_LEFT_OUT,
    RANDOM,
    Surroundings,
    fields_of,
    is_dense,
    name_of,
    slots_of,
)
from .state_memory import Memory, address, memory_of

CPU = torch.device("cpu")
# With these attributes, bitsandbytes marks a CPU tensor over memory that the GPU's driver has allocated.
PAGING = ("is_paged", "page_deviceid")
_ABSENT: Any = object()  # stands for a value that this process lacks


class Loader:
    """Loads one description: first its bytes, into `memory`, and then its tree.

    Containers, objects and tensors are changed in place where they fit, because schedulers and wrappers share them.

    Attributes:
        lacking: The attributes that keep their values, because release 0.6.0 has left them out of the description.
        unpaged: Whether a paged tensor has become an ordinary one, because this process had none to fill.
    """

    def __init__(self, tree: dict, surroundings: Surroundings, most_bytes: int, is_old: bool = False) -> None:
        """Raises ValueError if the description claims more than `most_bytes`. `is_old` says that it is of 0.6.0."""
        if not 0 <= sum(abs(size) for size, _ in tree["storages"]) <= most_bytes:
            raise ValueError("the state has fewer bytes than its description")
        self._tree = tree
        self._left_out = ONCE_LEFT_OUT if is_old else ()
        self.lacking: list[str] = []
        self.unpaged = False
        self._around = surroundings
        self._owner = 0  # the index of the parameter whose state is being loaded
        self.memory = Memory()
        for size, like in tree["storages"]:
            self.memory.storages.append(torch.empty(size, dtype=torch.uint8, device=self._device_like(like)))
        self._seen: dict[int, Any] = {}
        self._used: set[int] = set()  # the ids of the objects that have got a state
        self._placed: set[int] = set()  # the storages that some tensor refers to
        self._taken = set(surroundings.parameter_memory())  # the addresses that no further storage may move to

    def load(self, root: object) -> Any:
        """Returns the described value. That is `root` itself if it has the described class."""
        return self._value(self._tree["root"], root)

    def _value(self, node: Any, old: Any = _ABSENT) -> Any:
        if not isinstance(node, dict):
            return node
        if id(old) in self._used or id(old) in self._around.shared_index:
            old = _ABSENT
        new = getattr(self, "_load_" + node["is"])(node, old)
        if "number" in node:
            self._note(node, new)
        return new

    def _note(self, node: dict, x: object) -> None:
        self._seen[node["number"]] = x
        self._used.add(id(x))

    def _device_like(self, index: int | None) -> torch.device:
        return CPU if index is None else self._around.parameters[index].device

    def _class(self, node: dict) -> Any:
        cls = self._around.creatable(node["class"])
        if cls is None:
            raise ValueError(f"the state has a {node['class'].replace(':', '.')}, which the optimizer here cannot have")
        return cls

    def _original(self, index: int | None, name: str) -> Any:
        original = self._around.original
        found = _ABSENT if index is None or not 0 <= index < len(original) else original[index]
        return found if name_of(found) == name else _ABSENT

    # Values that do not change.

    def _load_shared(self, node: dict, old: Any) -> object:
        return self._around.shared[node["index"]]

    def _load_id(self, node: dict, old: Any) -> int:
        return id(self._load_shared(node, old))

    def _load_text(self, node: dict, old: Any) -> Any:
        return from_text(node["text"], CPU)

    def _load_complex(self, node: dict, old: Any) -> complex:
        return complex(*node["parts"])

    def _load_dtype(self, node: dict, old: Any) -> torch.dtype:
        dtype = vars(torch)[node["name"]]
        if not isinstance(dtype, torch.dtype):
            raise ValueError(f"{node['name']} is no type of tensors")
        return dtype

    def _load_device(self, node: dict, old: Any) -> torch.device:
        return self._device_like(node["like"])

    def _load_member(self, node: dict, old: Any) -> Any:
        return self._class(node).__members__[node["name"]]

    def _load_factory(self, node: dict, old: Any) -> type:
        return {factory.__name__: factory for factory in FACTORIES}[node["name"]]

    def _load_frozen(self, node: dict, old: Any) -> Any:
        cls = self._class(node)
        items = self._items(node, old)
        if cls is torch.Size:
            return torch.Size(items)
        return (tuple if issubclass(cls, tuple) else frozenset).__new__(cls, items)

    def _load_own(self, node: dict, old: Any) -> Any:
        found = self._original(node["index"], node["name"])
        return old if found is _ABSENT else found

    def _load_seen(self, node: dict, old: Any) -> Any:
        return self._seen[node["number"]]

    # Containers and objects.

    def _items(self, node: dict, old: Any) -> list:
        before = list(old) if isinstance(old, (list, tuple, collections.deque)) else []
        before += [_ABSENT] * (len(node["items"]) - len(before))
        items = [self._value(item, x) for item, x in zip(node["items"], before)]
        return [None if x is _ABSENT else x for x in items]

    def _load_object(self, node: dict, old: Any) -> Any:
        x = old if name_of(old) == node["class"] else self._original(node.get("index"), node["class"])
        if x is _ABSENT or id(x) in self._used or isinstance(x, type):
            x = self._create(node)
        self._note(node, x)
        if "fields" in node:
            self._load_fields(node["fields"], x)
        if isinstance(x, collections.defaultdict):
            factory = self._value(node["factory"], x.default_factory)
            x.default_factory = None if factory is _ABSENT else factory
        if isinstance(x, dict):
            self._load_entries(node["items"], x)
        elif isinstance(x, (list, set, collections.deque)):
            items = self._items(node, x)
            x.clear()
            (x.update if isinstance(x, set) else x.extend)(items)
        return x

    def _create(self, node: dict) -> Any:
        """Returns an empty object, for which no code of its class has run."""
        cls = self._class(node)
        base = next(c for c in cls.__mro__ if c is object or c.__module__ in ("builtins", "collections", "types"))
        x = base.__new__(cls)
        if isinstance(x, collections.deque):
            collections.deque.__init__(x, (), node["most"])
        return x

    def _load_entries(self, items: list, x: dict) -> None:
        entries = []
        for key_node, value_node in items:
            key = self._value(key_node)
            if (index := self._around.shared_index.get(id(key), -1)) in range(len(self._around.parameters)):
                self._owner = index
            entries.append((key, self._value(value_node, x.get(key, _ABSENT))))
        x.clear()
        for key, value in entries:
            if key is not _ABSENT and value is not _ABSENT:
                x[key] = value

    def _load_fields(self, fields: dict, x: object) -> None:
        before = fields_of(x)
        slots = slots_of(type(x))
        for name in [name for name, value in before.items() if name not in fields and not callable(value)]:
            if name.startswith(self._left_out):
                self.lacking.append(f"{type(x).__name__}.{name}")
            else:
                slots[name].__delete__(x) if name in slots else vars(x).pop(name)
        for name, field in fields.items():
            value = self._value(field, before.get(name, _ABSENT))
            if value is not _ABSENT:
                slots[name].__set__(x, value) if name in slots else vars(x).update({name: value})

    # Generators.

    def _load_generator(self, node: dict, old: Any) -> torch.Generator:
        new = old if isinstance(old, torch.Generator) else torch.Generator(self._device_like(node["like"]))
        return new.set_state(torch.frombuffer(bytearray.fromhex(node["state"]), dtype=torch.uint8))

    def _load_random(self, node: dict, old: Any) -> Any:
        kind = {name_of(cls): kind for cls, kind in RANDOM.items()}[node["class"]]
        state = from_text(node["state"], CPU)
        new = old if name_of(old) == node["class"] else kind.new(state)
        kind.put(new, state)
        return new

    # Tensors and arrays.

    def _load_array(self, node: dict, old: Any) -> np.ndarray:
        values = np.frombuffer(self._value(node["data"]).cpu().numpy(), node["dtype"]).reshape(node["shape"])
        if type(old) is np.ndarray and (old.shape, old.dtype) == (values.shape, values.dtype) and old.flags.writeable:
            old[...] = values
            return old
        return values.copy(node["order"])

    def _load_subclass(self, node: dict, old: Any) -> torch.Tensor:
        return self._class(node).__tensor_unflatten__(*self._value(node["arguments"]))

    def _load_sparse(self, node: dict, old: Any) -> torch.Tensor:
        indices, values, size = self._value(node["arguments"])
        if indices.numel() and (indices.min() < 0 or any(int(i) >= n for i, n in zip(indices.amax(1), size))):
            raise ValueError("a sparse tensor has an index outside of its shape")
        return torch.sparse_coo_tensor(indices, values, size)._coalesced_(node["coalesced"])

    def _load_tensor(self, node: dict, old: Any) -> torch.Tensor:
        dtype = self._value(node["dtype"])
        shape, strides, offset = node["view"]
        cls = torch.nn.Parameter if node.get("parameter") else torch.Tensor
        fits = type(old) is cls and is_dense(old) and not old.is_conj() and not node.get("conj")
        fits = fits and (old.dtype, old.size(), old.stride(), old.storage_offset()) == (
            dtype,
            tuple(shape),
            tuple(strides),
            offset,
        )
        fields = node.get("fields", {})
        if "within" in node:
            memory = memory_of(self._around.parameters[node["within"]])
        else:
            if fits and _is_paged(old):
                self._move(node["storage"], old.device)
            elif fields.get("is_paged"):
                self._move(node["storage"], self._device_like(self._owner))
            memory = self._place(node["storage"], memory_of(old) if fits else None)
        if fits and address(memory_of(old)) == address(memory):
            new = old
        else:
            new = _view(memory, dtype, shape, strides, offset)
            new = new.conj() if node.get("conj") else new
            new = torch.nn.Parameter(new, False) if node.get("parameter") else new
            new.requires_grad_(bool(node.get("grad")))
        self._note(node, new)
        self._load_tensor_fields(fields, new)
        return new

    def _load_tensor_fields(self, fields: dict, t: torch.Tensor) -> None:
        """Loads a tensor's attributes, except for those that describe the memory of another process."""
        if fields.get("is_paged") or _is_paged(t):
            self.unpaged |= not _is_paged(t)
            fields = {name: x for name, x in fields.items() if name not in PAGING}
            fields.update({name: x for name, x in vars(t).items() if name in PAGING})
        self._load_fields(fields, t)

    def _move(self, index: int, device: torch.device) -> None:
        """Moves a storage to a device, unless a tensor already refers to it."""
        if index not in self._placed:
            self.memory.storages[index] = self.memory.storages[index].to(device)

    def _place(self, index: int, old: torch.Tensor | None) -> torch.Tensor:
        """Returns a storage. At its first use it moves into the memory `old`, if that fits and is free."""
        memory = self.memory.storages[index]
        is_first = index not in self._placed
        self._placed.add(index)
        if is_first and old is not None and address(old) not in self._taken:
            if (old.numel(), old.device) == (memory.numel(), memory.device):
                memory = self.memory.storages[index] = old.copy_(memory)
        self._taken.add(address(memory))
        return memory


def _is_paged(t: torch.Tensor) -> bool:
    return bool(getattr(t, "is_paged", False))


def _view(memory: torch.Tensor, dtype: torch.dtype, shape: list, strides: list, offset: int) -> torch.Tensor:
    """Returns a tensor over some bytes. Torch refuses one that reaches beyond them."""
    if not memory.numel():
        return torch.empty(0, dtype=dtype, device=memory.device).as_strided(shape, strides, offset)
    width = torch.empty(0, dtype=dtype).element_size()
    return memory[: memory.numel() // width * width].view(dtype).as_strided(shape, strides, offset).detach()
