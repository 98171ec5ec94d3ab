"""Finds a script's own code in an optimizer whose update the servers compute, and which therefore never runs."""

import functools
import inspect
import types
from typing import Any, Iterable, Iterator, Sequence

import torch

# The code of these packages only counts, times or forwards steps, or it is the step that the servers' rule computes.
KNOWN = ("torch", "tributary", "accelerate", "lightning", "lightning_fabric", "pytorch_lightning")
HOOKS = ("_optimizer_step_pre_hooks", "_optimizer_step_post_hooks")
GLOBAL_HOOKS = ("_global_optimizer_pre_hooks", "_global_optimizer_post_hooks")


class OwnCode:
    """Watches optimizers for step hooks, a replaced step() and overridden helpers, which may come at any time."""

    def __init__(self, optimizers: Sequence[torch.optim.Optimizer], classes: Iterable[type]) -> None:
        """`classes` has the class whose update the servers compute for each optimizer."""
        self._watched = [(o, cls, _methods_of_step(cls)) for o, cls in zip(optimizers, classes)]
        self._harmless: dict[int, object] = {}  # the functions that have passed, by id

    def find(self, result: torch.optim.Optimizer) -> str | None:
        """Says which code does not run as it would in torch, or returns None. `result` is that of `wrap`."""
        for optimizer, cls, methods in self._watched:
            name = type(optimizer).__name__
            for hook in _hooks(vars(optimizer), HOOKS):
                if self._is_own(hook):
                    return f"the step hook {_name(hook)} of {name} is not run"
            for method in methods:
                if self._is_own(vars(optimizer).get(method) or getattr(type(optimizer), method), cls):
                    return f"the script's own {method}() of {name} is not run"
        for hook in (*_hooks(vars(result), HOOKS), *_hooks(torch.optim.Optimizer.__init__.__globals__, GLOBAL_HOOKS)):
            if self._is_own(hook):
                return f"the step hook {_name(hook)} is not run on the mean gradient, but around each rank's push"
        return None

    def _is_own(self, function: Any, cls: type | None = None) -> bool:
        """Reports whether a function, or one that it wraps, is from neither a known package nor that of `cls`."""
        function = getattr(function, "__func__", function)
        if id(function) in self._harmless:
            return False
        known = KNOWN if cls is None else (*KNOWN, _package(getattr(cls, "__init__")))
        if any(_package(f) not in known for f in _layers(function)):
            return True
        self._harmless[id(function)] = function
        return False


def _hooks(fields: dict, keys: Sequence[str]) -> list:
    return [hook for key in keys for hook in fields.get(key, {}).values()]


def _name(hook: object) -> str:
    return getattr(hook, "__name__", type(hook).__name__)


def _layers(function: Any) -> Iterator[Any]:
    """Yields a function, and those that it wraps."""
    seen = set()
    while function is not None and id(function) not in seen:
        seen.add(id(function))
        if isinstance(function, functools.partial):
            function = function.func
        else:
            yield function
            function = getattr(function, "__wrapped__", None)


def _package(function: Any) -> str:
    """Returns the package whose code a function is. Its globals tell that, since functools.wraps copies __module__."""
    module = getattr(function, "__globals__", {}).get("__name__") or type(function).__module__
    return module.partition(".")[0]


def _methods_of_step(cls: type) -> list[str]:
    """Returns `step`, and the methods of a class that it calls directly or through other methods."""
    found = ["step"]
    for method in found:
        for name in _names_in(getattr(inspect.unwrap(getattr(cls, method)), "__code__", None)):
            if name not in found and not name.startswith("__") and inspect.isfunction(getattr(cls, name, None)):
                found.append(name)
    return found


def _names_in(code: object) -> Iterator[str]:
    if isinstance(code, types.CodeType):
        yield from code.co_names
        for constant in code.co_consts:
            yield from _names_in(constant)
