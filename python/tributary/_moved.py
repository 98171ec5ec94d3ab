"""Lets `pickle` find the classes in the pickles of releases up to 0.10.0, which name private modules."""

import importlib
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType

# The present location of each module that such a pickle can name.
MOVED = {
    "embedding": "_tables.embedding",
    "exported": "_tables.exported",
    "losses": "_losses.losses",
    "row_gradients": "_tables.row_gradients",
    "session": "_core.session",
}


class MovedModules:
    """An import hook for `sys.meta_path` that resolves a former name to the module itself, not to a copy."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        package, _, former = name.rpartition(".")
        if package != __package__ or former not in MOVED:
            return None
        # Deriving from importlib.abc.Loader would slow down the start of the command.
        return ModuleSpec(name, self)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Lets Python create a placeholder, which `exec_module` replaces."""

    def exec_module(self, placeholder: ModuleType) -> None:
        former = placeholder.__name__.rpartition(".")[2]
        sys.modules[placeholder.__name__] = importlib.import_module(f".{MOVED[former]}", __package__)
