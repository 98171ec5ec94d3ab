"""Runs a function when the script imports a module, so that this package need not import it."""

import importlib.machinery
import sys
import types
from typing import Any, Callable, Sequence

Hook = Callable[[types.ModuleType], None]


def after_import(name: str, hook: Hook) -> None:
    """Calls `hook` with a module as soon as that has been imported, which may be now."""
    if name in sys.modules:
        hook(sys.modules[name])
        return
    _finder.hooks.setdefault(name, []).append(hook)
    if _finder not in sys.meta_path:
        sys.meta_path.insert(0, _finder)


class _Finder:
    """Lets the other finders find a module, and adds the module's hooks to its loader."""

    def __init__(self) -> None:
        self.hooks: dict[str, list[Hook]] = {}

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: types.ModuleType | None = None
    ) -> importlib.machinery.ModuleSpec | None:
        hooks = self.hooks.pop(name, None)  # The search below comes to this finder again.
        if hooks is None:
            return None
        finders = [finder for finder in sys.meta_path if hasattr(finder, "find_spec")]
        try:
            spec = next(filter(None, (finder.find_spec(name, path, target) for finder in finders)), None)
        finally:
            self.hooks[name] = hooks  # A search need not lead to an import.
        # Any other kind of loader may serve several modules.
        if spec is not None and isinstance(spec.loader, importlib.machinery.SourceFileLoader):
            _add_hooks(spec.loader, hooks)
        return spec


def _add_hooks(loader: Any, hooks: list[Hook]) -> None:
    def exec_module(module: types.ModuleType) -> None:
        del loader.exec_module
        loader.exec_module(module)
        while hooks:
            hooks.pop(0)(module)

    loader.exec_module = exec_module


_finder = _Finder()
