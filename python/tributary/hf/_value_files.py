"""Keeps the texts of callbacks' values that are too long for a push, in mirrored files that are named by content."""

import hashlib
import os
import pathlib
import shutil
from typing import Iterable, Iterator

from .._frameworks.mirror import Mirror

BASED = "+"  # A text "+NAME CHANGE" stands for the value of the text with that name, after a change.
FIRST = "first"  # the name for the value with which each process has begun


def _name_of(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:24]


def split(text: str) -> tuple[str, str]:
    """Returns the name on which a text is based, or "", and the rest."""
    name, _, rest = text[1:].partition(" ")
    return (name, rest) if text.startswith(BASED) else ("", text)


class ValueFiles:
    """The texts that this process has made or read.

    Attributes:
        size: Their total length.
    """

    def __init__(self, folder: str, submission: str, mirror: Mirror) -> None:
        self.size = 0
        self._folder = pathlib.Path(folder, submission)
        self._mirror = mirror
        self._texts: dict[str, str] = {}
        self._written: set[str] = set()

    def add(self, text: str) -> str:
        """Returns the name of a text, which stays in memory until `write`."""
        name = _name_of(text)
        self.size += 0 if name in self._texts else len(text)
        self._texts[name] = text
        return name

    def read(self, name: str, waits: bool) -> str | None:
        """Returns a text from memory, this disk or another process. It is None if none of them has it."""
        path = self._folder / name
        if name not in self._texts and (path.is_file() or self._restore(name, waits)):
            self.add(path.read_text())
        return self._texts.get(name)

    def _restore(self, name: str, waits: bool) -> bool:
        self._folder.mkdir(parents=True, exist_ok=True)
        return self._mirror.restore(f"value {name}", 1, str(self._folder / name), waits)

    def _bases(self, texts: Iterable[str | None], known: set[str]) -> Iterator[str]:
        """Yields the names that some texts need, up to known or lost ones."""
        for text in texts:
            while (name := split(text or "")[0]) not in ("", FIRST) and name not in known:
                if text := self.read(name, waits=False):
                    yield name

    def write(self, texts: Iterable[str | None], everywhere: bool = False) -> None:
        """Gives this disk and two others, or all, the files that some texts need. Only the leader calls it."""
        for name in list(self._bases(texts, set() if everywhere else self._written)):
            self._mirror.keep(f"value {name}", 1, self._write(name), everywhere)
            self._written.add(name)

    def fetch(self, texts: Iterable[str | None]) -> None:
        """Gives this disk the files that another process's texts need, for a later launch."""
        for name in self._bases(texts, set()):
            self._write(name)

    def _write(self, name: str) -> str:
        path = self._folder / name
        if not path.is_file():
            self._folder.mkdir(parents=True, exist_ok=True)
            for other in set(self._folder.parent.iterdir()) - {self._folder}:  # It belongs to an earlier job.
                shutil.rmtree(other, ignore_errors=True)
            temporary = path.with_suffix(f".{os.urandom(4).hex()}")
            with open(temporary, "w") as file:
                file.write(self._texts[name])
                file.flush()
                os.fsync(file.fileno())
            temporary.replace(path)
        return str(path)
