"""The optimizer state that the servers hold, in the form that torch's optimizers save."""

import copy
from typing import Any, Iterable, Sequence

import numpy as np
import torch

from .._base.deferred import Deferred
from .._base.state_marks import is_missing, marks_of, with_marks
from .sharded import wholes
from ..errors import TributaryError
from .._core.model import deferred_value, is_sharded, real

# What torch calls the slots of a rule that it has, too.
TORCH = {"m": "exp_avg", "v": "exp_avg_sq", "vm": "max_exp_avg_sq", "u": "momentum_buffer"}


def entries(slots: dict[str, Sequence[torch.Tensor]], tensors: Sequence[torch.Tensor], updates: Sequence[int]) -> dict[int, dict]:
    """The state of each tensor, by its id. slots have a float32 tensor for each. It is on the CPU, and whole for a sharded tensor."""
    out = {}
    for i, t in enumerate(tensors):
        own = {"step": torch.tensor(float(updates[i]))}
        for name, values in slots.items():
            dtype = t.dtype if t.is_complex() else torch.float32
            x = torch.empty(t.shape, dtype=dtype, device="cpu") if is_sharded(t) else torch.empty_like(t.detach(), dtype=dtype, device="cpu")
            real(x).copy_(values[i])
            own[TORCH.get(name, name)] = x
        out[id(t)] = own
    return out


def with_server_state(o: Any, out: dict) -> dict:
    """Returns the state_dict of an optimizer with the state from the servers, or with the reason why that is missing."""
    if o.session is None:  # another process of the group has it
        return out
    updates = o.version if o.ended else o._due.step
    if not updates and not o.session.before:
        return out
    try:
        if o.session.slots is None:
            raise TributaryError("the job's optimizer keeps its state in other shapes than torch does")
        values: dict[str, Sequence[torch.Tensor]] = {}
        for name in o.session.slots:
            arrays, updates = o.session.slot(name)
            values[name] = [torch.from_numpy(x.copy()) for x, trained in zip(arrays.values(), o._loop.tensors.trained) if trained]
        missed = o.session._missed()
    except TributaryError as e:  # trainers save now and then, and must not end by it
        o._warn("job %r: state_dict() is without optimizer state, which stays on the servers: %s", o.job, e)
        return with_marks(out, missing=str(e))
    names = [name for (name, _), trained in zip(o.session._tensors, o._loop.tensors.trained) if trained]
    of = entries(values, o._loop.tensors.parameters, [o.session.before + updates - missed.get(name, 0) for name in names])
    out["state"] = {i: of[id(p)] for i, p in enumerate(p for g in o.param_groups for p in g["params"]) if id(p) in of}
    return out


class Given:
    """A state that a job begins with: that of an optimizer of torch, or of a job."""

    def __init__(self, state: dict, groups: Sequence[dict], model: torch.nn.Module, names: dict[int, str]) -> None:
        """names are those of the trained parameters, by id; groups are torch's."""
        try:
            sizes, numbers = [len(g["params"]) for g in state["param_groups"]], [i for g in state["param_groups"] for i in g["params"]]
            entries = state["state"]
        except (KeyError, TypeError):
            raise ValueError("state= wants what the state_dict() of an optimizer returned") from None
        if is_missing(state):
            raise ValueError(f"state= was saved without optimizer state: {marks_of(state)['missing']}")
        ours = [p for g in groups for p in g["params"]]
        if sizes != [len(g["params"]) for g in groups]:
            ours = list(model.parameters())  # as torch's optimizers are mostly made
        if len(ours) != len(numbers):
            raise ValueError(f"state= is that of {len(numbers)} parameters, and the model has {len(ours)}")
        self.of = {names[id(p)]: entries[i] for p, i in zip(ours, numbers) if id(p) in names and i in entries}
        self._steps = {name: int(e["step"]) for name, e in self.of.items() if e.get("step") is not None}
        # SGD of torch does not count; any number but 0 says that its momentum has begun.
        self.updates = max(self._steps.values(), default=int(any(x is not None for e in self.of.values() for x in e.values())))

    def counts(self, names: Iterable[str]) -> dict[str, int]:
        """Returns the updates of each tensor that has a count, and 0 for those without any state."""
        return {**{name: 0 for name in names if self.of and name not in self.of}, **self._steps}

    def gathered(self, site: Any) -> "Given":
        """Returns a copy that has whole tensors in the first process of the site."""
        other = copy.copy(self)
        other.of = {name: wholes(site, entry) for name, entry in self.of.items()}
        return other

    def slots(self, shapes: dict[str, tuple]) -> dict[str, list[Deferred]]:
        """The first values of each slot, for all tensors of the job. Tensors that have no
        state, such as buffers, have zeros."""
        own = {torchs: slot for slot, torchs in TORCH.items()}
        keys = sorted({k for e in self.of.values() for k, x in e.items() if k != "step" and x is not None})
        return {own.get(k, k): [self._values(k, n, shape) for n, shape in shapes.items()] for k in keys}

    def _values(self, key: str, name: str, shape: tuple) -> Deferred:
        x = self.of.get(name, {}).get(key)
        if x is None:
            return Deferred(shape, lambda: np.zeros(shape, np.float32))
        value = deferred_value(torch.as_tensor(x))
        if value.shape != tuple(shape):
            raise ValueError(
                f"state= has {key} of shape {value.shape} for {name}, and the parameter has {tuple(shape)}: "
                "it is that of another model, or of an optimizer that the job cannot continue with"
            )
        return value
