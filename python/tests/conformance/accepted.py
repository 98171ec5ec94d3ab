"""The differences that we accept. The manual's list is generated from this table.

Add a row only if a warning reports the difference, or if it cannot change a model, a decision to stop or a saved result.
"""

import textwrap
from typing import Callable, NamedTuple

from .compare import Difference
from .runs import Run

BATCH_HOOKS = {"on_step_begin", "on_substep_end", "on_pre_optimizer_step", "on_optimizer_step", "on_train_batch_start",
               "on_train_batch_end", "on_before_backward", "on_after_backward", "on_before_zero_grad", "on_before_optimizer_step"}
EVALUATION_BATCH_HOOKS = {f"on_{stage}_batch_{edge}" for stage in ("validation", "test") for edge in ("start", "end")}
FINAL_HOOKS = {"hf": {"on_train_end", "result"}, "lightning": {"on_fit_end", "fitted", "result"}}
TITLES = {"": "Both", "hf": "`Trainer`", "lightning": "Lightning"}


class Row(NamedTuple):
    """A kind of difference. `framework` is "" if both have it."""

    framework: str
    covers: Callable[[Difference, Run], bool]
    reason: str


def further_entries(d, run):
    if d.role != "file":
        return False
    if d.kind != "reads":
        return d.place in ("rng_state.pth", "rng_state_N.pth")
    in_optimizer = d.place == "optimizer.pt" or d.field[0] == "optimizer_states"
    return in_optimizer and (d.field[-1] in ("job", "job_step", "saved_by") or d.want is None and d.field[-1] in ("step", "initial_lr"))


def whole_validation(d, run):
    return d.field[:1] == ("val_progress",) or not run.failure and d.kind == "adds" and d.place in EVALUATION_BATCH_HOOKS


def late_resets(d, run):
    return d.field in (("has_grad",), ("last_batch",)) or d.field[:2] == ("stateful_callbacks", "TrainerControl")


def leader_evaluates(d, run):
    if d.place == "on_prediction_step":
        return bool(run.failure) or (d.role, d.kind) in (("leader", "adds"), ("other", "lacks"))
    if d.field == ("training",):  # Each training step sets the mode again.
        return d.role in ("other", "survivor")
    return (d.role, d.kind) == ("other", "lacks") and d.place in ("on_evaluate", "on_save")


def exact_losses(d, run):
    is_unpadded = d.field[-1:] == ("eval_n",) and (d.want, d.got) == (12, 11)
    return not run.failure and (is_unpadded or d.field[-1:] in (("eval_loss",), ("train_loss",)))


def whole_steps(d, run):
    c = run.options
    is_uneven = c["data"] == "same" and c["batches"] % c["accumulate"]
    is_longer = (d.kind, d.place) == ("adds", "on_substep_end") or (d.field, d.place) == (("sync",), "on_step_begin")
    return not run.failure and is_uneven and (is_longer or d.field[-1:] == ("epoch",))


def unclipped(d, run):
    return not run.failure and not run.options["clip"] and d.field[-1:] == ("grad_norm",) and d.got is None


def unsynced(d, run):
    return d.field[-1:] in (("loss",), ("loss_step",), ("loss_epoch",)) and (d.role != "file" or not run.failure)


def hooks_of_ranks(d, run):
    if d.role != "survivor" or d.place not in BATCH_HOOKS:
        return False
    # A later rank's hooks follow those of rank 0, with the scheduler's step and a validation within the step.
    follows_validation = run.options["accumulate"] > 1 and d.field[:1] in (("metrics",), ("best",), ("stop",))
    return d.kind == "repeats" or d.field == ("rate",) or follows_validation


def old_weights(d, run):
    is_not_asked_yet = d.field == ("stop",) and not d.got  # The script asks to stop by its global_step.
    return bool(run.failure) and (d.field == ("weights",) or is_not_asked_yet) and d.place in ("on_optimizer_step", "on_train_batch_end")


def restarted(d, run):
    return (d.role, d.kind) == ("restarted", "reads") and d.place != "result"


def own_logs(d, run):
    if d.role not in ("other", "survivor") or d.place in FINAL_HOOKS["hf"]:
        return False
    is_repeated_rate = d.role == "survivor" and d.field == ("rate",)
    return is_repeated_rate or d.field[:1] in (("history",), ("best",), ("logs",)) or (d.kind, d.place) == ("lacks", "on_log")


