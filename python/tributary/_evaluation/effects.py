"""Observes what an evaluation does to a model or a trainer, so that it can be undone, or done in another process."""

import collections
import contextlib
import functools
import itertools
import operator
import types
from typing import Any, Iterable, Iterator, Optional, Sequence

import numpy as np
import torch

from .._base.inspection import attributes_of
from .._base.script_files import UserCode, is_library

LONGEST = 1000  # Of a longer container, only the length is watched.
COPIED = 16 << 20  # bytes of the smallest arrays and tensors; of the other tensors, only the version is watched
CONTAINERS = (dict, list, set, collections.deque)
_PLAIN = {type(None), bool, int, float, str}
_MEMBERS = ("_modules", "_buffers", "_parameters")
_UNWATCHED = vars(torch.nn.Module()).keys() - {*_MEMBERS, "training", "_forward_hooks", "_forward_pre_hooks"}

Path = tuple  # the keys, indexes and attributes that lead to a value
Appended = list[tuple[Path, list]]


def name_of(path: Path) -> str:
    """Returns a path as users know it."""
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


class Snapshot:
    """The attributes of some objects, with the containers, tensors, modules and objects of the script in them."""

    def __init__(self, roots: dict[str, Any], ignored: Iterable[object] = ()) -> None:
        self._found: list[_Container] = []
        tensors = []
        is_users = functools.lru_cache(maxsize=None)(UserCode().has_module)
        seen = set(map(id, ignored))
        queue: collections.deque = collections.deque(((name,), x) for name, x in roots.items())
        while queue:
            path, x = queue.popleft()
            if id(x) in seen or issubclass(type(x), torch.utils.data.Dataset):
                continue
            seen.add(id(x))
            if type(x) is np.ndarray and x.flags.writeable:
                with contextlib.suppress(TypeError, ValueError):  # Torch lacks some of numpy's types and layouts.
                    tensors.append((path, torch.from_numpy(x)))
            elif _is_dense(x):
                tensors.append((path, x))
            elif issubclass(type(x), (*CONTAINERS, tuple)):
                queue += self._watch(path, x)
            elif len(path) == 1 or _holds_state(type(x)) or is_users(type(x).__module__):
                queue += self._watch(path, attributes_of(x))
        self._containers = _Containers(self._found)
        self._tensors = _Tensors(tensors)

    def _watch(self, path: Path, x: Any) -> list[tuple[Path, Any]]:
        """Watches a container, and returns its contents."""
        if isinstance(x, CONTAINERS):
            self._found.append(_Container(path, x))
        if len(x) > LONGEST:
            return []
        items = x.items() if isinstance(x, dict) else enumerate(x)
        return [((*path, key), value) for key, value in items if key not in _UNWATCHED and type(value) not in _PLAIN]

    def take_appended(self, new_lists: bool) -> Appended:
        """Removes the items that were appended to lists, and returns them. `new_lists` includes a defaultdict's."""
        return [taken for c in self._containers.resized() for taken in c.take_appended(new_lists)]

    def changes(self) -> list[Path]:
        """Returns the places that have other values. Those with a new, but equal value get the watched one back."""
        paths = self._tensors.changes()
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
        self._tensors.restore()


def _holds_state(kind: type) -> bool:
    return issubclass(kind, (torch.nn.Module, types.SimpleNamespace)) and not kind.__module__.startswith("tributary.")


def append(roots: dict[str, Any], appended: Appended) -> None:
    """Appends what `Snapshot.take_appended` has returned, in this process or in another."""
    for path, items in appended:
        target: Any = roots
        for key in path:
            if isinstance(target, (type, types.ModuleType, types.FunctionType)):  # No snapshot leads through these.
                raise KeyError(name_of(path))
            target = (target if isinstance(target, (dict, Sequence)) else attributes_of(target))[key]
        list.extend(target, items)


def forward_hook_of_script(model: torch.nn.Module) -> Optional[str]:
    """Returns the name of a forward hook that the model runs, and that no framework has registered."""
    tables = [torch.nn.modules.module._global_forward_hooks, torch.nn.modules.module._global_forward_pre_hooks]
    tables += (table for m in model.modules() for table in (m._forward_hooks, m._forward_pre_hooks))
    for hook in (getattr(hook, "func", hook) for table in tables for hook in table.values()):
        if not is_library(getattr(hook, "__module__", None) or ""):
            return getattr(hook, "__qualname__", type(hook).__name__)
    return None


@contextlib.contextmanager
def replacing(target: object, /, **values: Any) -> Iterator[None]:
    """Gives one object other attributes within a block."""
    before = {name: vars(target)[name] for name in values if name in vars(target)}
    vars(target).update(values)
    try:
        yield
    finally:
        for name in values:
            del vars(target)[name]
        vars(target).update(before)
