"""Training by oneself, and meeting now and then."""

import torch

from .._base.arguments import plain, whole_number
from .._launch.jobs import register
from .._checks.training.drill import refuse_drill
from .._loop.inner import InnerOptimizers, optimizers_of
from .._loop.sharded import before_step, sharded_site
from .._loop.tensors import Round
from .._tables.tables import refuse_tables
from .._loop.batches import loader
from .learner import Learner
from .._core.model import gradient_dtype, tensors_of, unwrap
from .._optimizers.optimizer import OuterOptimizer


class DiLoCo:
    """Local training under any torch optimizer, synchronised every so many steps.

    inner.step() goes on as before. After `every` calls the way that the parameters went
    is handed to the servers as if it were a gradient, and their rule (Nesterov
    momentum unless `rule` says otherwise) moves the common parameters by it.

    `inner` may be a list of optimizers, such as Muon and AdamW: an inner step is then one
    step() of each. A step() that a framework skips while gradients accumulate does not count.

    With `overlap`, the first so many steps of a round are made while the servers still
    work on the one before. Then the new common parameters come in, of which
    `mix` is the share that this worker's own keep.

    With `fragments` the result is a `Learner`: any number of them train at their own
    speed, and a round exchanges one part of the model (docs/diloco.md).

    Douillard et al., "DiLoCo", 2023, arXiv:2311.08105, Algorithm 1; for the overlap
    Douillard et al., "Streaming DiLoCo with overlapping communication", 2025,
    arXiv:2501.18512, Algorithm 2.
    """

    def __new__(cls, *args, fragments=None, **options):
        refuse_drill("DiLoCo")
        if fragments is not None:
            return Learner(*args, fragments=fragments, **options)
        for name in ("save", "align", "encoding", "quorum", "grace", "aggregate"):
            if name in options:
                raise ValueError(f"{name}= needs fragments=: say fragments=1 for the whole model")
        return super().__new__(cls)

    def __init__(self, model, inner, job=None, *, every, fragments=None, rule="sgd", lr=0.7, momentum=0.9, overlap=0, mix=0.5, **options):
        every, momentum, overlap, mix = plain((every, momentum, overlap, mix))
        refuse_tables(unwrap(model), "DiLoCo", "local steps need a private copy of the rows")
        if every < 1 or every != int(every):
            raise ValueError(f"every={every}: want 1 or more steps between two rounds")
        if not 0 <= overlap < every or not 0 <= mix <= 1:
            raise ValueError(f"overlap={overlap}, mix={mix}: want 0 to every-1 = {every - 1} steps, and a share from 0 to 1")
        if rule == "sgd":
            options = {"momentum": momentum, "nesterov": momentum > 0, **options}
        elif rule == "delayed_nesterov":
            options["momentum"] = momentum
        settings = {"on_loss": "shrink", **options.pop("settings", {})}
        sharded_site(unwrap(model), options.get("group"), optimizers_of(inner))  # refuses what cannot be trained
        self.inner, self._inner = inner, InnerOptimizers(inner, tensors_of(unwrap(model))[0].values())
        self._inner.close_previous()
        self.outer = OuterOptimizer(model, job, rule=rule, lr=lr, recompute=False, settings=settings, **options)
        self.every, self.overlap, self.mix = every, overlap, mix
        self._losses = []  # recorded in the present round
        self._loop = self.outer._loop
        self._round = self._loop.tensors.round = Round([p.detach().clone() for p in self._loop.tensors.parameters])
        self._inner.hook(self, self._before_step, self._stepped)
        register(self, self.outer.job)

    def _before_step(self):
        self._loop.due.check_running()
        before_step(self._loop.member.site)
        self._loop.begin(late=True)

    def _stepped(self):
        self._round.done += 1
        if self._round.ahead and self._round.done == self.overlap:
            self._arrive()
        if self._round.done == self.every:
            self.synchronise()

    @torch.no_grad()
    def synchronise(self):
        """Ends the round of one rank; after the last one the parameters are the next round's."""
        outer, parameters = self.outer, self._loop.tensors.parameters
        last = len(self._loop.due.left) == 1
        self._round.done, self._round.ahead = 0, last and self.overlap > 0 and self._loop.due.step + 1 < outer.steps
        pulls, self._loop.tensors.installed = self._loop.due.pulls, None  # the model has no version's parameters
        kept = [p.grad for p in parameters]
        other_types = [(p, p.grad_dtype) for p in parameters if gradient_dtype(p) != p.dtype]
        for p, _ in other_types:  # The outer gradient is a change of the parameter, and keeps the parameter's type.
            p.grad_dtype = None
        for p, s in zip(parameters, self._round.start):
            p.grad = s - p
        losses, self._losses = self._losses, []
        try:
            outer.step(loss=sum(map(float, losses)) / len(losses) if losses else None, wait=not self._round.ahead)
        finally:
            for p, g in zip(parameters, kept):
                p.grad = g
            for p, dtype in other_types:
                p.grad_dtype = dtype
        if self._round.ahead:  # what comes next, if nothing happens
            self._loop.due.assume_next_step()
            return
        for p, s in zip(parameters, self._round.start):
            if self._loop.due.pulls != pulls or outer.ended:
                s.copy_(p)
            else:
                p.copy_(s)  # the next rank begins where this one did
        torch.clear_autocast_cache()

    @torch.no_grad()
    def _arrive(self):
        """Takes the common parameters in, in the middle of a round."""
        parameters = self._loop.tensors.parameters
        own = [p.detach().clone() for p in parameters]
        self._round.ahead = False
        self._loop.pull()
        for p, s, x in zip(parameters, self._round.start, own):
            s.copy_(p)
            if not self.outer.ended:
                p.lerp_(x, self.mix)

    def loader(self, dataset, batch_size=None, *, seed=None, accumulate=1, **options):
        """Batches for this worker, until the job has ended; see `Optimizer.loader`."""
        if "global_batch" in options:
            raise TypeError("global_batch= needs DiLoCo(…, fragments=): without them say batch_size=, the examples of one rank")
        self._loop.loads = True
        return loader(self.outer, dataset, batch_size, seed, options, every=self.every * whole_number("accumulate", accumulate))

    def record(self, loss=None, tokens=None):
        """Reports the loss of an inner step; call it before inner.step(). The job's curve has the
        mean of each round. Rounds weigh all ranks equally, so `tokens` changes nothing in this form."""
        if loss is not None:
            self._losses.append(loss.detach() if isinstance(loss, torch.Tensor) else loss)

    @property
    def progress(self):
        """The share of the job's inner steps that are done, from 0 to 1. A process with
        several ranks goes through the same values for each of them."""
        if self.ended:
            return self.outer.version / self.outer.steps
        return (self._loop.due.step + self._round.done / self.every) / self.outer.steps

    @property
    def ended(self):
        """Whether the job has made all its rounds, or was stopped."""
        return self.outer.ended

    def close(self):
        """Leaves the job; the inner optimizer is as it was."""
        self._inner.unhook()
        self.outer.close()
