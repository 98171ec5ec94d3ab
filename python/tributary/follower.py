"""A model that follows a running job without training it."""

import math
import os
import tempfile
from typing import Optional

import numpy as np
import torch

from .errors import Halted, JobDiffers, Running
from .exported import StoredRows, map_tensors, table_names
from .exporting import export
from .model import own_name, real, set_value, unwrap
from .tables import connect_reader, modules_for
from .worker import PROTOCOL, Worker, flags


@torch.no_grad()
def _install(model: torch.nn.Module, job: str, tensors: dict[str, torch.Tensor]) -> None:
    mine = {own_name(n): t for n, t in (*model.named_parameters(), *model.named_buffers())}
    theirs = {own_name(n): t for n, t in tensors.items()}
    for name, t in theirs.items():
        here = tuple(real(mine[name]).shape) if name in mine else "none"
        if here != tuple(t.shape):
            raise JobDiffers(f"job {job!r} has a tensor {name} of shape {tuple(t.shape)}, and this model has {here}: want the model that the job trains")
    for name, t in theirs.items():
        set_value(mine[name], t)


class Follower:
    """Keeps a model at the newest shadow of a job. `version` counts the updates that the
    model's values have seen; `ended` is true once they are the job's last."""

    def __init__(self, model: torch.nn.Module, job: str, worker: Worker) -> None:
        self.job, self.version, self.ended = job, 0, False
        self._model, self._worker = model, worker

    def update(self) -> bool:
        """Puts the newest shadow into the model; False if it had that already."""
        return self._take(self._worker.ask("follow", name=self.job))

    def _take(self, answer: dict) -> bool:
        if answer.get("tensors"):
            shapes = {t["name"]: tuple(t["shape"] or ()) for t in answer["tensors"]}
            sizes = [math.prod(shape) for shape in shapes.values()]
            values = torch.from_numpy(np.frombuffer(self._worker.region(answer["params"]), np.float32)[:sum(sizes)]).split(sizes)
            _install(self._model, self.job, {name: x.view(shape) for (name, shape), x in zip(shapes.items(), values)})
        self.version, self.ended = answer["version"], answer.get("final", False)
        return "tensors" in answer

    def close(self) -> None:
        """Ends the connection; the model keeps its values."""
        self._worker.close()

    def __enter__(self) -> "Follower":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def follow(model: torch.nn.Module, job: str, *, nats: Optional[str] = None, join: Optional[str] = None,
           token: Optional[str] = None, creds: Optional[str] = None, ca: Optional[str] = None) -> Follower:
    """Puts the newest shadow of a job (optimizer.shadow) into a model, now and with every
    `update()`. The process serves no rank, and the job never waits for it. `creds` must be an administrator's file."""
    model = unwrap(model)
    worker = Worker(flags(nats=nats, join=join, token=token, creds=creds, ca=ca))
    try:
        worker.greet()
        follower = Follower(model, job, worker)
        follower.update()
    except BaseException:
        worker.close()
        raise
    return follower


def load(job: str, model: torch.nn.Module, *, nats: Optional[str] = None, join: Optional[str] = None,
         token: Optional[str] = None, creds: Optional[str] = None, ca: Optional[str] = None) -> int:
    """Puts a job's newest parameters into a model without joining, and returns its step. Its embedding modules then read the job's tables.
    Of a running or halted job it reads the latest checkpoint, with all rows, through a temporary file; a DiLoCo job gives its latest
    parameters. `creds` must be an administrator's file."""
    if not isinstance(job, str):
        raise TypeError("load wants the job's name first: tributary.load(job, model)")
    connection = dict(nats=nats, join=join, token=token, creds=creds, ca=ca)
    try:
        return read_model(job, model, connection)
    except (Running, Halted):
        pass
    return _read_checkpoint(job, unwrap(model), connection)


def _read_checkpoint(job: str, model: torch.nn.Module, connection: dict) -> int:
    """Implements `load` for a job whose shards cannot send one step of the model."""
    with tempfile.TemporaryDirectory() as folder:  # The file's pages outlive its name.
        step = export(os.path.join(folder, "model.safetensors"), job, **connection)
        tensors = map_tensors(os.path.join(folder, "model.safetensors"))
    tables = {name: StoredRows(name, tensors.pop(f"{name}.ids"), tensors.pop(f"{name}.rows")) for name in table_names(tensors)}
    for name, module in modules_for(model, job, {name: t.rows.shape[1] for name, t in tables.items()}).items():
        module._serve(tables[name])
    _install(model, job, {name: t for name, t in tensors.items() if t.is_floating_point()})
    return step


def read_model(job: str, model: torch.nn.Module, connection: dict, as_worker: bool = False) -> int:
    """Implements `load`. `as_worker` says that this process is one of the job's workers, so a worker's file is enough."""
    with Follower(unwrap(model), job, Worker(flags(**connection))) as reader:
        reader._worker.greet()
        answer = reader._worker.ask("load", name=job, as_worker=as_worker, protocol=PROTOCOL)
        connect_reader(reader._model, job, answer, connection)
        reader._take(answer)
        return reader.version
