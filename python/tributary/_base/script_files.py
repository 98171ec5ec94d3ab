"""Finds the source of the running script: its loaded modules, without libraries."""

import contextlib
import inspect
import os
import pathlib
import re
import sys
import tokenize
import types
from typing import Iterator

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


def sources() -> Iterator[tuple[str, str]]:
    """Yields the path and text of each of the script's files that can be read.

    Installed packages are left out, except for the one from which this package was called.
    """
    caller = _calling_file()
    own = _installed_with(caller)
    modules = [module for module in list(sys.modules.values()) if issubclass(type(module), types.ModuleType)]
    # Any ordinary access to a lazy module would import it.
    paths = [_file_of(object.__getattribute__(module, "__dict__")) for module in modules]
    for path in filter(None, dict.fromkeys([caller, *paths])):
        installed = _INSTALLED.match(path)
        if installed is None or installed[2] in own:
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
    if not isinstance(path, str) or str(names.get("__name__")).partition(".")[0] in LIBRARIES:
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


def _installed_with(path: str) -> set[str]:
    """Returns the top packages of the distribution that has installed a file. A project may have several."""
    installed = _INSTALLED.match(path)
    if installed is None:
        return set()
    entry = f"\n{shown(path)},"
    for record in pathlib.Path(installed[1]).glob("*.dist-info/RECORD"):
        with contextlib.suppress(OSError, ValueError):
            text = "\n" + record.read_text(encoding="utf-8")
            if entry in text:
                return set(re.findall(r"\n([^/,\n]+)", text))
    return {installed[2]}
