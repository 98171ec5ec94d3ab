"""Checks that a framework still has the private names on which its adapter relies."""

import contextlib
import inspect
import re
import sys
from typing import Iterable, Mapping, NamedTuple

from .._base.once import WarnOnce
from ..errors import Invalid

_warn = WarnOnce()


class Contract(NamedTuple):
    """The names that an adapter reads, writes or replaces, and that its framework may change in any release.

    A renamed method or attribute that the adapter only replaces or writes would change the training without an error.
    The version itself is not compared, so a newer release that has all names is accepted.
    """

    adapter: str
    oldest: str  # the oldest and the newest version that the adapter was tested with
    newest: str
    names: Mapping[str, tuple[str, ...]]  # by the label of the class or module that has them

    def check(self, package: str, owners: Mapping[str, object]) -> None:
        """Raises `Invalid` if a name is missing. `owners` has the installed class or module for each label."""
        if missing := self._missing(owners):
            installed = getattr(sys.modules[package], "__version__", "of an unknown version")
            tested = self.newest if self.oldest == self.newest else f"from {self.oldest} to {self.newest}"
            raise Invalid(
                f"{package} {installed} lacks {', '.join(missing)}, which {self.adapter} needs: "
                f"install a tested version of {package}, {tested}"
            )

    def warn(self, package: str, owners: Mapping[str, object]) -> None:
        """As `check`, for a feature without which the training can go on."""
        if missing := self._missing(owners):
            warn_of_missing(package, missing, self.adapter)

    def _missing(self, owners: Mapping[str, object]) -> list[str]:
        return [
            f"{label}.{name}" for label, names in self.names.items() for name in missing_names(owners[label], names)
        ]


def warn_of_missing(package: str, missing: list[str], feature: str) -> None:
    """Says once that a feature does not work with the installed version of a package."""
    _warn.about(
        f"{package} {missing}",
        "%s %s lacks %s, which Tributary needs for %s: install a version that docs/frameworks.md names",
        package,
        getattr(sys.modules.get(package), "__version__", "of an unknown version"),
        ", ".join(missing),
        feature,
    )


def missing_names(owner: object, names: Iterable[str]) -> list[str]:
    """Returns the names that a module or a class lacks.

    Some attributes exist only once the framework's own loop has run, so a class also has those that its source assigns.
    If the framework was installed without source files, they cannot be checked and count as present.
    """
    missing = [name for name in names if not hasattr(owner, name)]
    if not missing or not isinstance(owner, type):
        return missing
    source = ""
    for cls in owner.__mro__:
        with contextlib.suppress(OSError, TypeError, KeyError):
            source += inspect.getsource(sys.modules[cls.__module__])
    return [name for name in missing if source and not re.search(rf"\bself\.{name}(: .+)? = ", source)]
