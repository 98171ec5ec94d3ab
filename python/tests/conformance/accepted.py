"""The differences that we accept. The manual's page is generated from this table.

Add a row only if it cannot change a model, a decision to stop, or a saved or monitored figure.
"""

import textwrap
from typing import Callable, NamedTuple

from . import loop_rows
from .compare import Difference
from .runs import Run

BATCH_HOOKS = {"on_step_begin", "on_substep_end", "on_pre_optimizer_step", "on_optimizer_step", "on_train_batch_start",
               "on_train_batch_end", "on_before_backward", "on_after_backward", "on_before_zero_grad", "on_before_optimizer_step"}
EVALUATION_BATCH_HOOKS = {f"on_{stage}_batch_{edge}" for stage in ("validation", "test") for edge in ("start", "end")}
FINAL_HOOKS = {"hf": {"on_train_end", "result"}, "lightning": {"on_fit_end", "fitted", "result"}}
TITLES = {"": "Both trainers", "hf": "`Trainer`", "lightning": "Lightning", "accelerate": "Accelerate and Fabric"}
INTRODUCTION = """\
# Differences from DDP

<!-- Generated: edit python/tests/conformance/accepted.py, and run `python -m conformance` in python/tests. -->

Under `tributary run`, a script for [`Trainer`, Lightning or Accelerate](../frameworks.md) sees the same hooks and
values as under DDP, and saves the same files. The leader is the process that logs and saves, like DDP's rank 0. For
Accelerate, that holds on the same batches: `opt.epochs` shuffles in its own way, and does not pad an epoch's last step.

A [test](../../python/tests/conformance/__init__.py) checks this with random configurations. It compares a job with plain
DDP, and then with runs in which a process is killed, the launcher gets a signal, or the job rolls back. It accepts only
the following differences.
"""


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
    if d.field[0] == "callbacks":
        return d.field[-1] == "tributary"
    return in_optimizer and (d.field[-1] == "tributary" or d.want is None and d.field[-1] in ("step", "initial_lr"))


def other_shares(d, run):
    if d.field[:1] == ("val_progress",):
        return True
    hooks = EVALUATION_BATCH_HOOKS | {"module.on_validation_epoch_end"}
    return d.role in ("leader", "other") and d.place in hooks and d.kind == "adds"


def stop_within_a_step(d, run):
    asks = (run.options["ask"], run.options["ask_in"]) == ("stop", "on_train_batch_start")
    return asks and (d.role, d.kind) == ("leader", "adds") and d.place in BATCH_HOOKS and d.step == run.trace_of(True)[-1].step


def late_resets(d, run):
    return d.field in (("has_grad",), ("last_batch",))


def unpushed_figures(d, run):
    is_before_update = d.place in BATCH_HOOKS - {"on_train_batch_end"} or run.options["accumulate"] > 1 and d.place in (*BATCH_HOOKS, "on_save_checkpoint")
    return is_before_update and d.field in (("metrics", "loss"), ("metrics", "loss_step"))


def figures_of_a_lost_step(d, run):
    is_near = bool(run.failure) and run.failure.how == "rollback" and abs(d.step - run.failure.step) <= 1
    return is_near and d.role == "survivor" and d.field[:1] == ("metrics",) and d.place not in FINAL_HOOKS["lightning"]


def leaders_metrics(d, run):
    unsynced = ["total_step", "share", *["test", "test_epoch"] * run.options["unsynced"]]
    is_of_one_rank = bool(d.field) and d.field[-1] in unsynced or not run.options["sync_dist"]
    is_other_rank = d.role == "other" and d.place in FINAL_HOOKS["lightning"] or d.role == "survivor" and d.place in BATCH_HOOKS
    return is_other_rank and d.field[:1] == ("metrics",) and is_of_one_rank


def on_its_own_disk(d, run):
    if run.options["disks"] != "local" or d.place == "prepare_data":
        return run.options["disks"] == "local"
    is_best = any(event.reads.get("best") == d.path for event in run.trace_of(True)[-1:])
    return bool(run.failure) and d.role == "file" and d.kind == "lacks" and d.place == "N.ckpt" and not is_best


def hooks_of_ranks(d, run):
    if d.place in ("on_step_begin", "on_optimizer_step"):
        return False
    return (d.role, d.kind) == ("survivor", "repeats") and d.place in BATCH_HOOKS


def _is_save_of_batch(d, run):
    """Reports whether the hook may be within on_train_batch_end, where the script saves. The files are compared too."""
    return d.place == "on_save_checkpoint" and (run.options["ask"], run.options["ask_in"]) == ("save", "on_train_batch_end")


