"""The findings for which a script is refused, because its result would be wrong, and `allow=`, which accepts them."""

from typing import Callable, Iterable, Union

from ..errors import Invalid, Refused

# By name, what the script does, and what happens if it allows that. The Python reference prints this table.
FINDINGS = {
    "evaluated-weights": ("`step()` follows `opt.eval()` without `opt.train()`.", "The gradient counts as it is."),
    "different-writes": (
        "Ranks or processes write different values to a parameter, or to a tensor of `store=` between two steps.",
        "A parameter gets the write of the lowest rank, and a stored tensor the mean.",
    ),
    "group-gradients": (
        "The processes of a group have different gradients in `step()`.",
        "Only those of its first process count.",
    ),
    "lost-with-number": (
        "The loop keeps more than numbers beside its best score, or sets something up only at one step or epoch.",
        "A restarted process has the number, and lacks the rest.",
    ),
    "learner-numbers": (
        "Under DiLoCo, a counter decides on a rate or the loss, or a best score on a saved file.",
        "A restart resets the number.",
    ),
    "carried-state": (
        "The loop passes a model's hidden state from one step's batch to the next.",
        "A restart resets it, and the ranks of one process share it.",
    ),
    "extra-steps": ("A loop that has made all of its job's steps calls `step()` again.", "The call changes nothing."),
    "overflows": ("A `GradScaler` has dropped 50 gradients of one rank in a row.", "The job trains without them."),
    "same-batches": ("A loop draws its own batches, and another process draws the same ones.", "Both count."),
    "second-pass": ("The loop iterates over an epoch's or a finished job's batches again.", "That pass is empty."),
    "shifting-index": (
        "The index of `enumerate(batches)` decides on `step()` or on a learning rate.",
        "A restart or a takeover changes the result.",
    ),
    "short-epoch": ("The loop leaves an epoch early, and asks for the next.", "It gets the rest of that epoch."),
    "skipped-method": ("A `Trainer` overrides a method that only the original loop calls.", "It does not run."),
    "step-in-backward": ("`step()` runs within `backward()`, before all gradients exist.", "Each call is a step."),
    "sync-batch-norm": (
        "The model has a `SyncBatchNorm`, or Lightning `sync_batchnorm=True`, and the job has several ranks.",
        "It normalizes over one rank's batch.",
    ),
    "rank-clipping": (
        "The job cannot apply a call of `clip_grad_norm_` or `clip_grad_value_` to the mean gradient.",
        "All such calls clip each rank's gradient.",
    ),
    "step-code": (
        "The optimizer has a step hook or a replaced `step`, and the servers compute its update.",
        "`wrap` leaves the update to the servers. Hooks on its result run for each rank, and other code does not run.",
    ),
    "weight-write": (
        "The loop writes to a parameter, and the job cannot repeat that.",
        "The write is dropped. If Lightning makes it after the step, only a restarted process misses it once.",
    ),
    "other-data": (
        "A process has another data set, batch size, seed or sampler than the others, or than before a restart.",
        "Each process takes its ranks' batches from its own data.",
    ),
    "other-start": (
        "An earlier launch has made the job with other weights, and has made no step.",
        "The job starts from the earlier weights.",
    ),
    "other-weights": (
        "A process has other frozen weights than the others, than before a restart, or than a job that it follows.",
        "Each process computes with its own.",
    ),
    "unfrozen": ("A parameter that was frozen at `wrap` gets a gradient.", "The parameter is not trained."),
    "buffer-changes": (
        "The loop changes a buffer that the job lacks, or gives a buffer another shape.",
        "A restart resets the buffer.",
    ),
    "divided-state": (
        "An optimizer divides its state within a process group that the job does not know.",
        "The job cannot continue after a restart.",
    ),
    "flat-loss": ("`ZerothOrder` gets the same loss at all points of its first 5 steps.", "Those steps learn nothing."),
    "frozen-changes": ("The loop changes a frozen parameter or a quantized base.", "A restart resets the tensor."),
    "gradient-edit": (
        "The loop changes gradients before `step()`, other than by a mask or a fixed factor, or a trainer's hook "
        "uses one rank's gradient in place of the mean.",
        "That code acts on each rank's gradient.",
    ),
    "group-size": ("A process group continues a rank from a group of another size.", "The rank's batch changes."),
    "ignored-rates": ("The loop sets learning rates, and the job has a schedule of its own.", "The job's rates count."),
    "large-integers": ("A buffer or a client's array has integers that float32 cannot hold.", "They are rounded."),
    "last-write": (
        "A job's weights are exported or loaded without the loop's write after the last step.",
        "The weights are those before that write.",
    ),
    "missing-state": (
        "A new job gets an optimizer whose `state_dict()` was saved without its state.",
        "The optimizer's state begins anew.",
    ),
    "outside-optimizer": (
        "Another optimizer trains parameters beside a job of several ranks.",
        "Each process trains a copy of its own, which a restart resets.",
    ),
    "phase-batches": (
        "A process repeats the loop for the phases of a rule, and the loop chooses its batches itself.",
        "The phases of a step may get different batches.",
    ),
    "one-process": (
        "A script divides data by `process_index`, computes with a gathered value, or steers by one rank's figure.",
        "The index is no rank, and the value covers one process or rank.",
    ),
    "rank-state": (
        "An object in `store=` differs between the ranks of a step.",
        "The result depends on the number of processes.",
    ),
    "scheduler-state": (
        "A scheduler is not in `store=`, and the job cannot compute its state from the step.",
        "It starts over in a restarted process.",
    ),
    "state-edit": (
        "The loop writes to the `state` of an optimizer in the workers between two steps.",
        "A restart can lose the change.",
    ),
    "step-end": (
        "A trainer's callback raises an error when a new leader repeats the end of a step.",
        "That evaluation or save is left out.",
    ),
    "stream-state": (
        "The `state_dict()` of a stream does not determine its next batch.",
        "A restart or a stop can skip or repeat data.",
    ),
    "table-settings": (
        "An embedding table has a parameter group or a schedule of its own, or is frozen and has `expire`.",
        "The table keeps its module's settings.",
    ),
    "trackers": (
        "Only the main process calls `accelerator.init_trackers()`.",
        "The curves end when another process takes the lead.",
    ),
    "training-weights": (
        "The weights of a schedule-free optimizer are exported or loaded, or evaluated without its state.",
        "They are the weights for training.",
    ),
    "unsharded": (
        "A trained parameter is outside of `fully_shard`.",
        "The job takes it from the group's first process, so the loop must average its gradient.",
    ),
    "unstored-value": (
        "A value in `store=` or in a callback cannot travel between processes, or changes in the optimizer's step.",
        "A restart resets it, or loses its last change.",
    ),
    "world-size": (
        "`world_size`, `epoch_steps` or `num_processes` has assumed another number of ranks than the job has.",
        "The script keeps that number.",
    ),
}

Allow = Union[str, Iterable[str], None]


class Refusals:
    """Raises `Refused` for each finding that the user has not allowed.

    Attributes:
        allowed: The names that the user accepts.
        stop: Is called before the error is raised. A member of a job replaces it, to stop the job.
    """

    def __init__(self, allow: Allow = None) -> None:
        self.allowed = frozenset([allow] if isinstance(allow, str) else allow or ())
        self.stop: Callable[[], None] = lambda: None
        for name in self.allowed.difference(FINDINGS):
            raise Invalid(f"allow= has {name!r}: want names from refusals, which are {', '.join(sorted(FINDINGS))}")

    def allows(self, name: str) -> bool:
        """Reports whether the user accepts a finding."""
        assert name in FINDINGS, name
        return name in self.allowed

    def __call__(self, name: str, text: str) -> None:
        """Refuses a finding, or returns if it is allowed. `text` says what is wrong, where, and what to do instead."""
        if not self.allows(name):
            self.stop()
            raise Refused(f'{text}; if you mean it, pass allow=["{name}"]')
