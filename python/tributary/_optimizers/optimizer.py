"""PyTorch models whose parameters are updated by the job's servers."""

import atexit
import contextlib
import logging
import sys
import threading
import weakref
from typing import Callable, ContextManager, Iterable, Iterator, Optional

import torch

from .._base.arguments import job_name, launcher_ranks, plain, whole_number, without_ignored
from .._base.exits import has_failed
from .._base.findings import Refusals
from .._base.guard import guarded
from .._base.once import WarnOnce
from .._base.state_marks import marks_of, with_marks
from .._base.threads import listed
from .._evaluation.divider import Divider
from .._launch.jobs import register
from .._loop.calling_code import code_reached, keeps_answer
from .._loop.clipping import FINDING as RANK_CLIPPING, may_clip
from .._loop.closures import Closure, refusal
from .._loop.description import SESSION, JobDescription, Kind, TensorRoles, describe_job  # noqa: F401 (SESSION was defined here)
from .._checks.training.drill import refuse_unrepeatable
from .._loop.due import Due
from .._loop.epochs import Epochs
from .._loop.in_place import InPlace, in_place
from .._loop.loop import Loop
from .._loop.member import Member
from .._loop.notes import Notes
from .._loop.rates import Rates
from .._loop.scaling import overflowed, refuse_closure
from .._loop.sharded import before_step, refuse_later_sharding, refuse_unsharded, site_of
from .._loop.siblings import siblings
from .._checks.training.frozen_samples import frozen_samples
from .._checks.training.untrained import digests_of, frozen_of
from .._checks.world.script import check_script
from .._tables.tables import refuse_tables
from .._loop.batches import loader, seed_or_default
from ..errors import Invalid, Leaving, Refused, TributaryError, too_late
from .._core.model import process_group, tensors_of, unwrap
from .._loop.state import with_server_state

log = logging.getLogger("tributary")

# The optimizer of a job in this thread. A notebook's cell that is run again makes a
# new one while the old one still serves ranks, for which all would wait.
_current: weakref.WeakValueDictionary = weakref.WeakValueDictionary()


@atexit.register
def _leave_all():
    if not has_failed():
        siblings.complete()
    for opt in map(_current.get, listed(_current)):
        if opt is not None:
            with contextlib.suppress(Leaving):
                opt._loop.leave()


def _close_previous(job):
    """Closes the optimizer that this thread has for a job, if there is one."""
    old = _current.pop((job, threading.get_ident()), None)
    if old is not None:
        log.info("job %r: a new optimizer takes over from the one that this thread had", job)
        old._loop.member.pushed = False
        old.close()


