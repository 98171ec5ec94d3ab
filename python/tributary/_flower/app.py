"""Reads the folder of a Flower app, and imports its components. It does not import Flower."""

import functools
import hashlib
import importlib
import pathlib
import sys
import tomllib
from typing import Any

from ..errors import Invalid

COMPONENTS = ("serverapp", "clientapp")


class App:
    """An app as its pyproject.toml describes it."""

    def __init__(self, folder: str) -> None:
        self.folder = pathlib.Path(folder).absolute()
        self._file = pathlib.Path(folder, "pyproject.toml")
        try:
            values = tomllib.loads(self._file.read_text(encoding="utf-8"))
        except (OSError, ValueError) as e:
            cause = e.strerror if isinstance(e, OSError) else e
            raise Invalid(f"{self._file} cannot be read: {cause}; want the folder of a Flower app") from None
        self._components = {kind: self._text(values, f"tool.flwr.app.components.{kind}") for kind in COMPONENTS}
        self.name = self._text(values, "project.name")
        self.title = f"{self.name} {self._text(values, 'project.version')}"
        self.defaults: dict = values["tool"]["flwr"]["app"].get("config", {})

    def _text(self, values: Any, path: str) -> str:
        for key in path.split("."):
            values = values.get(key) if isinstance(values, dict) else None
        if not isinstance(values, str):
            raise Invalid(f"{self._file} lacks the string {path}: want the folder of a Flower app")
        return values

    def load(self, kind: str, want: type) -> Any:
        """Imports a component, which must be an instance of `want`."""
        module, _, name = self._components[kind].partition(":")
        where = f"{self._file} has {kind} = {self._components[kind]!r}"
        if str(self.folder) not in sys.path:
            sys.path.insert(0, str(self.folder))
        try:
            loaded = importlib.import_module(module)
        except ModuleNotFoundError as e:
            raise Invalid(f"{where}, and {sys.executable} finds no module {e.name}: install what the app needs") from e
        component = functools.reduce(lambda x, part: getattr(x, part, None), name.split("."), loaded)  # type: ignore
        if not isinstance(component, want):
            raise Invalid(f"{where}, which is not a {want.__name__}: want MODULE:NAME of one")
        return component

    def code_digest(self) -> str:
        """Hashes the Python files in the app's folder and in the packages of its components."""
        packages = {reference.partition(":")[0].partition(".")[0] for reference in self._components.values()}
        files = [*self.folder.glob("*.py"), *(f for name in packages for f in (self.folder / name).rglob("*.py"))]
        digest = hashlib.sha256(repr(self._components).encode())
        for file in sorted(filter(pathlib.Path.is_file, files)):
            digest.update(repr((str(file.relative_to(self.folder)), file.read_bytes())).encode())
        return digest.hexdigest()
