"""Observes what an evaluation does to the script's objects, so that it can be undone, or done in another process."""

import collections
import contextlib
import itertools
import operator
import types
from typing import Any, Iterable, Iterator, Sequence

import numpy as np
import torch

from .._base.inspection import attributes_of
from .._base.public import is_of_this_package
from .._base.reach import CALLABLES, Reach, Variable, value_of
from .._base.script_files import is_library

LONGEST = 1000  # Of a longer container, only the length is watched.
COPIED = 16 << 20  # bytes of the smallest arrays and tensors; of the other tensors, only the version is watched
# Code often names data, which would take long to compare after each batch.
DATA_ITEMS = 100  # A container with more items counts as data,
DATA_NUMBERS = 4096  # and so does an array or a tensor with more numbers.
WATCHED_DATA = 10_000  # the values that are watched within the items of such containers
CODE = "<code>"  # In a path, the next key is a name from `Reach.of`.
CONTAINERS = (dict, list, set, collections.deque)
_PLAIN = {type(None), bool, int, float, str}
_MEMBERS = ("_modules", "_buffers", "_parameters")
_UNWATCHED = vars(torch.nn.Module()).keys() - {*_MEMBERS, "training", "_forward_hooks", "_forward_pre_hooks"}

Path = tuple  # the keys, indexes and attributes that lead to a value
Appended = list[tuple[Path, list]]


def name_of(path: Path) -> str:
    """Returns a path as users know it."""
    while CODE in path:
        path = path[path.index(CODE) + 1 :]
    return ".".join(str(key) for key in path if key not in _MEMBERS)


def _is_dense(x: object) -> bool:
    return type(x) is torch.Tensor and x.layout == torch.strided and not (x.is_quantized or x.is_meta or x.is_nested)


def _bytes_of(t: torch.Tensor) -> torch.Tensor:
    flat = t.detach().resolve_conj().contiguous().view(-1)
    return flat.as_strided(flat.shape, (1,)).view(torch.uint8)


def _is_same(a: Any, b: Any) -> bool:
    if a is b or type(a) is not type(b):
        return a is b
    if type(a) in (list, tuple):
        return len(a) == len(b) and all(map(_is_same, a, b))
    if _is_dense(a) and _is_dense(b):
        return (a.shape, a.dtype, a.device) == (b.shape, b.dtype, b.device) and torch.equal(a, b)
    return type(a) in (int, float, str, torch.Size, torch.device) and a == b


class _Container:
    """A container, and a shallow copy of it."""

    def __init__(self, path: Path, live: Any) -> None:
        self.path = path
        self.live = live
        self._keys = list(live)
        self.contents = live.values() if isinstance(live, dict) else live  # It follows the container's changes.
        self._values = list(self.contents)

    def is_untouched(self) -> bool:
        length = len(self._values)
        if len(self.live) != length:
            return False
        return not 0 < length <= LONGEST or all(map(operator.is_, self.contents, self._values))

    def changes(self) -> list[Path]:
        if not isinstance(self.live, dict):
            return [] if _is_same(list(self.live), self._values) else [self.path]
        before = dict(zip(self._keys, self._values))
        keys = {**before, **self.live}
        return [(*self.path, k) for k in keys if not _is_same(before.get(k, ...), self.live.get(k, ...))]

    def take_appended(self, new_lists: bool) -> Appended:
        length = len(self._values)
        if type(self.live) is list and len(self.live) > length:
            items = self.live[length:]
            del self.live[length:]
            return [(self.path, items)]
        if new_lists and isinstance(self.live, collections.defaultdict) and self.live.default_factory is list:
            return [((*self.path, key), self.live.pop(key)) for key in list(self.live)[length:]]
        return []

    def restore(self) -> None:
        if isinstance(self.live, dict):  # It is never empty meanwhile, because other threads may read attributes.
            for key in self.live.keys() - self._keys:
                del self.live[key]
            for key, value in zip(self._keys, self._values):
                self.live[key] = value
            return
        self.live.clear()
        if isinstance(self.live, set):
            self.live.update(self._values)
        else:
            self.live.extend(self._values)


