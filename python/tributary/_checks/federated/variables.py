"""Finds the variables that a client or a function can reach, and takes their fingerprints.

The search enters containers, the user's own objects and functions, and torch's modules and optimizers. Other objects of
libraries, such as loaders and trainers, stay closed, and so do the gradients of tensors.
"""

import argparse
import collections
import contextlib
import functools
import itertools
import sys
import types
from typing import Any, Iterable, NamedTuple

from ..._base.inspection import attributes_of, is_torch_client, words_in
from ..._base.reach import Reach, existing, globals_of, modules_of, own_variables
from ..._base.script_files import UserCode
from .values import ARRAY, FLOAT, GENERATOR, INTEGER, OTHER, SCHEDULE, Fingerprint, fingerprint

VALUES = 20_000  # A search ends after this many values.
ITEMS = 1000  # It reads this many items of a container,
LARGE_ITEMS = 16  # but only this many that are no plain numbers or strings, because the container may be a data set.
PLAIN = (type(None), bool, int, float, str)
CLIENT_METHODS = ("fit", "evaluate", "get_parameters", "set_parameters")
CACHED_FUNCTION = type(functools.lru_cache(len))


class Place(NamedTuple):
    """Says where a value is."""

    path: str  # as the user would write it
    scope: str = ""  # the function or the Python module whose variable begins the path
    model: str = ""  # the path of the outermost torch module around the value

    def then(self, suffix: str) -> "Place":
        return self._replace(path=self.path + suffix)


class Variables:
    """The fingerprints of all that a root value reaches at one moment, in `found`. It keeps no array alive.

    Args:
        client: The index or key that the search reads in every container, however long that is.
        through_code: Whether to follow global variables and classes. The search then skips the attributes that the
            code that it has reached does not name.
        large_items: See `LARGE_ITEMS`.
        code: Says which objects and functions are the user's.
    """

    def __init__(
        self,
        root: Any,
        name: str,
        client: int = -1,
        through_code: bool = False,
        large_items: int = LARGE_ITEMS,
        code: UserCode | None = None,
    ) -> None:
        self.found: dict[Place, Fingerprint] = {}
        self.optimizers: list[Any] = []
        search = _Search(self, client, through_code, large_items, code or UserCode())
        search.run(root, Place(name))

    def has_array(self, place: Place) -> bool:
        """Reports whether a place holds an array of floats."""
        return place in self.found and self.found[place].kind == ARRAY

    def changed_since(self, before: "Variables") -> dict[Place, Fingerprint]:
        """Returns the values that are new, or differ from those that the same places had before."""
        return {
            place: now
            for place, now in self.found.items()
            if place not in before.found or before.found[place].digest != now.digest
        }

    def overwritten(self, changed: dict[Place, Fingerprint], integers: bool = False) -> dict[Place, Fingerprint]:
        """Returns those later changes that are no new values, as in a cache. Python's integers count only if asked."""
        return {
            place: now
            for place, now in changed.items()
            if (now.kind in (ARRAY, FLOAT, GENERATOR) or (integers and now.kind == INTEGER))
            and (was := self.found.get(place))
            and (was.kind, was.shape) == (now.kind, now.shape)
        }


