"""A learner's file: its parameters, inner optimizer and state in the job.

It is a file of torch.save with a JSON text, a list of tensors and a checksum of both.
Reading it runs no code. Under fully_shard each process has a file with its shards, PATH.INDEX-of-SIZE.
All files of one step have the same `set`.
"""

import contextlib
import dataclasses
import glob
import json
import os
import re
import time
import uuid
import zlib
from typing import Any, Optional

import torch

from .._loop.inner import load_state, optimizers_of
from ..errors import Invalid
from .._core.model import Named, is_sharded, local, real, shape_differences
from .._core.site import Alone

FORMAT = 1
ABANDONED = 600  # seconds without a write, after which a temporary file is that of a killed learner


@dataclasses.dataclass
class File:
    """A file that was checked."""

    tensors: Named
    inner: Any  # a state_dict, or a list of them for several optimizers
    state: str  # the worker's
    set: str = ""  # tells the files of one step from all others

    def restore(self, tensors: Named, inner: Any) -> None:
        for optimizer, state in zip(optimizers_of(inner), self.inner if isinstance(self.inner, list) else [self.inner]):
            load_state(optimizer, state)
        for name, t in tensors.items():
            t.detach().copy_(self.tensors[name])


def refusal(path: Optional[str], why: str, site: Any = Alone()) -> Invalid:
    """The error for a file that is not used, or for the files of a sharded site."""
    if site.sharded:
        return _refusal_of_set(path, why)
    return Invalid(f"cannot resume from {path}: {why}; remove it to join as a new learner, or choose another save=")


def _refusal_of_set(path: Optional[str], why: str) -> Invalid:
    return Invalid(f"cannot resume from {path}.*-of-*: {why}; remove these files to join as a new learner, or choose another save=")


def _own(path: str, site: Any) -> str:
    return f"{path}.{site.me}-of-{site.size}" if site.sharded else path


def _pack(x: Any, tensors: list) -> Any:
    if is_sharded(x):
        from torch.distributed.tensor import Replicate
        x = x.detach().redistribute(placements=[p if p.is_shard() else Replicate() for p in x.placements])  # completes partial sums
        return ["shard", [_pack(local(x), tensors), list(x.shape), [getattr(p, "dim", None) for p in x.placements]]]
    if isinstance(x, torch.Tensor):
        tensors.append(x.detach().cpu())
        return ["tensor", len(tensors) - 1]
    if isinstance(x, dict):
        return ["dict", [_pack(item, tensors) for item in x.items()]]
    if isinstance(x, (list, tuple)):
        return ["list" if isinstance(x, list) else "tuple", [_pack(item, tensors) for item in x]]
    return x


def _unpack(x: Any, tensors: list, site: Any) -> Any:
    if not isinstance(x, list):
        return x
    kind, content = x
    if kind == "shard":
        from torch.distributed.tensor import DTensor, Replicate, Shard
        mine, whole = _unpack(content[0], tensors, site), torch.empty(content[1], device="meta")
        placements = [Replicate() if dim is None else Shard(dim) for dim in content[2]]
        return DTensor.from_local(mine, site.mesh, placements, shape=whole.shape, stride=whole.stride())
    return tensors[content] if kind == "tensor" else {"dict": dict, "list": list, "tuple": tuple}[kind](_unpack(item, tensors, site) for item in content)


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


def write(path: str, named: Named, inner: Any, state: str, site: Any = Alone()) -> None:
    """Replaces the file atomically. The processes of a sharded site replace theirs only when all have written them."""
    path = _own(path, site)
    _remove_abandoned(path)
    tensors: list = []
    states = [o.state_dict() for o in optimizers_of(inner)]
    content = {"format": FORMAT, "tensors": named, "kind": _kind(inner), "inner": states if len(states) > 1 else states[0], "state": state}
    if site.sharded:
        content.update(set=site.first(lambda: uuid.uuid4().hex), mesh=site.shape, process=site.me)
    text = json.dumps(_pack(content, tensors), default=float)
    temporary, failure = f"{path}.{os.getpid()}.tmp", ""
    try:
        try:
            with open(temporary, "wb") as f:
                torch.save({"learner": text, "tensors": tensors, "checksum": _checksum(text, tensors)}, f)
                f.flush()
                os.fsync(f.fileno())
        except (OSError, RuntimeError) as e:  # torch reports a full disk as a RuntimeError
            failure = str(e)
        for failure in filter(None, site.all(failure)):
            raise OSError(failure)
        os.replace(temporary, path)
    finally:
        with contextlib.suppress(OSError):
            os.unlink(temporary)


