"""A model that follows a running job without training it."""

import logging
import math
import os
from typing import Iterator, Optional

import numpy as np
import torch

from .._base.findings import Allow, Refusals
from .._base.guard import guarded
from .._launch.exporting import temporary_export
from .._launch.final_model import refuse_other_model
from .._checks.training.changes import followed
from .._checks.training.frozen_samples import other_frozen
from .._loop.sharded import StandIn, fill, refuse_sharded, sharded_site
from .._loop.store import OUTSIDE
from .._tables.exported import ALL_DTYPES, ModelFile, StoredRows, table_names
from .._tables.tables import connect_reader, modules_for
from ..errors import Halted, JobDiffers, Running
from .._core.model import is_wire_type, own_name, real, set_value, unwrap
from .._worker import Worker, flags

log = logging.getLogger("tributary")


@torch.no_grad()
def _install(model: torch.nn.Module, job: str, tensors: dict[str, torch.Tensor]) -> None:
    mine = {own_name(n): t for n, t in (*model.named_parameters(), *model.named_buffers())}
    theirs = {own_name(n): t for n, t in tensors.items() if n in mine or not n.startswith(f"{OUTSIDE}.")}
    for name, t in theirs.items():
        here = tuple(real(mine[name]).shape) if name in mine else "none"
        if here != tuple(t.shape):
            raise JobDiffers(f"job {job!r} has a tensor {name} of shape {tuple(t.shape)}, and this model has {here}: want the model that the job trains")
    for name, t in theirs.items():
        if t.dtype == torch.bfloat16 and not isinstance(mine[name], torch.nn.Parameter) and torch.equal(mine[name].to("cpu", t.dtype), t):
            continue  # A constant buffer, such as position ids, keeps the digits that bfloat16 lacks.
        if isinstance(model, StandIn) and not is_wire_type(t):  # A quantized base has its own types.
            mine[name].data = torch.empty_like(t)
        set_value(mine[name], t.float() if t.dtype == torch.bfloat16 != mine[name].dtype else t)


@guarded
def _warn_of_extra_layers(model: torch.nn.Module, job: str, names: set[str]) -> None:
    """Warns of a trainable parameter that the job lacks. A frozen one, such as the base of adapters, belongs to the script."""
    extra = [own_name(n) for n, p in model.named_parameters() if p.requires_grad and own_name(n) not in names]
    if extra:
        log.warning("job %r has no tensor %s, so %d parameters of this model keep their own values: follow with the model that the job trains, "
                    "or freeze those layers as the trainer does", job, extra[0], len(extra))


class Follower:
    """Keeps a model at the latest published parameters of a job, or at its shadow. `version` counts the updates that the
    values have seen, `bytes` is the size of the last update that changed them, and `ended` is true once they are the job's last."""

    def __init__(self, model: Optional[torch.nn.Module], job: str, worker: Worker, shadow: bool = False) -> None:
        self.job, self.version, self.bytes, self.ended = job, 0, 0, False
        self._model, self._worker, self._shadow = model, worker, shadow
        self._tensors: Optional[dict[str, torch.Tensor]] = None  # views of the memory that the child writes complete versions to

    def update(self) -> bool:
        """Puts the latest complete version into the model. Returns False if the model had it already, or after a warning that the link is too slow."""
        answer = self._worker.ask("follow", name=self.job, published=not self._shadow)
        self._shadow = not answer.get("published")  # A job that gets publish later does not change what this follower reads.
        return "version" in answer and self._take(answer)

    def tensors(self) -> Iterator[tuple[str, torch.Tensor]]:
        """Yields the name and a copy of each tensor of `version`, on the CPU: bfloat16, or float32 for a shadow. Tied tensors come once."""
        self._worker.check()
        for name, t in (self._tensors or {}).items():
            yield own_name(name), t.clone()

    def _take(self, answer: dict) -> bool:
        if answer.get("tensors"):
            shapes = {t["name"]: tuple(t["shape"] or ()) for t in answer["tensors"]}
            sizes = [math.prod(shape) for shape in shapes.values()]
            if self._tensors is not None and len(self._worker.region(0)) < os.fstat(self._worker.memory).st_size:
                self._worker.regions.unmap(0)  # A new job with the same name has needed more memory.
            half, memory = answer.get("published"), self._worker.region(answer["params"])
            values = torch.from_numpy(np.frombuffer(memory, np.int16 if half else np.float32, sum(sizes)))
            values = values.view(torch.bfloat16) if half else values
            self._tensors = {name: x.view(shape) for (name, shape), x in zip(shapes.items(), values.split(sizes))}
            self.bytes = answer.get("bytes", 0)
            if self._model is not None:
                _install(self._model, self.job, self._tensors)
        self.version, self.ended = answer["version"], answer.get("final", False)
        return "tensors" in answer

    def close(self) -> None:
        """Ends the connection; the model keeps its values."""
        self._tensors = None
        self._worker.close()

    def __enter__(self) -> "Follower":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def follow(model: Optional[torch.nn.Module], job: str, *, shadow: bool = False, nats: Optional[str] = None, join: Optional[str] = None,
           token: Optional[str] = None, creds: Optional[str] = None, ca: Optional[str] = None, allow: Allow = None) -> Follower:
    """Puts the latest version of a job into a model, now and with every `update()`. A job with `publish` gives its parameters in bfloat16,
    by deltas; with `shadow=True`, or without `publish`, it gives its shadow (optimizer.shadow). If `model` is None, `tensors()` has the values.
    The process serves no rank, the job never waits for it, and a worker's file is enough as `creds`."""
    refuse = Refusals(allow)
    model = None if model is None else unwrap(model)
    if model is not None:
        refuse_sharded(model, "follow", "give it a whole model, or read the job's parameters with load")
        followed.add(model)
    worker = Worker(flags(nats=nats, join=join, token=token, creds=creds, ca=ca))
    try:
        worker.greet()
        follower = Follower(model, job, worker, shadow)
        while not follower.update():  # There is no earlier version to fall back on.
            pass
        if model is not None:
            _warn_of_extra_layers(model, job, {own_name(name) for name in follower._tensors or ()})
            if name := other_frozen(model, worker.ask("describe", name=job).get("frozen_digests", {})):
                refuse("other-weights", f"job {job!r} began with other values of the frozen {name} than this model has: "
                                        "load the workers' frozen layers, or draw them with their seed")
    except BaseException:
        worker.close()
        raise
    return follower