class Exchanged:
    """Recognizes the arrays that a call has received or returned, and their copies, by their values."""

    def __init__(self, model_size: int) -> None:
        self.shapes: set[tuple] = {(model_size,)}
        self._digests: set[int] = set()
        self._received: set[int] = set()
        self._returned: collections.Counter[int] = collections.Counter()
        self._model_size = model_size
        self._has_seen_model = False

    def add(self, values: Any, returned: bool = False) -> None:
        """Adds all arrays and tensors within the values."""
        arrays = [x for x in Variables(values, "", large_items=ITEMS).found.values() if x.kind == ARRAY]
        self.shapes.update(x.shape for x in arrays)
        self._digests.update(x.digest for x in arrays)
        self._returned.update(x.digest for x in arrays if returned)
        self._received.update(x.digest for x in arrays if not returned)

    def second_copies(self, changed: dict[Place, Fingerprint], before: Variables) -> dict[Place, Fingerprint]:
        """Returns the changed arrays that hold trained values which the model, in other memory, holds too.

        The model is the first holder, and one that was there before the call comes before a new one.
        """
        holders: dict[int, list[int]] = collections.defaultdict(list)
        copies = {}
        for place in sorted(changed, key=lambda place: not before.has_array(place)):
            x = changed[place]
            is_trained = x.kind == ARRAY and x.digest in self._returned and x.digest not in self._received
            if is_trained and x.address not in holders[x.digest]:
                holders[x.digest].append(x.address)
                if len(holders[x.digest]) > self._returned[x.digest]:
                    copies[place] = x
        return copies

    def others(self, changed: dict[Place, Fingerprint]) -> dict[Place, Fingerprint]:
        """Returns the changed values that are neither among the exchanged arrays nor a part of the model.

        A client may flatten its model, or add noise to it. So if no variable has shown the returned values, the model
        is the first module whose changed tensors fit into the job's arrays.
        """
        others = {place: x for place, x in changed.items() if x.kind != ARRAY or x.digest not in self._digests}
        self._has_seen_model |= any(x.kind == ARRAY and x.digest in self._returned for x in changed.values())
        if self._has_seen_model:
            return others
        sizes: dict[str, int] = collections.Counter()
        for place, x in others.items():
            if place.model and ".running_" not in place.path:
                sizes[place.model] += x.size if x.kind == ARRAY else 0
        model = next((path for path, size in sizes.items() if 0 < size <= self._model_size), None)
        return {place: x for place, x in others.items() if place.model != model}


