"""Connects the embedding modules of a model to the tables of a job."""

from __future__ import annotations

import contextlib
import logging
import os
import threading
import weakref
from typing import TYPE_CHECKING, Iterable, Iterator

import numpy as np
import torch

from .._base.findings import Refusals
from .._base.guard import guarded
from .._base.once import WarnOnce
from .._launch.job_queries import connection_of, describe
from ..errors import Invalid, JobDiffers, TributaryError
from .._worker import Worker, flags
from . import sparse_adam
from .embedding import ROOT_NAME, Table
from .exported import StoredRows
from .row_transfer import RowsGone, lookup

if TYPE_CHECKING:
    from .._loop.due import Due
    from .._loop.member import Member

log = logging.getLogger("tributary")

FINDING = "table-settings"


def modules_of(model: torch.nn.Module) -> dict[str, Table]:
    """Returns the embedding modules of a model by the names of their tables.

    A module that occurs twice has its first name.
    """
    return {
        ".".join(part for part in name.split(".") if part != "_orig_mod") or ROOT_NAME: module
        for name, module in model.named_modules()
        if isinstance(module, Table)
    }


def job_modules(model: torch.nn.Module) -> dict[str, Table]:
    """Returns the modules that need a job's tables: all but the frozen ones that serve saved rows."""
    return {
        name: m
        for name, m in modules_of(model).items()
        if not isinstance(m._source, StoredRows) or m.anchor.requires_grad
    }


def refuse_tables(model: torch.nn.Module, what: str, why: str) -> None:
    """Raises `Invalid` if the model has a table, which `what` cannot train."""
    for name in job_modules(model):
        raise Invalid(
            f"{what} cannot train the embedding table {name!r}, because {why}: "
            "use torch.nn.Embedding, or let each process train with tributary.Optimizer"
        )


@contextlib.contextmanager
def without_warnings(model: torch.nn.Module) -> Iterator[None]:
    """Within the block, state_dict() does not warn that it lacks the rows."""
    before = {m: m._warned_of_state for m in modules_of(model).values()}
    try:
        for m in before:
            m._warned_of_state = True
        yield
    finally:
        for m, warned in before.items():
            m._warned_of_state = warned


