"""Gives the job the numbers that the script's hooks and steps keep in attributes, such as the weight of a loss."""

import inspect
from typing import Any

from .._base.inspection import attributes_of, operands_in
from .._base.script_files import is_library


def _assigned_by(owner: Any) -> set[str]:
    """Returns the names of the attributes that the script's methods of an object assign, of whatever object."""
    members = [item for cls in type(owner).__mro__ for item in vars(cls).items() if item[0] != "__init__"]
    functions = (inspect.unwrap(x) for _, x in (*members, *attributes_of(owner).items()) if inspect.isfunction(x))
    codes = (f.__code__ for f in functions if inspect.isfunction(f) and not is_library(f.__module__ or ""))
    return {name for code in codes for name in operands_in(code, "STORE_ATTR")}


class Numbers:
    """The integers and floats in the module, in its parts, and in callbacks without a `state_dict`.

    Flags are left out, because they often stand for a setup that a restarted process has to make again.
    """

    def __init__(self) -> None:
        self._places: dict[str, tuple[Any, str]] = {}
        self._first: dict[str, Any] = {}

    def begin(self, module: Any, callbacks: list) -> None:
        """Is called after `on_train_start`. Numbers that stay as they are then belong to this process."""
        names = {name for owner in (module, *callbacks) for name in _assigned_by(owner)}
        plain = [c for c in callbacks if not is_library(type(c).__module__) and not _has_state_dict(c)]
        owners = {"self": module, **{f"{type(c).__name__} {i}": c for i, c in enumerate(plain)}}
        self._places = {f"{label}.{name}": (owner, name) for label, owner in owners.items() for name in names}
        for label, part in module.named_modules(prefix="self"):
            self._places.update({f"{label}.{name}": (part, name) for name in names & vars(part).keys()})
        self._first = self.values()

    def values(self) -> dict[str, Any]:
        """Returns all present numbers."""
        found = {key: inspect.getattr_static(owner, name, None) for key, (owner, name) in self._places.items()}
        return {key: x for key, x in sorted(found.items()) if type(x) is int or isinstance(x, float)}

    def assign(self, values: dict[str, Any]) -> None:
        """Sets some of the numbers."""
        for key in values.keys() & self._places.keys():
            owner, name = self._places[key]
            attributes_of(owner)[name] = values[key]

    def state_dict(self) -> dict[str, Any]:
        """Returns the numbers that have changed."""
        return changes(self._first, self.values())

    def load_state_dict(self, state: dict[str, Any]) -> None:
        """Returns to a result of `state_dict`."""
        self.assign(changes(self.values(), {**self._first, **state}))


def _has_state_dict(callback: Any) -> bool:
    return sum("state_dict" in vars(cls) for cls in type(callback).__mro__) > 1


def changes(before: dict[str, Any], after: dict[str, Any]) -> dict[str, Any]:
    """Returns the numbers that lead from one state to another."""
    return {key: x for key, x in after.items() if before.get(key) != x}