class Optimizer(torch.optim.Optimizer):
    """An optimizer whose update is made by the parameter servers.

    step() hands over the gradients of one rank. After the last rank of this worker it
    waits for the next parameters and puts them into the model. `unit` says what is
    due: (rank, step). When the job has ended, `ended` is true, the model has its last
    parameters, and a further step raises `Done`.

    `job` is the job's name; it defaults to TRIBUTARY_JOB, which `tributary run` sets. `ranks`
    of a new job defaults to TRIBUTARY_RANKS, else to WORLD_SIZE.

    `clip` bounds the norm of the aggregated gradient, as clip_grad_norm_ does under DDP.

    `param_groups` is a list of torch's parameter groups: dictionaries with `params`,
    which are parameters of the model, and the hyper-parameters (and `rule` and `clip`) that they
    have for themselves. All other parameters have those of the optimizer.

    `state` is the state_dict() of an optimizer that the job resumes from: AdamW or SGD of
    torch, or one like this.

    `schedule` is a function that makes a scheduler of torch for an optimizer. It is run
    through once, and its rates become the job's. A scheduler that steps beside the loop
    changes nothing.

    With `group`, a torch process group whose members run the same loop, as under
    DistributedDataParallel, all of them are one worker. A model that is wrapped in
    DistributedDataParallel or sharded with fully_shard brings its group (docs/ddp.md).

    `recompute=False` is for loops that may compute other gradients when a rank's step
    is repeated: those that follow neither `loader` nor `unit`.

    `overlap=True` sends gradients during backward(). They must not change before step(): accumulate
    inside `no_sync()`, clip with `clip`, and give a batch's weight to `record` before backward().

    Rules that need more than one gradient, such as SAM, take `step(closure)`. In a game the
    group with `maximize=True` is the player that maximizes the loss.

    `store` names state of the loop that the job keeps: tensors, modules such as a moving average, dictionaries and other
    objects. A restarted process then runs the last iteration again, without an update (docs/restarts.md).
    The job finds the loop's counters and best scores by itself, unless `keep` has their names.

    The model's `Embedding` and `EmbeddingBag` modules become tables of the job (docs/embeddings.md).

    Other options are those of `tributary.join`.
    """

    _step_supports_amp_scaling = True  # or a scaler would skip step() when it overflows, and all others wait
    _kind = Kind()
    _joined = False  # whether the constructor has succeeded
    job: str
    ranks: int
    steps: int
    _divider: Divider
    _due: Due
    _loop: Loop

    @staticmethod
    def _tensors_of(model: torch.nn.Module) -> tuple:
        """What of the model the job has, and what stays with this process."""
        return tensors_of(model)

    def __init__(self, model, job=None, *, rule="adamw", param_groups=(), group=None, schedule=None, state=None, recompute=True, settings=None,
                 overlap=False, store=None, keep=None, allow=None, **options):
        if overlap not in (None, False, True):
            raise ValueError(f"overlap={overlap!r}: want True, False, or None for where it is safe")
        # The first optimizer of torch 2 imports for seconds. Do that before joining, or all other ranks wait for it.
        super().__init__([{"params": []}], {"lr": 0.0})
        self.job = job_name(job)
        self.session = None
        self._due = Due()
        self._warn = WarnOnce()
        self._refuse = Refusals(allow)
        self._evaluated = weakref.ref(unwrap(model))
        options = {**without_ignored(plain(options), rule), "recompute": recompute}
        try:
            self._join(model, group, overlap, options,
                       rule=rule, param_groups=param_groups, schedule=schedule, state=state, settings=settings, store=store, keep=keep)
        except Refused:
            if self.session is not None:  # A notebook keeps the traceback, and the session would keep its ranks.
                self.session.close()
            raise
        self._joined = True

    def _join(self, model, group, overlap, options, **arguments):
        """Joins the job, builds the parts, and waits for the first work. `arguments` are those of `describe_job`."""
        if process_group(model, group) is not None:
            refuse_tables(unwrap(model), "a process group (group=, DistributedDataParallel)", "only one of its processes is connected to the job")
        site = site_of(model, group)
        options.setdefault("default_ranks", launcher_ranks(site.size))
        model = unwrap(model)
        codes = guarded(code_reached, otherwise=[])(model) if self._kind.checks_changes else []
        clips = self._kind.runs_backward and not self._refuse.allows(RANK_CLIPPING) and may_clip(codes)
        description = describe_job(model, TensorRoles(*self._tensors_of(model)), options, may_clip=clips,
                                   changes=guarded(in_place, otherwise=InPlace())(codes), refuse=self._refuse, **arguments)
        refuse_unrepeatable(description)
        refuse_unsharded(self.job, site, description.tensors.trained, self._refuse)
        untrained = digests_of(description, site)

        site.first(lambda: _close_previous(self.job))
        member = Member(self.job, description, self._kind, site, self._due, self._warn, self._refuse, frozen_samples(frozen_of(description)))
        self.session = member.session
        self.ranks = member.ranks
        self.steps = member.steps
        self._submission = member.submission
        check_script(member, model)
        notes = Notes(member, untrained)
        self._loop = loop = Loop(member, description, notes, self._set_groups(description, member, notes))
        loop.checks.recipe.kept = loop.replay.variables.describe
        self._divider = Divider(self.job, member.connection, member.submission, self.ranks, self._due, loop.checks.waits)
        self._divider.prepare_for_map()
        if overlap and description.store.objects:
            log.warning("job %r: overlap=True has no effect, because the state of the objects in store= leaves with the gradients", self.job)
        if overlap is not False and (self._kind.defers_notes or not description.store.objects) and not loop.checks.drill.steps:
            loop.overlap.start(self, strict=bool(overlap))

        self._before_first_pull(loop)
        try:
            loop.pull()
        except Invalid:
            self.close()  # A notebook keeps the traceback, and this object would keep its ranks.
            raise
        if self._due.ended:
            self.close()
            raise too_late(self.job, self._due.end, loaded=None if loop.tables.modules else self.version)
        if self.session is not None:
            _current[self.job, threading.get_ident()] = self
            register(self, self.job)
            siblings.add(loop)
            loop.tables.connect(member)

    def _before_first_pull(self, loop: Loop) -> None:
        """Lets a subclass connect its own parts to the session."""

    def _set_groups(self, description: JobDescription, member: Member, notes: Notes) -> Rates:
        """Sets `param_groups`, and returns the part that keeps their learning rates in line with the job's."""
        self.defaults["lr"] = float(description.options.get("lr", 0.0))
        self.param_groups = []
        for group in description.param_groups:
            self.add_param_group(group)
        return Rates(self, member, description.rate_of)

    @property
    def unit(self):
        """(rank, step) of the batch that the next gradients are for."""
        self._due.check_running()
        self._loop.begin_own_loop(sys._getframe(1))
        self._loop.follows = self._loop.asks = True
        self._loop.begin()
        return self._due.rank, self._due.step

    def seed_unit(self, seed=None):
        """Seeds torch, numpy and random for the unit that is due, in loops without
        `loader`: call it before anything random, such as dropout. So the gradient is
        the same wherever the rank is served. A further call in the unit gives further
        numbers."""
        self._due.check_running()
        self._loop.begin_own_loop(sys._getframe(1))
        _, _ = self.unit
        self._loop.seed_next(seed_or_default(self, seed))

    @property
    def leads(self) -> bool:
        """Whether this is the one process that should validate, log and save: the one that serves rank 0, or served it last.

        Under fully_shard it is true in all processes of that group, because a forward pass needs them all.
        Before step(), a test of it is false in an iteration that only repeats the leader's.
        """
        self._loop.asks_for_lead = True
        return self._loop.member.leads and (not self._loop.repeats_unit or keeps_answer(sys._getframe(1)))

    @property
    def version(self) -> int:
        """How many updates the model's parameters have seen: what a sample was drawn from."""
        return self._due.version

    @property
    def ended(self):
        """Whether the job has made all its steps, or was stopped."""
        self._loop.begin_own_loop(sys._getframe(1), as_test=True)
        return self._due.ended

    def __del__(self, is_finalizing=sys.is_finalizing):  # while Python ends, the module's names may be gone
        if self._joined and self.session is not None and not is_finalizing():
            self._due.stop_at = None  # a destructor must not wait
            self._loop.leave()

    def state_dict(self):
        """The optimizer's state as torch's optimizers save it, from the servers. It can be
        read between two steps of a job that waits for this process, and at its end."""
        return with_server_state(self, with_marks(super().state_dict(), job=self.job))

    def load_state_dict(self, state_dict):
        """Accepts the state of this job, which the servers have anyway."""
        if state_dict.get("state") and marks_of(state_dict).get("job") != self.job:
            raise TributaryError(f"job {self.job!r} has its state on the servers, and takes no other: a job of another name can begin with one, tributary.Optimizer(model, …, state=…)")

    def add_param_group(self, param_group):
        if self._joined:
            raise TributaryError(f"job {self.job!r} has its tensors from the beginning: parameters cannot be added")
        super().add_param_group(param_group)

    def _compute(self, closure, loss, examples):
        """Sees to it that the rank that is due has gradients, and returns its loss."""
        if self._loop.member.needs_closure:
            return None if examples == 0 else closure.derive()
        if closure is not None:
            with torch.enable_grad():
                loss = closure()
        if examples != 0 and not self._loop.gradients():
            refuse_later_sharding(self._loop.tensors.model, self._loop.member.site)
            raise self._loop.checks.backward_steps.no_gradients()
        return loss

    @torch.no_grad()
    def step(self, closure=None, *, loss=None, examples=1, wait=True, full=None, **scaler):
        """Pushes what backward left in the parameters' grad. loss and examples, the
        weight of the batch, are for the job's mean and metrics. A loss scaler calls
        it also when gradients overflowed, and the rank then adds nothing to the step.

        A rule that needs more than one gradient runs the closure as often as it has to, with
        the same random numbers. A process with several ranks repeats each rank's iteration of the
        loop for every phase of such a rule. `full` is a closure over all examples of the rank."""
        if self._is_no_step(closure, examples):
            return loss
        self._due.check_running()
        before_step(self._loop.member.site)
        self._loop.begin(late=True)
        examples = self._due.examples if examples == 1 else examples
        if closure is not None:
            refuse_closure(self, scaler.get("grad_scaler"), self._loop.member.needs_closure)
        if (self._due.rehearses and self._loop.drops_rehearsal) or siblings.rehearse_for(self._loop):
            return self._rehearse(closure, loss, scaler.get("grad_scaler"))
        if self._due.rehearses:
            self._due.rehearses = False
            log.warning("job %r: in this restarted process store= may lack the update that follows the last step(): "
                        "update the state before the forward pass, or take the batches from opt.loader or opt.epochs", self.job)
        step = self._due.step
        if not self._loop.member.needs_closure:
            loss = self._step(closure, loss, examples, wait, scaler)
        elif closure is None and examples != 0:
            raise refusal(self._loop.member.rule)
        else:
            loss = self._step_phases(closure, full, loss, examples, wait, scaler)
        self._loop.after_step(step)
        return loss

    def _is_no_step(self, closure, examples):
        """Reports whether step() has zero gradients at rate 0 without a backward pass. torch.distributed.checkpoint calls it so to create a state."""
        for group in self.param_groups:
            if group["lr"]:
                return False
        return closure is None and examples != 0 and self._kind.runs_backward and self._loop.tensors.has_only_made_up_zeros()

    def _step_phases(self, closure, full, loss, examples, wait, scaler):
        """Steps a rule that needs more than one gradient. A process with one rank runs all phases at once."""
        closure = Closure(self._loop.member, self._loop.tensors, self._loop.generators, closure, full, self._loop.full_pass)
        unit = self._due.step, [self._due.rank]
        if self._loop.full_pass is not None and full is None and examples != 0:
            loss, examples = closure.add_to(self._loop.full_pass), 1  # the batches are weighted by their share of the data set
            if not self._loop.full_pass.complete:
                return loss
        if self._loop.member.phases > 1 and len(self._due.ranks) > 1 and not self._loop.loads and not self._loop.asks:
            self._refuse("phase-batches", f"job {self.job!r}: {self._loop.member.rule} needs the same batch in each phase, and this process repeats "
                         "the loop for them since it serves several ranks: take the batches from opt.loader, or choose them by opt.unit")
        alone = len(self._due.ranks) == 1
        loss = self._step(closure, loss, examples, wait, scaler)
        while alone and wait and not self._due.ended and self._due.phase and (self._due.step, self._due.left) == unit:
            self._step(closure, None, examples, wait, scaler)
        return loss

    def _rehearse(self, closure, loss, scaler):
        """Drops the first unit of a process that joins a running job, which is a replay or comes again. Before the next one, the loop's
        code after step() runs: it brings the stored state up to date, and shows when it steps its schedulers."""
        if closure is not None:
            with torch.enable_grad():
                loss = closure()
        overflowed(self, self._loop.gradients, scaler)
        self._loop.drop_unit()
        return loss

    def _step(self, closure, loss, examples, wait, scaler):
        """Computes and pushes the contribution of the rank that is due, for one phase."""
        loss = self._compute(closure, loss, examples)
        reported = self._due.loss if loss is None else loss
        self._due.loss = None
        self._loop.clipping.check_unchanged()
        self._loop.checks.computed(self._loop.follows)
        null = examples == 0 or overflowed(self, self._loop.gradients, scaler.pop("grad_scaler", None))
        if scaler:
            raise TypeError(f"step() has no argument {next(iter(scaler))!r}")
        write = (lambda rank: closure.unused) if self._loop.member.needs_closure else self._hand_over
        self._loop.push(write, reported, examples, null, wait)
        return loss

    def _hand_over(self, rank):
        """Copies the gradients that have not left yet to the worker, and returns the indexes of the unused tensors."""
        return self._loop.tensors.write_gradients(rank, self._loop.overlap.copied)

    def loader(self, dataset, batch_size=None, *, seed=None, accumulate=None, **options):
        """Batches for exactly the units that are this worker's, until the job has ended.

        What a unit sees is a function of seed (by default the job's), rank and step: a rank that moves or goes
        back sees the same. `accumulate` is the number of batches that the loop takes for a step; by
        default it is as many as the job's first step took. options are those of torch's DataLoader.

        In place of a data set there may be a DataLoader, with its batch size and sampler, or a function of (rank, ranks), or for one rank
        what it returns: an iterable of batches with `state_dict` and `load_state_dict`,
        such as torchdata's StatefulDataLoader. Its state goes with the rank, as JSON.
        """
        self._loop.follows = self._loop.loads = True
        return loader(self, dataset, batch_size, seed, options, None if accumulate is None else whole_number("accumulate", accumulate))

    def epochs(self, dataset, batch_size=None, *, seed=None, accumulate=1, drop_last=False, **options):
        """Yields (epoch, batches) from the job's present epoch on, until the job has ended.

        An epoch has each example once over all ranks, and `tributary.epoch_steps` steps of `accumulate` batches for each rank.
        Its last batches are smaller, unless `drop_last` leaves their examples out. If there are fewer examples than batches left,
        the first ones are repeated. `len(batches)` counts this process's batches. Schedulers that step once per epoch
        are kept at the job's epoch. Other arguments are `shuffle` and those of `loader`.
        """
        epochs = Epochs(self, dataset, batch_size, accumulate, drop_last, seed, options)
        self._loop.follows = self._loop.loads = True
        self._loop.rates.epochs = weakref.ref(epochs)
        return iter(epochs)

    def map(self, function: Callable, loader: Iterable, *, model: Optional[torch.nn.Module] = None) -> list:
        """Returns `[function(batch) for batch in loader]`, without gradients. Processes that make the same call divide the batches.

        Any number of processes may call it, also after the job has ended. [Evaluation](../evaluation.md) has the details.

        Args:
            function: Returns numbers, texts, arrays and tensors, also in lists, tuples and dicts. If it has another
                effect, the evaluation is not divided.
            loader: A DataLoader over all of the data, or a list or range of batches.
            model: The module that `function` runs, if that is not the job's model, such as a moving average.
        """
        if not callable(function):
            raise TypeError(f"map() got a {type(function).__name__} as its function: call opt.map(function, loader)")
        if model is None:
            model = self._evaluated()
        elif not isinstance(model, torch.nn.Module):
            raise TypeError(f"map() got a {type(model).__name__} as model=: pass the torch module that the function runs")
        return self._divider.map(function, loader, torch.nn.Module() if model is None else model)

    def stop(self) -> None:
        """Finishes the job at its present step, for all processes: their loops end, and the same script trains no further.

        Any process may call it. It returns when the job has ended and the model has its last parameters. In a process group, or after
        a rollback, the loop ends in a later step() instead. A larger `steps` continues the job.
        """
        if not self._due.ended:
            self._loop.stop()

    def eval(self):
        """Puts the parameters into the model that the rule wants evaluated."""
        if not self._due.ended:  # else they are there
            self._loop.writes.hold()
            self._loop.tensors.install(lambda: self.session._evaluation())
            self._loop.tensors.note_evaluated()

    def train(self):
        """Goes back to the parameters that are trained."""
        if not self._due.ended:
            with self._loop.writes.kept():
                self._loop.tensors.install(self._loop.member.work_values)
            self._loop.tensors.installed = None if self._due.phase else self._due.version

    @contextlib.contextmanager
    def shadow(self) -> Iterator[None]:
        """Within the block the model has the values of the job's shadow (optimizer.shadow),
        a reference or target model, and no gradients are recorded. The block may stand
        between a forward pass and its backward pass."""
        with self._loop.tensors.shadow():
            yield

    def no_sync(self) -> ContextManager[None]:
        """Backward passes within the block only accumulate, as with DistributedDataParallel. With
        overlap, the first backward pass after the block sends the sum."""
        return self._loop.overlap.paused()

    def record(self, loss=None, examples=None):
        """Reports the loss and the weight of the next step(), for loops in which a framework calls it.
        With overlap, a weight other than 1 must be known before backward()."""
        if examples is not None:
            self._due.examples = plain(examples)
        if loss is not None:
            self._due.loss = loss.detach() if isinstance(loss, torch.Tensor) else loss

    def report(self, name, value):
        """Adds a number to the job's metrics."""
        if self.session is not None:
            self.session.report(name, value)

    def close(self):
        """Leaves the job: others take over the ranks at once."""
        self._loop.close()


class OuterOptimizer(Optimizer):
    """The optimizer of DiLoCo's rounds, whose gradient is a change of the parameters."""

    _kind = Kind(takes_closures=False, runs_backward=False, checks_changes=False)
