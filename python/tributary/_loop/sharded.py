"""Models that `fully_shard` (FSDP2) has divided among the processes of a group.

The job has whole tensors. A shard is one range of the flattened tensor, and travels between its process and the group's
first one. All processes of the group must call these functions together, and never within `Site.first`.

The first process pushes when all shards have arrived, so a process that dies looks like a worker that died before its
push.
"""

from __future__ import annotations

import contextlib
import datetime
import itertools
import math
import uuid
from typing import TYPE_CHECKING, Any, Callable, Iterable, Sequence, Union

import torch
import torch.distributed as dist

from .._base.collectives import lend
from .._base.findings import Refusals
from .._base.guard import guarded
from .._tables.tables import refuse_tables
from ..errors import Invalid
from .._core.model import Named, is_sharded, local, own_name, process_group, real, set_value, unwrap
from .._core.site import Alone, Site
from .scaling import calling_scaler

if TYPE_CHECKING:
    from torch.distributed.device_mesh import DeviceMesh

PATIENCE = 60  # seconds for which a process that leaves waits for the others of its group

ORDER = "call fully_shard first, then make the optimizer from model.parameters()"
NO_OTHER_KINDS = "tensor, pipeline and expert parallelism are not supported"

AnySite = Union[Site, Alone]


class ShardedSite(Site):
    """The processes of a model's device mesh."""

    sharded = True

    def __init__(self, model: torch.nn.Module, mesh: DeviceMesh, group: dist.ProcessGroup | None) -> None:
        ranks = _ranks(mesh)
        if _members(group) != sorted(ranks):
            whole = dist.group.WORLD if len(ranks) == dist.get_world_size() else None
            new_group: Any = dist.new_group  # It returns a number only to processes outside of `ranks`.
            group = mesh.get_group() if mesh.ndim == 1 else whole or new_group(ranks, use_local_synchronization=True)
        # With CPU offloading, the parameters are on another device.
        super().__init__(group, torch.device(mesh.device_type))
        self.mesh = mesh
        self.shape = list(mesh.shape)
        self._rank = dist.get_rank()
        self._places = list(zip(ranks, itertools.product(*map(range, self.shape))))
        self.modules = _modules(model, "FSDPModule")
        self._key = self.first(lambda: f"tributary/{uuid.uuid4().hex}")

    def reshard(self) -> None:
        """Drops the gathered parameters that a forward pass without backward() has left.

        The next pass would use them.
        """
        for module in self.modules:
            module.reshard()

    def _ranges(self, t: Any, part: slice | None = None) -> list[tuple[int, slice, slice]]:
        """Returns (process, range in its shard, range in the part) for each shard that overlaps a part of a tensor."""
        rows = t.shape[0] if t.dim() else 1
        size = t.numel() * (1 + t.is_complex())
        part = part or slice(0, size)
        row = size // max(1, rows)
        out = []
        for rank, place in self._places:
            lo = 0
            hi = rows
            for placement, n, i in zip(t.placements, self.shape, place):
                if not placement.is_replicate():
                    each = -(-(hi - lo) // n)  # as torch.chunk divides
                    lo, hi = min(hi, lo + i * each), min(hi, lo + (i + 1) * each)
            start = max(lo * row, part.start)
            stop = min(hi * row, part.stop)
            if start < stop:
                out.append(
                    (rank, slice(start - lo * row, stop - lo * row), slice(start - part.start, stop - part.start))
                )
        return out

    def _sources(self, t: Any, part: slice | None = None) -> Iterable[tuple[int, slice, slice]]:
        """Returns the ranges without those of replicas."""
        return {there.start: (rank, here, there) for rank, here, there in reversed(self._ranges(t, part))}.values()

    def _send(self, x: torch.Tensor, rank: int) -> None:
        dist.send(x.to(self.device, torch.float32), rank, self.group)

    def _receive(self, to: torch.Tensor, rank: int) -> None:
        x = (
            to
            if (to.dtype, to.device.type) == (torch.float32, self.device.type)
            else torch.empty(len(to), dtype=torch.float32, device=self.device)
        )
        dist.recv(x, rank, self.group)
        if x is not to:
            set_value(to, x.cpu() if to.dtype == torch.float64 or not to.is_floating_point() else x)

    def gather(self, t: Any, to: Any, part: slice | None = None) -> None:
        """Copies a sharded tensor, or a part of the flattened tensor, to the first process's float32 tensor."""
        flat = real(local(t)).reshape(-1)
        for rank, here, there in self._sources(t, part):
            if rank == self._rank == self.source:
                to.view(-1)[there].copy_(flat[here])
            elif self._rank == self.source:
                self._receive(to.view(-1)[there], rank)
            elif rank == self._rank:
                self._send(flat[here], self.source)

    def scatter(self, t: Any, values: Any, part: slice | None = None, into: torch.Tensor | None = None) -> None:
        """The reverse of `gather`. With `into`, this process's shard goes there, and the tensor stays as it is."""
        torch.clear_autocast_cache()
        flat = real(local(t) if into is None else into).view(-1)
        for rank, here, there in self._ranges(t, part):
            if rank == self._rank == self.source:
                set_value(flat[here], values.view(-1)[there])
            elif self._rank == self.source:
                self._send(values.view(-1)[there], rank)
            elif rank == self._rank:
                self._receive(flat[here], self.source)

    def sample(self, t: Any, stride: int) -> torch.Tensor:
        """Returns every stride-th value of the whole tensor as float64, in all processes."""
        flat = real(local(t)).reshape(-1)
        out = torch.zeros(-(-t.numel() * (1 + t.is_complex()) // stride), dtype=torch.float64, device=self.device)
        for rank, _, there in self._sources(t):
            if rank == self._rank:
                out[-(-there.start // stride) : -(-there.stop // stride)] = flat[-there.start % stride :: stride]
        # A sum of floats would lose the sign of a zero.
        dist.all_reduce(lend(out.view(torch.int64)), group=self.group)
        return out

    def all_leave(self, willing: bool) -> bool:
        """Reports whether all processes are ready to leave together.

        They meet in the group's store, because a collective would wait
        for ever for a process that has failed, or be taken for a part of its forward pass.
        """
        with contextlib.suppress(RuntimeError):  # the process with the store has ended
            if not dist.is_initialized():
                return False
            store = self.group.get_group_store()
            if willing and store.add(f"{self._key}/ready", 1) == self.size:
                return store.compare_set(self._key, "", "yes") == b"yes"
            if willing:
                with contextlib.suppress(RuntimeError):
                    store.wait([self._key], datetime.timedelta(seconds=PATIENCE))
            return store.compare_set(self._key, "", "no") == b"yes"
        return False


def as_sharded(site: AnySite) -> ShardedSite:
    """Returns the site of a sharded tensor, with its exact type."""
    assert isinstance(site, ShardedSite)
    return site


def site_of(
    model: torch.nn.Module, group: dist.ProcessGroup | None = None, optimizers: Sequence[torch.optim.Optimizer] = ()
) -> AnySite:
    """Returns the processes that are one worker with this one.

    It refuses a model that they cannot train with the optimizers.
    """
    site = sharded_site(unwrap(model), group, optimizers)
    if site is not None:
        return site
    trained: Named = {n: p for n, p in unwrap(model).named_parameters() if p.requires_grad}
    _refuse_meta(trained)
    group = process_group(model, group)
    return Alone() if group is None else Site(group, next((p.device for p in trained.values()), torch.device("cpu")))


def sharded_site(
    model: torch.nn.Module, group: dist.ProcessGroup | None = None, optimizers: Sequence[torch.optim.Optimizer] = ()
) -> ShardedSite | None:
    """As `site_of`, but returns None for a model that is not sharded."""
    if _modules(model, "FullyShardedDataParallel"):
        raise Invalid(
            "FSDP1 (FullyShardedDataParallel) is not supported, because it flattens the model's tensors: "
            "use torch.distributed.fsdp.fully_shard"
        )
    for module in _modules(model, "FSDPModule"):
        module.reshard()  # or the module would list its gathered parameters
    meshes = [getattr(p, "device_mesh") for p in model.parameters() if is_sharded(p)]
    if not meshes:
        return None
    site = ShardedSite(model, max(meshes, key=lambda mesh: mesh.size()), group)
    site.together(lambda: _check(site, model, group, optimizers))
    return site


def _check(
    site: ShardedSite,
    model: torch.nn.Module,
    group: dist.ProcessGroup | None,
    optimizers: Sequence[torch.optim.Optimizer],
) -> None:
    refuse_tables(model, "a model under fully_shard", "only one of its processes is connected to the job")
    named: dict[str, Any] = {own_name(n): p for n, p in model.named_parameters()}
    sharded = {n: p for n, p in named.items() if is_sharded(p)}
    managed = {id(p) for module in site.modules for p in module.parameters()}
    first = next(n for n, p in sharded.items() if p.device_mesh is site.mesh)
    mesh = site.mesh.mesh.tolist()
    for name, p in sharded.items():
        if not _in_ranges(p):
            raise Invalid(
                f"{name} has the placements {p.placements}: "
                f"want Shard(0) or Replicate(), the defaults of fully_shard; {NO_OTHER_KINDS}"
            )
        if p.device_mesh.mesh.tolist() != mesh:
            raise Invalid(
                f"{name} has the placements {p.placements} on the mesh {p.device_mesh.mesh.tolist()}, "
                f"and {first} is on the mesh {mesh}: want Shard(0) or Replicate() on one mesh, "
                "so give every call of fully_shard the same mesh="
            )
        if id(p) not in managed:
            raise Invalid(
                f"{name} is a DTensor outside of the modules under fully_shard: "
                f"pass the module that fully_shard got last; {NO_OTHER_KINDS}"
            )
    if group is not None and group is not site.group:
        raise Invalid(
            f"group= has the processes {_members(group)}, and the model's mesh has {sorted(_ranks(site.mesh))}: "
            "leave out group="
        )
    _refuse_meta(named)
    own = {id(p) for p in named.values()}
    shapes = {p.shape for p in sharded.values()}
    for p in (p for optimizer in optimizers for g in getattr(optimizer, "param_groups", ()) for p in g["params"]):
        if id(p) not in own and not is_sharded(p) and p.shape in shapes:
            raise Invalid(f"the optimizer has parameters that fully_shard has replaced since: {ORDER}")


def _refuse_meta(named: Named) -> None:
    for name in (n for n, p in named.items() if p.is_meta):
        raise Invalid(
            f"{name} is still on the meta device: call model.to_empty(device=…) and initialize the parameters first"
        )


def refuse_sharded(model: torch.nn.Module, what: str, advice: str) -> None:
    """Raises `Invalid` if the model is sharded. It needs no other process."""
    if _modules(model, "FSDPModule", "FullyShardedDataParallel") or any(map(is_sharded, model.parameters())):
        raise Invalid(f"{what} does not support a model under fully_shard or FSDP1: {advice}")


def refuse_later_sharding(model: torch.nn.Module, site: AnySite) -> None:
    """Raises `Invalid` if fully_shard has replaced parameters since the site was made. It needs no other process."""
    if len(_modules(model, "FSDPModule")) > len(getattr(site, "modules", ())):
        raise Invalid(f"fully_shard has replaced the parameters since the job was joined: {ORDER}")


def before_step(site: AnySite) -> None:
    """Prepares a sharded model for an optimizer's step, and refuses one that a GradScaler makes."""
    site.reshard()
    if site.sharded and calling_scaler():  # A scaler leaves no mark on an inner optimizer.
        raise Invalid(
            "GradScaler is not supported under fully_shard: "
            "use MixedPrecisionPolicy(param_dtype=torch.bfloat16), which needs no scaler"
        )


@guarded
def refuse_unsharded(job: str, site: AnySite, named: Named, refuse: Refusals) -> None:
    """Refuses a trained parameter whose gradient FSDP does not average."""
    name = next((n for n, p in named.items() if not is_sharded(p)), None) if site.sharded and site.size > 1 else None
    if name is not None:
        refuse(
            "unsharded",
            f"job {job!r}: {name} is not sharded, so the job would learn it from the group's first process alone: "
            "apply fully_shard to the whole model too",
        )


def wholes(site: AnySite, tensors: dict) -> dict:
    """Returns the tensors with whole copies in place of the sharded ones.

    The copies are on the CPU, and empty except in the first process.
    """
    # Torch gathers the tensors whose shards are no ranges, such as Adafactor's row sums.
    out = {key: t.full_tensor() if is_sharded(t) and not _in_ranges(t) else t for key, t in tensors.items()}
    shapes = {key: (*t.shape, 2) if t.is_complex() else t.shape for key, t in out.items() if is_sharded(t)}
    sizes = [math.prod(shape) if site.me == 0 else 0 for shape in shapes.values()]
    # One large block goes back to the system when it is freed.
    memory = torch.empty(sum(sizes), dtype=torch.float32, device="cpu")
    for (key, shape), to in zip(shapes.items(), memory.split(sizes) if sizes else ()):
        as_sharded(site).gather(out[key], to)
        out[key] = to.view(shape) if site.me == 0 else to
    return out


def put(site: AnySite, tensors: Sequence[torch.Tensor], values: Sequence[torch.Tensor] | None) -> None:
    """Copies the first process's float32 values into the tensors of all processes."""
    site.reshard()
    for t, x in zip(tensors, values or itertools.repeat(None)):
        if is_sharded(t):
            as_sharded(site).scatter(t, x)
        elif x is not None:
            set_value(t, x)
    site.share([real(t) for t in tensors if not is_sharded(t)])


def compare(
    site: AnySite,
    tensors: Sequence[torch.Tensor],
    values: Sequence[torch.Tensor] | None,
    test: Callable[[Any, Any], Any],
) -> list[list]:
    """Lets each process call test() with its shard of a tensor and of the values.

    Returns the results of all processes for each tensor.
    The values are sharded like the tensors, or are whole in the first process.
    """
    results = []
    for t, x in zip(tensors, values or itertools.repeat(None)):
        mine = real(local(t))
        if is_sharded(t) and not is_sharded(x):
            whole = x
            x = torch.empty_like(mine, dtype=torch.float32)
            as_sharded(site).scatter(t, whole, into=x)
        results.append([test(mine, local(x))] if x is not None and mine.numel() else [])
    return [sum(found, []) for found in zip(*site.all(results))]


class StandIn(torch.nn.Module):
    """Receives the whole tensors of a sharded model. They are float32, unless the reader gives them another type."""


@torch.no_grad()
def fill(site: ShardedSite | None, model: torch.nn.Module, read: Callable[[torch.nn.Module], int]) -> int:
    """Returns read(model), which writes whole tensors.

    For a sharded model the first process reads into a stand-in on the CPU, and sends the shards.
    """
    if site is None:
        return read(model)
    tensors = {own_name(n): t for n, t in (*model.named_parameters(), *model.named_buffers())}
    stand_in = StandIn()
    copies = {}

    def first() -> tuple[int, list[str]]:
        for name, t in tensors.items():
            module: torch.nn.Module = stand_in
            *path, last = name.split(".")
            for key in path:
                module = module._modules.setdefault(key, torch.nn.Module())  # type: ignore[assignment]
            shape = (*t.shape, 2) if t.is_complex() else t.shape
            # It takes no memory unless it is written.
            module._buffers[last] = copies[name] = torch.empty(shape, dtype=torch.float32, device="cpu")
        return read(stand_in), [name for name, x in copies.items() if x._version]

    step, written = site.first(first)
    put(site, [tensors[name] for name in written], [copies[name] for name in written] if copies else None)
    return step


def _in_ranges(t: Any) -> bool:
    """Whether each shard of the tensor is one range of it."""
    return all(p.is_replicate() or (type(p).__name__ == "Shard" and p.dim == 0) for p in t.placements)


def _modules(model: torch.nn.Module, *classes: str) -> list[Any]:
    """Returns the modules of some classes of torch's FSDP, without importing it."""
    if not dist.is_available() or not dist.is_initialized():
        return []
    return [m for m in model.modules() if any(cls.__name__ in classes for cls in type(m).__mro__)]


def _ranks(mesh: DeviceMesh) -> list[int]:
    return mesh.mesh.flatten().tolist()


def _members(group: dist.ProcessGroup | None) -> list[int]:
    """Returns the global ranks of a process group. A process that is not in it knows none."""
    return sorted(dist.get_process_group_ranks(group)) if isinstance(group, dist.ProcessGroup) else []