class _Search:
    """Visits values in the order of their distance from the root."""

    # Stored studies have the digests of the functions that a search reached without slots, attributes of functions and
    # globals that are only assigned.
    _as_stored = False

    def __init__(self, result: Variables, client: int, through_code: bool, large_items: int, code: UserCode) -> None:
        self._reach = Reach(code)
        self._is_own = self._reach.is_users
        self._result = result
        self._client = client
        self._through_code = through_code
        self._large_items = large_items
        self._queue: collections.deque[tuple[Any, Place]] = collections.deque()
        self._seen: dict[int, Any] = {}
        self._words = set(CLIENT_METHODS)
        self._unnamed: dict[str, list[tuple[Any, Place]]] = {}  # attributes that no code has named so far

    def run(self, root: Any, place: Place) -> None:
        self._queue.append((root, place))
        for _ in range(VALUES):
            if not self._queue:
                return
            with contextlib.suppress(Exception):  # No value may end a run, even if another thread is changing it.
                self._visit(*self._queue.popleft())

    def _visit(self, x: Any, place: Place) -> None:
        if id(x) in self._seen:
            return
        found = fingerprint(x)
        if found is None or found.array is not None:
            self._seen[id(x)] = x
        if found is None:
            self._enter(x, place)
        else:
            self._result.found[place] = found

    def _enter(self, x: Any, place: Place) -> None:
        kind = type(x)
        if issubclass(kind, dict):
            self._enter_dict(x, place)
        elif base := next((base for base in (list, tuple, collections.deque) if issubclass(kind, base)), None):
            self._enter_sequence(x, base, place)
        elif kind is types.FunctionType:
            self._enter_function(x)
        elif kind is types.MethodType and self._is_own(getattr(x.__func__, "__module__", None)):
            self._queue.extend([(x.__func__, place), (x.__self__, Place("self", x.__func__.__qualname__))])
        elif kind is functools.partial:
            self._queue.extend([(x.func, place), (x.args, place.then(".args")), (x.keywords, place.then(".keywords"))])
        elif kind in (staticmethod, classmethod, CACHED_FUNCTION):
            self._queue.append((x.__wrapped__ if kind is CACHED_FUNCTION else x.__func__, place))
        elif kind is property:
            self._queue.append((x.fget, place))
        elif issubclass(kind, type):
            self._enter_class(x)
        elif issubclass(kind, types.ModuleType):
            self._enter_python_module(x)
        elif not self._enter_torch(x, place):
            self._enter_object(x, place)

    def _enter_dict(self, x: dict, place: Place) -> None:
        items = itertools.islice(enumerate(dict.items(x)), ITEMS)
        named = [(repr(key) if type(key) in PLAIN else f"key {index}", value) for index, (key, value) in items]
        own = [(str(self._client), dict.get(x, self._client))] if dict.__contains__(x, self._client) else []
        self._add_items(own + named, dict.__len__(x), place)

    def _enter_sequence(self, x: Any, base: Any, place: Place) -> None:
        length = base.__len__(x)
        named = [(str(index), value) for index, value in itertools.islice(enumerate(base.__iter__(x)), ITEMS)]
        own = [(str(self._client), base.__getitem__(x, self._client))] if 0 <= self._client < length else []
        self._add_items(own + named, length, place)

    def _add_items(self, items: Iterable[tuple[str, Any]], length: int, place: Place) -> None:
        self._result.found[place] = Fingerprint(OTHER, length)
        large = 0
        for key, value in items:
            large += type(value) not in PLAIN
            if large <= self._large_items:
                self._queue.append((value, place.then(f"[{key}]")))

    def _enter_function(self, function: Any) -> None:
        if not self._is_own(function.__module__):
            self._queue.append((vars(function).get("__wrapped__"), Place("")))  # as under torch.no_grad()
            return
        scope = function.__qualname__
        self._queue.extend((x, Place(name, scope)) for name, x in existing(own_variables(function)))
        if not self._as_stored and vars(function):
            self._add_attributes(vars(function), Place(function.__name__, scope), all_names=True)
        if not self._through_code:
            return
        for word in sorted(words_in(function.__code__)):
            self._words.add(word)
            self._queue.extend(self._unnamed.pop(word, ()))
        named = globals_of(function, ("LOAD_GLOBAL",)) if self._as_stored else globals_of(function)
        self._queue.extend((x, Place(name, function.__module__)) for name, x in existing(named))
        self._queue.extend((x, Place(name)) for name, x in modules_of(function).items())

    def _enter_class(self, cls: type) -> None:
        if self._through_code and self._is_own(cls.__module__):
            library_calls = any(base is not object and not self._is_own(base.__module__) for base in cls.__mro__)
            attributes = {n: x for n, x in vars(cls).items() if not n.startswith("__") or type(x) is types.FunctionType}
            self._add_attributes(attributes, Place(cls.__name__, cls.__module__), all_names=library_calls)
            self._queue.extend((base, Place("")) for base in cls.__bases__)

    def _enter_python_module(self, module: Any) -> None:
        variables = attributes_of(module)
        if self._through_code and self._is_own(variables.get("__name__")):
            public = {name: value for name, value in variables.items() if not name.startswith("__")}
            self._add_attributes(public, Place(variables["__name__"]))

    def _enter_object(self, x: Any, place: Place) -> None:
        kind = type(x)
        if (
            self._is_own(kind.__module__)
            or kind in (types.SimpleNamespace, argparse.Namespace)
            or is_torch_client(kind)
        ):
            self._add_attributes(attributes_of(x), place, all_names=is_torch_client(kind))
            if not self._as_stored:
                slots = existing(dict(self._reach.slots_of(x)))
                self._add_attributes({name.rpartition(".")[2]: value for name, value in slots}, place)
            self._queue.append((kind, place))

    def _add_attributes(self, attributes: Any, place: Place, all_names: bool = False) -> None:
        for name, value in list(attributes.items()):
            entry = value, place.then(f".{name}")
            if all_names or not self._through_code or name in self._words or str(name).startswith("__"):
                self._queue.append(entry)
            else:
                self._unnamed.setdefault(name, []).append(entry)

    def _enter_torch(self, x: Any, place: Place) -> bool:
        """Enters a module, an optimizer or a scheduler, and reports whether x is one."""
        torch: Any | None = sys.modules.get("torch")
        attributes = attributes_of(x)
        if torch and issubclass(type(x), torch.nn.Module):
            inside = place._replace(model=place.model or f"{place.scope} {place.path}")
            for part in "_parameters", "_buffers", "_modules":  # Its other tensors are activations or caches.
                self._add_attributes(attributes.get(part, {}), inside, all_names=True)
            self._queue.append((type(x), place))
        elif torch and issubclass(type(x), torch.optim.Optimizer):
            self._result.optimizers.append(x)
            self._queue.append((attributes.get("state"), place.then(".state")))
        elif type(attributes.get("last_epoch")) is int and "optimizer" in attributes:
            self._result.found[place] = Fingerprint(SCHEDULE, attributes["last_epoch"])
            self._queue.append((attributes["optimizer"], place.then(".optimizer")))
        else:
            return False
        return True
