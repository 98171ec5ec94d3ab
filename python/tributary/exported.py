"""Reads the file that `tributary model` exports, in the safetensors format, without loading it into memory."""

import json
import math
import mmap
import os
from typing import Union

import numpy as np
import torch

from .errors import Invalid

Path = Union[str, os.PathLike]
DTYPES: dict[str, np.dtype] = {"F32": np.dtype("<f4"), "I64": np.dtype("<i8")}
MAX_HEADER = 100 << 20  # bytes, as in the safetensors library


def map_tensors(file: Path) -> dict[str, torch.Tensor]:
    """Returns the float32 and int64 tensors of a file by name. The operating system reads their pages when they are used."""
    with open(file, "rb") as f:
        try:
            size = int.from_bytes(f.read(8), "little")
            if size > MAX_HEADER:
                raise ValueError("it has no header")
            header = json.loads(f.read(size))
            data = _map(f.fileno())
            return {name: _tensor(data, 8 + size, entry) for name, entry in header.items() if entry.get("dtype") in DTYPES}
        except (ValueError, KeyError, TypeError, AttributeError, OverflowError):
            raise Invalid(f"{file} is truncated or not a safetensors file: export it with tributary model JOB -o FILE.safetensors") from None


def _map(fd: int) -> mmap.mmap:
    """Maps a file so that a write to a tensor changes only this process's copy, if the system grants that much memory."""
    try:
        return mmap.mmap(fd, 0, access=mmap.ACCESS_COPY)
    except OSError:
        return mmap.mmap(fd, 0, access=mmap.ACCESS_READ)


def _tensor(data: mmap.mmap, start: int, entry: dict) -> torch.Tensor:
    dtype, count, (begin, end) = DTYPES[entry["dtype"]], math.prod(entry["shape"]), entry["data_offsets"]
    if begin < 0 or end - begin != count * dtype.itemsize:
        raise ValueError("a tensor's shape does not fit its bytes")
    array = np.frombuffer(data, dtype, count, start + begin).reshape(entry["shape"])
    return torch.from_numpy(array if array.flags.aligned else array.copy())


def table_names(tensors: dict[str, torch.Tensor]) -> list[str]:
    """Returns the names of the tables among exported tensors."""
    return [name[:-4] for name, t in tensors.items() if name.endswith(".ids") and t.dtype == torch.int64 and name[:-4] + ".rows" in tensors]


class StoredRows:
    """A saved table: distinct ids, and a row for each. Rows whose ids do not ascend are sorted into a copy."""

    def __init__(self, name: str, ids: torch.Tensor, rows: torch.Tensor) -> None:
        if ids.dtype != torch.int64 or ids.dim() != 1 or rows.dim() != 2 or len(ids) != len(rows):
            raise Invalid(f"table {name!r} has ids of {ids.dtype} and shape {tuple(ids.shape)}, and rows of shape {tuple(rows.shape)}: "
                          "want int64 ids and one row for each, as tributary model exports them")
        self.name, self.ids, self.rows = name, ids.cpu().contiguous(), rows.detach().cpu()
        if (self.ids[1:] <= self.ids[:-1]).any():
            self.ids, order = self.ids.sort()
            self.rows = self.rows[order]
            for twice in self.ids[1:][self.ids[1:] == self.ids[:-1]][:1].tolist():
                raise Invalid(f"table {name!r} has several rows for the id {twice}: want one row for each id")

    def read(self, ids: torch.Tensor, training: bool) -> torch.Tensor:
        """Returns the rows of the ids, with zeros for an id that has none."""
        if not len(self.ids):
            return self.rows.new_zeros(ids.shape[0], self.rows.shape[1])
        at = torch.searchsorted(self.ids, ids).clamp_(max=len(self.ids) - 1)
        return self.rows[at].masked_fill_((self.ids[at] != ids)[:, None], 0)