def _reads_validation(d, run):
    begins_again = d.place == "on_train_epoch_start" and bool(run.failure) and run.failure.how == "rollback"
    is_in_step = d.place in BATCH_HOOKS or _is_save_of_batch(d, run) or begins_again
    return d.role == "survivor" and is_in_step and d.field[:1] in (("metrics",), ("best",), ("stop",))


def restarted(d, run):
    return (d.role, d.kind) == ("restarted", "reads") and d.place != "result"


def late_stop(d, run):
    if run.failure and run.failure.how == "rollback" and run.options["ask_in"] == "on_train_batch_start":
        return (d.place, d.field) == ("on_train_epoch_end", ("stop",))  # The job has stopped before the batch that asks.
    if d.role != "other":
        return False
    if d.field == ("stop",):
        return True
    if d.place in FINAL_HOOKS[run.options["framework"]]:
        return False
    is_last_step = d.step >= run.trace_of(True)[-1].step
    # A validation within the dropped step has the hooks and the step of the one that it has missed.
    is_dropped = run.trace_of(True)[-1].reads["stop"] and (d.kind == "reorders" or d.field in (("epoch",), ("rate",)))
    return is_last_step and (d.kind in ("adds", "lacks") or is_dropped) or d.field[:1] in (("best",), ("metrics",))


def killed_after_the_end(d, run):
    return d.kind == "status" and d.got == 1 and "after the job had ended: signal: killed" in run.log


def repeated_step(d, run):
    if d.role != "survivor":
        return False
    if d.kind == "repeats":
        return d.place in ("on_log", "on_evaluate", "on_save", "on_save_checkpoint")
    if d.step > run.failure.step + 1:
        return False
    if run.options["framework"] == "hf":
        is_result = d.field == ("weights",) or d.field == ("history",) and run.options["gradients"] == "logged"  # in the update
        return run.failure.how == "rollback" and is_result and d.place in ("on_epoch_begin", "on_step_begin")
    is_repeated = d.step < run.failure.step if run.failure.how == "rollback" else d.step == run.failure.step - 1
    if is_repeated and d.field in (("metrics", "total"), ("metrics", "total_step")):
        return d.place in BATCH_HOOKS - {"on_train_batch_end"}
    hooks = BATCH_HOOKS | {"on_train_epoch_start"} if run.failure.how == "rollback" else BATCH_HOOKS
    return d.field == ("weights",) and d.place in hooks or run.options["accumulate"] > 1 and _reads_validation(d, run)


def second_call(d, run):
    # The script's other callbacks have the same state and figures in all processes.
    is_checkpoint = d.place.startswith(("OwnModelCheckpoint.", "OwnNamed."))
    sees_own_rank = d.place.startswith("OwnEarlyStopping.") and run.options["monitor"] == "loss" and not run.options["sync_dist"]
    return (d.role, d.kind) == ("survivor", "repeats") and (is_checkpoint or sees_own_rank)


def later_launch(d, run):
    is_further_log = d.place in ("metrics.csv", "hparams.yaml") and "version_0" not in d.path
    return bool(run.failure) and (d.role, d.kind) == ("file", "adds") and is_further_log


def rolled_back(d, run):
    return bool(run.failure) and run.failure.how == "rollback" and (d.role, d.kind) == ("survivor", "repeats")


def all_batches(d, run):
    return d.place == "on_prediction_step" and (d.kind == "adds" or bool(run.failure))


def padded_evaluation(d, run):
    is_padded = not run.failure and run.options["held_out"] == 11 and not run.options["drop_last"]
    return is_padded and (d.field[-1:] == ("eval_loss",) or d.field[-1:] == ("eval_n",) and (d.want, d.got) == (12, 11))


def leaders_loss(d, run):
    return d.role == "other" and d.field[-1:] == ("train_loss",)


def discarded_log(d, run):
    is_lost_read = bool(run.failure) and run.failure.how == "rollback" and 0 <= d.step - run.failure.step <= 1
    is_unasked = run.options["ask_in"] == "on_log" and d.place not in FINAL_HOOKS["hf"]
    return is_lost_read and is_unasked and d.role == "survivor" and d.field in (("history",), ("best",), ("training",))


def late_on_an_empty_disk(d, run):
    if not run.failure or run.options["disks"] != "local" or "another process of this launch has led to the end" not in run.log:
        return False
    is_refused = d.role == "run" and (d.kind == "status" or d.kind == "raises" and "no leader has told this process" in d.got)
    return (d.role, d.place) == ("restarted", "result") or is_refused and "no leader has told this process" in run.log


def on_another_disk(d, run):
    if not run.failure or run.options["disks"] != "local" or d.role != "file":
        return False
    best = run.files.get("out/trainer_state.json", {}).get("best_model_checkpoint")
    if d.path == "out/scores.pt":
        return True
    return d.kind in ("lacks", "adds") and d.path.startswith("out/checkpoint-") and not d.path.startswith(f"{best}/")


