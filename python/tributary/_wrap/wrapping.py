"""tributary.wrap: a torch optimizer becomes the optimizer of a job."""

import contextlib
import functools
import logging
import sys
import uuid
from typing import Any, Callable, Iterator, Optional, Sequence, Union

import torch

from .._base.arguments import IGNORED, WITH_BASE, job_name, plain
from .._launch.experiments import refuse_other_arguments
from .._launch.job_queries import CONNECTION, describe
from .._launch.leading import leads_late
from .._loop.changes import stored_tensors
from .._loop.sharded import fill, sharded_site
from .._loop.siblings import siblings
from .._tables import sparse_adam
from .._tables.tables import Tables
from ..batches import UntilEnd
from ..errors import Done, Invalid, Stopped, TributaryError
from ..follower import read_model
from ..model import own_name, tensors_of, unwrap
from ..site import Alone
from ..state import TORCH
from ..torch import Optimizer
from . import schedulers
from .torch_rules import TensorState, Translation, translate

log = logging.getLogger("tributary")

MOST_GROUPS = 64  # of a job
OWN_OPTIONS = (
    "steps",
    "ranks",
    "clip",
    "schedule",
    "overlap",
    "group",
    "recompute",
    "settings",
    "store",
    "worker",
    *CONNECTION,
)


def wrap(
    model: torch.nn.Module,
    optimizer: Union[torch.optim.Optimizer, Sequence[torch.optim.Optimizer]],
    job: Optional[str] = None,
    **options: Any,
) -> Optimizer:
    """Returns an `Optimizer` that makes the updates of a torch optimizer on the job's servers.

    `optimizer` is torch's SGD, Adam, AdamW, Adamax, NAdam, RAdam, Adadelta, Adagrad, RMSprop, Adafactor, Muon or, for tables,
    SparseAdam, or a list of them over disjoint parameters. Its groups and hyper-parameters become the job's, and a new job begins with its state.
    Options that the servers would compute differently raise `Invalid`.

    The learning rates are those in `param_groups`, as in torch. A torch scheduler that the loop steps after every
    `step()` is kept at the job's step, also after a restart and in a process with several ranks. In a loop over `epochs`, so is one
    that steps after every epoch.

    If the job has finished, the model gets its final parameters, `loader` is empty and `step()` changes nothing.

    `rule="sam"` with its hyper-parameters, such as `rho`, makes the optimizer SAM's base rule. Any other `rule` takes the groups and
    learning rates of a plain `torch.optim.SGD`. Rules that need more than one gradient take `step(closure)`.

    Gradients leave during a `backward()` whose next statement is `step()` or `step(loss=…)`. `overlap=True` sends them in any loop, as for
    `Optimizer`, and `overlap=False` never does.

    Other options are `steps`, `ranks`, `clip`, `schedule`, `group`, `recompute`, `settings`, `store` and the cluster's, as for `Optimizer`.
    """
    for name in options:
        if name not in OWN_OPTIONS and "rule" not in options:
            raise TypeError(
                f"wrap() has no argument {name}=: hyper-parameters go to the torch optimizer, "
                f"and wrap() takes {', '.join(OWN_OPTIONS)}"
            )
    job = job_name(job)
    optimizers: list[Any] = list(optimizer) if isinstance(optimizer, (list, tuple)) else [optimizer]
    site = sharded_site(unwrap(model), options.get("group"), optimizers)
    wrapped = Wrapped.__new__(Wrapped)
    try:
        Wrapped.__init__(wrapped, model, optimizers, job, **options)
    except Stopped:
        raise
    except Done:
        connection = {k: options[k] for k in CONNECTION if k in options}
        # else the job ended while the process waited, and the model has all of it
        if getattr(wrapped, "_end", None) is None or wrapped._tables.modules:
            version = fill(site, unwrap(model), lambda whole: read_model(job, whole, connection, as_worker=True))
        else:
            version = wrapped.version
        return Finished(optimizers, job, connection, version, site or Alone())
    return wrapped


