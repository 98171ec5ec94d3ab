"""What travels with a rank: its place in the data, and what all processes of a job
should have in common."""

import base64
import json
from typing import Any, Optional

import numpy as np
import torch

from ..errors import TributaryError

EVERY = 16  # steps between two looks at what processes have in common


def _tagged(x: Any) -> dict:
    if isinstance(x, (bytes, bytearray)):
        return {"tributary.bytes": base64.b64encode(x).decode()}
    if isinstance(x, torch.Tensor):
        return {"tributary.tensor": _tagged(x.detach().cpu().numpy())}
    if isinstance(x, (np.ndarray, np.generic)) and x.dtype != object:
        return {"tributary.array": x.dtype.str, "shape": x.shape, "data": base64.b64encode(x.tobytes()).decode()}
    raise TypeError(f"it has a {type(x).__name__}")


def _untagged(x: dict) -> Any:
    if "tributary.bytes" in x:
        return base64.b64decode(x["tributary.bytes"])
    if "tributary.tensor" in x:
        return torch.from_numpy(np.array(x["tributary.tensor"]))
    if "tributary.array" in x:
        return np.frombuffer(base64.b64decode(x["data"]), np.dtype(x["tributary.array"])).reshape(x["shape"])
    return x


def dump(state: Any) -> bytes:
    """A state_dict as bytes of JSON: of plain values, tensors and arrays."""
    try:
        return json.dumps(state, default=_tagged).encode()
    except (TypeError, ValueError) as e:
        raise TributaryError(f"the state_dict() of the data cannot travel between workers, which takes numbers, text, tensors, lists and dictionaries: {e}") from None


def load(data: bytes) -> Any:
    """What dump was given."""
    return json.loads(data, object_hook=_untagged)


class Common:
    """What should be the same in all processes. That of the process with rank 0 travels
    with its state now and then, and the others hold theirs against it."""

    def __init__(self, mine: dict[str, Any]) -> None:
        self.mine = mine  # by what a message calls it

    def pack(self, rank: int, step: int, place: Any, notes: Optional[dict] = None) -> Optional[bytes]:
        """What the push of a rank at a step carries, or None; place is its place in the data, and notes are those of `Notes`."""
        common = {} if rank != 0 or step % EVERY else self.mine
        if not common and not notes:
            return None if place is None else dump(place)
        return dump({"tributary.common": common, "place": place, **({"notes": notes} if notes else {})})

    @staticmethod
    def place(data: bytes) -> Any:
        """The place in the data that pack was given."""
        state = load(data)
        return state["place"] if isinstance(state, dict) and "tributary.common" in state else state

    @staticmethod
    def of_leader(session: Any, step: int) -> dict:
        """What the process with rank 0 has sent with its push before a step."""
        data = session.state(0, step)
        theirs = load(data) if data else {}
        return theirs.get("tributary.common", {}) if isinstance(theirs, dict) else {}
