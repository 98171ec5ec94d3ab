"""Describes the arrays of `run_server`'s model to its sites, so that their clients get what they get in `simulate`."""

from typing import Any

import numpy as np

from ..errors import Invalid
from .client_arrays import Array, Arrays, check_frozen


def describe(model: Arrays, aggregates: bool) -> dict:
    """Returns the entry `script` of each site's call `check`. `aggregates` says that there is a hook `aggregate`."""
    return {"arrays": [[a.name, a.shape, a.dtype.str, a.buffer] for a in model.arrays], "aggregates": aggregates}


def arrays_at_site(client: Any, own: Arrays, call: dict, job: str) -> Arrays:
    """Returns the arrays in which a site's client gets the model, or raises `Invalid` if it does not fit the job.

    They are the script's if the client has none of its own, or if it has other shapes and the script aggregates them.
    """
    script = call["script"]
    model = Arrays(
        [Array(name, tuple(shape), np.dtype(kind), buffer) for name, shape, kind, buffer in script["arrays"]]
    )
    if any(a.dtype.kind not in "fiub" for a in model.arrays):
        raise Invalid(f"the script of job {job!r} describes arrays that are not of real numbers")
    check_frozen(client, call.get("frozen_digests"), "this site")
    other_shapes = [a.shape for a in own.arrays] != [a.shape for a in model.arrays]
    if own.size and not (other_shapes and script["aggregates"]):
        own.check_job(call["tensors"], job)
        return own
    model.check_names(client, "this site")
    return model
