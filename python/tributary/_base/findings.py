"""The findings for which a script is refused, because its result would be wrong, and `allow=`, which accepts them."""

from typing import Callable, Iterable, Union

from ..errors import Invalid, Refused

# By name, what the script does, and what happens if it allows that. The Python reference prints this table.
FINDINGS = {
    "evaluated-weights": ("`step()` follows `opt.eval()` without `opt.train()`.", "The gradient counts as it is."),
    "different-writes": (
        "Ranks or processes write different values to a parameter.",
        "The write of the lowest rank counts.",
    ),
    "group-gradients": (
        "The processes of a group have different gradients in `step()`.",
        "Only those of its first process count.",
    ),
    "lost-with-number": (
        "The loop keeps weights in memory beside its best score, or sets something up only while its counter is 0.",
        "A restarted process has the number, and lacks the rest.",
    ),
    "overflows": ("A `GradScaler` has dropped 50 gradients of one rank in a row.", "The job trains without them."),
    "same-batches": ("A loop draws its own batches, and another process draws the same ones.", "Both count."),
    "second-pass": ("The loop iterates over an epoch's batches again.", "That pass is empty."),
    "shifting-index": (
        "The index of `enumerate(batches)` decides on `step()` or on a learning rate.",
        "A restart or a takeover changes the result.",
    ),
    "step-in-backward": ("`step()` runs within `backward()`, before all gradients exist.", "Each call is a step."),
    "sync-batch-norm": (
        "The model has a `SyncBatchNorm`, and the job has several ranks.",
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
    "weight-write": ("The loop writes to a parameter, and the servers cannot repeat that.", "The write is dropped."),
    "other-data": (
        "A process has another data set, batch size, seed or sampler than the others, or than before a restart.",
        "Each process takes its ranks' batches from its own data.",
    ),
    "other-weights": (
        "A process has other frozen weights than the others, or than before a restart.",
        "Each process computes with its own.",
    ),
    "unfrozen": ("A parameter that was frozen at `wrap` gets a gradient.", "The parameter is not trained."),
}

Allow = Union[str, Iterable[str], None]


class Refusals:
    """Raises `Refused` for each finding that the user has not allowed.

    Attributes:
        stop: Is called before the error is raised. A member of a job replaces it, to stop the job.
    """

    def __init__(self, allow: Allow = None) -> None:
        self._allowed = frozenset([allow] if isinstance(allow, str) else allow or ())
        self.stop: Callable[[], None] = lambda: None
        for name in self._allowed.difference(FINDINGS):
            raise Invalid(f"allow= has {name!r}: want names from refusals, which are {', '.join(sorted(FINDINGS))}")

    def allows(self, name: str) -> bool:
        """Reports whether the user accepts a finding."""
        assert name in FINDINGS, name
        return name in self._allowed

    def __call__(self, name: str, text: str) -> None:
        """Refuses a finding, or returns if it is allowed. `text` says what is wrong, where, and what to do instead."""
        if not self.allows(name):
            self.stop()
            raise Refused(f'{text}; if you mean it, pass allow=["{name}"]')