class Wrapped(Optimizer):
    """What `wrap` returns. It shares its `param_groups` with the torch optimizers, so a scheduler of either acts on both."""

    def __init__(
        self, model: torch.nn.Module, optimizers: Sequence[torch.optim.Optimizer], job: str, **options: Any
    ) -> None:
        self._optimizers = optimizers
        self._translations: list[Translation] = []
        groups, group_of, state = self._translate(
            unwrap(model), Tables(unwrap(model)).follow_peak(optimizers, job, options)
        )
        if "rule" in options:
            outer = {k: options.pop(k) for k in list(options) if k not in OWN_OPTIONS}
            groups = [_with_rule(g, **outer) for g in groups]
        self._optimized = {id(p) for g in groups for p in g["params"]}
        for name, t in stored_tensors(unwrap(model), options.get("store")).items():
            if id(t) in self._optimized:
                raise Invalid(
                    f"{name} is in the optimizer and in store=, which is for tensors that the loop changes itself: "
                    "leave it out of one"
                )
        self._plateaus: Optional[schedulers.Plateaus] = None
        self._has_schedule = options.get("schedule") is not None or "schedule" in (options.get("settings") or {}).get(
            "optimizer", {}
        )
        self._schedulers: Optional[schedulers.Schedulers] = None
        self._searched = False
        self._loaded_step = 0
        self._instance = uuid.uuid4().hex
        first = {
            k: v for k, v in groups[0].items() if k != "params" and (k != "maximize" or groups[0]["rule"] == "sgd")
        }
        super().__init__(model, job, param_groups=groups, state=state, **first, **{"overlap": None, **options})
        if (
            self.session is not None
            and self.session.made
            and options.get("steps") is None
            and "steps" not in (options.get("settings") or {})
        ):
            log.warning(
                "job %r ends after the default of %d steps: pass the length of the training as wrap(…, steps=…)",
                job,
                self.steps,
            )
        if state.uneven() and self.session is not None and self.session.made:
            log.warning(
                "job %r: in the optimizer's state %s; bias correction continues from %d for all tensors",
                job,
                state.uneven(),
                state.updates,
            )
        self.param_groups = [g for o in optimizers for g in o.param_groups]
        self.defaults = optimizers[0].defaults
        self._has_tensors = [i is not None for i in group_of]
        self._rate_of = [self._rate_of[i or 0] for i in group_of]
        self._fixed = [
            {k: plain(g[k]) for k in o.defaults if k in g and k not in ("lr", *IGNORED)}
            for o in optimizers
            for g in o.param_groups
        ]
        self._show_rates()

    def _translate(self, model: torch.nn.Module, peak: bool) -> tuple[list[dict], list[Optional[int]], TensorState]:
        """Returns the job's groups, the job's group for each of torch's (None if it trains nothing), and the state."""
        names = {id(p): own_name(n) for n, p in model.named_parameters()}
        groups: list[dict] = []
        targets: list[Optional[dict]] = []
        state = TensorState()
        seen = set()
        many = sum(len(getattr(o, "param_groups", ())) for o in self._optimizers) > MOST_GROUPS
        for optimizer in self._optimizers:
            for group in getattr(optimizer, "param_groups", [{}]):
                translation, hyper = translate(optimizer, group, peak)
                params = [p for p in group["params"] if p.requires_grad and p.numel()]
                for p in params:
                    if id(p) not in names:
                        raise Invalid(
                            f"the optimizer has a parameter of shape {tuple(p.shape)} that is not the model's: "
                            "pass a module that has all of them, such as torch.nn.ModuleList([model, head])"
                        )
                    if id(p) in seen:
                        raise Invalid(f"{names[id(p)]} is in two optimizers or groups: give each parameter to one")
                    seen.add(id(p))
                    state.add(names[id(p)], optimizer.state.get(p, {}), translation)
                new = {"params": [], "rule": translation.rule, **hyper}
                # equal groups are merged if there are too many
                target = next((g for g in groups if many and {**g, "params": []} == new), new)
                if params and target is new:
                    groups.append(new)
                target["params"] += params
                targets.append(target if params else None)
                self._translations.append(translation)
        tables = Tables(model)
        torch_groups = [g for optimizer in self._optimizers for g in optimizer.param_groups]
        tables.check_optimized(torch_groups)
        tables.warn_of_own_groups(sparse_adam.configure(self._optimizers, tables.modules))
        if not groups and tables.modules:  # The tables follow the learning rate of the last group in proportion.
            groups = [new]
            targets[-1] = new
        if not groups:
            raise Invalid("the optimizer has no parameters to train")
        # the first is the job's default group, whose tensors need no list of names
        groups.sort(key=lambda g: -len(g["params"]))
        index = {id(g): i for i, g in enumerate(groups)}
        return groups, [index.get(id(g)) for g in targets], state

    def _tensors_of(self, model: torch.nn.Module) -> tuple:  # type: ignore[override]
        """Parameters that no optimizer has stay in the process, as frozen ones do."""
        named, buffers, frozen, kept = tensors_of(model)
        kept.update({n: p for n, p in named.items() if id(p) not in self._optimized})
        return {n: p for n, p in named.items() if id(p) in self._optimized}, buffers, frozen, kept

    def _show_rates(self) -> None:
        if self._has_schedule:
            super()._show_rates()
        else:
            self._rates = [g["lr"] for g in self.param_groups]

    def _fix_rates(self) -> None:
        self._refuse_changes()
        if not self._has_schedule:
            self._take_rates()

    def _loop_rates(self) -> Optional[list[float]]:
        return None if self._has_schedule else [float(g["lr"] or 0.0) for g in self.param_groups]

    def _take_rates(self) -> None:
        """Moves the schedulers to the job's step, and makes the rates in param_groups those of the next push."""
        if not self._searched:
            self._find_schedulers()
        if self._schedulers is not None and not self._schedulers.follow(
            self._due.step, again=len(self._left) > 1 or self._needs_closure
        ):
            self._schedulers = None
            self._once(
                "job %r: the loop does not step its scheduler once after every optimizer step, "
                "so the scheduler cannot follow the job's step, and starts over in a restarted process: "
                "step it in every process after each step, or after each epoch of opt.epochs",
                self.job,
            )
        if isinstance(self._schedulers, schedulers.EpochSchedulers) and self._schedulers.per_epoch:
            self._notes.due(self)["per_epoch"] = self._schedulers.per_epoch
        if self._plateaus is not None:
            self._plateaus.catch_up(self._notes.due(self).get("plateaus"))
            self._notes.due(self)["plateaus"] = self._plateaus.save()
        self._show_rates()
        rates: dict[int, float] = {}
        for g, i, has_tensors in zip(self.param_groups, self._rate_of, self._has_tensors):
            lr = float(g["lr"] or 0.0)
            if has_tensors and rates.setdefault(i, lr) != lr:
                raise Invalid(
                    f"the optimizer has more than {MOST_GROUPS} groups, so equal ones share a learning rate, "
                    "and these differ now: use fewer groups"
                )
        wanted = [rates[i] for i in range(len(rates))]
        self._next_rates = None if wanted == self._due.lr else wanted

    def _find_schedulers(self) -> None:
        self._searched = True
        found = schedulers.find(self.param_groups)
        epochs = self._epochs and self._epochs()
        restored = min([self._loaded_step, *(max(0, getattr(s, "last_epoch", self._loaded_step)) for s in found)])
        if epochs is None:
            self._schedulers = schedulers.Schedulers(found, self.param_groups, restored) if found else None
            return
        notes = self._notes.due(self)
        step = self._due.step
        if found:
            restored = self._loaded_step if restored else 0  # a scheduler per epoch does not count steps
            self._schedulers = schedulers.EpochSchedulers(
                found, self.param_groups, restored, epochs, notes.get("per_epoch")
            )
            self._rehearses = self._rehearses or self._schedulers.must_watch(step)
        plateaus = schedulers.find(self.param_groups, metric=True)
        if plateaus and not found:
            self._plateaus = schedulers.Plateaus(plateaus, self.param_groups)
        if plateaus and step and (found or epochs.epoch_of(step) != epochs.epoch_of(step - 1)):
            self._once(
                "job %r: ReduceLROnPlateau lacks %s in this restarted process, so its rates may differ: "
                "a scheduler that follows the epoch or the step is exact",
                self.job,
                "its state" if found else "the last epoch's metric",
            )

    def _refuse_changes(self) -> None:
        for i, (group, fixed) in enumerate(zip(self.param_groups, self._fixed)):
            for key, value in fixed.items():
                if group[key] is not value and plain(group[key]) != value:
                    hint = "; OneCycleLR and CyclicLR need cycle_momentum=False" if key in ("betas", "momentum") else ""
                    raise Invalid(
                        f"job {self.job!r}: {key} of param_groups[{i}] changed from {value} to {group[key]}, "
                        f"and only lr can change in a job{hint}"
                    )

    def step(self, closure: Any = None, *, loss: Any = None, **options: Any) -> Any:
        """As `Optimizer.step`, with the learning rates in `param_groups`. After the job's last step it changes nothing."""
        for optimizer in self._optimizers:  # or their schedulers warn that they step first
            vars(optimizer).update(_opt_called=True, _step_count=1)
        if self.ended and not isinstance(self._end, Stopped):
            self._once(
                "job %r has finished its %d steps, and step() changes nothing: to train longer, "
                "pass a larger steps= to wrap(); to end the loop with the job: if optimizer.ended: break",
                self.job,
                self.version,
            )
            return _evaluated(closure, loss)
        self._check()
        if self._overlap is not None and not self._overlap.note_rates():
            self._fix_rates()
        return super().step(closure, loss=loss, **options)

    def train(self) -> None:
        """Goes back to the parameters that are trained. Trainers call this before every batch."""
        if self._evaluated:
            super().train()

    def state_dict(self) -> dict:
        """As `Optimizer.state_dict`, with the keys of the torch optimizer, which can load it."""
        out = super().state_dict()
        for group, translation in zip(out["param_groups"], self._translations):
            keys = {TORCH.get(slot, slot): key for key, slot in translation.slots.items()}
            for i in group["params"]:
                if i in out["state"]:
                    out["state"][i] = {keys.get(k, k): v for k, v in out["state"][i].items()}
        return {**out, "job_step": self.version, "saved_by": self._instance}

    def load_state_dict(self, state_dict: dict) -> None:
        """Takes the learning rates from a state of this job. The servers have the rest."""
        if state_dict.get("state") and state_dict.get("job") != self.job:
            raise TributaryError(
                f"job {self.job!r} has its optimizer state on the servers: "
                "to begin a new job with a saved state, load it into the torch optimizer before wrap()"
            )
        if state_dict.get("saved_by") == self._instance:  # Accelerate saves and loads the state to move it
            return
        self._loaded_step = state_dict.get("job_step", 0)
        if not self._has_schedule:
            for group, saved in zip(self.param_groups, state_dict["param_groups"]):
                group.update({k: saved[k] for k in ("lr", "initial_lr") if k in saved})


