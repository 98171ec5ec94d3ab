"""Turns the table [project] of pyproject.toml into the metadata files of a wheel or a source archive."""

import pathlib
import sys
import tomllib
from typing import Any

HERE = pathlib.Path(__file__).resolve().parents[1]  # the folder of pyproject.toml
ROOT = HERE / "go" if (HERE / "go").is_dir() else HERE.parent  # A source archive has the Go module in the folder go.

# The header of the core metadata for each key that holds a text or a list of texts.
_HEADERS = {
    "name": "Name",
    "description": "Summary",
    "requires-python": "Requires-Python",
    "classifiers": "Classifier",
    "dependencies": "Requires-Dist",
    "license": "License",
}
_OTHER_KEYS = {"dynamic", "keywords", "optional-dependencies", "readme", "scripts", "urls"}


def _table() -> dict[str, Any]:
    """Reads [project]. A key that this module cannot write is an error, so that it is not dropped silently."""
    table = tomllib.loads((HERE / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    for key in table.keys() - _HEADERS.keys() - _OTHER_KEYS:
        sys.exit(
            f"tributary: pyproject.toml has project.{key}, which {__file__} does not write into the package: "
            "add it there"
        )
    return table


def core_metadata(version: str) -> str:
    """Returns the file METADATA of a wheel, which is also PKG-INFO of a source archive."""
    table = _table()
    lines = ["Metadata-Version: 2.1", f"Version: {version}", "Keywords: " + ",".join(table["keywords"])]
    for key, header in _HEADERS.items():
        values = table.get(key, [])
        lines += [f"{header}: {value}" for value in ([values] if isinstance(values, str) else values)]
    lines += [f"Project-URL: {label}, {url}" for label, url in table.get("urls", {}).items()]
    for extra, requirements in table["optional-dependencies"].items():
        lines += [f"Provides-Extra: {extra}", *(f'Requires-Dist: {r}; extra == "{extra}"' for r in requirements)]
    return "\n".join(
        [*lines, "Description-Content-Type: text/markdown", "", (HERE / table["readme"]).read_text(encoding="utf-8")]
    )


def package_files() -> list[pathlib.Path]:
    """Returns the source files of the package, and the marker that tells type checkers to read them."""
    return sorted([*HERE.glob("tributary/**/*.py"), HERE / "tributary" / "py.typed"])


def manual_files() -> dict[str, pathlib.Path]:
    """Returns the README, the changelog and the manual's pages, by their paths in a clone. Messages name them."""
    pages = sorted([*ROOT.glob("README.md"), *ROOT.glob("CHANGELOG.md"), *ROOT.glob("docs/**/*.md")])
    return {page.relative_to(ROOT).as_posix(): page for page in pages}


def entry_points() -> str:
    """Returns the file entry_points.txt of a wheel."""
    return "[console_scripts]\n" + "".join(f"{name} = {target}\n" for name, target in _table()["scripts"].items())
