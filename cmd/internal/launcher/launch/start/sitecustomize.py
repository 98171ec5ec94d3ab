"""Gives the global generators the run's seed before the script begins. A seed that the script sets replaces it.

`tributary run` puts this file first on PYTHONPATH. The package finds it as the module `_tributary_start`, and takes the
seed out of the environment. So a wrapper such as torchrun passes the seed on, and a script's own children get none.
"""

import functools
import importlib.machinery
import os
import sys
from typing import Any, Optional

seed = int(os.environ.get("TRIBUTARY_RUN_SEED") or 0)
given: "set[str]" = set()  # the modules whose generator has that seed. For torch, initial_seed() has the last word.


def _give_seed(module: Any, pid: int = os.getpid()) -> None:
    if os.getpid() != pid:  # Forked children that import the module would all draw the same numbers.
        return
    given.add(module.__name__)
    if module.__name__ == "torch":
        module.manual_seed(seed)
        return
    set_seed = module.seed
    set_seed(seed)

    def note_seed(*args: Any, **options: Any) -> Any:
        given.discard(module.__name__)
        return set_seed(*args, **options)

    module.seed = functools.wraps(set_seed, assigned=("__doc__",))(note_seed)
    module.seed.__module__ = module.__name__  # Pickle finds it under this name.
    module.seed.__name__ = module.seed.__qualname__ = "seed"


class _Finder:
    """Seeds numpy and torch when they are imported."""

    def __init__(self) -> None:
        self._names = {"numpy.random", "torch"}

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Optional[importlib.machinery.ModuleSpec]:
        if name not in self._names:
            return None
        self._names.remove(name)  # The search below comes to this finder again.
        try:
            specs = (finder.find_spec(name, path, target) for finder in sys.meta_path if hasattr(finder, "find_spec"))
            spec = next(filter(None, specs), None)
        finally:
            self._names.add(name)  # A search need not lead to an import.
        if spec is not None and isinstance(spec.loader, importlib.machinery.SourceFileLoader):
            _seed_after(spec.loader)
        return spec


def _seed_after(loader: Any) -> None:
    execute = loader.exec_module

    def exec_module(module: Any) -> None:
        execute(module)
        _give_seed(module)

    loader.exec_module = exec_module


def _start() -> None:
    sys.path[:] = [folder for folder in sys.path if folder != os.path.dirname(__file__)]
    me = sys.modules["_tributary_start"] = sys.modules.pop(__name__)
    del me.__file__  # The package would search this file as one of the script's.
    if seed:
        _give_seed(importlib.import_module("random"))
        for name in {"numpy.random", "torch"}.intersection(sys.modules):  # A .pth file may have imported them.
            _give_seed(sys.modules[name])
        sys.meta_path.insert(0, _Finder())
    try:
        importlib.import_module(__name__)  # the module that this one hides, if there is one
    except ModuleNotFoundError as e:
        if e.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, me)


_start()