class Tables:
    """The embedding modules that one optimizer trains."""

    def __init__(self, model: torch.nn.Module) -> None:
        self.modules = job_modules(model)
        for name, m in modules_of(model).items():
            if m._frozen_by_default and name not in self.modules:
                m._frozen_by_default = False
                log.warning(
                    "table %r is frozen, and the job does not train it: pass freeze=False to load() to start from "
                    "its rows, or freeze=True to keep them without this warning",
                    name,
                )
        self.anchors = [m.anchor for m in self.modules.values()]
        self._reader: JobReader | None = None
        self._once = WarnOnce()
        self._refuse = Refusals()  # `connect` replaces it with the member's.

    def stored_rows(self) -> dict[str, StoredRows]:
        """Returns the rows from which the tables of a new job start, by the names of the tables."""
        return {name: m._source for name, m in self.modules.items() if isinstance(m._source, StoredRows)}

    def add_to(self, settings: dict, groups: list[dict]) -> None:
        """Adds the tables to the job's settings, and their anchors to torch's groups for zero_grad and GradScaler."""
        if "embeddings" in settings:
            raise Invalid(
                'settings has "embeddings", which come from the model: give it a tributary.Embedding for each table'
            )
        if self.modules:
            settings["embeddings"] = {name: m._description for name, m in self.modules.items()}
            groups[0]["params"] = [*groups[0]["params"], *self.anchors]

    def check_optimized(self, groups: Iterable[dict]) -> None:
        """Raises `Invalid` unless the groups of a torch optimizer have the anchors of all tables that are trained."""
        optimized = {id(p) for g in groups for p in g["params"]}
        for name, m in self.modules.items():
            if m.anchor.requires_grad and id(m.anchor) not in optimized:
                raise Invalid(
                    f"the optimizer lacks the parameter of table {name!r}, so zero_grad() would miss its rows: "
                    "make the optimizer from all of model.parameters(), or freeze the module with requires_grad_(False)"
                )

    def refuse_own_groups(self, groups: Iterable[dict], refuse: Refusals) -> None:
        """Refuses a parameter group that was made for a table, since the table's rule does not read it."""
        names = {id(m.anchor): name for name, m in self.modules.items()}
        lists = [g["params"] for g in groups]
        for params in lists:
            if params and all(id(p) in names for p in params):
                text = (
                    f"table {names[id(params[0])]!r} has its own optimizer, and ignores the settings of its parameter "
                    'group: give them to the module, as in tributary.Embedding(dim, rule="adagrad", lr=0.05)'
                )
                if len(lists) > 1:  # A model of tables alone needs some group.
                    refuse(FINDING, text)
                log.warning("%s", text)

    def follow_peak(self, optimizers: Iterable[torch.optim.Optimizer], job: str, options: dict) -> bool:
        """Whether the tables have their own rates at the peak of a OneCycleLR.

        Jobs that were stored with its first rate as their base keep that.
        """
        first = [
            float(g["initial_lr"])
            for o in optimizers
            for g in getattr(o, "param_groups", ())
            if "max_lr" in g and "initial_lr" in g
        ]
        if not self.modules or not first:
            return False
        found = describe(job, connection_of(options))
        return found is None or found.base_rate not in first

    def connect(self, member: Member) -> None:
        """Makes the modules read through the optimizer's session."""
        self._refuse = member.refuse
        for name, m in self.modules.items():
            if isinstance(m._source, JobRows) and m._source.job != member.job:
                log.warning(
                    "job %r has its own table %r: the rows of job %r are not copied into it",
                    member.job,
                    name,
                    m._source.job,
                )
        self._reader = JobReader(member.job, member.submission, member.connection, member)
        _connect(self.modules, self._reader)

    def leave(self, due: Due) -> None:
        """Notes the version at which the model's other parameters stay when the optimizer leaves the job."""
        if self._reader is None:
            return
        self._reader.version = due.version

    def take(self) -> dict[str, tuple[np.ndarray, np.ndarray]]:
        """Returns the ids and gradients of each table that has some, and forgets them."""
        self._check_loop()
        taken = {name: m._gradients.take(m.anchor) for name, m in self.modules.items()}
        return {
            name: (x[0].numpy(), x[1].detach().to("cpu", torch.float32).numpy())
            for name, x in taken.items()
            if x is not None
        }

    @guarded
    def _check_loop(self) -> None:
        """Looks for what the loop does that means something else for a table than for torch's modules."""
        for name, m in self.modules.items():
            if m._gradients.misused:
                self._warn(
                    name,
                    "has no rows among parameters(), so a penalty over them misses it: "
                    "give the module weight_decay=, or penalize its output",
                )
            if not m.anchor.requires_grad and m._description.get("expire"):
                self._refuse(
                    FINDING,
                    f"table {name!r} is frozen, and expire={m._description['expire']} still deletes each row that many "
                    "steps after its last gradient: leave out expire=, or export the table and give "
                    "Embedding.load(file) to a second job",
                )

    @guarded
    def check_rate(self, optimizers: Iterable[torch.optim.Optimizer], base: float, rate: float) -> None:
        """Checks whether the loop's learning rate, in place of the job's `base`, gives a table an unexpected rate."""
        for name, m in self.modules.items():
            if sparse_adam.strays(optimizers, m, rate / base if base else 1.0):
                self._refuse(
                    FINDING,
                    f"table {name!r} follows the schedule of the other parameters in proportion, and not the rate of "
                    "its SparseAdam: give both the same schedule, with one scheduler of the optimizer that wrap() "
                    "returns",
                )
            elif base and rate > 1.001 * base:
                self._warn(
                    name,
                    "follows the schedule in proportion, and now trains above its own lr, since the rate has risen "
                    "above %g: give the optimizer the schedule's highest rate as lr, or lower the module's lr",
                    base,
                )

    def _warn(self, name: str, text: str, *args: object) -> None:
        self._once.about(f"{name} {text}", "table %r " + text, name, *args)


def modules_for(model: torch.nn.Module, job: str, there: dict[str, int]) -> dict[str, Table]:
    """Returns the model's modules for the tables of a job, whose dims `there` has by name."""
    modules = job_modules(model)
    modules.update({name: m for name, m in modules_of(model).items() if name in there})
    for name in {**there, **modules}:
        here = modules[name].dim if name in modules else "none"
        if there.get(name, "none") != here:
            raise JobDiffers(
                f"table {name!r} has dim {there.get(name, 'none')} in job {job!r}, and {here} in this model: "
                "want the model that the job trains"
            )
    return modules


