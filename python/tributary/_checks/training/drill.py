"""The script's side of `tributary run --drill`, which tests that a unit is the same in a restarted process.

Each process is killed just before its push. The samples of the restarted one must agree to 1e-5, and gradients and
buffers on a GPU to 1e-2. On a device without deterministic kernels, gradients that differ by 1 % to 25 % only get a
warning, if all else agrees. A run that never reaches one of the steps fails. A drill turns overlap off, and uses up no
restart. It refuses steps that the job lacks or has reached, and jobs that cannot repeat a step: those with
`recompute=False`, staleness that is not `pinned`, `on_loss: shrink`, `closing` or DiLoCo.
"""

import json
import logging
import os
import pathlib
import signal
from typing import Callable, SupportsFloat

from ..._loop.description import JobDescription
from ..._loop.devices import kernels_are_deterministic
from ..._loop.member import Member
from ..._loop.rates import Rates
from ..._loop.tensors import ModelTensors
from ...errors import Invalid
from ..samples import Prints, differences, first_difference, prints_of
from .check import Push, UnguardedCheck
from .drill_folder import DrillFolder
from .takeover import Takeover

log = logging.getLogger("tributary")

VARIABLE = "TRIBUTARY_RUN_DRILL"
OTHER_BATCH = "another batch"
TOLERANCE = 1e-5
GPU_TOLERANCE = 1e-2  # The order of sums varies from run to run, often in half precision.
ROUNDING = 0.25  # Kernels that are chosen by timing round differently, and a deep network amplifies that.
NOISE = 0.01  # A gradient that is far smaller than the others may consist of rounding errors.


def refuse_drill(what: str) -> None:
    """Raises `Invalid` under a drill. `what` is the reason why the job cannot repeat a unit."""
    if os.environ.get(VARIABLE):
        raise Invalid(f"a job with {what} cannot repeat a step at the same weights: leave out --drill")


def why_unrepeatable(description: JobDescription) -> str:
    """Names the setting with which a successor would not get a killed process's unit, or returns ""."""
    settings = description.options["settings"]
    if not description.recomputes:
        return "recompute=False"
    if settings.get("staleness") and not settings.get("pinned"):
        return "asynchronous steps (staleness)"
    if settings.get("on_loss") == "shrink" or settings.get("closing"):
        return "steps that go on without a rank (on_loss, closing)"
    return ""


def refuse_unrepeatable(description: JobDescription) -> None:
    """Refuses a drill of a job that cannot repeat a unit."""
    if why := why_unrepeatable(description):
        refuse_drill(why)


