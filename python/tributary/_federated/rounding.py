"""Measures a client's update from the weights that it has really loaded.

A client with parameters in bfloat16 or float16 rounds the job's float32. That rounding is no training, and FedAdam
would amplify it. So such a client's result is the job's weights, plus what it has added to the rounded ones.
"""

from typing import Any, Sequence

import numpy as np

from .._base.inspection import is_torch_client
from .client_arrays import Arrays


def narrow_dtypes(client: Any, arrays: Arrays) -> dict[int, Any]:
    """Returns the dtypes of the client's parameters that are narrower than float32, by their index."""
    found: dict[int, Any] = {i: a.dtype for i, a in enumerate(arrays.arrays) if a.dtype == np.float16}
    tensors = client._tensors() if is_torch_client(client) else []
    if [tuple(t.shape) for t in tensors] == [a.shape for a in arrays.arrays]:
        found.update({i: t.dtype for i, t in enumerate(tensors) if t.is_floating_point() and t.element_size() < 4})
    return {i: dtype for i, dtype in found.items() if not arrays.arrays[i].buffer}  # A variance must stay positive.


def without_rounding(
    given: Sequence[np.ndarray], trained: Sequence[np.ndarray], stages: Sequence[dict[int, Any]]
) -> list[np.ndarray]:
    """Returns the trained arrays without the effect of converting the given ones to the dtypes of each stage."""
    result = list(trained)
    for index in set().union(*stages):
        loaded = given[index]
        for dtype in (stage[index] for stage in stages if index in stage):
            loaded = _rounded(loaded, dtype)
        with np.errstate(invalid="ignore"):  # An update that is not finite is refused later.
            result[index] = np.asarray(given[index] + (trained[index] - loaded))
    return result


def _rounded(x: np.ndarray, dtype: Any) -> np.ndarray:
    if isinstance(dtype, np.dtype):
        return x.astype(dtype).astype(np.float32)
    import torch

    return torch.from_numpy(np.require(x, requirements="W")).to(dtype).float().numpy()