ROWS = [
    Row("", further_entries,
        "A checkpoint has a few additional entries. It has the random state of only one process, because the job derives "
        "its seeds from the rank and the step."),
    Row("lightning", late_resets, "Gradients are cleared, and the trainer's flags are reset, later than under DDP."),
    Row("lightning", late_stop,
        "The other processes learn of an early stop only when they send their next gradient. They run the hooks of that "
        "step, and the job drops the gradient. Then they end the epoch."),
    Row("", hooks_of_ranks, "A process that serves several ranks, as after a failure, runs the hooks of a batch once for each rank, "
        "each time from the state of the callbacks with which the step began."),
    Row("", restarted,
        "A restarted process runs the script from its beginning, and repeats the hooks of the last step with that step's result."),
    Row("", repeated_step,
        "A new leader repeats the last step's logging and save, so their hooks may run twice, from the same state. With "
        "`Trainer`, that covers every hook between two updates that asks who leads. With Lightning it also repeats that step's batches. "
        "Their hooks, and after a rollback those that begin the step's epoch, see the step's result or a later figure, and "
        "make no update."),
    Row("lightning", second_call,
        "A new leader runs a hook of an epoch's end a second time if it belongs to a subclass of `ModelCheckpoint`, or if "
        "the callback's saved state or monitored figure differs from the last leader's. What that call does to the module is undone."),
    Row("", rolled_back,
        "After a rollback, every process runs the hooks of the repeated steps again."),
    Row("", killed_after_the_end,
        "If a process other than the leader is killed after the last step, it is not restarted, and the exit status is 1."),
    Row("hf", all_batches, "`on_prediction_step` runs for every batch of an evaluation, and not only for those of its process."),
    Row("hf", padded_evaluation, "`eval_loss` and the metrics cover each example once, where DDP pads the evaluation data."),
    Row("hf", discarded_log,
        "When a server is lost, `on_log` waits until the job has repeated the step, and so does what it would have requested."),
    Row("hf", late_on_an_empty_disk,
        "A process that starts on an empty disk after the others have ended saves nothing, and has no history. With "
        "`load_best_model_at_end` it raises an error."),
    Row("hf", leaders_loss, "The other processes return the leader's `train_loss`, which is the one that is saved."),
    Row("hf", on_another_disk,
        "With local disks, a checkpoint other than the best, like a file of your own, stays on the machine that has written it."),
    Row("lightning", other_shares,
        "Every process validates and tests as DDP's rank 0, but the shares of the ranks are not padded. It first runs the "
        "script's hooks for the other ranks' batches, and those that log what these have collected. There, "
        "`is_global_zero` is false, and changes to the script's objects are undone."),
    Row("lightning", stop_within_a_step,
        "If the training stops between two accumulated batches, the leader runs the other ranks' batches of that step in the "
        "same way, so that the last figures have them."),
    Row("lightning", unpushed_figures,
        "A number with `sync_dist=True` covers all ranks from the step's update on. Earlier hooks of that step see their own "
        "rank's number, and so does the progress bar. A hook that stops, logs or steers the training by it is refused."),
    Row("lightning", figures_of_a_lost_step,
        "The hooks that end a step which a failed server has just lost may see the figures of one rank. They neither log, "
        "save a checkpoint nor stop the training, and run again."),
    Row("lightning", leaders_metrics,
        "A metric without `sync_dist` is rank 0's in all processes after `fit`. After a failure, the hooks of another rank's "
        "batch may also see rank 0's value of the last epoch. A hook that steers the loss by such a metric is refused."),
    Row("lightning", on_its_own_disk,
        "With local disks, each machine prepares the data, and a checkpoint other than the best stays where it was written. "
        "A process that neither trains nor leads, and starts when the others have left, lacks the best one too."),
    Row("lightning", later_launch,
        "A process that finds the job finished keeps the existing CSV log, and logs anything after `fit` in a new version."),
]
ROWS += [Row("accelerate", *row) for row in loop_rows.ROWS]


def is_accepted(difference, run):
    """Reports whether a row covers a difference of a run from its reference."""
    framework = run.options["framework"]
    return any(row.framework in (framework, "" if framework != "accelerate" else None) and row.covers(difference, run) for row in ROWS)


def manual():
    """Returns docs/reference/framework-differences.md."""
    parts = [INTRODUCTION]
    for framework, title in TITLES.items():
        items = (textwrap.fill(f"* {row.reason}", 120, subsequent_indent="  ") for row in ROWS if row.framework == framework)
        parts.append(f"## {title}\n\n" + "\n".join(items) + "\n")
    return "\n".join(parts)
