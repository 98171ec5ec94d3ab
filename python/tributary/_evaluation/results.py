"""Turns the result of a batch into bytes, and tells whether two callers have computed the same."""

import collections
import hashlib
import statistics
from typing import Any, Callable

import numpy as np
import torch

from .._base import plain_values
from .._checks.checksums import scattered
from ..errors import TributaryError
from .undivided import Undivided

SUMS = 32  # A sketch has this many sums of each array.
ROUNDING = 1e-5  # the relative difference that counts as rounding, unless the type is coarser
# These apply under autocast and on a GPU.
ROUNDING_OF_NUMBER = 2**-7  # the precision of bfloat16, for a single number, which is usually a mean
ROUNDING_OF_ARRAY = 2**-4  # Outputs of a network have the errors of all its layers.
INTEGERS = 256  # A sketch has this many values of each array of integers.


def _mapped(x: Any, function: Callable[[Any], Any], is_value: Callable[[Any], bool] = lambda _: False) -> Any:
    """Returns a copy of nested containers in which `function` has replaced the other values."""
    if type(x) in (dict, collections.OrderedDict):
        return type(x)((key, _mapped(value, function, is_value)) for key, value in x.items())
    if type(x) in (list, tuple) and not is_value(x):
        return type(x)(_mapped(item, function, is_value) for item in x)
    return function(x)


def encode(result: Any) -> bytes:
    """Returns a result as plain data, or raises `Undivided`."""
    on_device = []

    def detach(x: Any) -> Any:
        if not isinstance(x, torch.Tensor):
            return x
        on_device.append(x.device.type != "cpu")
        return x.detach()

    try:
        parts = plain_values.encode({"result": _mapped(result, detach), "on_device": on_device}, foreign=True)
    except plain_values.Unsupported as e:
        raise Undivided(
            f"its results contain a {e.kind}: use numbers, texts, arrays and tensors, in lists, tuples and dicts"
        ) from None
    if len(parts[0]) > plain_values.FOREIGN_TEXT:
        raise Undivided("the result of a batch has too many numbers and texts: put them into arrays")
    return b"".join(part.data for part in parts)


def decode(data: bytes, device: torch.device) -> Any:
    """Returns the result of any caller. Tensors that were on an accelerator arrive on `device`."""
    source = np.frombuffer(data, np.uint8)
    try:
        values = plain_values.decode(lambda to, at: np.copyto(to, source[at : at + len(to)]), len(data), foreign=True)
        if not any(values["on_device"]):
            return values["result"]
        flags = iter(values["on_device"])
        return _mapped(values["result"], lambda x: x.to(device) if torch.is_tensor(x) and next(flags, False) else x)
    except (plain_values.Malformed, KeyError, TypeError) as e:
        raise TributaryError(f"another process has posted a malformed result of an evaluation: {e}") from None


class Sketch:
    """Stands for a result of any size: a hash of all that is exact, and some sums of its floating-point numbers.

    Attributes:
        data: The sketch as it travels.
    """

    def __init__(self, result: Any, inputs: str = "") -> None:
        """`inputs` is a digest of the weights and the data, and is given only for a result of low precision."""
        self._is_low = bool(inputs)
        self._sums = [np.zeros(0)]
        self._tolerances = [np.zeros(0)]
        self._integers: list[np.ndarray] = []  # samples of each array, if the precision is low
        exact = ascii(_mapped(result, self._describe, self._are_integers)) + inputs
        self._exact = hashlib.sha256(exact.encode()).digest()
        self.data = self._exact + np.concatenate([*self._sums, *self._integers]).astype("<f8").tobytes()

    def _are_integers(self, x: Any) -> bool:
        """Reports whether a value is a Python integer, or a list of them, that rounding may have changed."""
        items = x if type(x) is list and x else [x]
        return self._is_low and all(type(item) is int and abs(item) < 2**53 for item in items)

    def _describe(self, x: Any) -> object:
        """Returns the exact part of a value, and keeps the sums of the rest."""
        if isinstance(x, (set, frozenset)):
            return sorted(map(ascii, x))
        if not isinstance(x, (torch.Tensor, np.ndarray, np.generic, float)) and not self._are_integers(x):
            return x
        epsilon = 0.0
        if isinstance(x, torch.Tensor):
            epsilon = torch.finfo(x.dtype).eps if x.is_floating_point() else 0.0
            x = x.detach().cpu()
            x = (x.float() if epsilon > ROUNDING else x).resolve_conj().numpy()
        array = np.asarray(x)
        if self._is_low and array.dtype.kind in "biu":
            self._integers.append(array.flat[scattered(array.size, INTEGERS)].astype(np.float64))
            return array.shape, array.dtype.str
        if array.dtype.kind != "f":
            return array.shape, array.dtype.str, hashlib.sha256(array.tobytes()).hexdigest()
        epsilon = max(epsilon, float(np.finfo(array.dtype).eps))
        rounding = ROUNDING if not self._is_low else ROUNDING_OF_NUMBER if array.size == 1 else ROUNDING_OF_ARRAY
        self._add(array.ravel(), max(rounding, epsilon))
        return array.shape, epsilon, int(np.isfinite(array).sum())

    def _add(self, values: np.ndarray, tolerance: float) -> None:
        """Sums with random signs, so that differences do not cancel in probabilities, whose sum is fixed."""
        random = np.random.RandomState(0)
        sums = []
        for part in np.array_split(values, max(1, min(SUMS, len(values)))):
            finite = np.nan_to_num(part.astype(np.float64), posinf=0, neginf=0)
            signed = np.where(random.randint(2, size=len(part), dtype=bool), finite, -finite)
            sums.append((signed.sum(), np.linalg.norm(finite)))
        signed, norms = np.array(sums).T
        self._sums.append(signed)
        self._tolerances.append(tolerance * (norms + statistics.median(norms)))  # np.median imports numpy.ma.

    def agrees(self, data: bytes) -> bool:
        """Reports whether another sketch differs from this one by no more than rounding."""
        if len(data) != len(self.data) or not data.startswith(self._exact):
            return False
        sums = np.concatenate(self._sums)
        ends = np.cumsum([len(x) for x in (sums, *self._integers)])
        their_sums, *their_integers = np.split(np.frombuffer(data, "<f8", offset=len(self._exact)), ends[:-1])
        if not (np.abs(their_sums - sums) <= np.concatenate(self._tolerances)).all():
            return False
        return all(map(_few_differ, self._integers, their_integers))


def _few_differ(these: np.ndarray, those: np.ndarray) -> bool:
    """Reports whether a few other predictions explain the difference between two arrays of class indexes or counts.

    Such a prediction changes one index to any other, or up to two counts by one.
    """
    difference = np.abs(these - those)
    far = ~(difference <= 1 + np.abs(these) / 50)
    return int(np.count_nonzero(difference)) <= 2 + len(these) // 16 and int(far.sum()) <= len(these) // 4
