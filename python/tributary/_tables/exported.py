"""Reads the file that `tributary model` exports, in the safetensors format, without loading it into memory."""

import json
import math
import mmap
import os
import weakref
from typing import Mapping, Union

import numpy as np
import torch

from .._base.threads import listed
from ..errors import Invalid, TributaryError

Path = Union[str, os.PathLike]
DTYPES: dict[str, np.dtype] = {
    "F32": np.dtype("<f4"),
    "I64": np.dtype("<i8"),
    "F16": np.dtype("<f2"),
    "BF16": np.dtype("<i2"),
}
# A quantized base may have further types.
ALL_DTYPES: dict[str, np.dtype] = {
    **DTYPES,
    "F64": np.dtype("<f8"),
    "I32": np.dtype("<i4"),
    "I16": np.dtype("<i2"),
    "I8": np.dtype("i1"),
    "U8": np.dtype("u1"),
    "BOOL": np.dtype("?"),
}
MAX_HEADER = 100 << 20  # bytes, as in the safetensors library


class ModelFile:
    """The metadata of a file, and its tensors of the given types by name.

    The operating system reads their pages when they are used.
    """

    def __init__(self, file: Path, types: Mapping[str, np.dtype] = DTYPES) -> None:
        self.path = os.path.abspath(file)
        with open(file, "rb") as f:
            self.identity = self.identify(os.fstat(f.fileno()))
            try:
                size = int.from_bytes(f.read(8), "little")
                if size > MAX_HEADER:
                    raise ValueError("it has no header")
                header = json.loads(f.read(size))
                data = _map(f.fileno())
                data.watch(f.fileno(), self.path, self.identity)
                self.meta: dict[str, str] = dict(header.pop("__metadata__", None) or {})
                self.tensors = {
                    name: _tensor(data, 8 + size, entry)
                    for name, entry in header.items()
                    if entry.get("dtype") in types
                }
            except ValueError, KeyError, TypeError, AttributeError, OverflowError:
                raise Invalid(
                    f"{file} is truncated or not a safetensors file: "
                    "export it with tributary model JOB -o FILE.safetensors"
                ) from None

    @staticmethod
    def identify(stat: os.stat_result) -> tuple:
        """Returns a value that changes when the file is written or replaced."""
        return stat.st_dev, stat.st_ino, stat.st_size, stat.st_mtime_ns


def map_tensors(file: Path) -> dict[str, torch.Tensor]:
    """Returns the tensors of a `ModelFile`."""
    return ModelFile(file).tensors


class _MappedFile(mmap.mmap):
    """The memory of a `ModelFile`, which lives as long as any tensor over it."""

    live: "weakref.WeakSet[_MappedFile]" = weakref.WeakSet()

    def watch(self, descriptor: int, path: str, identity: tuple) -> None:
        """Keeps the file open, so that `check_unchanged` sees it even after it has lost its name."""
        self._path = path
        self._identity = identity
        self._descriptor = os.dup(descriptor)
        # Handlers that run at exit may still read rows.
        setattr(weakref.finalize(self, os.close, self._descriptor), "atexit", False)
        start = np.frombuffer(self, np.uint8).ctypes.data
        self.addresses = range(start, start + len(self))
        self.live.add(self)

    def check_unchanged(self) -> None:
        """Raises an error if the file was written. Renaming another file over it, or deleting it, is safe."""
        if ModelFile.identify(os.fstat(self._descriptor)) != self._identity:
            raise TributaryError(
                f"{self._path} was overwritten while its rows were being served: load it again, "
                "and replace a served file with mv, not with cp"
            )


def _map(fd: int) -> _MappedFile:
    """Maps a file copy-on-write, or read-only if the system does not grant that much memory."""
    try:
        return _MappedFile(fd, 0, access=mmap.ACCESS_COPY)
    except OSError:
        return _MappedFile(fd, 0, access=mmap.ACCESS_READ)


