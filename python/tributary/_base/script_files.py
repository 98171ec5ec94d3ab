"""Tells the user's code from that of libraries, and finds its source."""

import contextlib
import functools
import inspect
import os
import pathlib
import re
import sys
import tokenize
import types
from typing import Iterator

from .inspection import attributes_of

FRAMEWORKS = (
    "accelerate",
    "lightning",
    "lightning_fabric",
    "pytorch_lightning",
    "transformers",
    "trl",
    "sentence_transformers",
    "tributary",
)
PROGRESS_BARS = ("tqdm", "rich", "fastprogress", "alive_progress", "progressbar")  # They only display a length.
LIBRARIES = ("torch", *FRAMEWORKS, *PROGRESS_BARS)  # These are no part of a script, wherever they lie.

_INSTALLED = re.compile(r"(.*/(?:site|dist)-packages)/([^/]+)")  # the folder of packages, and the entry in it
_STANDARD = os.path.dirname(inspect.__file__) + os.sep


class UserCode:
    """The script and all that it imports, except for Python's own modules, `LIBRARIES` and installed packages.

    An installed project is the user's if it has called this package, or defines an object that was passed to it.
    A copy in another process gives the same answers.
    """

    def __init__(self, given: object = None) -> None:
        self._installed = _installed_with(_calling_file())
        self.add(given)

    def add(self, given: object) -> None:
        """Includes the project that defines a function, a class, or the class of an object."""
        while type(given) is functools.partial:
            given = given.func
        is_code = issubclass(type(given), (type, types.FunctionType, types.MethodType))
        module = sys.modules.get(getattr(given if is_code else type(given), "__module__", ""))
        self._installed |= _installed_with(_file_of(attributes_of(module)))

    def has_module(self, name: object) -> bool:
        """Reports whether the module of a name is the user's. Code that was sent by value has no loaded module."""
        if not isinstance(name, str) or is_library(name):
            return False
        if name in ("__main__", "__mp_main__") or name not in sys.modules:
            return True
        return self.has_file(_file_of(attributes_of(sys.modules[name])))

    def has_file(self, path: str) -> bool:
        """Reports whether the source file of a module outside of Python and `LIBRARIES` is the user's."""
        installed = _INSTALLED.match(path)
        return installed[2] in self._installed if installed else bool(path)


def is_library(module: str) -> bool:
    """Reports whether a module is not the user's, even if it calls this package or its objects are passed to it."""
    return module.partition(".")[0] in LIBRARIES


def is_pythons(path: str) -> bool:
    """Reports whether a file is in the standard library or in a folder of installed packages."""
    return bool(_INSTALLED.match(path)) or path.startswith(_STANDARD)


def sources() -> Iterator[tuple[str, str]]:
    """Yields the path and text of each of the user's loaded files that can be read."""
    modules = [module for module in list(sys.modules.values()) if issubclass(type(module), types.ModuleType)]
    paths = [_file_of(attributes_of(module)) for module in modules]
    for path in filter(UserCode().has_file, dict.fromkeys([_calling_file(), *paths])):
        with contextlib.suppress(OSError, SyntaxError, ValueError), tokenize.open(path) as file:
            yield path, file.read()


def shown(path: str) -> str:
    """Returns a short form of a path for a message."""
    if installed := _INSTALLED.match(path):
        return path[installed.start(2) :]
    try:
        return min(os.path.relpath(path), path, key=len)
    except OSError:  # The working directory was deleted.
        return path


def _file_of(names: dict) -> str:
    """Returns the source file of the module with these global names, or "" if it belongs to Python or `LIBRARIES`."""
    path = names.get("__file__")
    if not isinstance(path, str) or is_library(str(names.get("__name__"))):
        return ""
    is_standard = path.startswith(_STANDARD) and not _INSTALLED.match(path)
    return "" if is_standard or path.endswith((".so", ".pyc")) else path


def _calling_file() -> str:
    frame = inspect.currentframe()
    while frame is not None:
        path = _file_of(frame.f_globals)
        if path or frame.f_globals.get("__name__") == "__main__":  # A notebook's cell has no file.
            return path
        frame = frame.f_back
    return ""


@functools.cache
def _installed_with(path: str) -> frozenset[str]:
    """Returns the top packages of the distribution that has installed a file. A project may have several."""
    installed = _INSTALLED.match(path)
    if installed is None:
        return frozenset()
    entry = f"\n{shown(path)},"
    for record in pathlib.Path(installed[1]).glob("*.dist-info/RECORD"):
        with contextlib.suppress(OSError, ValueError):
            text = "\n" + record.read_text(encoding="utf-8")
            if entry in text:
                return frozenset(re.findall(r"\n([^/,\n]+)", text))
    return frozenset([installed[2]])