class _Containers:
    """Finds the containers that were touched. A large model has thousands, so one pass in C first looks at them all."""

    def __init__(self, containers: list[_Container]) -> None:
        self._containers = containers
        self._contents = [c.contents for c in containers]
        self._lengths = list(map(len, self._contents))
        self._short = [x for x in self._contents if 0 < len(x) <= LONGEST]
        self._values = list(itertools.chain.from_iterable(self._short))

    def resized(self) -> list[_Container]:
        return list(itertools.compress(self._containers, map(operator.ne, map(len, self._contents), self._lengths)))

    def touched(self) -> list[_Container]:
        if not self.resized() and all(map(operator.is_, itertools.chain.from_iterable(self._short), self._values)):
            return []
        return [c for c in self._containers if not c.is_untouched()]


class _Tensors:
    """Tensors that may change in place, and copies of them."""

    def __init__(self, found: list[tuple[Path, torch.Tensor]]) -> None:
        self._copies: dict[tuple, list[tuple[Path, torch.Tensor, torch.Tensor]]] = {}  # by device and type
        self._versions = []
        room = COPIED
        for path, t in sorted(found, key=lambda item: item[1].numel()):
            room -= t.numel() * t.element_size()
            if room >= 0:
                self._copies.setdefault((t.device, t.dtype), []).append((path, t, t.detach().clone()))
            elif not t.is_inference():
                self._versions.append((path, t, t._version))
        self._joined = {kind: self._join(kind).clone() for kind in self._copies}

    def _join(self, kind: tuple) -> torch.Tensor:
        return _bytes_of(torch._utils._flatten_dense_tensors([t for _, t, _ in self._copies[kind]]))

    def _changed(self) -> Iterator[tuple[Path, torch.Tensor, torch.Tensor]]:
        for kind, copies in self._copies.items():
            if not torch.equal(self._join(kind), self._joined[kind]):  # Each comparison waits for the device.
                yield from (x for x in copies if not _is_same(_bytes_of(x[1]), _bytes_of(x[2])))

    def changes(self) -> list[Path]:
        return [x[0] for x in self._changed()] + [path for path, t, version in self._versions if t._version != version]

    def restore(self) -> None:
        for _, t, copy in self._changed():
            if t.shape == copy.shape:
                t.data.copy_(copy)
            else:
                t.data = copy.clone()


class _DataTensors(_Tensors):
    """Once these tensors were found unchanged, they are compared again only if their versions change."""

    def __init__(self, found: list[tuple[Path, torch.Tensor]]) -> None:
        super().__init__(found)
        self._versioned = [t for _, t in found if not t.is_inference()]
        self._unchanged: list[int] | None = None

    def changes(self) -> list[Path]:
        versions = [t._version for t in self._versioned]
        paths = [] if versions == self._unchanged else super().changes()
        self._unchanged = None if paths else versions
        return paths


class _Search:
    """Finds what a snapshot watches. Attributes come first, so a path leads through code only if it has to."""

    def __init__(self, roots: dict[str, Any], ignored: Iterable[object]) -> None:
        self.containers: list[_Container] = []
        self.variables: dict[tuple, tuple[Path, Variable]] = {}  # by place
        self.tensors: list[tuple[Path, torch.Tensor]] = []
        self.data_tensors: list[tuple[Path, torch.Tensor]] = []
        self.modules: list[torch.nn.Module] = []
        self.loose: list[torch.Tensor] = []
        self.metrics: list[Path] = []
        self._reach = Reach()
        self._seen = set(map(id, ignored))
        self._attributes: collections.deque = collections.deque(((name,), x) for name, x in roots.items())
        self._code: collections.deque = collections.deque()
        self._data: collections.deque = collections.deque()
        self._in_data = False
        self._room = WATCHED_DATA
        while self._room > 0 and (queue := self._attributes or self._code or self._data):
            self._in_data |= queue is self._data
            self._visit(*queue.popleft())

    def _visit(self, path: Path, x: Any) -> None:
        kind = type(x)
        if id(x) in self._seen or issubclass(kind, torch.utils.data.Dataset):
            return
        self._seen.add(id(x))
        if issubclass(kind, torch.nn.Module):
            self.modules.append(x)
        elif issubclass(kind, torch.Tensor) and CODE in path and "_buffers" not in path:
            self.loose.append(x)
        if kind is np.ndarray and x.flags.writeable:
            with contextlib.suppress(TypeError, ValueError):  # Torch lacks some of numpy's types and layouts.
                self._add_tensor(path, torch.from_numpy(x))
        elif _is_dense(x):
            self._add_tensor(path, x)
        elif issubclass(kind, (*CONTAINERS, tuple)):
            self._add_contents(path, x)
        elif issubclass(kind, CALLABLES):
            self._add_code(path, x)
        elif self._reach.is_users(kind.__module__):
            self._add_contents(path, attributes_of(x))
            self._add_code(path, x)
        elif len(path) == 1 or _holds_state(kind):
            self._add_contents(path, attributes_of(x))
        elif hasattr(kind, "compute") and (hasattr(kind, "add_batch") or hasattr(kind, "update")):
            self.metrics.append(path)

    def _add_tensor(self, path: Path, t: torch.Tensor) -> None:
        is_data = self._in_data or CODE in path and t.numel() > DATA_NUMBERS
        (self.data_tensors if is_data else self.tensors).append((path, t))

    def _add_contents(self, path: Path, x: Any) -> None:
        if isinstance(x, CONTAINERS):
            self.containers.append(_Container(path, x))
        if self._in_data:
            self._room -= 1 + len(x)
        if len(x) <= LONGEST:
            items = list(x.items() if isinstance(x, dict) else enumerate(x))  # Other threads may change it.
            queue = self._data if len(x) > DATA_ITEMS and CODE in path else self._attributes
            queue += [((*path, key), item) for key, item in items if key not in _UNWATCHED and type(item) not in _PLAIN]

    def _add_code(self, path: Path, x: Any) -> None:
        for name, held in self._reach.of(x).items():
            if issubclass(type(held), Variable):
                self.variables.setdefault(held.place, ((*path, CODE, name), held))
            self._code.append(((*path, CODE, name), value_of(held)))


