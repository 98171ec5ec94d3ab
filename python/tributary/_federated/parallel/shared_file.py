"""Passes pickles between processes, with their long byte strings in shared memory. A pipe is many times slower."""

import bisect
import io
import os
import pickle
from typing import Any, Hashable, NamedTuple

LARGE = 1 << 14  # A byte string of fewer bytes stays in its pickle.
STEP = 1 << 30  # One system call moves at most 2 GiB.


class Place(NamedTuple):
    """Where a byte string is in the file. Its `serial` is never used again, although its range is."""

    start: int
    end: int
    serial: int


Parcel = tuple[bytes, list[Place]]  # a pickle, and the byte strings that it refers to


class Writer:
    """Writes a byte string once, however many values contain it. It keeps those of each reader's latest value."""

    def __init__(self, fd: int) -> None:
        self._fd = fd
        self._serial = 0
        self._placed: dict[int, tuple[Place, bytes]] = {}  # by the id of the string, which the entry keeps alive
        self._used: dict[Hashable, set[int]] = {}  # those ids, by reader

    def pack(self, value: Any, reader: Hashable = None) -> Parcel:
        """Returns the parcel of a value. The reader must have unpacked its previous one."""
        stream = io.BytesIO()
        pickler = _Pickler(stream)
        pickler.dump(value)
        self._used[reader] = set(pickler.numbers)
        if not pickler.numbers.keys() <= self._placed.keys():
            needed = set().union(*self._used.values())
            self._placed = {key: entry for key, entry in self._placed.items() if key in needed}
            taken = sorted(place for place, _ in self._placed.values())
            for data in pickler.strings:
                if id(data) not in self._placed:
                    self._placed[id(data)] = self._write(data, taken), data
        return stream.getvalue(), [self._placed[id(data)][0] for data in pickler.strings]

    def _write(self, data: bytes, taken: list[Place]) -> Place:
        """Writes into the first gap that is large enough, and adds the place to the sorted list `taken`."""
        start = 0
        for other in taken:
            if other.start - start >= len(data):
                break
            start = other.end
        done = 0
        while done < len(data):
            done += os.pwrite(self._fd, memoryview(data)[done : done + STEP], start + done)
        self._serial += 1
        place = Place(start, start + len(data), self._serial)
        bisect.insort(taken, place)
        return place


class Reader:
    """Unpacks parcels. It does not read a byte string again that its previous parcel had."""

    def __init__(self, fd: int) -> None:
        self._fd = fd
        self._held: dict[Place, bytes] = {}

    def unpack(self, parcel: Parcel) -> Any:
        """Returns the value of a parcel."""
        pickled, places = parcel
        self._held = {place: self._held[place] for place in places if place in self._held}
        for place in places:
            if place not in self._held:
                steps = range(place.start, place.end, STEP)
                self._held[place] = b"".join([os.pread(self._fd, min(STEP, place.end - at), at) for at in steps])
        return _Unpickler(io.BytesIO(pickled), [self._held[place] for place in places]).load()


class _Pickler(pickle.Pickler):
    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file, protocol=5)
        self.strings: list[bytes] = []
        self.numbers: dict[int, int] = {}  # the index in `strings`, by id

    def persistent_id(self, x: Any) -> int | None:
        if type(x) is not bytes or len(x) < LARGE:
            return None
        if id(x) not in self.numbers:
            self.numbers[id(x)] = len(self.strings)
            self.strings.append(x)
        return self.numbers[id(x)]


class _Unpickler(pickle.Unpickler):
    def __init__(self, file: io.BytesIO, strings: list[bytes]) -> None:
        super().__init__(file)
        self._strings = strings

    def persistent_load(self, number: int) -> bytes:
        return self._strings[number]
