"""Carries large values from the hook `configure` to `fit`, beside the config, which is recorded as JSON."""

from typing import Any, Mapping

import numpy as np

from .._base import plain_values
from .._base.public import public
from ..errors import Invalid

Encoded = dict[str, bytes]  # the bulk values of one client's config, by key


@public
class Bulk:
    """Marks a value of a config that the hook `configure` returns, so that `fit` gets it unchanged and in any size.

    Other values travel as JSON: arrays become lists, and all configs of a round have 64 KiB together. With
    `{n: {"mask": tributary.Bulk(masks[n])} for n in clients}`, `config["mask"]` is the client's own copy of the array.
    The value is copied when `configure` returns, and is not recorded in the run's folder. `steer` cannot send it.

    Args:
        value: A numpy array or a dense tensor, or Python's plain containers of these, of numbers and of strings.
    """

    def __init__(self, value: Any) -> None:
        self.value = value

    def __repr__(self) -> str:
        return "tributary.Bulk(…)"


def split(configs: Mapping[int, Mapping]) -> tuple[dict[int, dict], dict[int, Encoded]]:
    """Returns each client's config without its bulk values, and the encodings of those for the clients that have any.

    A value that goes to several clients is encoded once.
    """
    encodings: dict[int, tuple[Any, bytes]] = {}  # by the id of the value, which the entry keeps alive
    small: dict[int, dict] = {number: {} for number in configs}
    large: dict[int, Encoded] = {}
    for number, config in configs.items():
        for key, entry in config.items():
            if not isinstance(entry, Bulk):
                small[number][key] = entry
                continue
            if id(entry.value) not in encodings:
                encodings[id(entry.value)] = entry.value, _encode(entry.value, f"{key!r} for client {number}")
            large.setdefault(number, {})[str(key)] = encodings[id(entry.value)][1]
    return small, large


def _encode(value: Any, name: str) -> bytes:
    try:
        return b"".join(part.data for part in plain_values.encode({"": value}))
    except plain_values.Unsupported as e:
        path = e.path.removeprefix("['']")
        raise Invalid(
            f"configure returned a {e.kind} as Bulk(…){path} in {name}: "
            "want arrays, dense tensors, numbers and strings, or lists and dicts of these"
        ) from None


def decode(encoded: Encoded) -> dict[str, Any]:
    """Returns new copies of a client's bulk values, by key."""
    try:
        return {key: _decode(np.frombuffer(data, np.uint8)) for key, data in encoded.items()}
    except plain_values.Malformed as e:
        raise Invalid(f"a Bulk value from configure cannot be read: {e}") from None


def _decode(data: np.ndarray) -> Any:
    return plain_values.decode(lambda target, at: np.copyto(target, data[at : at + len(target)]), len(data)).get("")
