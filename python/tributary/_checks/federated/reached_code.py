"""Describes the user's code that a study reaches, so that an edited study does not take the result of the stored one.

The Go worker stores and compares the descriptions (cmd/internal/bridge/federation/study_record.go).
"""

import collections
import dis
import re
import types
import zlib
from typing import Any, Iterator

from ..._base.script_files import UserCode
from .variables import LARGE_ITEMS, Place, Variables, _Search

MOST_SETTINGS = 1000

# The path of a variable that may be a setting, such as args.lr or CONFIG['lr']. The items of a list are taken for data.
_SETTING_PATH = re.compile(r"\w+(\.\w+|\['[A-Za-z_]\w{0,30}'\])*")
# A word such as "adam" is a setting. Paths, devices and names with a date may differ between starts of one study.
_WORD = re.compile(r"(?!cpu|cuda|mps|xpu|.*\d{4})[A-Za-z][\w-]{0,30}")
_JUMPS = frozenset(dis.hasjrel + dis.hasjabs)

_changed_by_runs: set[tuple[str, str]] = set()  # what has changed during a study of this process, and so is its state


class ReachedCode:
    """The digests of the user's functions that a root reaches, and of the settings that those functions read.

    Args:
        name: How messages name the root.
        root: A function or an object of the user's.
        client: A further root, whose own variables are no settings. It is not kept.
    """

    def __init__(self, name: str, root: Any, client: Any = None) -> None:
        self._name = name
        self._root = root
        self._code = UserCode(root)
        self._code.add(client)
        self._of_root = self._search()
        self._before = self._search(client)

    def describe(self) -> dict[str, Any]:
        """Returns the field of the request, with what was reached at the start."""
        return {
            kind: {key: digest for key, digest in digests.items() if (self._name, key) not in _changed_by_runs}
            for kind, digests in self._before.items()
        }

    def note_end(self) -> None:
        """Leaves what the study has changed, such as a counter of calls, out of later descriptions."""
        for kind, after in self._search().items():
            _changed_by_runs.update((self._name, key) for key, _ in after.items() ^ self._of_root[kind].items())

    def _search(self, client: Any = None) -> dict[str, dict[str, str]]:
        functions: dict[str, set[str]] = collections.defaultdict(set)
        settings: dict[str, set[str]] = collections.defaultdict(set)
        _CodeSearch(self._code, functions, settings).run(self._root, Place(self._name))
        _CodeSearch(self._code, functions, None).run(client, Place(""))
        return {
            "functions": {name: _digest(texts, 8) for name, texts in functions.items()},
            "settings": {name: _digest(texts, 4) for name, texts in settings.items()},  # too short to reveal a secret
        }


class _CodeSearch(_Search):
    """Collects functions and settings, and reads no array."""

    _as_stored = True

    def __init__(self, code: UserCode, functions: dict[str, set[str]], settings: dict[str, set[str]] | None) -> None:
        super().__init__(Variables(None, ""), -1, True, LARGE_ITEMS, code)
        self._words.update(("configure", "aggregate", "after_round"))
        self._functions = functions
        self._settings = settings

    def _visit(self, x: Any, place: Place) -> None:
        if _is_setting(x) or type(x) is tuple and 0 < len(x) <= 8 and all(map(_is_setting, x)):
            settings = self._settings
            if settings is not None and len(settings) < MOST_SETTINGS and _SETTING_PATH.fullmatch(place.path):
                settings[place.path].add(repr(x))
        elif id(x) not in self._seen:
            self._seen[id(x)] = x
            if type(x) is types.FunctionType and self._is_own(x.__module__):
                self._functions[x.__qualname__.rpartition("<locals>.")[2]].add(" ".join(_instructions(x.__code__)))
            self._enter(x, place)


def _is_setting(x: Any) -> bool:
    """Reports whether a value looks typed, unlike a time or a measurement."""
    if type(x) is float:
        return abs(x) < 1e9 and float(f"{x:.6g}") == x
    if type(x) is str:
        return bool(_WORD.fullmatch(x))
    return x is None or type(x) is bool or type(x) is int and abs(x) < 10**9


def _instructions(code: types.CodeType) -> Iterator[str]:
    """Yields what code does, without comments, docstrings and line numbers."""
    kept = [x for x in dis.get_instructions(code) if x.opname not in ("NOP", "EXTENDED_ARG")]
    for x, following in zip(kept, [*kept[1:], kept[-1]]):
        yield x.opname
        if isinstance(x.argval, types.CodeType):
            yield from _instructions(x.argval)
        elif x.opcode in _JUMPS:
            yield str(sum(other.offset < x.argval for other in kept))
        elif isinstance(x.argval, frozenset):
            yield repr(sorted(map(repr, x.argval)))
        elif following.argval not in ("__firstlineno__", "__doc__"):
            yield repr(x.argval)


def _digest(texts: set[str], digits: int) -> str:
    return f"{zlib.crc32(ascii(sorted(texts)).encode()):08x}"[:digits]
