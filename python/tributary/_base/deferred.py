"""Arrays that take memory only while they are used."""

import math
from typing import Any, Callable, Sequence

import numpy as np


class Deferred:
    """Stands for the array that `compute` returns. Numpy calls that function whenever it needs the values."""

    def __init__(self, shape: Sequence[int], compute: Callable[[], np.ndarray]) -> None:
        self.shape = tuple(shape)
        self.size = math.prod(self.shape)
        self._compute = compute

    def __array__(self, dtype: Any = None, copy: Any = None) -> np.ndarray:
        return np.asarray(self._compute(), dtype)