def load(job: str, model: torch.nn.Module, *, nats: Optional[str] = None, join: Optional[str] = None,
         token: Optional[str] = None, creds: Optional[str] = None, ca: Optional[str] = None, allow: Allow = None) -> int:
    """Puts a job's newest parameters into a model without joining, and returns its step. Its embedding modules then read the job's tables.
    Of a running or halted job it reads the latest checkpoint, with all rows, through a temporary file; a DiLoCo job gives its latest
    parameters. `creds` must be an administrator's file. For a model under fully_shard, all processes of its group call this together."""
    if not isinstance(job, str):
        raise TypeError("load wants the job's name first: tributary.load(job, model)")
    connection = dict(nats=nats, join=join, token=token, creds=creds, ca=ca)
    return fill(sharded_site(unwrap(model)), unwrap(model), lambda whole: _load(job, whole, connection, Refusals(allow)))


def _load(job: str, model: torch.nn.Module, connection: dict, refuse: Refusals) -> int:
    refuse_other_model(job, connection, refuse)
    try:
        return read_model(job, model, connection, refuse=refuse)
    except (Running, Halted):
        pass
    return _read_checkpoint(job, unwrap(model), connection, refuse)


def _read_checkpoint(job: str, model: torch.nn.Module, connection: dict, refuse: Refusals) -> int:
    """Implements `load` for a job whose shards cannot send one step of the model."""
    with temporary_export(job, connection, refuse) as (file, step):
        tensors = ModelFile(file, ALL_DTYPES).tensors
    tables = {name: StoredRows(name, tensors.pop(f"{name}.ids"), tensors.pop(f"{name}.rows")) for name in table_names(tensors)}
    for name, module in modules_for(model, job, {name: t.rows.shape[1] for name, t in tables.items()}).items():
        module._serve(tables[name])
    buffers = {own_name(name) for name, _ in model.named_buffers()}
    _install(model, job, {name: t for name, t in tensors.items() if t.is_floating_point() or name in buffers})
    return step


def read_model(job: str, model: torch.nn.Module, connection: dict, as_worker: bool = False, refuse: Optional[Refusals] = None) -> int:
    """Implements `load`. `as_worker` says that this process is one of the job's workers, so a worker's file is enough."""
    model = unwrap(model)
    with Follower(model, job, Worker(flags(**connection))) as reader:
        reader._worker.greet()
        answer = reader._worker.ask("load", name=job, as_worker=as_worker)
        if as_worker or not answer.get("stores_base"):
            connect_reader(model, job, answer, connection)
            reader._take(answer)
            return reader.version
    return _read_checkpoint(job, model, connection, refuse or Refusals())  # Only checkpoints have a quantized base.