class Finished(Optimizer):
    """What `wrap` returns for a job that has finished: an optimizer with nothing left to do."""

    def __init__(
        self, optimizers: Sequence[torch.optim.Optimizer], job: str, connection: dict, version: int, site: Any = Alone()
    ) -> None:
        found = describe(job, connection)
        if found is None:
            raise TributaryError(f"job {job!r} was deleted while this process read it: start the script again")
        self.job = job
        self.ranks = found.ranks
        self.steps = found.steps
        self.session = None
        self._version = version
        self._end = Done(f"job {job!r} has finished")
        self._told = set()
        self._rates = None
        self._leads = site.first(lambda: leads_late(job, connection))
        self._submission = found.submission
        # called when the script tries to train
        self._trains = functools.lru_cache(lambda: refuse_other_arguments(job, connection))
        torch.optim.Optimizer.__init__(
            self, [{"params": g["params"]} for o in optimizers for g in o.param_groups], optimizers[0].defaults
        )
        self.param_groups = [g for o in optimizers for g in o.param_groups]
        self._rates = []
        how = (
            f"its {version} steps"
            if version == found.steps
            else f"at step {version} of {found.steps}, where the script stopped it"
        )
        log.warning(
            "job %r has already finished %s: the model has its final parameters, and there is nothing to train; "
            "give more steps to continue, or start over with tributary run --fresh or tributary.delete(%r)",
            job,
            how,
            job,
        )

    def step(self, closure: Any = None, *, loss: Any = None, **options: Any) -> Any:
        """Changes nothing."""
        self._trains()
        return _evaluated(closure, loss)

    def loader(self, *args: Any, **options: Any) -> Iterator:
        """Yields no batches."""
        return _NoBatches(self._ends_loop)

    def epochs(self, *args: Any, **options: Any) -> Iterator:
        """Yields no epochs."""
        self._ends_loop()
        if self.leads:
            self._once(
                "job %r: the code after the batches of the last epoch, such as its validation, is not repeated",
                self.job,
            )
        yield from ()

    def _ends_loop(self) -> None:
        """Is called where the script's training loop finds the job finished."""
        self._trains()
        siblings.complete(late=True)

    @property
    def ended(self) -> bool:
        """Is true. A script that asks would have trained otherwise."""
        if not sys._getframe(1).f_globals.get("__name__", "").startswith("tributary."):
            self._ends_loop()
        return True

    @property
    def leads(self) -> bool:
        """Whether this is the launcher's first process, and no other process leads still."""
        return self._leads

    @contextlib.contextmanager
    def shadow(self) -> Iterator[None]:
        """Leaves the final parameters in the model."""
        with torch.no_grad():
            yield

    def state_dict(self) -> dict:
        """Returns the groups, without the state on the servers."""
        return {
            **torch.optim.Optimizer.state_dict(self),
            "job": self.job,
            "missing": "the job had finished before the process started",
        }

    def load_state_dict(self, state_dict: dict) -> None:
        """Changes nothing."""

    def close(self) -> None:
        """Changes nothing: the process has not joined the job."""


