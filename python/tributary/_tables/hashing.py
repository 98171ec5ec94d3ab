"""Turns strings into ids for embedding tables."""

import itertools
import numbers
from typing import Any

import numpy as np
import torch

from ..errors import Invalid

FNV_OFFSET = 0xCBF29CE484222325
FNV_PRIME = 0x100000001B3
BLOCK = 1 << 15  # strings that are hashed together, so that their arrays stay in the processor's cache
FEW = 32  # For fewer strings than this, a loop in Python is faster than numpy.


def ids(strings: Any, column: Any = None) -> torch.Tensor:
    """Returns an int64 tensor with an id for each string.

    The id is the 64-bit FNV-1a hash of the UTF-8 bytes, which is the same on every machine and in every version.

    Args:
        strings: A string, a list or nested lists, a numpy array, or a column or frame of pandas. The result has the
            same shape as `strings`. A missing value (None, NaN, NA) counts as the empty string, and a whole number as
            its decimal digits: 17, 17.0 and "17" have the same id.
        column: A feature name that is hashed with each string, so that several features can share one embedding table:
            `ids("17", column="user")` is `ids("user=17")`. For a data frame or 2-D array, you can pass one name per
            column, as in `ids(frame, column=frame.columns)`.
    """
    cells = _cells(strings)
    hashes = np.empty(cells.shape, np.uint64)
    hashes[...] = _seeds(column, cells.shape)
    flat = cells.reshape(-1)
    out = hashes.reshape(-1)
    for at in range(0, len(flat), BLOCK):
        _hash(*_encode(flat[at : at + BLOCK].tolist()), out[at : at + BLOCK])
    return torch.from_numpy(hashes.view(np.int64))


def _cells(strings: Any) -> np.ndarray:
    if isinstance(strings, (np.ndarray, torch.Tensor)):
        return np.asarray(strings)
    # pandas would otherwise round integers that stand beside floats or NA
    if hasattr(strings, "to_numpy") and hasattr(strings, "iloc"):
        return strings.astype(object).to_numpy()
    return np.asarray(strings, dtype=object)


def _seeds(column: Any, shape: tuple) -> Any:
    """Returns the state of the hash after the names of the columns."""
    if column is None:
        return np.uint64(FNV_OFFSET)
    names = np.asarray(column, dtype=object)
    if names.ndim and names.shape != shape[-1:]:
        raise Invalid(
            f"column= has {names.size} names, and the strings have shape {shape}: "
            "want one name, or one for each position of the last axis"
        )
    return np.array([_fnv(FNV_OFFSET, _bytes(name) + b"=") for name in names.flat], np.uint64).reshape(names.shape)


def _bytes(cell: Any) -> bytes:
    if isinstance(cell, str):
        return cell.encode("utf-8", "surrogatepass")
    if isinstance(cell, bytes):
        return cell
    if cell is None or type(cell).__name__ in ("NAType", "NaTType"):
        return b""
    if isinstance(cell, (float, np.floating)):
        if cell != cell:
            return b""
        if not float(cell).is_integer() or abs(float(cell)) > 2**53:
            raise Invalid(
                f"ids() got the float {cell}, which is not an exact integer: "
                "read the column as text (dtype=str), or put measurements into buckets"
            )
        return b"%d" % cell
    if isinstance(cell, (int, numbers.Integral, np.bool_)):
        return str(cell).encode()
    raise Invalid(
        f"ids() got a {type(cell).__name__}: want strings or integers, in lists of equal length; "
        "flatten other lists, and give EmbeddingBag offsets"
    )


def _encode(cells: list) -> tuple[bytes, np.ndarray, np.ndarray]:
    """Returns the bytes of all cells, and the start and length of each in them."""
    try:
        data = "\0".join(cells).encode("utf-8", "surrogatepass")
    except TypeError:
        data = b"\0".join(map(_bytes, cells))
    ends = np.append(np.flatnonzero(np.frombuffer(data, np.uint8) == 0), len(data))
    if len(ends) != len(cells):  # some cell contains the separator
        ends = np.array(list(itertools.accumulate(len(_bytes(cell)) + 1 for cell in cells))) - 1
    starts = np.append(0, ends[:-1] + 1)
    return data, starts, ends - starts


def _hash(data: bytes, starts: np.ndarray, lengths: np.ndarray, hashes: np.ndarray) -> None:
    """Advances each hash over its string. One pass takes one byte of every string that is long enough."""
    order = np.argsort(-lengths, kind="stable")
    at = starts[order]
    lengths = lengths[order]
    state = hashes[order]
    array = np.frombuffer(data, np.uint8)
    passes = lengths[FEW] if len(order) > FEW else 0
    for n in np.searchsorted(-lengths, -np.arange(passes)):
        state[:n] ^= array[at[:n]]
        state[:n] *= np.uint64(FNV_PRIME)
        at[:n] += 1
    for i, rest in enumerate(lengths[:FEW] - passes):
        state[i] = _fnv(int(state[i]), data[at[i] : at[i] + rest])
    hashes[order] = state


def _fnv(state: int, data: bytes) -> int:
    for byte in data:
        state = (state ^ byte) * FNV_PRIME % 2**64
    return state
