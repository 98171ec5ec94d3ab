"""Notices what a training loop does to the model's tensors outside of the optimizer.

Before each push it compares 64 values of each tensor. A change of a frozen parameter is refused, and one of a copy of
the model gets a warning. Weights that are loaded before the process's first step() do not replace the job's; `Writes`
deals with later ones. Tensors that are sparse or of a subclass are not watched.
"""

import weakref

import torch

from ..._base.guard import guarded
from ..._base.heap import direct_instances_of
from ..._base.threads import listed
from ..._loop.member import Member
from ..._loop.tensors import ModelTensors
from ...errors import TributaryError
from ..._core.model import is_sharded
from ..samples import Samples, can_sample, differs, near, sample
from .check import UnguardedCheck

# The leader watches copies of the model between these two of its steps.
COPIES_FROM = 8
COPIES_UNTIL = 256

STORE = "to keep it in the job, pass its module as store="

# The models that followers update, and fill again after a restart.
followed: "weakref.WeakSet[torch.nn.Module]" = weakref.WeakSet()
# The tensors of all optimizers of this process.
_in_jobs: "weakref.WeakSet[ModelTensors]" = weakref.WeakSet()


class Changes(UnguardedCheck):
    """Undoes or reports the loop's changes to the model that the job cannot follow.

    In a group, each process checks its own shards.
    """

    def __init__(self, member: Member, tensors: ModelTensors) -> None:
        self._member = member
        self._site = member.site
        self._due = member.due
        self._tensors = tensors
        self._renormalizes = any(getattr(m, "max_norm", None) is not None for m in tensors.model.modules())
        self._copies: list[tuple[weakref.ref, torch.Tensor]] = []  # a parameter of each copy, with a sample of it
        self._checks = 0
        _in_jobs.add(tensors)

    def beginning(self, late: bool) -> None:
        # A group checks when its processes are together. DiLoCo has changed the parameters by then.
        if self._site.size == 1 and not self._tensors.stepped or not self._member.kind.checks_changes:
            self._undo_load(late)

    @torch.no_grad()
    def _undo_load(self, late: bool) -> None:
        """Notices weights that were loaded into the model after the optimizer was made, and puts the job's back.

        `late` says that the model has run, and may have changed some of them itself.
        """
        written = self._tensors.parameters_written()
        is_first = self._due.step == 0 and not self._member.pushed
        loaded = any(written) and (not late or (all(written) and not self._renormalizes))
        if not self._site.any(loaded) or all(map(all, self._tensors.compare(near))):
            return
        if is_first:
            self._due.begun = None  # A notebook's cell that is run again gets the error again.
            raise TributaryError(
                f"job {self._member.job!r} began with the values that the model had when the optimizer was made, "
                "and they were changed since: load weights first, then make the optimizer, "
                "with another job name or after tributary.delete(job)"
            )
        self._member.warn(
            "job %r: the parameters are the job's, and what was loaded into the model is dropped", self._member.job
        )
        if self._site.size == 1:
            self._tensors.restore()

    @torch.no_grad()
    def sending(self) -> None:
        """Looks for changes that the push does not carry."""
        if self._site.size > 1 and self._member.kind.checks_changes and not self._tensors.stepped:
            self._undo_load(late=True)
        self._tensors.find_buffers()
        self._checks += 1
        if self._tensors.local_samples.tensors:
            self._check_local()
        if COPIES_FROM <= self._checks <= COPIES_UNTIL and self._member.kind.checks_changes:
            self._check_copies()

    @guarded
    def _check_local(self) -> None:
        samples = self._tensors.local_samples
        changed = samples.changed(exact=False)  # Merging an adapter and taking it out again only rounds.
        if not changed:
            return
        elsewhere = _trained_in_jobs()
        name = next((n for n in changed if id(samples.tensors[n]) not in elsewhere), None)
        watched = {} if name else {n: t for n, t in samples.tensors.items() if id(t) not in elsewhere}
        self._tensors.local_samples = Samples(watched)
        if name and self._tensors.is_buffer(name):
            self._tensors.refuse_buffer(name)
        elif name:
            self._member.refuse(
                "frozen-changes",
                f"job {self._member.job!r}: the loop changes {self._member.in_words(name)}, which the job does not "
                f"train, so a restart would reset it: {STORE}",
            )

    @guarded
    def _check_copies(self) -> None:
        """Looks for a moving average outside of the model: a module of its class that changes without gradients."""
        if self._checks == COPIES_FROM and self._member.leads:  # All run the same script, and the search is slow.
            self._copies = [(weakref.ref(p), sample(p).clone()) for p in self._find_copies()]
        if self._copies:
            # Another thread may train such a model, and torch crashes if one thread reads grad while another clears it.
            trained = _trained_in_jobs()
            self._copies = [(ref, before) for ref, before in self._copies if id(ref()) not in trained]
        for ref, before in self._copies:
            p = ref()
            if p is not None and p.grad is None and differs(sample(p), before, exact=True):
                self._copies = [copy for copy in self._copies if copy[0] is not ref]
                is_followed = any(p is q for model in listed(followed) for q in model.parameters())
                is_stored = any(p is t for t in self._tensors.buffers)
                if not is_followed and not is_stored:
                    self._member.warn(
                        "job %r: the loop changes a copy of the model, such as a moving average, "
                        "and a restart resets it: to keep it in the job, pass store=copy",
                        self._member.job,
                    )

    def _find_copies(self) -> list[torch.Tensor]:
        """Returns the copies of two trained parameters in each other module that has the model's class and shapes."""
        model = self._tensors.model
        trained = {id(p) for p in self._tensors.parameters}
        indexes = [i for i, p in enumerate(model.parameters()) if id(p) in trained]
        ends = indexes[:1] + indexes[-1:]  # One of them may get no gradient, or only in a few rows.
        shapes = [p.shape for p in model.parameters()]
        known = {id(m) for m in model.modules()}
        cls = type(model)
        kinds: list[type] = [cls]
        if self._site.sharded:  # fully_shard makes a new subclass for each module.
            siblings: list[type] = cls.__bases__[-1].__subclasses__()
            kinds = [k for k in siblings if k.__name__ == cls.__name__]
        twins = [m for kind in kinds for m in direct_instances_of(kind) if id(m) not in known]
        parameters = [list(m.parameters()) for m in twins if "_modules" in vars(m)]
        watched = [own[i] for own in parameters if [p.shape for p in own] == shapes for i in ends]
        # The gathered parameters of a sharded module come and go, so they cannot be watched.
        return [p for p in watched if can_sample(p) and is_sharded(p) == self._site.sharded]


def _trained_in_jobs() -> set[int]:
    """Returns the ids of the parameters that any job of this process trains."""
    return {id(p) for tensors in listed(_in_jobs) for p in tensors.parameters}
