"""Records what a ServerApp has learned from its nodes, so that it can learn the same again after a crash.

The journal is a sequence of events, which are dicts with a `kind`. A commit writes the new events as the file `N`,
after the files `N.LABEL` that are attached to it. Only the newest attachment with a label is kept.
"""

import collections
import pathlib
import shutil

from ..errors import Invalid
from . import files
from .letters import States

STATES = "states"  # These attachments have the nodes' states that have changed. Each is kept while it has a newest one.


class Journal:
    """Gives out the recorded events, and then takes new ones. Without a folder, it records nothing."""

    def __init__(self, folder: pathlib.Path | None) -> None:
        self.folder = folder
        self.states = States()
        self.growth = 0  # the bytes that this process has added, without those that later commits replace
        self._entries = 0
        self._read = 0  # the entries whose events have been loaded
        self._recorded: collections.deque[dict] = collections.deque()
        self._new: list[dict] = []
        self._attaching: dict[str, tuple[dict, bool]] = {}
        self._attached: dict[str, int] = {}  # the entry that has the newest attachment, by label
        self._state_entries: dict[int, int] = {}  # the entry that has the newest state, by node
        if folder:
            files.make_folder(folder, 0o700)
            self._open(folder)

    def _open(self, folder: pathlib.Path) -> None:
        names = [file.name.partition(".") for file in folder.iterdir()]
        found = sorted((int(number), label) for number, _, label in names if number.isdecimal())
        entries = [number for number, label in found if not label]
        self._entries = len(entries)
        if entries and entries[-1] != self._entries:
            raise Invalid(f"{folder} lacks some of its files: restore it from a copy, or choose another --dir")
        for number, label in found:
            if number > self._entries or f".{label}".endswith(files.DRAFT):  # A crash has interrupted that commit.
                self._path(number, label).unlink()
            elif label == STATES:
                states = files.read(self._path(number, label))
                self.states.update(states)
                self._state_entries.update(dict.fromkeys(states, number))
            elif label:
                self._replace_attachment(label, number)
        needed = files.read(self._path(self._entries))["attached"] if entries else []
        for number, label in needed:
            if not self._path(number, label).exists():
                files.read(self._path(number, label))  # It raises the error.

    def _path(self, entry: int, label: str = "") -> pathlib.Path:
        assert self.folder
        return self.folder / (f"{entry:07}.{label}" if label else f"{entry:07}")

    @property
    def is_empty(self) -> bool:
        return not self._entries

    @property
    def is_replaying(self) -> bool:
        """Whether recorded events are left."""
        return bool(self._recorded) or self._read < self._entries

    def take(self, *kinds: str) -> dict | None:
        """Returns the next recorded event, unless there is none or it has another kind."""
        if not self._recorded and self._read < self._entries:
            self._read += 1
            self._recorded.extend(files.read(self._path(self._read))["events"])
        return self._recorded.popleft() if self._recorded and self._recorded[0]["kind"] in kinds else None

    def attachment(self, label: str) -> dict | None:
        """Returns the newest attachment with a label, if there is one."""
        return files.read(self._path(self._attached[label], label)) if label in self._attached else None

    def add(self, event: dict) -> None:
        """Adds an event to the next commit."""
        if self.folder:
            self._new.append(event)

    def attach(self, label: str, values: dict, lasts: bool = False) -> None:
        """Adds an attachment to the next commit. `lasts` says that no later one will have its label."""
        if self.folder:
            self._attaching[label] = values, lasts

    def commit(self) -> None:
        """Makes the new events, the attachments and the nodes' states durable, all or none of them."""
        if not self._new:
            return
        entry = self._entries + 1
        for label, (values, lasts) in self._attaching.items():
            self.growth += files.write(self._path(entry, label), values) * lasts
        had_states = set(self._state_entries.values())
        if self.states.changed:
            files.write(self._path(entry, STATES), {node: self.states[node] for node in self.states.changed})
            self._state_entries.update(dict.fromkeys(self.states.changed, entry))
        has_states = set(self._state_entries.values())
        needed = [(number, STATES) for number in has_states] + [(entry, label) for label in self._attaching]
        self.growth += files.write(self._path(entry), {"events": self._new, "attached": needed})
        self._entries = self._read = entry
        for label in self._attaching:
            self._replace_attachment(label, entry)
        for number in had_states - has_states:
            self._path(number, STATES).unlink()
        self._new, self._attaching = [], {}
        self.states.changed.clear()

    def _replace_attachment(self, label: str, entry: int) -> None:
        if label in self._attached:
            self._path(self._attached[label], label).unlink()
        self._attached[label] = entry

    def size(self) -> int:
        """Returns the bytes of all files."""
        return sum(file.stat().st_size for file in self.folder.iterdir()) if self.folder else 0


def delete(folder: pathlib.Path) -> None:
    """Deletes a journal, if it exists."""
    if folder.exists():
        shutil.rmtree(folder)
