"""Tells the user's own modules from libraries, and finds their variables."""

import enum
import functools
import importlib.machinery
import json
import pathlib
import sys
import types
import urllib.parse
from typing import Any, Iterator

import cloudpickle

from ..._base.inspection import file_of, words_in
from ..._base.script_files import is_pythons

EXTENSIONS = tuple(importlib.machinery.EXTENSION_SUFFIXES)


class OwnModules:
    """Knows which of the imported modules are the user's own. The script itself is not among them.

    A library is in Python's folders, or has compiled modules, or is an installed project without the script in it.
    """

    def __init__(self) -> None:
        files = {name: file_of(module) for name, module in list(sys.modules.items())}
        compiled = {_package(name) for name, file in files.items() if file.endswith(EXTENSIONS)}
        excluded = {"__main__", "__mp_main__", "tributary", "cloudpickle", *compiled}
        excluded |= cloudpickle.cloudpickle.list_registry_pickle_by_value()  # They travel as the script does.
        self._script = files.get("__main__", "")
        self.names = {
            name
            for name, file in files.items()
            if file.endswith(".py") and excluded.isdisjoint((name, _package(name))) and not self._is_installed(file)
        }

    def named_by(self, words: set[str]) -> list[str]:
        """Returns the modules that code with the given words may import."""
        return sorted(name for name in self.names if name.rpartition(".")[2] in words)

    def variables(self, module: types.ModuleType) -> Iterator[tuple[Any, str, Any]]:
        """Yields the owner, name and value of each variable of a module, and of the classes that it defines."""
        for name, value in list(vars(module).items()):
            if name.startswith("__") or self._comes_from_import(name, value):
                continue
            yield module, name, value
            if isinstance(value, type) and value.__module__ == module.__name__ and not issubclass(value, enum.Enum):
                for attribute, inner in list(vars(value).items()):
                    is_reserved = attribute.startswith("_") and attribute.endswith("_")
                    if not is_reserved and not hasattr(inner, "__get__") and type(inner) is not object:
                        yield value, attribute, inner

    def _comes_from_import(self, name: str, value: Any) -> bool:
        """Reports whether a value is a module, a sentinel or a library's object, which must keep its identity."""
        if isinstance(value, types.ModuleType) or type(value) is object:
            return True
        home = value.__module__ if isinstance(value, (type, types.FunctionType)) else type(value).__module__
        is_library = home != "__main__" and home not in self.names
        return is_library and getattr(sys.modules.get(home), "__dict__", {}).get(name, self) is value

    def _is_installed(self, file: str) -> bool:
        if is_pythons(file):
            return True
        path = pathlib.Path(file).resolve()
        project = next((folder for folder in path.parents if folder in self._projects), None)
        return is_pythons(str(path)) or (project is not None and project not in self._script_folders)

    @functools.cached_property
    def _script_folders(self) -> list[pathlib.Path]:
        """The folders that contain the script. A notebook, or a test under pytest, is in the working directory."""
        is_own = self._script and not is_pythons(self._script)
        return list(pathlib.Path(self._script if is_own else "notebook").resolve().parents)

    @functools.cached_property
    def _projects(self) -> set[pathlib.Path]:
        """The folders of installed projects, also of editable ones."""
        import importlib.metadata  # It is slow, and the clients' processes do not need it.

        folders = set()
        for project in importlib.metadata.distributions():
            beside = pathlib.Path(str(project.locate_file(""))).resolve()
            folders.add(beside.parent if beside.name == "src" else beside)
            if source := _editable_source(project):
                folders.add(source)
        return folders


def words_of_module(module: types.ModuleType) -> set[str]:
    """Returns the names that a module's code uses, also inside functions."""
    try:
        return words_in(compile(pathlib.Path(file_of(module)).read_bytes(), module.__name__, "exec"))
    except OSError, SyntaxError:  # The file has changed since its import.
        return set()


def _editable_source(project: Any) -> pathlib.Path | None:
    try:
        origin = json.loads(project.read_text("direct_url.json") or "{}")
    except ValueError:
        return None
    if not origin.get("dir_info", {}).get("editable"):
        return None
    return pathlib.Path(urllib.parse.unquote(urllib.parse.urlparse(origin["url"]).path)).resolve()


def _package(name: str) -> str:
    return name.partition(".")[0]
