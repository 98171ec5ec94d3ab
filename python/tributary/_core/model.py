"""What of a torch model the job has: trained parameters and saved buffers, as float32."""

import hashlib
from typing import Any, Sequence

import numpy as np
import torch

from .._base.arguments import clip_section, plain, without_ignored
from .._base.deferred import Deferred
from .._base.guard import guarded
from .._base.inner_tensors import inner_tensors, is_dense
from .._tables.tables import job_modules, without_warnings

Named = dict[str, torch.Tensor]
COMPILED = "_orig_mod."  # what torch.compile puts into names
TRAVELLING_FLOAT8 = ("torch.float8_e5m2", "torch.float8_e8m0fnu")  # Stored jobs have buffers of these types.


def unwrap(model: Any) -> torch.nn.Module:
    """The module that the user wrote, below DistributedDataParallel and torch.compile."""
    while isinstance(model, torch.nn.Module):
        inner = model.module if isinstance(model, torch.nn.parallel.DistributedDataParallel) else getattr(model, "_orig_mod", None)
        if inner is None:
            return model
        model = inner
    raise TypeError("Optimizer wants the model in place of its parameters, whose names are the job's: tributary.Optimizer(model, …)")


def process_group(model: Any, group: Any = None) -> Any:
    """The given process group, or else that of the DistributedDataParallel around the model. Its
    processes wait for each other in backward(), so they have to be one worker."""
    while group is None and isinstance(model, torch.nn.Module):
        if isinstance(model, torch.nn.parallel.DistributedDataParallel):
            return getattr(model, "process_group", None)
        model = getattr(model, "_orig_mod", None)
    return group


def own_name(name: str) -> str:
    """The name of a tensor without what torch.compile adds where a part is compiled."""
    return name.replace(COMPILED, "")


def tensors_of(model: torch.nn.Module) -> tuple[Named, Named, Named, Named]:
    """The trained parameters, the buffers that the job has, and what stays with this
    process: frozen parameters, saved buffers with infinities, such as masks, and those that cannot travel."""
    named: Named = {own_name(n): p for n, p in model.named_parameters() if p.requires_grad and p.numel()}  # tied ones come once
    if not named and not job_modules(model):
        raise ValueError("the model has no parameters to train")
    frozen: Named = {own_name(n): p for n, p in model.named_parameters() if not p.requires_grad}
    with without_warnings(model):
        saved, kept = model.state_dict().keys(), dict(frozen)
    buffers: Named = {}
    for n, b in model.named_buffers():
        if n in saved and b.numel() and not b.is_complex():
            (buffers if can_travel(b) and (is_sharded(b) or _is_finite(b)) else kept)[own_name(n)] = b
    return named, buffers, frozen, kept


def can_travel(t: torch.Tensor) -> bool:
    """Reports whether a job can read a tensor as float32 and write it back, unlike a quantized or a sparse one."""
    t = local(t)
    return is_dense(t) and (not is_float8(t) or str(t.dtype) in TRAVELLING_FLOAT8)


def is_float8(t: torch.Tensor) -> bool:
    """Reports whether a tensor has one of the 8-bit floating-point types, for which torch has few operators."""
    return str(t.dtype).startswith("torch.float8")


def _is_finite(t: torch.Tensor) -> bool:
    try:
        return bool(torch.isfinite(t.float() if is_float8(t) else t).all())
    except (NotImplementedError, TypeError):  # A subclass may refuse any function.
        return False


def is_sharded(t: Any) -> bool:
    """Whether the tensor is divided among processes, as by fully_shard. Torch 1 has no such class."""
    return type(t).__name__ == "DTensor"


def local(t: Any) -> torch.Tensor:
    """The values of the tensor that this process has."""
    return t._local_tensor.detach() if is_sharded(t) else t


def real(t: torch.Tensor) -> torch.Tensor:
    """The tensor as it travels: complex numbers are pairs of real ones."""
    return torch.view_as_real(t.detach().resolve_conj()) if t.is_complex() else t


def gradient_dtype(p: torch.Tensor) -> torch.dtype:
    """Returns the type of a parameter's gradient, which newer versions of torch let a script choose."""
    return (getattr(p, "grad_dtype", None) if p.is_leaf else None) or p.dtype


def zero_gradient(p: torch.Tensor) -> torch.Tensor:
    """Returns zeros that torch accepts as a parameter's gradient."""
    return torch.zeros_like(p, dtype=gradient_dtype(p))


def is_narrow(p: torch.Tensor) -> bool:
    """Reports whether a parameter and its gradient are both bfloat16, so that they may travel in that type."""
    return p.dtype == gradient_dtype(p) == torch.bfloat16


def first_value(t: torch.Tensor) -> np.ndarray:
    """The tensor as a numpy array of float32."""
    return real(t.detach()).to("cpu", torch.float32).numpy()


def deferred_value(t: torch.Tensor, clone: bool = False) -> Deferred:
    """Is like `first_value`, but copies the tensor only if its values are read."""
    return Deferred(real(t).shape, lambda: first_value(t.clone() if clone else t))


def is_wire_type(x: torch.Tensor) -> bool:
    """Reports whether values have a type in which a job's steps send tensors, and so may have lost digits."""
    return x.dtype in (torch.float32, torch.bfloat16)


