"""Gives embedding tables the rule and the hyper-parameters of the `torch.optim.SparseAdam` that has their modules."""

import math
from typing import Iterable, Iterator

import torch

from .._base.arguments import plain
from ..errors import Invalid
from .embedding import Table


def _groups(optimizers: Iterable[torch.optim.Optimizer], module: Table) -> Iterator[dict]:
    return (
        g
        for o in optimizers
        if isinstance(o, torch.optim.SparseAdam)
        for g in o.param_groups
        if any(p is module.anchor for p in g["params"])
    )


def configure(optimizers: Iterable[torch.optim.Optimizer], modules: dict[str, Table]) -> list[dict]:
    """Gives the modules in a SparseAdam its settings, and returns the parameter groups of the other optimizers."""
    for name, module in modules.items():
        for group in _groups(optimizers, module):
            hyper = plain(
                {
                    "lr": group.get("max_lr", group.get("initial_lr", group["lr"])),
                    "betas": tuple(group["betas"]),
                    "eps": group["eps"],
                }
            )
            own = module._description.get("hyper", {})
            # adagrad is the default
            if module._description["rule"] not in ("adagrad", "adam_lazy") or {**hyper, **own} != hyper:
                raise Invalid(
                    f"table {name!r} has its own optimizer and is in a SparseAdam: "
                    "leave out the module's rule= and hyper-parameters"
                )
            module._description.update(rule="adam_lazy", hyper=hyper)
    return [g for o in optimizers if not isinstance(o, torch.optim.SparseAdam) for g in o.param_groups]


def tables_in(optimizer: torch.optim.Optimizer, group: dict, modules: dict[str, Table]) -> list[str]:
    """Returns the names of the tables that take their settings from a parameter group."""
    return [name for name, module in modules.items() if any(g is group for g in _groups([optimizer], module))]


def strays(optimizers: Iterable[torch.optim.Optimizer], module: Table, share: float) -> bool:
    """Reports whether the module's SparseAdam has another rate than the servers, which use `share` of the table's."""
    for optimizer in optimizers:
        for group in _groups([optimizer], module):
            # If the script has loaded a checkpoint, only the defaults still have the table's rate.
            bases = module._description["hyper"]["lr"], optimizer.defaults["lr"]
            if not any(math.isclose(float(group["lr"]), share * base, rel_tol=1e-3) for base in bases):
                return True
    return False