class _NoBatches(UntilEnd):
    """The loader of a finished job."""

    def __init__(self, trains: Callable[[], None]) -> None:
        self._trains = trains

    def __iter__(self) -> Iterator:
        return self

    def __next__(self) -> Any:
        self._trains()
        raise StopIteration


def _with_rule(group: dict, rule: str, **hyper: Any) -> dict:
    """Returns a translated group for a rule that the torch optimizer does not have."""
    if "lr" in hyper:
        raise Invalid("wrap() takes the learning rate from the torch optimizer: pass lr= there")
    own = {k: v for k, v in group.items() if k not in ("params", "rule", "lr")}
    out = {"params": group["params"], "rule": rule, "lr": group["lr"], **hyper}
    if rule in WITH_BASE:
        return {**out, "base": group["rule"], "base_hyper": own}
    if group["rule"] != "sgd" or any(v for k, v in own.items() if k != "maximize"):
        raise Invalid(
            f"the rule {rule} replaces the step of the torch optimizer: "
            "pass torch.optim.SGD(…, lr=…) without further options, and the rule's hyper-parameters to wrap()"
        )
    return {**out, "maximize": True} if own.get("maximize") else out


def _evaluated(closure: Any, loss: Any) -> Any:
    """Returns what step() returns where it makes no update."""
    if closure is None:
        return loss
    with torch.enable_grad():
        return closure()