def set_value(t: torch.Tensor, x: torch.Tensor) -> None:
    """Copies float32 values into a tensor of any type. What is equal already keeps
    the digits that float32 does not have. Values that have no wire type are exact."""
    torch.clear_autocast_cache()  # autocast would go on with its copies of the old values
    t = real(t)
    if not is_wire_type(x):
        t.copy_(x)
    elif t.is_cuda and (t.dtype == torch.float64 or not t.is_floating_point()):  # the GPU compares, so that the host need not wait
        x = x.to(t.device, non_blocking=True)
        t.copy_(torch.where(t.float() == x, t, (x if t.is_floating_point() else x.round()).to(t.dtype)))
    elif t.is_floating_point():
        if t.dtype != torch.float64 or not torch.equal(t.to("cpu", torch.float32), x):
            t.copy_(x, non_blocking=t.is_cuda)
    elif not torch.equal(t.to("cpu", torch.float32), x):
        t.copy_(x.round())


def digest(tensors: Named, site: Any = None) -> str:
    """A few letters that tell other values apart, from a sample of each whole tensor. Sharded tensors need all processes of the site.

    It serves only checks, so it is empty if it cannot be computed."""
    sharded = {name: t for name, t in sorted(tensors.items()) if is_sharded(t)}
    gathered = {name: [site.sample(t.detach(), _stride(t))] if is_dense(t._local_tensor) else [] for name, t in sharded.items()}
    return guarded(_hash_of_samples, otherwise="")(tensors, gathered)


def _stride(t: torch.Tensor) -> int:
    return max(1, t.numel() * (1 + t.is_complex()) // 1024)


def _hash_of_samples(tensors: Named, gathered: dict[str, list[torch.Tensor]]) -> str:
    h = hashlib.sha256()
    for name, t in sorted(tensors.items()):
        h.update(f"{name} {tuple(t.shape)} ".encode())
        for sample in gathered[name] if name in gathered else (real(x).reshape(-1)[::_stride(x)] for x in inner_tensors(t)):
            h.update(sample.cpu().double().numpy().tobytes())
    return h.hexdigest()[:12]


def groups_of(named: Named, param_groups: Sequence[dict], rule: str, given: dict) -> tuple[list[dict], list[dict], dict, list[int]]:
    """Torch's parameter groups and what the job calls them: (groups, theirs, own, rates).

    theirs are the job's groups, own the settings of its default group, and rates says
    which of the job's learning rates each of torch's groups has. given are the
    optimizer's own hyper-parameters. Where the groups have all parameters, one of them
    becomes the default group: the first whose settings the others have, too, or have
    from the optimizer, since a group of the job takes over what it does not set.
    """
    names = {id(p): n for n, p in named.items()}
    groups: list[dict] = []
    theirs: list[dict] = []
    for i, g in enumerate(param_groups):
        params = [g["params"]] if isinstance(g["params"], torch.Tensor) else list(g["params"])
        params = [p[1] if isinstance(p, tuple) else p for p in params]  # named_parameters()
        params = [p for p in params if p.requires_grad and p.numel() or not isinstance(p, torch.nn.Parameter)]  # torch accepts frozen ones
        if not all(id(p) in names for p in params):
            raise ValueError(f"param_groups[{i}] has parameters that are not among the model's trained ones")
        if not params:
            continue
        hyper = without_ignored({k: plain(v) for k, v in g.items() if k not in ("params", "rule", "clip")}, g.get("rule", rule))
        own = {"rule": g["rule"]} if "rule" in g else {}
        if g.get("clip") is not None:
            own["clip"] = clip_section(plain(g["clip"]))
        theirs.append({"tensors": [names.pop(id(p)) for p in params], **own, "hyper": hyper})
        groups.append({**g, "params": params})
    rest = [p for p in named.values() if id(p) in names]
    if rest or not theirs:
        return [{"params": rest}, *groups], theirs, {}, list(range(len(groups) + 1))
    for i, g in enumerate(theirs):
        others = theirs[:i] + theirs[i + 1:]
        heirs = [o for o in others if o.get("rule", rule) == rule]
        if g.get("rule", rule) == rule and "clip" not in g and all(k in given or k in o["hyper"] for k in g["hyper"] for o in heirs):
            for o in heirs:
                o["hyper"] = {**{k: given[k] for k in g["hyper"] if k in given}, **o["hyper"]}
            rates = [j + 1 for j in range(i)] + [0] + [j + 1 for j in range(i, len(others))]
            return groups, others, g["hyper"], rates
    raise ValueError("param_groups has all parameters, and each group has settings that another lacks: give those to the optimizer, too, as in Optimizer(…, weight_decay=0.01)")


def shape_differences(there: dict[str, Any], here: Named) -> list[str]:
    """A line for each tensor in which shapes by name differ from a model's."""
    mine = {n: list(real(t).shape) for n, t in here.items()}
    theirs = {n: list(shape) for n, shape in there.items()}
    return [f"tensor {n} is {theirs.get(n, 'missing')} there and {mine.get(n, 'missing')} here" for n in {**theirs, **mine} if theirs.get(n) != mine.get(n)]
