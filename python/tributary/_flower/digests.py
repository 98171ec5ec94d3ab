"""Hashes messages, to compare them with those before a crash, and to give a study its digest."""

import hashlib
from typing import Any, Iterable

from .letters import Body, Letter, Reply, records


def hash_of(value: Any) -> str:
    """Hashes plain values."""
    return hashlib.sha256(repr(value).encode()).hexdigest()


class Hasher:
    """Hashes bodies. It reads an array once, however many messages of two successive batches have it."""

    def __init__(self) -> None:
        self._earlier: dict[int, tuple[bytes, str]] = {}  # by the id of the bytes, which the entry keeps alive
        self._latest: dict[int, tuple[bytes, str]] = {}

    def begin_batch(self) -> None:
        self._earlier, self._latest = self._latest, {}

    def _of_bytes(self, data: bytes) -> str:
        if id(data) not in self._latest:
            self._latest[id(data)] = self._earlier.get(id(data)) or (data, hashlib.sha256(data).hexdigest())
        return self._latest[id(data)][1]

    def arrays(self, body: Body) -> list:
        """Describes the arrays of a body."""
        return [(key, *x[:3], self._of_bytes(x[3])) for values in records(body, "arrays") for key, x in values.items()]

    def body(self, body: Body) -> str:
        """Hashes a body without its strings. Apps send names of folders that have the time of their start."""
        others = [
            (name, key, self._of_bytes(x) if type(x) is bytes else None if type(x) is str else x)
            for name, (kind, values) in body.items()
            if kind != "arrays"
            for key, x in values.items()
        ]
        return hash_of((list(body), self.arrays(body), others))


def strings(bodies: Iterable[Body]) -> str:
    """Hashes what `Hasher.body` leaves out."""
    return hash_of(
        [x for body in bodies for values in records(body, "config") for x in values.values() if type(x) is str]
    )


class Digest:
    """Identifies a study's result.

    It covers the arrays of all messages, and of the replies after the last of these, from which the app may compute its
    final model. Metrics often have times, so they count only in a study without any arrays, where they are the result.
    """

    def __init__(self, hasher: Hasher) -> None:
        self._hasher = hasher
        self._of_arrays = ""
        self._of_others = ""
        self._unread: list[Body] = []  # replies with arrays, which are hashed only if no arrays are sent next

    def note_letters(self, letters: list[Letter]) -> None:
        hashes = {id(x.body): x.body for x in letters if any(records(x.body, "arrays"))}
        arrays = {key: hash_of(self._hasher.arrays(body)) for key, body in hashes.items()}
        self._note_sent([(x.head.node, x.head.type, arrays[id(x.body)]) for x in letters if id(x.body) in arrays])

    def note_result(self, body: Body) -> None:
        """Takes the model that a strategy has returned."""
        self._note_sent(self._hasher.arrays(body))

    def _note_sent(self, arrays: list) -> None:
        if arrays:
            self._unread = []
            self._of_arrays = hash_of((self._of_arrays, arrays))
        self._read_replies()

    def note_reply(self, reply: Reply) -> None:
        if any(records(reply.get("body", {}), "arrays")):
            self._unread.append(reply["body"])
        elif not self._of_arrays:
            self._of_others = hash_of((self._of_others, reply.get("body")))

    def _read_replies(self) -> None:
        for body in self._unread:
            self._of_arrays = hash_of((self._of_arrays, Hasher().arrays(body)))
        self._unread = []

    def save(self) -> tuple[str, str]:
        """Returns the state after an aggregation, whose result stands for its replies."""
        self._unread = []
        return self._of_arrays, self._of_others

    def restore(self, saved: tuple[str, str]) -> None:
        self._of_arrays, self._of_others = saved
        self._unread = []

    def result(self) -> str:
        self._read_replies()
        return self._of_arrays or self._of_others or hash_of(None)
