"""A learner's file: its parameters, inner optimizer and state in the job.

It is a file of torch.save with a JSON text, a list of tensors and a checksum of both.
Reading it runs no code.
"""

import contextlib
import dataclasses
import glob
import json
import os
import time
import zlib
from typing import Any, Optional

import torch

from .errors import Invalid
from .inner import load_state, optimizers_of
from .model import Named, real, shape_differences

FORMAT = 1
ABANDONED = 600  # seconds without a write, after which a temporary file is that of a killed learner


@dataclasses.dataclass
class File:
    """A file that was checked."""

    tensors: Named
    inner: Any  # a state_dict, or a list of them for several optimizers
    state: str  # the worker's

    def restore(self, tensors: Named, inner: Any) -> None:
        for optimizer, state in zip(optimizers_of(inner), self.inner if isinstance(self.inner, list) else [self.inner]):
            load_state(optimizer, state)
        for name, t in tensors.items():
            t.detach().copy_(self.tensors[name])


def refusal(path: Optional[str], why: str) -> Invalid:
    """The error for a file that is not used."""
    return Invalid(f"cannot resume from {path}: {why}; remove it to join as a new learner, or choose another save=")


def _pack(x: Any, tensors: list) -> Any:
    if isinstance(x, torch.Tensor):
        tensors.append(x.detach().cpu())
        return ["tensor", len(tensors) - 1]
    if isinstance(x, dict):
        return ["dict", [_pack(item, tensors) for item in x.items()]]
    if isinstance(x, (list, tuple)):
        return ["list" if isinstance(x, list) else "tuple", [_pack(item, tensors) for item in x]]
    return x


def _unpack(x: Any, tensors: list) -> Any:
    if not isinstance(x, list):
        return x
    kind, content = x
    return tensors[content] if kind == "tensor" else {"dict": dict, "list": list, "tuple": tuple}[kind](_unpack(item, tensors) for item in content)


def _checksum(text: str, tensors: list) -> str:
    crc = zlib.crc32(f"{text} {[(t.dtype, *t.shape) for t in tensors]}".encode())
    for t in tensors:
        crc = zlib.crc32(real(t).contiguous().view(-1).view(torch.uint8).numpy().data, crc)
    return f"{crc:08x}"


def _kind(inner: Any) -> str:
    return " and ".join(f"{type(o).__name__} with groups of {[len(g['params']) for g in o.param_groups]} tensors" for o in optimizers_of(inner))


def _remove_abandoned(path: str) -> None:
    for name in glob.glob(f"{glob.escape(path)}.*.tmp"):
        with contextlib.suppress(OSError):
            if name.removeprefix(f"{path}.").removesuffix(".tmp").isdigit() and os.path.getmtime(name) < time.time() - ABANDONED:
                os.unlink(name)


def write(path: str, named: Named, inner: Any, state: str) -> None:
    """Replaces the file atomically."""
    _remove_abandoned(path)
    tensors: list = []
    states = [o.state_dict() for o in optimizers_of(inner)]
    text = json.dumps(_pack({"format": FORMAT, "tensors": named, "kind": _kind(inner), "inner": states if len(states) > 1 else states[0], "state": state},
                            tensors), default=float)
    temporary = f"{path}.{os.getpid()}.tmp"
    try:
        with open(temporary, "wb") as f:
            torch.save({"learner": text, "tensors": tensors, "checksum": _checksum(text, tensors)}, f)
            f.flush()
            os.fsync(f.fileno())
        os.replace(temporary, path)
    except RuntimeError as e:  # how torch reports a full disk
        raise OSError(str(e)) from None
    finally:
        with contextlib.suppress(OSError):
            os.unlink(temporary)


def read(path: str, named: Named, inner: Any) -> Optional[File]:
    """The file, if there is one. Model and optimizer are only compared with it."""
    if not os.access(os.path.dirname(path) or ".", os.W_OK):
        raise Invalid(f"save={path!r}: its folder does not exist, or cannot be written")
    if os.path.isdir(path):
        raise Invalid(f"save={path!r} is a folder: want the name of a file")
    if not os.path.exists(path):
        return None
    try:
        raw = torch.load(path, map_location="cpu", weights_only=True)
        whole = raw["checksum"] == _checksum(raw["learner"], raw["tensors"])
    except PermissionError as e:
        raise refusal(path, str(e.strerror)) from None
    except Exception:  # torch has no error of its own for a damaged file
        whole = False
    if not whole:
        raise refusal(path, "it is truncated, damaged or no learner's file")
    x = _unpack(json.loads(raw["learner"]), raw["tensors"])
    if x["format"] > FORMAT:
        raise refusal(path, "it was written by a newer version")
    differences = shape_differences({n: real(t).shape for n, t in x["tensors"].items()}, named)
    if differences:
        raise refusal(path, f"it is of another model: {differences[0]}")
    if x["kind"] != _kind(inner):
        raise refusal(path, f"its inner optimizer is {x['kind']}, and this one {_kind(inner)}")
    return File(x["tensors"], x["inner"], x["state"])
