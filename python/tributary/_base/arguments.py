"""Defaults that come from a launcher, and arguments in the form that a job accepts."""

import os
from typing import Any

import numpy as np

from ..errors import Invalid
from . import launchers

# Keys of torch's parameter groups that do not change the result.
IGNORED = ("foreach", "fused", "capturable", "initial_lr", "param_names", "name")
# Switches of torch's optimizers that mean nothing while they are off.
IGNORED_WHEN_OFF = ("differentiable", "maximize")
# Rules that wrap a base rule, which has the learning rate.
WITH_BASE = ("sam", "coto")


def job_name(job: str | None) -> str:
    """Returns the name that the script gave, or else the one that `tributary run` gave."""
    name = os.environ.get("TRIBUTARY_JOB") if job is None else job
    if not name and job is None:
        raise Invalid(
            'the job has no name: pass job="my-model", set TRIBUTARY_JOB, or start the script with tributary run'
        )
    if not isinstance(name, str):
        raise TypeError(f'job is a {type(name).__name__}: want the job\'s name, such as "my-model"')
    return name


def launcher_ranks(group_size: int = 1, least: int = 1) -> int:
    """Returns the ranks of a new job whose script names none.

    That is TRIBUTARY_RANKS, or else one rank or bundle for each worker of WORLD_SIZE, but `least` or more. A process
    group is one worker.
    """
    workers = max(1, (launchers.count("WORLD_SIZE") or 1) // group_size)
    return launchers.count("TRIBUTARY_RANKS") or max(least, workers * (launcher_bundle() or 1))


def launcher_bundle() -> int | None:
    """Returns the ranks per bundle that `tributary run --bundle` or TRIBUTARY_BUNDLE asks for, or None."""
    return launchers.count("TRIBUTARY_BUNDLE")


def launcher_workers(group_size: int = 1) -> int:
    """Returns the number of workers that the launcher has started together.

    A new job waits for them, as DDP does. Otherwise a short job could end before the last one has joined.
    """
    return max(1, launchers.processes() // group_size)


def whole_number(name: str, value: object) -> int:
    """Returns an argument that counts something, or raises `Invalid`."""
    if isinstance(value, bool) or not isinstance(value, (int, np.integer)) or value < 1:
        raise Invalid(f"{name}={value!r}: want a whole number of 1 or more")
    return int(value)


def plain(value: Any) -> Any:
    """Returns the value with Python's numbers in place of numpy's and torch's, at any depth."""
    if isinstance(value, dict):
        return {k: plain(v) for k, v in value.items()}
    if isinstance(value, (list, tuple)):
        return (list if isinstance(value, list) else tuple)(plain(v) for v in value)
    if isinstance(value, (np.generic, np.ndarray)):
        return value.tolist()
    if hasattr(value, "numel") and hasattr(value, "tolist"):  # a tensor; torch may not be installed
        return value.item() if value.numel() == 1 else value.tolist()
    return value


def without_ignored(options: dict, rule: str) -> dict:
    """Returns the options of a torch optimizer or parameter group without those that change nothing for `rule`."""
    kept = {
        k: v
        for k, v in options.items()
        if k not in IGNORED and (k not in IGNORED_WHEN_OFF or v or (k, rule) == ("maximize", "sgd"))
    }
    if rule in ("adam", "adamw") and kept.get("decoupled_weight_decay") == (rule == "adamw"):
        del kept["decoupled_weight_decay"]
    return kept


def with_base_rates(optimizer: dict) -> dict:
    """Returns a job's section `optimizer`, with `lr` moved into `base_hyper` for rules that wrap a base rule."""

    def moved(part: dict, inherited: dict) -> dict:
        hyper = dict(part.get("hyper") or {})
        if part.get("rule", optimizer.get("rule")) not in WITH_BASE or "lr" not in {**inherited, **hyper}:
            return part
        base = hyper.get("base_hyper", inherited.get("base_hyper")) or {}
        hyper["base_hyper"] = {**base, "lr": hyper.pop("lr")} if "lr" in hyper else {"lr": inherited["lr"], **base}
        return {**part, "hyper": hyper}

    out = moved(optimizer, {})
    if out.get("groups"):
        own = optimizer.get("hyper") or {}
        out = {
            **out,
            "groups": [
                moved(g, own if g.get("rule", out.get("rule")) == out.get("rule") else {}) for g in out["groups"]
            ],
        }
    return out


def with_numbered_groups(optimizer: dict, tensors: list[dict]) -> dict:
    """Returns a job's section `optimizer` without the groups' lists of `tensors`, which get their group's number."""
    groups = optimizer.get("groups")
    if not isinstance(groups, list):
        return optimizer
    numbers = {name: i for i, group in enumerate(groups, 1) for name in group.get("tensors", ())}
    for tensor in tensors:
        if tensor["name"] in numbers:
            tensor["group"] = numbers[tensor["name"]]
    return {**optimizer, "groups": [{k: v for k, v in group.items() if k != "tensors"} for group in groups]}


def with_clip(settings: dict, clip: object) -> dict:
    """Returns the settings with `clip`, a norm or the job's section optimizer.clip."""
    optimizer = settings.get("optimizer", {})
    return {**settings, "optimizer": {**optimizer, "clip": {**optimizer.get("clip", {}), **clip_section(clip)}}}


def clip_section(clip: object) -> dict:
    """Returns the job's form of a `clip` argument."""
    if isinstance(clip, dict):
        return clip
    if isinstance(clip, bool) or not isinstance(clip, (int, float)) or not clip >= 0:
        raise Invalid(f"clip={clip!r}: want the largest norm of the aggregated gradient, such as clip=1.0, or None")
    return {"norm": 0 if clip == float("inf") else clip}
