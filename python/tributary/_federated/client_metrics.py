"""Sorts the metrics of a client's call into numbers, which are averaged, and lists, which are summed."""

import math
import numbers
from typing import Any, Mapping

import numpy as np

from .._base.once import WarnOnce

DEEPEST = 8  # levels of nested dicts; a dict may contain itself


def flattened(metrics: Mapping[Any, Any], depth: int = DEEPEST) -> dict[str, Any]:
    """Returns the metrics with the entries of nested dicts under names such as `f1.cats`."""
    flat = {}
    for name, value in metrics.items():
        if isinstance(value, Mapping) and depth:
            flat.update({f"{name}.{inner}": x for inner, x in flattened(value, depth - 1).items()})
        else:
            flat[str(name)] = value
    return flat


def numeric_metrics(metrics: Mapping[Any, Any], warn: WarnOnce) -> dict[str, float]:
    """Returns the flattened metrics that are finite numbers, and warns of other numbers. Strings have no average."""
    finite = {}
    for name, value in flattened(metrics).items():
        if (x := number(value)) is None:
            continue
        if math.isfinite(x):
            finite[name] = x
        else:
            warn.about(
                f"metric {name}",
                f"the metric {name!r} is {x}, and such values are left out: a mean then covers only the other clients, "
                "as the round's partial_sums says",
            )
    return finite


def array_metrics(metrics: Mapping[Any, Any], largest: float) -> tuple[dict[str, np.ndarray], list[str]]:
    """Returns the metrics that are lists or arrays of up to `largest` finite numbers, and the names of faulty ones."""
    arrays = {}
    faulty = []
    for name, value in metrics.items():
        if number(value) is not None or not (isinstance(value, (list, tuple)) or hasattr(value, "tolist")):
            continue
        if largest < math.inf and _count(value) > largest:
            continue
        try:
            array = np.asarray(value.tolist() if hasattr(value, "tolist") else value)
        except TypeError, ValueError, RuntimeError:  # such as rows of different lengths
            array = np.asarray(None)
        if array.dtype.kind in "fiub" and np.isfinite(array).all():
            arrays[str(name)] = array.astype(float)
        elif array.dtype.kind not in "US":
            faulty.append(str(name))
    return arrays, faulty


def _count(value: Any) -> int:
    """Returns the number of elements in nested lists of arrays, without reading the arrays."""
    return sum(map(_count, value)) if isinstance(value, (list, tuple)) else math.prod(getattr(value, "shape", ()))


def number(value: Any) -> float | None:
    """Returns the value of a real number, or of an array or a tensor that is one, and otherwise None."""
    if getattr(value, "ndim", None) == 0 or (hasattr(value, "numel") and value.numel() == 1):
        value = value.item()
    return float(value) if isinstance(value, numbers.Real) else None
