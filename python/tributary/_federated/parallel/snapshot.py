"""Copies an object, with the code, data and settings that it uses, into fresh processes.

cloudpickle carries what the script or the notebook defines. A snapshot adds the variables of the user's own modules,
such as a cached data set, and the global settings of torch. Arrays and tensors are stored once, and processes map them.
"""

import contextlib
import functools
import importlib
import importlib.util
import io
import logging
import pickle
import sys
import types
from typing import Any, BinaryIO, Iterator

import cloudpickle
import numpy as np

from ..._base.inspection import words_in
from ...errors import Invalid
from .buffers import Buffers, is_storage
from .own_modules import OwnModules, words_of_module
from .settings import Settings

log = logging.getLogger("tributary")

CACHED_FUNCTION = type(functools.lru_cache(len))
# Functions such as random.shuffle are methods of these objects. A copy of one would not be seeded.
GENERATORS = (("random", "_inst"), ("numpy.random.mtrand", "_rand"), ("torch", "default_generator"))


class Snapshot:
    """A value as it is now. `classes` lists the user's classes in it, in the order in which `load` returns them.

    The constructor raises `Invalid` if the value cannot be copied. `argument` names the cause of the copy in errors.
    """

    def __init__(self, value: Any, argument: str) -> None:
        self._argument = argument
        self._buffers = Buffers()
        self._pickles = io.BytesIO()
        self._own = OwnModules()
        pickler = _Pickler(self._pickles, self._buffers, self._own)
        try:
            pickler.dump(value)
            for module in pickler.reached_modules():
                pickler.dump(module.__name__)
                pickler.dump(self._variables(module))
        except Invalid:
            raise
        except Exception as e:
            raise Invalid(
                f"{argument}: make_client uses {_culprit(pickler.functions)}, which cannot be copied to another "
                f"process ({e}): create it inside make_client"
            ) from e
        pickler.dump(None)
        pickler.dump(list(pickler.definitions.items()))
        self.classes = list(pickler.classes)
        pickler.dump(self.classes)
        if "torch" in pickler.words and importlib.util.find_spec("torch"):
            importlib.import_module("torch")  # An import in the middle of a call would come too late for its seed.
        self._settings = Settings.read()

    def write(self, file: BinaryIO) -> None:
        """Fills an empty file with what `load` needs: the buffers, the pickles, and where the pickles begin."""
        places = self._buffers.write(file)
        start = file.tell()
        pickle.dump((self._settings, places), file)
        file.write(self._pickles.getbuffer())
        file.write(start.to_bytes(8, "little"))

    def _variables(self, module: types.ModuleType) -> list[tuple[Any, str, Any]]:
        if getattr(module.__spec__, "_initializing", False):
            raise Invalid(
                f"{self._argument}: the module {module.__name__} calls simulate while it is being imported, and each "
                'process would do that again: move the call into a function, or under if __name__ == "__main__"'
            )
        return [
            (owner, name, value if _can_copy(value) else _NotCopied(value))
            for owner, name, value in self._own.variables(module)
        ]


def load(memory: memoryview) -> tuple[Any, list[type]]:
    """Returns the value and the classes of a snapshot, and gives this process its variables and settings.

    The value's arrays stay in `memory`, which has to be writable and to begin at a page.
    """
    stream = io.BytesIO(memory[int.from_bytes(memory[-8:], "little") :])
    settings, places = pickle.load(stream)
    settings.apply()
    unpickler = pickle.Unpickler(stream, buffers=(memory[start:end] for start, end in places))
    value = unpickler.load()
    for module in iter(unpickler.load, None):
        try:
            _set_variables(unpickler.load())
        except Exception as e:
            raise ImportError(f"the variables of the module {module}: {type(e).__name__}: {e}") from e
    vars(sys.modules["__main__"]).update(unpickler.load())
    return value, unpickler.load()


def _set_variables(variables: list[tuple[Any, str, Any]]) -> None:
    for owner, name, value in variables:
        if isinstance(value, _NotCopied):
            value.check(owner, name)
        elif name not in vars(owner) or vars(owner)[name] is not value:
            setattr(owner, name, value)


class _NotCopied:
    """Stands for a module's variable that cannot be copied, such as a lock. The import usually makes a new one."""

    def __init__(self, value: Any) -> None:
        self.kind = type(value).__name__

    def check(self, owner: Any, name: str) -> None:
        if type(vars(owner).get(name)).__name__ != self.kind:
            log.warning(
                "%s.%s is a %s that cannot be copied, so the clients' processes have the value from the import: "
                "set it inside make_client",
                owner.__name__,
                name,
                self.kind,
            )