class Snapshot:
    """The state of some objects: their attributes at any depth, and what the script's code among those reaches.

    Attributes:
        modules: The torch modules among them.
        loose: The tensors that only the script's code reaches, except for buffers.
        metrics: The paths of libraries' metrics, whose changes cannot be watched.
    """

    def __init__(self, roots: dict[str, Any], ignored: Iterable[object] = ()) -> None:
        found = _Search(roots, ignored)
        self.modules = found.modules
        self.loose = found.loose
        self.metrics = found.metrics
        self._containers = _Containers(found.containers)
        self._variables = list(found.variables.values())
        self._tensors = _Tensors(found.tensors)
        self._data_tensors = _DataTensors(found.data_tensors)

    def _assigned(self) -> list[tuple[Path, Variable]]:
        return [(path, variable) for path, variable in self._variables if variable.read() is not variable.value]

    def take_appended(self, new_lists: bool) -> Appended:
        """Removes the items that were appended to lists, and returns them. `new_lists` includes a defaultdict's."""
        return [taken for c in self._containers.resized() for taken in c.take_appended(new_lists)]

    def changes(self) -> list[Path]:
        """Returns the places that have other values. Those with a new, but equal value get the watched one back."""
        paths = self._tensors.changes() + self._data_tensors.changes()
        for path, variable in self._assigned():
            if _is_same(variable.read(), variable.value):
                variable.restore()
            else:
                paths.append(path)
        for container in self._containers.touched():
            changed = container.changes()
            if not changed:
                container.restore()
            paths += changed
        return paths

    def restore(self) -> None:
        """Undoes all changes."""
        for container in self._containers.touched():
            container.restore()
        for _, variable in self._assigned():
            variable.restore()
        self._tensors.restore()
        self._data_tensors.restore()


def _holds_state(kind: type) -> bool:
    return issubclass(kind, (torch.nn.Module, types.SimpleNamespace)) and not is_of_this_package(kind)


def append(roots: dict[str, Any], appended: Appended, reach: Reach) -> None:
    """Appends what `Snapshot.take_appended` has returned, in this process or in another."""
    for path, items in appended:
        target: Any = roots
        for key in path:
            if key == CODE:
                target = reach.of(target)
            elif isinstance(target, (type, types.ModuleType, types.FunctionType)):  # No snapshot has such a path.
                raise KeyError(name_of(path))
            else:
                target = value_of((target if isinstance(target, (dict, Sequence)) else attributes_of(target))[key])
        list.extend(target, items)


def forward_hook_of_script(model: torch.nn.Module) -> str | None:
    """Returns the name of a forward hook that the model runs, and that no framework has registered."""
    tables = [torch.nn.modules.module._global_forward_hooks, torch.nn.modules.module._global_forward_pre_hooks]
    tables += (table for m in model.modules() for table in (m._forward_hooks, m._forward_pre_hooks))
    for hook in (getattr(hook, "func", hook) for table in tables for hook in table.values()):
        if not is_library(getattr(hook, "__module__", None) or ""):
            return getattr(hook, "__qualname__", type(hook).__name__)
    return None
