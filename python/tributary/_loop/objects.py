"""Saves and loads the objects of `store=` as JSON that keeps their types. Pickles never travel between workers."""

import base64
import collections
import json
import pathlib
from typing import Any, Callable, Mapping, Protocol, Sequence, runtime_checkable

import numpy as np
import torch

from ..errors import Invalid
from .._core.session import MAX_STATE

MOST_BYTES = MAX_STATE // 8  # A push carries two states, as strings within JSON, beside the rank's other notes.

_MAPPINGS: dict[str, Callable] = {cls.__name__: cls for cls in (dict, collections.OrderedDict, collections.Counter)}
_SEQUENCES: dict[str, Callable] = {cls.__name__: cls for cls in (list, tuple, set, bytes, torch.Size)}
_FACTORIES: dict[str, Callable] = {cls.__name__: cls for cls in (list, dict, set, int, float)}  # of a defaultdict


@runtime_checkable
class Stateful(Protocol):
    """An object that saves and loads its state, such as a module, a scheduler or a GradScaler."""

    def state_dict(self) -> Mapping:
        """Returns the state."""

    def load_state_dict(self, state: dict, /) -> object:
        """Continues from a state."""


def too_large(where: str) -> Invalid:
    """Returns the error for a value that does not fit into the notes."""
    return Invalid(
        f"store=: {where} is too large for the {MOST_BYTES} bytes that travel as JSON: "
        "keep large values in tensors of an object's state_dict(), with their final shapes before wrap()"
    )


def save_states(objects: Sequence[Stateful]) -> list[str]:
    """Returns the state of each object. Raises `Invalid` for a state that cannot travel."""
    states = [to_text(x.state_dict(), f"{type(x).__name__}.state_dict()") for x in objects]
    if sum(map(len, states)) > MOST_BYTES:
        largest = objects[states.index(max(states, key=len))]
        raise too_large(f"{type(largest).__name__}.state_dict()")
    return states


def load_state(target: Stateful, state: str, device: torch.device) -> None:
    """Loads one result of `save_states`."""
    target.load_state_dict(from_text(state, device))


def to_text(x: object, where: str, held: Mapping[int, int] = {}) -> str:
    """Returns a value as JSON. For a tensor whose id is in `held`, the text has only the number that is given there."""
    return repr(x) if type(x) is int else json.dumps(_encode(x, where, held))


def from_text(text: str, device: torch.device, held: Sequence[torch.Tensor] = ()) -> Any:
    """Returns the value for a result of `to_text`. Tensors that were not on the CPU go to `device`."""
    return json.loads(text, object_hook=lambda x: held[x["index"]] if x["type"] == "held" else _decode(x, device))


def is_plain(x: object) -> bool:
    """Reports whether a value that is no list, tuple or dictionary is data, and not an object with its own state."""
    if isinstance(x, set):
        return all(is_plain(member) and not isinstance(member, torch.Tensor) or type(member) is tuple for member in x)
    is_builtin = x is None or type(x) in (bool, int, float, str, bytes)
    return is_builtin or isinstance(x, (torch.Tensor, np.ndarray, np.generic, pathlib.Path))


def _encode(x: object, where: str, held: Mapping[int, int] = {}) -> object:
    kind = type(x).__name__
    if x is None or type(x) in (bool, int, float, str):
        return x
    if id(x) in held:
        return {"type": "held", "index": held[id(x)]}
    if isinstance(x, dict):
        items = [[_encode(k, where), _encode(v, f"{where}[{k!r}]", held)] for k, v in x.items()]
        if _MAPPINGS.get(kind) is type(x):
            return {"type": kind, "items": items}
        if type(x) is collections.defaultdict and x.default_factory in _FACTORIES.values():
            return {"type": kind, "items": items, "factory": getattr(x.default_factory, "__name__")}
    if isinstance(x, (list, tuple, set, bytes)) and _SEQUENCES.get(kind) is type(x):
        return {"type": kind, "items": [_encode(v, where, held) for v in x]}
    if isinstance(x, collections.deque):
        return {"type": "deque", "items": [_encode(v, where, held) for v in x], "maxlen": x.maxlen}
    if isinstance(x, pathlib.Path):
        return {"type": "path", "text": str(x)}
    if isinstance(x, (np.ndarray, np.generic)) and x.dtype.kind not in "OV":
        if x.nbytes > MOST_BYTES:
            raise too_large(where)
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
    if kind == "defaultdict":
        return collections.defaultdict(_FACTORIES[tagged["factory"]], tagged["items"])
    if kind == "path":
        return pathlib.Path(tagged["text"])
    if kind == "tensor":
        t = torch.from_numpy(tagged["array"])
        return t.to("cpu" if tagged["cpu"] else device, torch.bfloat16 if tagged["bfloat16"] else t.dtype)
    array = np.frombuffer(base64.b64decode(tagged["data"]), tagged["dtype"]).reshape(tagged["shape"]).copy()
    return array if kind == "array" else array[()]
