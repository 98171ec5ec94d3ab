"""Notices what a training loop does to the model's tensors outside of the optimizer."""

import contextlib
import gc
import weakref
from typing import Any, Iterator, Optional

import torch

from .._launch.jobs import members
from .._tables.tables import job_modules
from ..errors import Invalid, TributaryError
from ..model import Named, is_sharded, local, own_name, real

SAMPLES = 64  # values of each tensor that are compared in every step
# the steps of a process in which it watches copies of the model
COPIES_FROM = 8
COPIES_UNTIL = 256

STORE = "to keep it in the job, pass its module as store="

# models that followers update, and fill again after a restart
followed: "weakref.WeakSet[torch.nn.Module]" = weakref.WeakSet()


class Samples:
    """A few values of each of some tensors. They also show writes through `.data`, which torch does not count."""

    def __init__(self, tensors: Named) -> None:
        self.tensors = tensors
        self._addresses: list[int] = []
        # by device and type, so that one call copies all of them
        self._views: dict[tuple, dict[str, torch.Tensor]] = {}
        self.remember()

    def _take(self) -> list[torch.Tensor]:
        addresses = [local(t).data_ptr() for t in self.tensors.values()]
        if addresses != self._addresses:
            self._addresses = addresses
            self._views = {}
            for name, t in self.tensors.items():
                self._views.setdefault((t.device, t.dtype), {})[name] = _sample(t)
        return [torch.cat(list(views.values())) for views in self._views.values()]

    def remember(self) -> None:
        """Makes the present values those that `changed` compares with."""
        self._values = self._take()
        self._layout = self._views

    def changed(self, exact: bool) -> list[str]:
        """Returns the names of the tensors that have other values now. Unless `exact`, rounding errors do not count."""
        now = self._take()
        if len(now) == len(self._values) and all(
            a.dtype == b.dtype and a.device == b.device and torch.equal(a, b) for a, b in zip(now, self._values)
        ):
            return []
        before = {
            name: x
            for views, values in zip(self._layout.values(), self._values)
            for name, x in zip(views, values.split([len(v) for v in views.values()]))
        }
        return [
            name
            for views in self._views.values()
            for name, x in views.items()
            if name in before and _differs(x, before[name], exact)
        ]