def read(path: str, named: Named, inner: Any, site: Any = Alone()) -> Optional[File]:
    """This process's file, if there is one. Model and optimizer are only compared with it. All processes of the site call this together."""
    file = site.together(lambda: _read(path, named, inner, site))
    sets = site.all(file and file.set) if site.sharded else [None]
    if None in sets and any(sets):
        raise refusal(path, f"they are incomplete, since {path}.{sets.index(None)}-of-{site.size} is missing", site)
    if len(set(sets)) > 1:
        raise refusal(path, "they are of different steps", site)
    return file


def _refuse_other_sizes(path: str, site: Any) -> None:
    if site.sharded and os.path.exists(path):
        raise refusal(path, f"it has a whole model, and this learner is sharded over {site.size} processes")
    for name in sorted(glob.glob(f"{glob.escape(path)}.*-of-*")):
        found = re.fullmatch(r"\.\d+-of-(\d+)", name[len(path):])
        if found and (not site.sharded or int(found[1]) != site.size):
            here = f"has {site.size}" if site.sharded else "is not sharded"
            raise _refusal_of_set(path, f"they are of a group of {found[1]} processes, and this learner {here}")


def _read(path: str, named: Named, inner: Any, site: Any) -> Optional[File]:
    if not os.access(os.path.dirname(path) or ".", os.W_OK):
        raise Invalid(f"save={path!r}: its folder does not exist, or cannot be written")
    if os.path.isdir(path):
        raise Invalid(f"save={path!r} is a folder: want the name of a file")
    _refuse_other_sizes(path, site)
    own = _own(path, site)
    if not os.path.exists(own):
        return None
    it = own if site.sharded else "it"
    try:
        raw = torch.load(own, map_location="cpu", weights_only=True)
        whole = raw["checksum"] == _checksum(raw["learner"], raw["tensors"])
    except PermissionError as e:
        raise refusal(path, str(e.strerror), site) from None
    except Exception:  # torch has no error of its own for a damaged file
        whole = False
    if not whole:
        raise refusal(path, f"{it} is truncated, damaged or no learner's file", site)
    packed = {key: value for _, (key, value) in json.loads(raw["learner"])[1]}
    if packed["format"] > FORMAT:
        raise refusal(path, f"{it} was written by a newer version", site)
    there, here = (_unpack(packed.get("mesh"), [], site), packed.get("process")), (site.shape, site.me) if site.sharded else (None, None)
    if there != here:
        raise refusal(path, f"{it} is of {_place(*there)}, and this is {_place(*here)}", site)
    x = {key: _unpack(value, raw["tensors"], site) for key, value in packed.items()}
    differences = shape_differences({n: real(t).shape for n, t in x["tensors"].items()}, named)
    differences += [f"tensor {n} is sharded in another way" for n, t in named.items() if not differences and local(t).shape != local(x["tensors"][n]).shape]
    if differences:
        raise refusal(path, f"{it} is of another model: {differences[0]}", site)
    if x["kind"] != _kind(inner):
        raise refusal(path, f"its inner optimizer is {x['kind']}, and this one {_kind(inner)}", site)
    return File(x["tensors"], x["inner"], x["state"], x.get("set", ""))


def _place(mesh: Optional[list], process: Optional[int]) -> str:
    return "a learner that is not sharded" if mesh is None else f"process {process} in a mesh of the shape {mesh}"
