"""Passes ids and rows to the worker and back, through shared memory.

See "An attached process" in docs/internals/protocol.md.
"""

import contextlib
import os
from typing import Any, Mapping

import numpy as np
from numpy.typing import ArrayLike

from ..errors import Invalid, TributaryError
from .._worker import Worker


class RowsGone(TributaryError):
    """The servers no longer have the rows of the version that a lookup asked for."""


def lookup(worker: Worker, at: int, table: str, dim: int, ids: ArrayLike, **fields: Any) -> np.ndarray:
    """Returns the rows of the ids, using the memory from byte `at` on."""
    ids = _integers(table, ids)
    rows = np.empty((*ids.shape, dim), np.float32)
    if not ids.size:
        return rows
    _settle(worker)
    at_rows = _write(worker, at, ids)
    answer = worker.ask("lookup", at=at, tables=[{"table": table, "dim": dim, "count": ids.size}], **fields)
    if "error" in answer:
        raise RowsGone(answer["error"])
    view = memoryview(rows).cast("B")
    done = 0
    while done < len(view):
        done += os.preadv(worker.memory, [view[done : done + (1 << 30)]], at_rows + done)
    return rows


def write_gradients(worker: Worker, at: int, dims: Mapping[str, int], embeddings: Mapping[str, tuple]) -> dict:
    """Writes each table's ids and gradients from byte `at` on, and returns the push's fields that describe them."""
    _settle(worker)
    tables = []
    end = at
    for table, (ids, grads) in embeddings.items():
        ids = _integers(table, ids)
        grads = np.asarray(grads, np.float32)
        dim = dim_of(table, dims)
        if grads.shape != (*ids.shape, dim):
            raise Invalid(
                f"table {table!r} got gradients of shape {grads.shape}: want {(*ids.shape, dim)}, a row for each id"
            )
        if ids.size:
            end = _write(worker, _write(worker, end, ids), grads)
            tables.append({"table": table, "dim": dim, "count": ids.size})
    return {"at": at, "tables": tables}


def dim_of(table: str, dims: Mapping[str, int]) -> int:
    """Returns the length of a table's rows."""
    if table not in dims:
        raise Invalid(f"the job has no table {table!r}; its tables are: {', '.join(dims) or 'none'}")
    return dims[table]


def _integers(table: str, ids: ArrayLike) -> np.ndarray:
    array = np.asarray(ids)
    if array.dtype.kind not in "iu" and array.size:
        raise Invalid(f"table {table!r} got {array.dtype} values as ids: want integers of up to 64 bits")
    return array.astype(np.int64, copy=False)


def _settle(worker: Worker) -> None:
    """Waits for requests that were given up, by Ctrl-C for example, since they may still use the memory."""
    worker.check()
    if worker.owed:
        with contextlib.suppress(TributaryError):  # the next request reports what still holds
            worker.receive()


def _write(worker: Worker, at: int, array: np.ndarray) -> int:
    """Writes an array to the memory and returns the offset after it."""
    return at + worker.write_at(at, np.ascontiguousarray(array))
