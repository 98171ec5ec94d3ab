"""Saves and loads the objects of `store=` as JSON that keeps their types. Pickles never travel between workers."""

import base64
import collections
import json
from typing import Callable, Sequence

import numpy as np
import torch

from ..errors import Invalid
from ..session import MAX_STATE
from .store import Stateful

MOST_BYTES = MAX_STATE // 8  # A push carries two states, as strings within JSON, beside the rank's other notes.

_MAPPINGS: dict[str, Callable] = {cls.__name__: cls for cls in (dict, collections.OrderedDict, collections.Counter)}
_SEQUENCES: dict[str, Callable] = {cls.__name__: cls for cls in (list, tuple, set, bytes, torch.Size)}


def save_states(objects: Sequence[Stateful]) -> list[str]:
    """Returns the state of each object. Raises `Invalid` for a state that cannot travel."""
    states = [json.dumps(_encode(x.state_dict(), f"{type(x).__name__}.state_dict()")) for x in objects]
    if sum(map(len, states)) > MOST_BYTES:
        largest = objects[states.index(max(states, key=len))]
        raise _too_large(f"{type(largest).__name__}.state_dict()")
    return states


def load_state(target: Stateful, state: str, device: torch.device) -> None:
    """Loads one result of `save_states`. Tensors that were not on the CPU go to `device`."""
    target.load_state_dict(json.loads(state, object_hook=lambda tagged: _decode(tagged, device)))


def _too_large(where: str) -> Invalid:
    return Invalid(
        f"store=: {where} is too large, since all objects together may have {MOST_BYTES} bytes as JSON: "
        "put its tensors into store= themselves"
    )


def _encode(x: object, where: str) -> object:
    kind = type(x).__name__
    if x is None or type(x) in (bool, int, float, str):
        return x
    if isinstance(x, dict) and _MAPPINGS.get(kind) is type(x):
        return {"type": kind, "items": [[_encode(k, where), _encode(v, f"{where}[{k!r}]")] for k, v in x.items()]}
    if isinstance(x, (list, tuple, set, bytes)) and _SEQUENCES.get(kind) is type(x):
        return {"type": kind, "items": [_encode(v, where) for v in x]}
    if isinstance(x, collections.deque):
        return {"type": "deque", "items": [_encode(v, where) for v in x], "maxlen": x.maxlen}
    if isinstance(x, (np.ndarray, np.generic)) and x.dtype.kind not in "OV":
        if x.nbytes > MOST_BYTES:
            raise _too_large(where)
        kind = "array" if isinstance(x, np.ndarray) else "scalar"
        return {"type": kind, "dtype": x.dtype.str, "shape": x.shape, "data": base64.b64encode(x.tobytes()).decode()}
    if isinstance(x, torch.Tensor) and kind in ("Tensor", "Parameter") and x.layout == torch.strided:
        half = x.dtype == torch.bfloat16  # Numpy lacks this type.
        array = (x.float() if half else x).detach().cpu().numpy()
        return {"type": "tensor", "array": _encode(array, where), "bfloat16": half, "cpu": x.device.type == "cpu"}
    raise Invalid(
        f"store=: {where} has a {kind}, which cannot travel between processes: "
        "want numbers, text, tensors and arrays in lists, tuples and dictionaries"
    )


def _decode(tagged: dict, device: torch.device) -> object:
    kind = tagged["type"]
    if kind in _MAPPINGS:
        return _MAPPINGS[kind](dict(tagged["items"]))
    if kind in _SEQUENCES:
        return _SEQUENCES[kind](tagged["items"])
    if kind == "deque":
        return collections.deque(tagged["items"], tagged["maxlen"])
    if kind == "tensor":
        t = torch.from_numpy(tagged["array"])
        return t.to("cpu" if tagged["cpu"] else device, torch.bfloat16 if tagged["bfloat16"] else t.dtype)
    array = np.frombuffer(base64.b64decode(tagged["data"]), tagged["dtype"]).reshape(tagged["shape"]).copy()
    return array if kind == "array" else array[()]
