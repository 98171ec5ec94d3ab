"""Carries values between the Python code of `run_server` and that of a site, beside the calls of the Go workers.

A call's attachment has the entries that the hooks add to it, such as bulk values. A reply's attachment has the result
for the hook `aggregate`. Both are encodings of `plain_values`, in the memory that the Go worker shares
(cmd/internal/bridge/federation/site_parcels.go).
"""

import os
from typing import Any, Sequence

import numpy as np

from .._base import plain_values
from ..errors import Invalid
from .._worker import Worker
from .client_arrays import Arrays, as_arrays, check_finite
from .hooks import ClientResult

Slice = tuple[int, tuple[int, ...]]  # the offset and the shape of a float32 array within the model's vector


def write(worker: Worker, call: dict, values: dict) -> dict:
    """Writes the attachment of the answer to a call, and returns the answer's field for it."""
    start = at = call["attachment"]["at"]
    for part in plain_values.encode(values, foreign=True) if values else ():
        at += worker.write_at(at, part) if len(part) else 0
    return {"attachment_bytes": at - start}


def read(worker: Worker, call: dict) -> dict:
    """Returns the values of a call's attachment, or raises `plain_values.Malformed`."""
    place = call["attachment"]

    def read_into(target: np.ndarray, offset: int) -> None:
        for done in range(0, len(target), 1 << 30):  # One system call reads at most 2 GiB.
            os.preadv(worker.memory, [target[done : done + (1 << 30)].data], place["at"] + offset + done)

    return plain_values.decode(read_into, place["bytes"], foreign=True) if place["bytes"] else {}


def with_entries(worker: Worker, call: dict) -> dict:
    """Returns a site's call together with the entries of its attachment, if it has one."""
    try:
        return {**read(worker, call), **call} if "attachment" in call else call
    except plain_values.Malformed as e:
        raise Invalid(f"the call from run_server cannot be read: {e}") from None


def write_result(worker: Worker, call: dict, model: Arrays, result: Any) -> dict:
    """Is like `write` for a valid result of `fit`. An array that the model's vector holds exactly is not sent again."""
    trained = as_arrays(result[0], "fit")
    arrays: Sequence[np.ndarray | Slice] = trained
    if model.fits(trained):
        arrays = [(offset, x.shape) if x.dtype == np.float32 else x for x, offset in zip(trained, model.offsets)]
    try:
        return write(worker, call, {"arrays": arrays, "metrics": dict(result[2])})
    except plain_values.Unsupported as e:
        path = e.path.removeprefix("['metrics']")
        raise Invalid(
            f"fit returned a {e.kind} in metrics{path}, which cannot travel to the hook aggregate: "
            "want arrays, dense tensors, numbers and strings, or lists and dicts of these"
        ) from None


def result_of(call: dict, values: dict, vector: np.ndarray) -> ClientResult:
    """Returns the result that `write_result` has written, or raises `plain_values.Malformed`."""
    entries, metrics = values.get("arrays"), values.get("metrics")
    if type(entries) is not list or type(metrics) is not dict:
        raise plain_values.Malformed("it lacks the arrays or the metrics for aggregate")
    try:
        arrays = _with_slices(entries, vector)
        check_finite(as_arrays(arrays, "it"), "it")
    except (Invalid, TypeError, ValueError, OverflowError) as e:
        raise plain_values.Malformed(str(e)) from None
    return ClientResult(call["client"], arrays, int(call["examples"]), metrics)


def _with_slices(entries: Sequence[Any], vector: np.ndarray) -> list[np.ndarray]:
    """Returns the entries with a copy of a part of the vector for each `Slice`. The parts must not overlap."""
    arrays = []
    end = 0
    for entry in entries:
        if type(entry) is not np.ndarray:
            offset, shape = entry
            if type(offset) is not int or offset < end or type(shape) is not tuple:
                raise ValueError("its arrays are out of order")
            entry = np.ndarray(shape, np.float32, vector.data, 4 * offset).copy()
            end = offset + entry.size
        arrays.append(entry)
    return arrays