def _tensor(data: mmap.mmap, start: int, entry: dict) -> torch.Tensor:
    dtype = ALL_DTYPES[entry["dtype"]]
    count = math.prod(entry["shape"])
    begin, end = entry["data_offsets"]
    if begin < 0 or end - begin != count * dtype.itemsize:
        raise ValueError("a tensor's shape does not fit its bytes")
    array = np.frombuffer(data, dtype, count, start + begin).reshape(entry["shape"])
    tensor = torch.from_numpy(array if array.flags.aligned else array.copy())
    return tensor.view(torch.bfloat16) if entry["dtype"] == "BF16" else tensor  # numpy lacks this type


def table_names(tensors: dict[str, torch.Tensor]) -> list[str]:
    """Returns the names of the tables among exported tensors."""
    return [
        name[:-4]
        for name, t in tensors.items()
        if name.endswith(".ids") and t.dtype == torch.int64 and name[:-4] + ".rows" in tensors
    ]


def optimizer_state(tensors: Mapping[str, torch.Tensor], prefix: str) -> dict[str, torch.Tensor]:
    """Returns a table's optimizer state by slot. The names of the table's tensors start with `prefix`."""
    prefix += "optimizer."
    return {key.removeprefix(prefix): t for key, t in tensors.items() if key.startswith(prefix)}


class StoredRows:
    """A saved table: distinct ids, and a row for each. Rows whose ids do not ascend are sorted into a copy."""

    origin: tuple | None = None  # see row_files.original
    file: _MappedFile | None = None  # The file that the tensors map, if any.
    state: Mapping[str, torch.Tensor] = {}  # The optimizer's state by slot, with a row for each id.
    slots: tuple[str, ...] = ()  # The slots that were saved with the table, even if `state` could not keep them.

    def __init__(
        self, name: str, ids: torch.Tensor, rows: torch.Tensor, state: Mapping[str, torch.Tensor] | None = None
    ) -> None:
        if ids.dtype != torch.int64 or ids.dim() != 1 or rows.dim() != 2 or len(ids) != len(rows):
            raise Invalid(
                f"table {name!r} has ids of {ids.dtype} and shape {tuple(ids.shape)}, and rows of shape "
                f"{tuple(rows.shape)}: want int64 ids and one row for each, as tributary model exports them"
            )
        self.name = name
        self.ids = ids.cpu().contiguous()
        self.rows = rows.detach().cpu()
        if state:
            self.slots = tuple(state)
            self.state = {slot: t.detach().cpu() for slot, t in state.items() if t.shape == rows.shape}
        if (self.ids[1:] <= self.ids[:-1]).any():
            self.ids, order = self.ids.sort()
            self.rows = self.rows[order]
            self.state = {slot: t[order] for slot, t in self.state.items()}
            for twice in self.ids[1:][self.ids[1:] == self.ids[:-1]][:1].tolist():
                raise Invalid(f"table {name!r} has several rows for the id {twice}: want one row for each id")
        self.file = next((f for f in listed(_MappedFile.live) if self.rows.data_ptr() in f.addresses), None)

    def read(self, ids: torch.Tensor, training: bool) -> torch.Tensor:
        """Returns the rows of the ids, with zeros for an id that has none."""
        count = len(self.ids)
        if not count:
            return self.rows.new_zeros(ids.shape[0], self.rows.shape[1])
        self._check_file()  # Reading beyond the end of a shorter file would kill the process.
        at = torch.searchsorted(self.ids, ids).clamp_(max=count - 1)
        missing = self.ids.index_select(0, at).ne(ids)  # index_select is much faster than indexing.
        rows = self.rows.index_select(0, at).masked_fill_(missing.unsqueeze(1), 0)
        self._check_file()
        return rows

    def tensors(self) -> dict[str, torch.Tensor]:
        """Returns all tensors, by the names that follow the table's name in an export."""
        self._check_file()
        return {"ids": self.ids, "rows": self.rows, **{f"optimizer.{slot}": t for slot, t in self.state.items()}}

    def _check_file(self) -> None:
        if self.file is not None:
            self.file.check_unchanged()

    def __getstate__(self) -> dict:
        """A copy has its own tensors, and does not depend on the file."""
        self._check_file()
        return {**vars(self), "file": None}