def _sample(t: torch.Tensor) -> torch.Tensor:
    """Returns a view of some values from all over the tensor, or over this process's shard."""
    t = real(local(t).detach())
    t = t.permute(sorted(range(t.dim()), key=t.stride, reverse=True))
    while not t.is_contiguous() and t.dim() > 1:
        t = t[0]
    return (t if t.dim() == 1 else t.view(-1))[:: t.numel() // SAMPLES | 1]


def _can_sample(t: torch.Tensor) -> bool:
    t = local(t)
    plain = (
        type(t) in (torch.Tensor, torch.nn.Parameter)
        and t.layout == torch.strided
        and not t.is_quantized
        and not t.is_meta
    )
    return plain and (t.element_size() > 1 or not t.is_floating_point())  # torch cannot compare float8


def _differs(now: torch.Tensor, before: torch.Tensor, exact: bool) -> bool:
    if now.shape != before.shape:
        return True
    before = before.to(now.device, now.dtype)
    if torch.equal(now, before):
        return False
    if not now.is_floating_point():
        return True
    if exact:
        return not torch.allclose(now.double(), before.double(), 0, 0, equal_nan=True)
    rounding = min(0.01, 64 * max(torch.finfo(now.dtype).eps, torch.finfo(torch.float32).eps))
    return bool((now - before).abs().max() > rounding * before.abs().max())


def near(a: torch.Tensor, b: torch.Tensor) -> bool:
    """Whether parameters are the same but for rounding, as after a step there and back."""
    b = b.to(a.device, a.dtype)
    return bool(torch.norm(a - b) <= 0.01 * torch.norm(b))


def _bounds(p: torch.Tensor, x: torch.Tensor) -> Optional[list[str]]:
    """Returns the lower and upper bound if a parameter has the job's values after a clamp. A bound that changed nothing is empty."""
    p = p.detach()
    x = x.to(p.device, p.dtype)
    least = p.min()
    most = p.max()
    if not torch.equal(p, x.clamp(least, most)):
        return None
    if p.numel() == 1:  # any change of it looks like a clamp
        return ["", ""]
    return [f"{float(least):g}" if least > x.min() else "", f"{float(most):g}" if most < x.max() else ""]


def _box(optimizer: Any) -> Optional[str]:
    """Returns the value of `project` if the parameters are the job's values after a clamp."""
    low = "LOW"
    high = "HIGH"
    for bounds in sum(optimizer._compare(_bounds), []):
        if bounds is None:
            return None
        low = bounds[0] or low
        high = bounds[1] or high
    return None if (low, high) == ("LOW", "HIGH") else f"box {low} {high}"


def stored_tensors(model: torch.nn.Module, store: Any) -> Named:
    """Returns the tensors of the model that `store` names: a module, a tensor, or a list of them."""
    names = {id(t): own_name(n) for n, t in (*model.named_parameters(), *model.named_buffers())}
    out: Named = {}
    for part in [store] if isinstance(store, (torch.nn.Module, torch.Tensor)) else store or ():
        if not isinstance(part, (torch.nn.Module, torch.Tensor)):
            raise Invalid(f"store= has a {type(part).__name__}: want modules or tensors of the model")
        saved = part.state_dict(keep_vars=True).values() if isinstance(part, torch.nn.Module) else [part]
        for t in (
            t for t in saved if isinstance(t, torch.Tensor) and t.numel() and (is_sharded(t) or torch.isfinite(t).all())
        ):
            if id(t) not in names:
                raise Invalid(
                    "store= has a tensor that is not the model's: "
                    "pass a module that has both, such as torch.nn.ModuleList([model, ema])"
                )
            out[names[id(t)]] = t
    return out


class Changes:
    """Keeps the model's tensors in line with the job's, and says what the job cannot follow. In a group, each process checks its own
    shards, and all call `reset_buffers`, `undo_load` and `check` together."""

    def __init__(self, optimizer: Any, names: list[str], kept: Named, stored: Named) -> None:
        """`names` are those of the optimizer's tensors, `kept` stay in this process, and `stored` are frozen tensors of the job."""
        self._o: Any = weakref.proxy(optimizer)
        model = optimizer._model
        self._index = {name: i for i, name in enumerate(names) if not optimizer._trained[i]}
        self.stored = {self._index[name] for name in stored}
        self._names = [name for name in names if name not in self._index]
        self._slots = _buffer_slots(model)
        self._shapes = {name: tuple(real(optimizer._tensors[i]).shape) for name, i in self._index.items()}
        own = {name: t for name, (_, _, t) in self._slots.items() if name not in self._index and t is not None}
        own.update({name: t for name, t in kept.items() if isinstance(t, torch.nn.Parameter)})
        watches = optimizer._checks_changes
        self._local = Samples({name: t for name, t in own.items() if _can_sample(t) and optimizer._runs_backward})
        self._trained = Samples(
            {name: p for name, p in zip(self._names, optimizer._parameters) if _can_sample(p) and watches}
        )
        self._renormalizes = any(getattr(m, "max_norm", None) is not None for m in model.modules())
        self._versions: list[int] = []
        self._buffer_versions: list[int] = []
        self._begun_with: Optional[dict[int, torch.Tensor]] = None  # buffers as they were before the step's first rank
        self._copies: list[tuple[weakref.ref, torch.Tensor]] = []
        self._checks = 0

    def installed(self) -> None:
        """Takes note that the package has written the model's tensors."""
        self._versions = [p._version for p in self._o._parameters]
        self._buffer_versions = [self._o._tensors[i]._version for i in self._index.values()]
        self._trained.remember()

    def new_step(self) -> None:
        """Takes note that the next unit is the first of a step in this process."""
        self._begun_with = None

    def find_buffers(self) -> None:
        """Follows the buffers that the model has assigned anew."""
        o = self._o
        for name, (buffers, key, known) in self._slots.items():
            now = buffers[key] if key in buffers else None
            if now is not known:
                self._slots[name] = buffers, key, self._adopt(name, buffers, key, now)
        for name, i in self._index.items():
            here = tuple(real(o._tensors[i]).shape)
            there = self._shapes[name]
            if here != there:
                raise Invalid(
                    f"job {o.job!r}: the buffer {name} has changed its shape from {there} to {here}: "
                    "run one forward pass before you make the optimizer, "
                    "and start over with tributary run --fresh or tributary.delete(job)"
                )

    def _adopt(self, name: str, buffers: Any, key: str, now: Optional[torch.Tensor]) -> Optional[torch.Tensor]:
        o = self._o
        i = self._index.get(name)
        if i is None and name in self._local.tensors and now is not None and _can_sample(now):
            self._local.tensors[name] = now
        elif i is None or now is None or now.shape != o._tensors[i].shape:
            self._warn_of_buffer(name)
        else:  # a copy, because the new tensor may have a graph, or share its memory with the data
            o._tensors[i] = buffers[key] = now = now.detach().clone()
            o._buffers[:] = [o._tensors[j] for j in self._index.values()]
            self._buffer_versions = []
        return now

    def _warn_of_buffer(self, name: str) -> None:
        if self._o._runs_backward:
            self._o._once(
                "job %r does not store what the loop writes to the buffer %s, so a restart resets it: "
                "give the buffer its shape and finite values before you make the optimizer, "
                "as one forward pass may do, or register it with persistent=False",
                self._o.job,
                name,
            )

    @torch.no_grad()
    def reset_buffers(self) -> None:
        """Gives the next rank the buffers that this one began with."""
        o = self._o
        self.find_buffers()
        o._put(list(self._index.values()), o.session and o._work._arrays())
        self._buffer_versions = [t._version for t in o._buffers]

    @contextlib.contextmanager
    def keeping_buffers(self) -> Iterator[None]:
        """Keeps what the loop has written to buffers since the last step, unless the job advances within the block."""
        o = self._o
        self.find_buffers()
        version = o.version
        saved = [t.detach().clone() for t in o._buffers]
        yield
        for t, x in zip(o._buffers, saved if o.version == version else ()):
            t.detach().copy_(x)

    @torch.no_grad()
    def begin(self) -> None:
        """Makes all ranks of a step begin alike, whatever the code between two steps does and however often it runs."""
        o = self._o
        self.find_buffers()
        versions = [t._version for t in o._buffers]
        if self._begun_with is None:
            # then any may have changed: torch does not count all writes of batch norm
            changed = versions != self._buffer_versions
            self._begun_with = {i: o._tensors[i].clone() for i in (self._index.values() if changed else self.stored)}
            return
        # the code after step() has run before any update
        if o._site.size == 1 and o._installed is not None and (o._due.step, o._due.phase) == (0, 0):
            o._install(o._work._arrays)
        elif o._site.size == 1 and versions != self._buffer_versions:
            self.reset_buffers()
        for i, x in self._begun_with.items():
            o._tensors[i].copy_(x)

    @torch.no_grad()
    def undo_load(self, late: bool) -> None:
        """Notices weights that were loaded into the model after the optimizer was made, and puts the job's back. `late` says that
        the model has run, and may have changed some of them itself."""
        o = self._o
        written = [p._version != v for p, v in zip(o._parameters, self._versions)]
        if not o._site.any(any(written) and (not late or all(written) and not self._renormalizes)) or all(
            map(all, o._compare(near))
        ):
            return
        box = _box(o)
        if o._due.step == 0 and not o._pushed and not (box and late):
            o._begun = None  # a notebook's cell that is run again hears it again
            raise TributaryError(
                f"job {o.job!r} began with the values that the model had when the optimizer was made, "
                "and they were changed since: load weights first, then make the optimizer, "
                "with another job name or after tributary.delete(job)"
            )
        if not box:
            o._once(
                "job %r: the parameters are the servers', "
                "and what was loaded into the model or changed there since the last step is dropped",
                o.job,
            )
        elif o._due.step or late:
            self._warn_of_clamp(box)
        if o._site.size == 1:
            for p, x in zip(o._parameters, o._common_parameters()):
                real(local(p)).copy_(local(x))
            torch.clear_autocast_cache()
            self.reset_buffers()
            self.installed()

    def _warn_of_clamp(self, box: str) -> None:
        self._trained = Samples({})
        self._o._once(
            "job %r: the loop clamps the parameters, which does not change them on the servers: "
            "for that, start a new job "
            'with settings={"optimizer": {"project": "%s"}}',
            self._o.job,
            box,
        )

    @torch.no_grad()
    def check(self) -> None:
        """Runs before each push, and warns of changes that the push does not carry."""
        self.find_buffers()
        self._checks += 1
        if self._trained.tensors:
            self._check_trained()
        if self._local.tensors:
            self._check_local()
        if COPIES_FROM <= self._checks <= COPIES_UNTIL and self._o._checks_changes:
            self._check_copies()

    def _check_trained(self) -> None:
        o = self._o
        changed = self._trained.changed(exact=False)
        thorough = self._checks > 1 and not self._checks & (self._checks - 1)  # samples can miss a change of few values
        if not thorough and not o._site.any(bool(changed)):
            return
        found = o._compare(lambda p, x: _can_sample(p) and _differs(p, x, exact=False))
        changed = [name for name, differs in zip(self._names, found) if any(differs)]
        box = changed and _box(o)
        if box:
            self._warn_of_clamp(box)
        elif changed:
            self._trained = Samples({})
            o._once(
                "job %r: the loop or the model writes to the parameter %s, "
                "and the next update from the servers drops that: compute the changed weight in forward(), "
                "as torch.nn.utils.parametrize does, or constrain it with the job's optimizer.project",
                o.job,
                changed[0],
            )

    def _check_local(self) -> None:
        changed = self._local.changed(exact=True)
        if not changed:
            return
        elsewhere = _trained_in_jobs()
        name = next((n for n in changed if id(self._local.tensors[n]) not in elsewhere), None)
        self._local = Samples({} if name else {n: t for n, t in self._local.tensors.items() if id(t) not in elsewhere})
        if name in self._slots:
            self._warn_of_buffer(name)
        elif name:
            self._o._once(
                "job %r: the loop changes %s, which the job does not train, so a restart resets it: %s",
                self._o.job,
                name,
                STORE,
            )

    def _check_copies(self) -> None:
        """Looks for a moving average outside of the model: a module of its class that changes without gradients."""
        o = self._o
        if self._checks == COPIES_FROM:
            shapes = [p.shape for p in o._model.parameters()]
            known = {id(m) for m in o._model.modules()}
            cls = type(o._model)  # fully_shard makes a new subclass for each module
            kinds = (
                [k for k in cls.__bases__[-1].__subclasses__() if k.__name__ == cls.__name__]
                if o._site.sharded
                else [cls]
            )
            twins = [m for m in gc.get_referrers(*kinds) if type(m) in kinds and id(m) not in known]
            firsts = [
                list(m.parameters())[0]
                for m in twins
                if shapes and "_modules" in vars(m) and [p.shape for p in m.parameters()] == shapes
            ]
            # not gathered copies
            self._copies = [
                (weakref.ref(p), _sample(p).clone())
                for p in firsts
                if _can_sample(p) and is_sharded(p) == o._site.sharded
            ]
        for ref, before in self._copies:
            p = ref()
            if p is not None and p.grad is None and _differs(_sample(p), before, exact=True):
                self._copies = [copy for copy in self._copies if copy[0] is not ref]
                if id(p) not in _trained_in_jobs() and not any(
                    p is q for model in followed for q in model.parameters()
                ):
                    o._once(
                        "job %r: the loop changes a copy of the model, such as a moving average, "
                        "and a restart resets it: to keep it in the job, pass torch.nn.ModuleList([model, "
                        "copy]) as the model, and store=copy",
                        o.job,
                    )

    def close(self) -> None:
        """Frees the views, which keep the memory of replaced tensors alive."""
        self._trained = Samples({})
        self._local = Samples({})


def _buffer_slots(model: torch.nn.Module) -> dict[str, tuple[Any, str, Optional[torch.Tensor]]]:
    """Returns the buffers of the state_dict by name: the dictionary and key under which a module has each, and its present tensor."""
    tables = {id(m) for table in job_modules(model).values() for m in table.modules()}
    slots = {}
    seen = set()
    for prefix, module in model.named_modules():
        for key, t in module._buffers.items():
            if (
                id(module) not in tables
                and key not in module._non_persistent_buffers_set
                and (t is None or id(t) not in seen)
            ):
                seen.add(id(t))
                slots[own_name(f"{prefix}.{key}" if prefix else key)] = module._buffers, key, t
    return slots


def _trained_in_jobs() -> set[int]:
    """Returns the ids of the parameters that any job of this process trains."""
    return {id(p) for member in members() for p in getattr(member, "_parameters", ())}