class Drill(UnguardedCheck):
    """Kills each process once at each of the drill's steps, and compares the units that are computed again."""

    def __init__(self, member: Member, description: JobDescription, tensors: ModelTensors, rates: Rates) -> None:
        order = json.loads(os.environ.get(VARIABLE) or "{}")
        self.steps: list[int] = order.get("steps", [])
        self._folder = DrillFolder(order.get("folder", ""))
        self._takeover = Takeover(member, rates, self._folder, self.steps, description.options["settings"])
        self._member = member
        self._due = member.due
        self._tensors = tensors
        self._tables = description.tables
        self._rates = rates
        self._batches: list[Prints] = []  # of the present unit
        self._compared: int | None = None  # the step of a comparison that has yet to be reported

    def _file(self, *parts: object) -> pathlib.Path:
        return self._folder / ".".join(map(str, (self._member.job, *parts)))

    def epochs_planned(self, epoch_of: Callable[[int], int]) -> None:
        self._takeover.epoch_of = epoch_of

    def pulled(self) -> None:
        """Checks the steps after the first pull, and reports a step once all its ranks have passed."""
        if self.steps and self._due.pulls == 1 and not self._due.ended:
            self._member.site.first(self._check_steps)
        if self._compared is not None:
            self._report(self._compared)
        if self._due.ended:
            self._takeover.job_ended()

    def _report(self, step: int) -> None:
        if self._due.steps_done <= step:
            return
        self._compared = None
        if not self._folder.claim(self._file(step, "same").name):
            return
        if rounded := self._folder.read(self._file(step, "rounded").name):
            log.warning(
                "job %r: drill at step %d: in a restarted process %s, which may be the device's rounding or lost "
                "state: to tell, set torch.use_deterministic_algorithms(True), torch.backends.cudnn.benchmark = False "
                "and CUBLAS_WORKSPACE_CONFIG=:4096:8",
                self._member.job,
                step,
                rounded,
            )
            return
        log.warning(
            "job %r: drill at step %d: a restarted process computes the same; "
            "the drill cannot see state that acts only later, or outside of the gradient",
            self._member.job,
            step,
        )

    def _check_steps(self) -> None:
        if self._file("joined").exists():
            return
        # At the step at which a job resumes, the killed process would remember no more than its successor.
        first = self._due.step + 1 if self._due.step else 0
        for step in self.steps:
            if not first <= step < self._member.steps:
                raise Invalid(
                    f"--drill {step}: job {self._member.job!r} is at step {self._due.step} of {self._member.steps}: "
                    "want a step between these" + (", or --fresh to start over" if step < first else "")
                )
        self._file("joined").touch()

    def beginning(self, late: bool) -> None:
        """Forgets the batches of the last unit."""
        self._batches.clear()

    def batch(self, batch: object, source: str) -> None:
        """Takes the fingerprints of a batch, before the loop can change it."""
        if self._due.step in self.steps:
            self._batches.append(prints_of(batch, str(len(self._batches))))

    def before_push(self, push: Push) -> None:
        if self._due.step in self.steps and not self._due.phase:
            self._kill_or_compare(push.loss, push.null)
        if self._takeover.pending:
            self._takeover.before_push()

    def _kill_or_compare(self, loss: SupportsFloat | None, null: bool) -> None:
        """Ends the process at a step of the drill, unless it is a successor that has computed the same unit."""
        site = self._member.site
        step = self._due.step
        unit = self._describe(loss, null)
        file = self._file(step, f"rank-{self._due.rank}-{site.me}")
        killed = self._file(step, f"killed-{self._folder.index}")
        if not site.any(killed.exists()):
            if not file.exists():
                self._folder.write(file.name, json.dumps(unit))
            killed.touch()
            self._folder.announce_kill()
            site.any(True)  # No member of a group may die before all have written.
            os.kill(os.getpid(), signal.SIGKILL)
        if site.any(not file.exists()):  # The killed process had further ranks, and did not reach this one.
            return
        first = json.loads(file.read_text())
        self._note_rounding(first["gradients"], unit["gradients"])
        if found := next(filter(None, site.all(self._compare(first, unit))), None):
            self._fail(found)
        self._compared = step

    def _describe(self, loss: SupportsFloat | None, null: bool) -> dict[str, Prints]:
        tensors = self._tensors
        tensors.find_buffers()
        gradients = prints_of({name: p.grad for name, p in tensors.named_parameters.items()})
        gradients.update(prints_of([anchor.grad for anchor in self._tables.anchors], "table"))
        if not self._member.kind.runs_backward:
            gradients = prints_of(loss, "the loss")
        return {
            "batch": {name: x for batch in self._batches for name, x in batch.items()},
            "rates": {f"{name}:{i}": [x] for name, of in self._rates.named().items() for i, x in enumerate(of)},
            "gradients": {} if null else gradients,
            "buffers": prints_of({name: tensors.all[i] for name, i in tensors.buffer_indexes.items()}),
        }

    def _note_rounding(self, first: Prints, now: Prints) -> None:
        """Leaves the largest difference of the gradients for the step's report, unless they count as the same."""
        share, name = max(((x, name) for name, x in differences(first, now, NOISE).items()), default=(0, ""))
        if share > GPU_TOLERANCE:
            file = self._file(self._due.step, "rounded")
            self._folder.write(file.name, f"the gradient of {name} differs by {100 * share:.1f} %")

    def _compare(self, first: dict[str, Prints], now: dict[str, Prints]) -> list[str]:
        """Returns the differences between two computations of a unit, in words."""
        on_cpu = all(t.device.type == "cpu" for t in self._tensors.all)
        tolerance = TOLERANCE if on_cpu else GPU_TOLERANCE
        of_gradients = tolerance if on_cpu or kernels_are_deterministic() else ROUNDING
        found = []
        if first_difference(first["batch"], now["batch"], TOLERANCE):
            found.append(OTHER_BATCH)
        if group := first_difference(first["rates"], now["rates"], TOLERANCE):
            what = group.partition(":")[0]
            found.append(f"the {what} {now['rates'][group][0]:.6g} instead of {first['rates'][group][0]:.6g}")
        if name := first_difference(first["gradients"], now["gradients"], of_gradients, NOISE):
            found.append(f"another gradient of {name}")
        if name := first_difference(first["buffers"], now["buffers"], tolerance):
            found.append(f"another value of the buffer {name}")
        return found

    def _fail(self, found: list[str]) -> None:
        effect = "although its gradient is the same" if found == [OTHER_BATCH] else "so a restart changes the result"
        self._folder.write(
            "differs",
            f"job {self._member.job!r}: drill at step {self._due.step}: a restarted process has "
            f"{' and '.join(found)}, {effect}: count steps with opt.version, "
            "seed what is drawn before the loop, and pass other state of the loop as store= "
            "(which averages tensors over the ranks, so it cannot keep a rank's own hidden state)",
        )
        self._member.pushed = False  # The launcher says why the loop ends.
        raise SystemExit(1)
