"""Lists the checks of a training loop, and passes each event on to them."""

from typing import Callable

from ..._base.guard import guarded
from ..._loop.description import JobDescription
from ..._loop.member import Member
from ..._loop.notes import Notes
from ..._loop.rates import Rates
from ..._loop.tensors import ModelTensors
from .backward_steps import BackwardSteps
from .batch_norms import SyncedBatchNorms
from .changes import Changes
from .check import Check, UnguardedCheck
from .coarse_state import CoarseState
from .conversions import Conversions
from .drill import Drill
from .evaluation_waits import EvaluationWaits
from .gradient_check import GradientCheck
from .group_gradients import GroupGradients
from .habits import EvaluatedWeights, Habits, UnseededUnits
from .integers import ConstantBase, LargeIntegers
from .last_batch import LastBatch
from .mixing import Mixing
from .outsiders import Outsiders
from .overflows import Overflows
from .recipe import Recipe
from .repeats import RepeatCheck
from .same_program import SameProgram
from .workers import EarlierStart, SharedGPU

EVENTS = [name for name in vars(Check) if not name.startswith("_")]


class LoopChecks(Check):
    """All checks of one loop. Only batches.py and optimizer.py use single checks; other modules report events."""

    def __init__(
        self, member: Member, description: JobDescription, tensors: ModelTensors, notes: Notes, rates: Rates
    ) -> None:
        self.backward_steps = BackwardSteps(member, tensors)
        self.program = SameProgram(member, notes)
        self.drill = Drill(member, description, tensors, rates)
        self.recipe = Recipe(member, description, rates)
        self.streams = CoarseState(member, description)
        self.waits = EvaluationWaits(member, tensors)
        self._checks = [
            EarlierStart(member, description, tensors),
            SharedGPU(member),
            self.backward_steps,
            EvaluatedWeights(member, tensors),
            Habits(member, tensors, rates),
            SyncedBatchNorms(member, tensors.model),
            UnseededUnits(member, description, tensors),
            _made(GradientCheck, member, description, tensors.named_parameters),
            GroupGradients(member, tensors),
            Overflows(member),
            self.drill,
            RepeatCheck(member, description, notes.untrained, self.drill.steps),
            self.streams,
            Changes(member, tensors),
            ConstantBase(member, tensors),
            _made(LargeIntegers, member, tensors),
            Conversions(member, tensors.named_parameters),
            self.program,
            LastBatch(member, notes),
            _made(Mixing, member, tensors, description.options["settings"]),
            _made(Outsiders, member, tensors.all),
            self.recipe,
            self.waits,
        ]
        for event in EVENTS:
            setattr(self, event, _to_all(self._checks, event))


def _made(kind: Callable[..., Check], *arguments: object) -> Check:
    """Returns a check that never communicates, or one that does nothing if its constructor fails."""
    return guarded(kind, otherwise=Check())(*arguments)


def _to_all(checks: list[Check], event: str) -> Callable[..., None]:
    """Returns a function that calls the checks which override an event, in their order."""
    own = [(c, getattr(c, event)) for c in checks if getattr(type(c), event) is not getattr(Check, event)]
    methods = [method if isinstance(check, UnguardedCheck) else guarded(method) for check, method in own]

    def call(*arguments: object) -> None:
        for method in methods:
            method(*arguments)

    return call