class _BasePickler(cloudpickle.Pickler):
    """Also pickles the global random generators, and the script's functions with `functools.lru_cache`."""

    def __init__(self, file: Any, buffers: Buffers) -> None:
        super().__init__(file, protocol=5, buffer_callback=buffers.add)
        self._generators = {id(_variable(*place)): place for place in GENERATORS if place[0] in sys.modules}

    def reducer_override(self, x: Any) -> Any:
        if id(x) in self._generators:
            return _variable, self._generators[id(x)]
        if isinstance(x, types.ModuleType) and type(x) is not types.ModuleType and sys.modules.get(x.__name__) is x:
            return importlib.import_module, (x.__name__,)  # as torch.backends.cudnn, which cloudpickle refuses
        if isinstance(x, CACHED_FUNCTION) and (x.__module__ == "__main__" or "<locals>" in x.__qualname__):
            return _cached, (x.__wrapped__, x.cache_parameters())
        return super().reducer_override(x)


class _TrialPickler(_BasePickler):
    """Finds out whether a value can be pickled, without reading its arrays and tensors."""

    def reducer_override(self, x: Any) -> Any:
        if is_storage(x) or (isinstance(x, np.ndarray) and not x.dtype.hasobject):
            return tuple, ()
        return super().reducer_override(x)


class _Pickler(_BasePickler):
    """Notes which of the user's code the pickles refer to."""

    def __init__(self, file: Any, buffers: Buffers, own: OwnModules) -> None:
        super().__init__(file, buffers)
        self.words: set[str] = set()  # the names in that code, and those of its modules
        self.functions: list[types.FunctionType] = []
        self.classes: list[type] = []
        self.definitions: dict[str, Any] = {}  # those of the script, which the pickles of client_state() may name
        self._buffers = buffers
        self._own = own

    def reducer_override(self, x: Any) -> Any:
        if isinstance(x, types.CodeType):
            self.words |= words_in(x)
        elif isinstance(x, types.ModuleType):
            self._note_module(x.__name__)
        elif isinstance(x, (type, types.FunctionType, CACHED_FUNCTION)):
            self._note_definition(x)
        reduced = self._buffers.reduce(x)
        return super().reducer_override(x) if reduced is NotImplemented else reduced

    def reached_modules(self) -> Iterator[types.ModuleType]:
        """Yields the user's modules that the pickles may need, also for the pickles that are made meanwhile."""
        done: set[str] = set()
        while names := [name for name in self._own.named_by(self.words) if name not in done]:
            done.update(names)
            for name in names:
                self.words |= words_of_module(sys.modules[name])
                yield sys.modules[name]

    def _note_module(self, name: str | None) -> None:
        if name in self._own.names:
            self.words.update(name.split("."))

    def _note_definition(self, x: Any) -> None:
        if x.__module__ != "__main__" and x.__module__ not in self._own.names:
            return
        self._note_module(x.__module__)
        if isinstance(x, type):
            self.classes.append(x)
        elif isinstance(x, types.FunctionType):
            self.functions.append(x)
        outer, *inner = x.__qualname__.split(".")
        defined = vars(sys.modules["__main__"]).get(outer)
        if defined is x or (isinstance(defined, type) and isinstance(x, type) and "<locals>" not in inner):
            self.definitions[outer] = defined


class _Discard(io.RawIOBase):
    def write(self, data: Any) -> int:
        return len(data)


def _can_copy(value: Any) -> bool:
    try:
        _TrialPickler(_Discard(), Buffers()).dump(value)
    except Exception:
        return False
    return True


def _culprit(functions: list[types.FunctionType]) -> str:
    """Names a variable of the functions that cannot be copied."""
    for function in reversed(functions):
        used = {name: function.__globals__.get(name) for name in sorted(words_in(function.__code__))}
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or ()):
            with contextlib.suppress(ValueError):  # The cell is empty.
                used[name] = cell.cell_contents
        for name, value in used.items():
            if not isinstance(value, (type, types.FunctionType)) and not _can_copy(value):
                return f"the variable {name}"
    return "a value"


def _variable(module: str, name: str) -> Any:
    return getattr(importlib.import_module(module), name)


def _cached(function: Any, parameters: dict) -> Any:
    return functools.lru_cache(**parameters)(function)