def connect_reader(model: torch.nn.Module, job: str, answer: dict, connection: dict) -> None:
    """Makes a model read the tables of a job that this process has not joined.

    `answer` is the worker's description of the job.
    """
    modules = modules_for(model, job, answer.get("tables") or {})
    reader = JobReader(job, answer.get("submission"), connection)
    if answer.get("tensors"):
        reader.version = answer["version"]
    _connect(modules, reader)


def _connect(modules: dict[str, Table], reader: "JobReader") -> None:
    for name, m in modules.items():
        m._gradients.take(m.anchor)
        m._source = JobRows(reader, name, m.dim)


class JobReader:
    """Reads rows through an optimizer's session.

    Once the optimizer is closed or gone, it starts a worker process that only reads,
    and that threads take turns with.
    """

    def __init__(self, job: str, submission: str | None, connection: dict, member: Member | None = None) -> None:
        self.job = job
        self._submission = submission
        self._flags = flags(**connection)
        self._environment = dict(os.environ)  # It may name the cluster.
        # The reference is weak, because the model must not keep the ranks from other workers.
        self._member = None if member is None else weakref.ref(member)
        self._worker: Worker | None = None
        self._locks: dict[int, threading.Lock] = {}  # by process, since a fork may copy a lock that is held
        self.version: int | None = None  # of the model's other parameters, once they no longer follow the job

    def member(self) -> Member | None:
        """Returns the optimizer's membership in the job while it lasts, and None otherwise."""
        member = None if self._member is None else self._member()
        return None if member is None or member.closed else member

    def read(self, table: str, dim: int, ids: np.ndarray, training: bool) -> np.ndarray:
        """Returns the rows of the ids. Without a step to compute, they are those of evaluation."""
        member = self.member()
        if member is not None:
            self._check_open(member.worker)
            if not member.due.ended or member.worker.thread == threading.get_ident():
                return member.own_session.lookup(table, ids, evaluate=not training or member.due.ended)
        with self._locks.setdefault(os.getpid(), threading.Lock()):
            try:
                return self._read_alone(table, dim, ids)
            except RowsGone:
                if self.version is None:
                    raise
                raise TributaryError(
                    f"job {self.job!r} has continued, and its rows no longer fit this model's layers of step "
                    f"{self.version}: call tributary.load(job, model) again, or serve a file of tributary.export"
                ) from None

    def _read_alone(self, table: str, dim: int, ids: np.ndarray) -> np.ndarray:
        if self._worker is None or self._worker.pid != os.getpid():
            self._worker = Worker(self._flags, self._environment)
            self._worker.greet()
        self._check_open(self._worker)
        self._worker.thread = threading.get_ident()
        return lookup(
            self._worker, 0, table, dim, ids, eval=True, name=self.job, submission=self._submission, as_of=self.version
        )

    def _check_open(self, worker: Worker) -> None:
        if worker.socket is None and worker.pid == os.getpid():
            raise TributaryError(
                f"the rows of job {self.job!r} are on a cluster that has ended: evaluate inside the block of "
                "tributary.local(), or call tributary.export(file) there and read the file with Embedding.load"
            )


class JobRows:
    """One table of a job, as the source of a module."""

    def __init__(self, reader: JobReader, name: str, dim: int) -> None:
        self._reader = reader
        self.job = reader.job
        self.name = name
        self._dim = dim

    @property
    def is_training(self) -> bool:
        """Whether this process still pushes gradients to the table."""
        member = self._reader.member()
        return member is not None and not member.due.ended

    def read(self, ids: torch.Tensor, training: bool) -> torch.Tensor:
        """Returns a row for each of the ids."""
        if torch.jit.is_tracing():
            raise TributaryError(
                f"a trace cannot read table {self.name!r} from the servers, and would keep this batch's rows for all "
                "inputs: save the rows with tributary.export(file), and call the module's load(file) first"
            )
        return torch.from_numpy(self._reader.read(self.name, self._dim, ids.numpy(), training))