def late_stop(d, run):
    if d.role != "other":
        return False
    if d.field == ("stop",):
        return True
    if d.place in FINAL_HOOKS[run.options["framework"]]:
        return False
    is_last_step = d.step >= run.trace_of(True)[-1].step
    return d.kind in ("adds", "lacks", "reorders") and is_last_step or d.field[:1] in (("best",), ("metrics",))


def killed_after_the_end(d, run):
    return d.kind == "status" and d.got == 1 and "after the job had ended: signal: killed" in run.log


def epoch_goes_on(d, run):
    return not run.failure and d.role != "run" and "should_epoch_stop has no effect" in run.log


def skipped_method(d, run):
    return d.kind == "lacks" and f".{d.place} does not run" in run.log


def repeated_step(d, run):
    if d.role != "survivor":
        return False
    if d.kind == "repeats":
        return d.place in ("on_log", "on_save_checkpoint")
    repeated = BATCH_HOOKS if run.options["framework"] == "lightning" else ("on_epoch_begin", "on_step_begin")
    is_repeated = d.step <= run.failure.step + 1 and (run.options["framework"] == "lightning" or run.failure.how == "rollback")
    return d.field == ("weights",) and d.place in repeated and is_repeated


def later_launch(d, run):
    is_further_log = d.place in ("metrics.csv", "hparams.yaml") and "version_0" not in d.path
    return bool(run.failure) and (d.role, d.kind) == ("file", "adds") and is_further_log


def rolled_back(d, run):
    is_lost_batch = d.place == "on_train_batch_end" and d.field[:1] in (("best",), ("metrics",), ("counted",), ("epoch",))
    return bool(run.failure) and run.failure.how == "rollback" and d.role == "survivor" and (d.kind == "repeats" or is_lost_batch)


ROWS = [
    Row("", further_entries,
        "A checkpoint has a few additional entries, and one process's random state, since seeds follow ranks and steps."),
    Row("", late_resets, "Gradients are cleared, and the trainer's flags are reset, later than under DDP."),
    Row("", hooks_of_ranks, "The hooks of a batch run once for each rank that a process serves."),
    Row("", old_weights, "After any but its last rank, a process still has the step's old weights and `global_step`."),
    Row("", restarted,
        "A restarted process begins the script again, and repeats the hooks of the last step with that step's result."),
    Row("", late_stop, "The other processes learn of a stop one batch later than the leader."),
    Row("", killed_after_the_end,
        "If another process than the leader is killed after the last step, it is not restarted, and the status is 1."),
    Row("", repeated_step,
        "A process that takes the lead repeats the last step's logging and save, with `on_log` or `on_save_checkpoint`. "
        "The hooks that begin this step, and with Lightning its batches, then see the new weights and make no update."),
    Row("", rolled_back,
        "After a rollback, every process runs the hooks of the repeated steps again. The batch that meets the rollback "
        "ends with the state from before it, and neither logs nor saves."),
    Row("hf", leader_evaluates, "Only the leader evaluates and saves. The others compute some of its batches."),
    Row("hf", exact_losses,
        "`eval_loss` and `train_loss` cover each example and each rank once. DDP pads the evaluation, and may report one "
        "rank's `train_loss`."),
    Row("hf", whole_steps,
        "Every step has all of its batches. Under DDP, an epoch that the accumulation does not divide ends with a shorter step."),
    Row("hf", unclipped, "The gradient's norm is logged only if the job clips."),
    Row("hf", own_logs,
        "During the training, only the leader has the job's logs and its best metric. Right after a takeover or a "
        "rollback, the optimizer may show the rate of a later step."),
    Row("hf", epoch_goes_on, "`should_epoch_stop` has no effect, because the step determines the epoch. A warning says so."),
    Row("hf", skipped_method, "A subclass's method does not run if only the original training loop calls it. A warning names it."),
    Row("lightning", whole_validation,
        "Validation and test data are not padded or divided by a sampler, so hooks and counters see every batch once."),
    Row("lightning", unsynced, "`sync_dist` has no effect: what `training_step` logs covers rank 0."),
    Row("lightning", later_launch,
        "A process that finds the job finished leaves its log as it is, and logs what follows `fit` in a new version."),
]


def is_accepted(difference, run):
    """Reports whether a row covers a difference of a run from its reference."""
    return any(row.framework in ("", run.options["framework"]) and row.covers(difference, run) for row in ROWS)


def manual():
    """Returns the list for docs/reference/framework-differences.md."""
    parts = []
    for framework, title in TITLES.items():
        items = (textwrap.fill(f"* {row.reason}", 120, subsequent_indent="  ") for row in ROWS if row.framework == framework)
        parts.append(f"### {title}\n\n" + "\n".join(items) + "\n")
    return "\n".join(parts)
