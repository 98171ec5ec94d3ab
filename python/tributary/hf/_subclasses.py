"""Inspects subclasses of transformers.Trainer for their own data order, parameters and unsupported state."""

import inspect
from typing import Any

import torch
import transformers

from .._base.findings import Refusals
from .._base.guard import guarded
from .._base.inspection import words_in
from ..errors import Invalid

# The methods that scripts call, and those that this package calls from outside of its Trainer.
ENTRIES = ("__init__", "train", "evaluate", "predict", "get_train_dataloader", "_maybe_log_save_evaluate")


def overrides(trainer: transformers.Trainer, name: str) -> list[Any]:
    """Returns the overrides of a method in the trainer's classes, without those of this package."""
    classes = (cls for cls in type(trainer).__mro__ if cls is not transformers.Trainer and name in vars(cls))
    return [
        method
        for method in (inspect.unwrap(vars(cls)[name]) for cls in classes)
        if not method.__module__.startswith("tributary.")
    ]


def has_own_order(trainer: transformers.Trainer) -> bool:
    """Whether the trainer chooses its batches in another way than a shuffle of its data set."""
    methods = ("get_train_dataloader", "_get_train_sampler", "_get_dataloader")
    sampling = getattr(trainer.args, "train_sampling_strategy", "random")
    shuffles = sampling == "random" and not getattr(trainer.args, "group_by_length", False)
    return not shuffles or any(overrides(trainer, name) or name in vars(trainer) for name in methods)


def generation_batches(args: transformers.TrainingArguments) -> int:
    """Returns the number of batches for which an online trainer, such as TRL's for GRPO, keeps its completions.

    It is 0 for other trainers.
    """
    return int((getattr(args, "steps_per_generation", None) or 0) * getattr(args, "num_iterations", 1))


def _reached(classes: tuple[type, ...], names: set[str], without: object = None) -> set[str]:
    """Returns the names that some methods use, directly or through others. The method `without` is not followed."""
    found: set[str] = set()
    while names := names - found:
        found |= names
        methods = [vars(cls)[name] for cls in classes for name in names & vars(cls).keys()]
        functions = (inspect.unwrap(m) for m in methods if inspect.isfunction(m) and m is not without)
        names = {name for f in functions if inspect.isfunction(f) for name in words_in(f.__code__)}
    return found


@guarded
def skipped_methods(trainer: Any) -> list[str]:
    """Names the overrides of methods that only the training loop of the installed transformers calls."""
    base = transformers.Trainer
    of_loop = _reached((base,), {"_inner_training_loop"})
    running = _reached(type(trainer).__mro__, set(ENTRIES), without=base._inner_training_loop)
    return sorted(
        name for name in of_loop - running if inspect.isfunction(vars(base).get(name)) and overrides(trainer, name)
    )


def refuse_skipped_methods(trainer: Any, refuse: Refusals, has_checkpoint: bool) -> None:
    """Refuses a subclass some of whose code would not run. Without a checkpoint, no loop loads one."""
    for name in skipped_methods(trainer) or ():
        if name.startswith("_load_") and not has_checkpoint:
            continue
        refuse(
            "skipped-method",
            f"job {trainer.job!r}: {type(trainer).__name__}.{name} would not run, because the job has its own training "
            "loop: move its code into training_step or a callback",
        )


def refuse_own_state(trainer: transformers.Trainer) -> None:
    """Raises `Invalid` if the class has its own training loop, or state that cannot move with a rank."""
    args = trainer.args
    name = type(trainer).__name__
    for method, calls in (
        ("train", {"train", "_inner_training_loop"}),
        ("_inner_training_loop", {"super"}),
        ("_run_epoch", set()),
    ):
        if any(not calls & set(own.__code__.co_names) for own in overrides(trainer, method)):
            raise Invalid(
                f"{name}.{method} has a training loop of its own, which would not train the job: "
                "call tributary.wrap in that loop"
            )
    if args.gradient_accumulation_steps % (generation_batches(args) or 1):
        raise Invalid(
            f"{name} would keep completions for later steps, and they are lost when a rank moves to another process: "
            "make gradient_accumulation_steps a multiple of steps_per_generation * num_iterations, "
            f"which is {generation_batches(args)}"
        )
    if getattr(args, "sync_ref_model", False):
        raise Invalid(
            "sync_ref_model moves a model that a restarted process would lose: "
            "leave it out, or write the loop with opt.shadow()"
        )


def trained_module(trainer: Any, optimizer: torch.optim.Optimizer) -> torch.nn.Module:
    """Returns the trainer's model.

    If the optimizer also trains other modules of the trainer, such as a loss, the result has them all.
    """
    optimized = {id(p) for g in optimizer.param_groups for p in g["params"] if p.requires_grad}
    missing = optimized - {id(p) for p in trainer.model.parameters()}
    others = {}
    for name, value in vars(trainer).items() if missing else ():
        for key, module in value.items() if isinstance(value, dict) else [("", value)]:
            if isinstance(module, torch.nn.Module) and missing & {id(p) for p in module.parameters()}:
                others[f"{name}_{key}".rstrip("_").replace(".", "_")] = module
    return torch.nn.ModuleDict({"model": trainer.model, **others}) if others else trainer.model
