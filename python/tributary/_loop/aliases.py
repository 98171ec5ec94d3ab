"""Notices writes to parameters through `.data`, which torch does not count as theirs.

Each read of `.data` returns a new tensor with a count of its own. `torch.nn.Parameter` gets a property that shows those
tensors to this module, and that otherwise acts as torch's own attribute.
"""

import functools
import weakref
from typing import Any, Mapping

import torch

MOST = 64  # aliases of one parameter that are watched; a parameter with more counts as written

_watchers: "weakref.WeakValueDictionary[int, Aliases]" = weakref.WeakValueDictionary()  # by the id of a parameter


class _Alias:
    """A result of `.data`, which is not kept alive."""

    def __init__(self, tensor: torch.Tensor) -> None:
        self.tensor = weakref.ref(tensor)
        self.counter = tensor.detach()  # It shares the count with the tensor and its views.
        self.seen = self.counter._version


class Aliases:
    """Watches some parameters, which the caller keeps alive."""

    def __init__(self, parameters: Mapping[int, torch.Tensor]) -> None:
        """`parameters` has them by the indexes that `written` returns."""
        self._indexes = {id(p): i for i, p in parameters.items()}
        self._aliases: dict[int, list[_Alias]] = {}
        self._written: set[int] = set()
        _watchers.update(dict.fromkeys(self._indexes, self))
        _intercept()

    def note(self, p: torch.Tensor, alias: torch.Tensor | None) -> None:
        """Takes note of a read of `.data`, or with None of an assignment."""
        i = self._indexes[id(p)]
        aliases = self._aliases.setdefault(i, [])
        if alias is None or alias.is_inference() or len(aliases) >= MOST:
            self._written.add(i)
        else:
            aliases.append(_Alias(alias))

    def written(self) -> set[int]:
        """Returns the indexes of the parameters that may have been written since `forget`."""
        for i, aliases in list(self._aliases.items()):
            if any(alias.counter._version != alias.seen for alias in aliases):
                self._written.add(i)
        return self._written

    def forget(self) -> None:
        """Forgets the writes so far. The aliases that the script still has are watched further."""
        self._written = set()
        alive = {i: [alias for alias in of if alias.tensor() is not None] for i, of in list(self._aliases.items())}
        self._aliases = {i: of for i, of in alive.items() if of}
        for alias in (alias for of in alive.values() for alias in of):
            alias.seen = alias.counter._version

    def close(self) -> None:
        """Ends the watch."""
        for key in self._indexes:
            if _watchers.get(key) is self:
                del _watchers[key]
        self._aliases = {}


@functools.cache
def _intercept() -> None:
    own: Any = torch.Tensor.data

    def read(p: torch.Tensor) -> torch.Tensor:
        alias = own.__get__(p)
        if (watcher := _watchers.get(id(p))) is not None:
            watcher.note(p, alias)
        return alias

    def assign(p: torch.Tensor, value: torch.Tensor) -> None:
        own.__set__(p, value)
        if (watcher := _watchers.get(id(p))) is not None:
            watcher.note(p, None)

    uncompiled = torch.compiler.disable
    setattr(torch.nn.Parameter, "data", property(uncompiled(read), uncompiled(assign)))
