"""Decides what a job with the rule `external` gets of the arguments of `wrap`, and what its workers do themselves."""

from typing import Any, NamedTuple, Sequence

import torch

from .._base.arguments import clip_section, plain
from .._base.inspection import signature_of
from .._tables.tables import job_modules
from ..errors import Invalid
from .._core.model import is_sharded
from .._core.schedule import table
from .._optimizers.optimizer import Optimizer
from .local_optimizers import CLIPS, needs_closure
from .torch_rules import Untranslatable

RULE = "external"


class Division(NamedTuple):
    """The arguments of `wrap`, divided between the job and its workers."""

    of_job: dict  # the options of `Optimizer`
    clip: dict  # It acts on the mean in the workers.
    factors: list[float]  # of the job's rate, for each group


def divide(options: dict, groups: list[dict]) -> Division:
    """Divides the options, and leaves them unchanged."""
    if "lr" in options:
        raise Invalid("wrap() takes the learning rate from the torch optimizer: pass lr= there")
    settings = options["settings"] or {}
    section = dict(settings.get("optimizer", {}))
    clip = _clip(section.pop("clip", {}), options["clip"])
    rates = [float(g.get("initial_lr", g["lr"]) or 0.0) for g in groups]
    if options["schedule"] is not None:
        if options["steps"] is None:
            raise ValueError("schedule= is run through when the job is made: say how far, wrap(…, steps=…)")
        rates, made = table(options["schedule"], [{"lr": lr} for lr in rates], {"lr": rates[0]}, options["steps"])
        section.setdefault("schedule", made)
    of_job = {
        **{name: x for name, x in options.items() if name not in ("clip", "schedule")},
        "rule": RULE,
        "settings": {**settings, "optimizer": section},
        "_open": {**options.get("_open", {}), "updates": True, "copies": True},
    }
    if options.get("overlap") in (True,):  # Earlier releases ignored it, so a script may not keep that promise.
        of_job["overlap"] = None
    if "schedule" not in section:
        return Division(of_job, clip, [1.0] * len(groups))
    base = max(rates) or 1.0
    return Division({**of_job, "lr": base}, clip, [lr / base for lr in rates])


def _clip(of_settings: dict, given: Any) -> dict:
    clip = {**of_settings, **({} if given is None else clip_section(plain(given)))}
    for key in clip:
        if key not in CLIPS:
            raise Invalid(
                f"clip has {key!r}, and an optimizer in the workers takes {', '.join(CLIPS)}: "
                "clip in a step pre-hook of the optimizer, which sees the mean gradient"
            )
    return {key: clip_section(plain(bound))["norm"] for key, bound in clip.items()}


def refuse_unfit(model: torch.nn.Module, optimizers: Sequence[Any], refusal: Untranslatable | None) -> None:
    """Raises an error for a model or an optimizer that cannot work with the rule."""
    why = "an" if refusal is None else f"{refusal.reason}, and an"
    instead = refusal.advice if refusal else "leave out rule="
    for name in job_modules(model):
        raise Invalid(f"{why} optimizer in the workers has no rows of the embedding table {name!r}: {instead}")
    if any(map(is_sharded, model.parameters())):
        raise Invalid(f"{why} optimizer in the workers needs whole tensors, which fully_shard divides: {instead}")
    for optimizer in optimizers:
        if any(isinstance(x, Optimizer) for x in (optimizer, *getattr(optimizer, "__dict__", {}).values())):
            raise Invalid(
                "the optimizer has a result of wrap() in it: build it from torch optimizers, and wrap it once"
            )
        for argument in signature_of(optimizer.step).parameters.values():
            if argument.default is argument.empty and argument.kind is argument.POSITIONAL_OR_KEYWORD:
                if argument.name != "self":
                    raise needs_closure(optimizer, f"the argument {argument.name}")
        if hasattr(optimizer, "first_step") and hasattr(optimizer, "second_step"):
            raise needs_closure(optimizer)
