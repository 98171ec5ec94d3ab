"""A worker of a job, for arrays of any kind."""

import functools
import math
import os
import socket as _socket
import uuid
from typing import Any, Callable, Iterator, Optional

import numpy as np

from .._base import launchers, rank_states, run_folder, run_seed
from .._base.arguments import job_name, launcher_bundle, launcher_ranks, launcher_workers, plain, with_base_rates, with_clip, with_numbered_groups
from .._base.derivatives import derive, write
from .._base.findings import Refusals
from .._base.reimport import refuse_reimport
from .._base.trees import flatten, is_nested, rebuild, structure
from .._launch import machines
from .._launch.experiments import check_completed, check_finished, describe_script
from .._launch.jobs import register, say_resumed
from .._launch.job_queries import stop_if_possible
from .._launch.reruns import has_completed
from .._launch.lengths import check_length, check_size, kept_length, take_assumed
from .._launch.launch import interrupt_if_stopped
from .._tables.row_transfer import dim_of, lookup, write_gradients
from ..errors import Done, JobDiffers, Running, Stopped, TributaryError, too_late
from .._worker import Worker, flags


MAX_STATE = rank_states.MAX_STATE
DILOCO_RANKS = 64  # of a job with fragments that names none


def _name():
    host = "".join(c if c.isalnum() else "-" for c in _socket.gethostname())[:40]
    if os.environ.get("TRIBUTARY_LOCAL_WORLD_SIZE", "1") != "1":  # Ranks follow the names, so process 0 leads first.
        host = f"{host[:36]}-{launchers.local_index() or 0}"
    return f"{machines.prefix()}{host}-py-{os.getpid()}-{uuid.uuid4().hex[:4]}"


def describe(job, shapes, buffers, rule, hyper, steps, ranks, settings):
    """The job file, as a dictionary (docs/jobs.md)."""
    tensors = [{"name": n, "shape": list(s), **({"buffer": True} if n in buffers else {})} for n, s in shapes.items()]
    out = {
        "name": job,
        "model": {"kind": "tensors", "tensors": tensors},
        "data": {"name": "none"},
        "workers": 1,
        "rank_state": True,
    }
    if rule is not None or hyper:
        out["optimizer"] = {"rule": rule or "adamw", "hyper": hyper}
    if steps is not None:
        out["steps"] = steps
    if ranks is not None:
        out["ranks"] = ranks
    for k, v in settings.items():
        if k == "optimizer":
            out["optimizer"] = {**out.get("optimizer", {}), **v}
        else:
            out[k] = v
    if "optimizer" in out:
        out["optimizer"] = with_base_rates(with_numbered_groups(out["optimizer"], tensors))
    return out


class Views(dict):
    """Arrays by name over one region of shared memory. A packed region has int16 for bfloat16, which numpy lacks."""

    tensors: Optional[list] = None  # torch's tensors over the same memory, which must not outlive the region

    def __reduce__(self) -> tuple:
        return dict, (dict(self),)


def _widened(x: np.ndarray) -> np.ndarray:
    """Returns a read-only float32 copy of an array in a packed region."""
    wide = np.array(x.astype(np.int32) << np.int32(16) if x.dtype == np.int16 else x).view(np.float32)
    wide.flags.writeable = False
    return wide


def _initial_values(job: str, arrays: list, write_rows: Callable[[], None]) -> Iterator[np.ndarray]:
    """Writes the files of a new job's initial rows, and yields its arrays as float32. Only the job's creator iterates."""
    run_folder.is_first_time("makes", job)
    write_rows()
    for x in arrays:
        yield np.ascontiguousarray(x, dtype=np.float32)


class Work:
    """What to compute next: gradients at `params` for every rank in `ranks`. Rules such as SAM
    hand out the same `step` once for each `phase`, and want the same batch each time."""

    def __init__(self, session, answer):
        self.step, self.phase = divmod(answer["step"], session.phases)
        self.version, self.ranks = answer["version"] // session.phases, answer["ranks"]
        self._leads = answer.get("leads", False)
        self._needs = answer.get("needs") or []
        self._model_has_params = False  # whether an optimizer in this process has computed the same parameters
        self._wants_result, self._wanted_shares = answer.get("own_result", False), answer.get("shares") or []
        self.gained = answer.get("gained") or []
        self.lr = answer.get("lr") or [0.0]  # of the default group, then of the job's groups
        self._session, self._params = session, answer["params"]
        self._float32 = None  # `params`, which are a copy if the region is packed

    @property
    def params(self):
        """The parameters by name. They are read only and valid until the next pull."""
        if self._float32 is None:
            self._float32 = self._session._float32(self._params, writable=False)
        return self._float32

    def _arrays(self):
        """The same for torch, which warns of memory that it must not write. They may be packed."""
        return self._session._views(self._params)


class Session:
    """A member of a job. Use it from the thread that opened it.

    session.pull() returns the next `Work`; session.push(rank, grads) hands over the
    gradients of one of its ranks. Both raise `Done` when the job has ended.

    `tensors` may be a tree of dictionaries, lists and tuples, as in JAX. Parameters and gradients are then such trees too,
    and the name of an array is its path, such as `layers.0.kernel`.

    `slots` is the optimizer state that a new job begins with: for each slot of the rule
    its arrays, in the order of the tensors; or a list of (tensor, slot, array).

    `buffers` names the tensors that are not trained, such as running means: ranks push
    their values in place of gradients, and they become the mean over the ranks.
    `recompute=False` says that a rank's step may give other gradients when another
    worker repeats it. `clip` bounds the norm of the aggregated gradient. Without `ranks` a
    new job has `default_ranks`, or else what the launcher says (TRIBUTARY_RANKS, WORLD_SIZE),
    and a job that exists keeps its own. `settings` are further fields of the job file (docs/jobs.md), and
    other names hyper-parameters of the rule. In a game, `maximize` lists the tensors of the player that maximizes the loss.
    `replicas=2` gives each shard of a new job a backup on a second server, so that a server failure causes no rollback.
    `allow` names the findings to accept, as for `wrap`.
    """

    def __init__(self, job, tensors, *, buffers=(), slots=None, rule=None, steps=None, ranks=None, recompute=True, worker=None,
                 nats=None, join=None, token=None, creds=None, ca=None, settings=None, clip=None, default_ranks=None, replicas=None, allow=None,
                 _group_size=1, _open=None, _base=(), _write_rows=lambda: None, **hyper):
        job = job_name(job)
        steps, ranks, clip, settings, hyper = plain((steps, ranks, clip, dict(settings or {}), hyper))
        if replicas is not None:
            settings["replicas"] = plain(replicas)
        if clip is not None and rule == "normalized_gd":  # this rule has a hyper-parameter of the name
            hyper["clip"] = clip
        elif clip is not None:
            settings = with_clip(settings, clip)
        rivals = list(hyper.pop("maximize")) if isinstance(hyper.get("maximize"), (list, tuple)) else []
        _open = {"closures": True, "needs_steps": True, "maximize": rivals, **(_open or {})}
        if "seeds" not in _open:  # The script draws its own batches, which must differ between its processes.
            run_seed.replace()
        _open["seeds"] = {**_open.get("seeds", {}), "run": run_seed.SEED}
        bundle = launcher_bundle()
        if bundle:
            settings.setdefault("bundle", bundle)
        any_ranks = ranks is None and "ranks" not in settings
        assumed = self._assumed = take_assumed()
        _open["launch_ranks"] = assumed.counted if assumed else 0
        connection = self._connection = dict(nats=nats, join=join, token=token, creds=creds, ca=ca)
        self._refuse = Refusals(allow)
        self._refuse.stop = functools.partial(stop_if_possible, job, connection)
        steps = kept_length(job, steps, assumed, connection)
        if any_ranks:
            ranks = default_ranks or launcher_ranks()
            ranks = check_length(job, steps, ranks, assumed, connection)
            if "workers" in settings and (bundle or 1) == 1 or ranks == (DILOCO_RANKS if "diloco" in settings else 1):  # the job's own default
                ranks = None
        most = settings.get("ranks") or ranks or (DILOCO_RANKS if "diloco" in settings else 1)
        if isinstance(most, int) and most > 1:
            settings.setdefault("workers", min(most, launcher_workers(_group_size)))
        self._waits_for_others = settings.get("workers", 1) != 1
        self._tree = structure(tensors) if is_nested(tensors) else None
        tensors = tensors if self._tree is None else flatten(tensors)
        if not hasattr(tensors, "items"):
            raise TypeError(f"tensors is a {type(tensors).__name__}: want arrays by name, such as {{'w': w0}}")
        arrays = [t if hasattr(t, "shape") else np.asarray(t, np.float32) for t in tensors.values()]
        refuse_reimport()
        self._name = worker or _name()
        self._script = _open["script"] = describe_script(job, learner="diloco" in settings)
        self._worker = Worker(flags(**connection))
        try:
            by_tensor, slots = (slots, None) if isinstance(slots, list) else ([], slots)
            arrays += [*(x for of in (slots or {}).values() for x in of), *(x for _, _, x in by_tensor), *_base]
            self._worker.offer_first(_initial_values(job, arrays, _write_rows), 4 * sum(math.prod(x.shape) for x in arrays))
            shapes = {n: np.shape(t) for n, t in tensors.items()}
            answer = self._worker.open(worker=self._name, values=True, slots=list(slots or ()), any_ranks=any_ranks, any_name=not worker,
                                       tensor_state=[{"tensor": tensor, "slot": slot, "len": x.size} for tensor, slot, x in by_tensor], **_open,
                                       job=describe(job, shapes, set(buffers), rule, hyper, steps, ranks, {**({} if recompute else {"recompute": False}), **(settings or {})}))
            check_size(job, answer["count"], _group_size, assumed, self._refuse)
        except Done as end:
            self._check_experiment(job, end)
            self._worker.close()
            raise too_late(job, end) from None
        except JobDiffers:
            self._worker.close()
            check_completed(job, connection)
            raise
        except BaseException:
            self._worker.close()
            raise
        try:
            check_completed(job, connection)  # A worker can join a job that has finished.
        except TributaryError:
            self._worker.close()
            raise
        self.job, self.steps, self.ranks = job, answer["steps"], answer["count"]
        self._name = answer.get("worker", self._name)
        self._seed = answer.get("seed")  # for batches and dropout; None in a job of an earlier release
        self._script_rates = answer.get("script_rates")  # None unless a command has changed the job's rates
        self.made = answer["made"]  # by this session, with its tensors as first values
        self._tensors = [(t["name"], tuple(t["shape"] or ())) for t in answer["tensors"] or ()]
        self.slots = answer.get("slots")  # of the rule; None if some have other shapes than the tensors
        self.before = answer.get("before", 0)  # updates that the state had seen with which the job began
        self.rule, self.phases = answer.get("rule", rule), answer.get("phases", 1)  # pushes of a rank in one step
        self._derives, self._phase = answer.get("derives", False), 0
        self._probes = answer.get("probes", False)  # whether the gradient of phase 0 only finds a worse point nearby
        self._bounds = answer.get("bounds", False)  # whether a push may have bounds for the mean gradient
        self._counts = answer.get("counts", False)  # whether the optimizer counts the updates of each tensor
        self._prefix = answer.get("prefix", 0)  # the length of a chunk, if the start of a gradient can leave early
        self._dims, self._submission = answer.get("tables") or {}, answer.get("submission")
        self._rows_at = 4 * sum(math.prod(shape) for _, shape in self._tensors)  # in the memory, ids and rows follow the parameters
        self._places = answer.get("packed")  # of the tensors in a packed region
        self._packs = bool(self._places)  # whether the worker may still hand out packed regions
        self.version = 0  # of the parameters that came last
        self._cache = self._worker.regions.views
        self._step, self._buffers = 0, {}  # of the work that was pulled last: its step, and regions for gradients by rank
        self._asked = False  # whether the last push asked for the next work
        self._pulled, self._leads = False, False  # _leads says whether this worker served the first rank when it last asked
        register(self, job)

    def _check_experiment(self, job: str, end: Done) -> None:
        """Raises `Invalid` if the job has finished without this process, and with other arguments than it has."""
        try:
            if not isinstance(end, Stopped):
                check_finished(self._worker, job, self._script)
                check_completed(job, self._connection, trains=has_completed(job))  # Only outputs may differ here.
        except TributaryError:
            self._worker.close()
            raise

    def _views(self, region, writable=True):
        """Arrays by name, or in the tree that the session was given, over a region of shared memory."""
        key = region, writable
        if key not in self._cache:
            views, i = Views(), 0
            for k, (name, shape) in enumerate(self._tensors):
                n = math.prod(shape)
                place = self._places[k] if region in self._worker.regions.packed else {"at": i}
                views[name] = np.frombuffer(self._worker.region(region), np.int16 if place.get("bfloat16") else np.float32, n, place["at"]).reshape(shape)
                views[name].flags.writeable = writable
                i += 4 * n
            self._cache[key] = views if self._tree is None else rebuild(self._tree, views)
        return self._cache[key]

    def _float32(self, region: int, writable: bool = True):
        """Is like `_views`, but returns read-only float32 copies for a packed region."""
        views = self._views(region, writable)
        return Views((name, _widened(x)) for name, x in views.items()) if region in self._worker.regions.packed else views

    def _unpack(self) -> None:
        """Makes the shared memory float32 for good. The buffers of the present work keep their values."""
        if self._packs:
            for region in self._worker.regions.packed:
                self._worker.regions.settle(region)
            answer = self._worker.ask("unpack")
            self._buffers.update(zip(answer["ranks"] or (), answer.get("buffers", ())))
            self._packs = False

    @interrupt_if_stopped()
    def pull(self):
        """Waits for the next work. After a rollback it is that of an earlier step."""
        asked, self._asked = self._asked and self._worker.owed == 1, False
        try:
            answer = self._worker.receive() if asked else self._worker.ask("pull")
            while answer.get("kind") == "rewound":
                answer = self._worker.ask("pull")
        except Done as end:
            if not self._pulled:
                self._check_experiment(self.job, end)
            raise
        work = Work(self, answer)
        self._step, self._phase, self._buffers = work.step, work.phase, dict(zip(answer["ranks"], answer["buffers"]))
        self.version, self._leads = work.version, work._leads
        if not self._pulled and not self.made and work.step > 0:
            say_resumed(self.job, work.step, self.steps)
        self._pulled = True
        return work

    def gradient(self, rank):
        """The buffers, by name, that `rank`'s gradients travel in. Written in place
        they are not copied. They belong to the session from push until the next pull."""
        self._unpack()
        return self._float32(self._buffers[rank])

    def _gradient(self, rank: int) -> Views:
        """Is like `gradient`, but the arrays may be packed."""
        return self._views(self._buffers[rank])

    def lookup(self, table: str, ids: Any, evaluate: bool = False) -> np.ndarray:
        """Returns the rows of an embedding table (docs/embeddings.md) at the version of the work. With `evaluate` they are the
        newest ones, also after the job's end, and an id without a row reads as zeros. If the work was abandoned, because its rank
        has moved or the job went back, the rows are zeros and the push is dropped."""
        return lookup(self._worker, self._rows_at, table, dim_of(table, self._dims), ids, eval=evaluate)

    def push(self, rank, grads=None, *, loss=None, examples=1, null=False, state=None, pull=False, unused=None, rates=None, embeddings=None, overrides=None, _body=0):
        """Hands over the gradients of one rank: by name, or None if they were written
        into `gradient(rank)`; with null=True or examples=0 the rank does not count in this step.
        Returns False if the rank has moved to another worker: pull then. With pull=True
        the next work is asked for in the same breath, and nothing is waited for: call
        pull() next. `unused` lists the indexes of tensors without a gradient, which must hold zeros: one
        that no rank uses keeps its values and state. `rates` replace those of `Work.lr` in this step.
        `overrides` replace a group's `weight_decay` or `momentum`: `[{"group": 0, "name": "momentum", "value": 0.8}]`.
        `embeddings` has a pair of ids and their gradients for each table that the rank has read.
        Without `loss` the job takes 0, and warns if one of its rules reads the loss."""
        if examples == 0:  # the loss is a mean of nothing, and so is the gradient
            null, loss, examples = True, 0.0, 1
        if rank not in self._buffers:
            raise TributaryError(f"rank {rank} is not in the work that was pulled last")
        if grads is not None and not null:
            write(self.gradient(rank), grads)
        more = rank_states.push_fields(self._worker, rank, state, _body)
        if loss is None:
            loss = 0.0
            more["no_loss"] = True
        if unused:
            more["unused"] = unused
        if embeddings and not null:
            more.update(write_gradients(self._worker, self._rows_at, self._dims, embeddings))
        if rates:
            more["rates"] = rates
        if overrides:
            more["overrides"] = plain(overrides)
        request = self._worker.send if pull else self._worker.ask
        self._asked = False
        answer = request("push", rank=rank, loss=str(float(loss)), examples=str(float(examples)), null=null, pull=pull, **more)
        self._asked = pull
        return pull or "error" not in answer

    def step(self, rank: int, closure: Callable, *, hvp: Optional[Callable] = None, grad_kd: Optional[Callable] = None,
             hess_grad: Optional[Callable] = None, full_grad: Optional[Callable] = None, **options: Any) -> bool:
        """Computes and pushes what the job's rule needs from one rank. `closure(params)` returns the
        gradients of the rank's batch by name, or (loss, gradients); it may be called at several points.
        A rule that needs more says so: `hvp(params, vector)` is the product with the Hessian, `grad_kd(params)`
        the gradient of a distillation loss, `hess_grad(params, rng)` the gradient with sampled labels, and
        `full_grad(params)` the gradient over all examples of the rank. Other options are those of `push`."""
        if options.get("null") or options.get("examples") == 0:
            return self.push(rank, **options)
        loss = derive(self, rank, {"grad": closure, "hvp": hvp, "grad_kd": grad_kd, "hess_grad": hess_grad, "full_grad": full_grad})
        return self.push(rank, **{"loss": loss, **options})

    def _push_prefix(self, rank: int, ready: int, examples: float, state: Optional[bytes], rates: Optional[list], overrides: Optional[list] = None) -> None:
        """Lets the worker send the first `ready` values of `gradient(rank)`. The rank's push must have the same other arguments."""
        more = {"overrides": overrides} if overrides else {}
        if state is None or len(state) <= MAX_STATE:  # else the whole gradient waits for the push
            self._worker.notify("prefix", rank=rank, ready=ready, examples=str(float(examples)), rates=rates, state=None if state is None else rank_states.inline(state), **more)

    def _revoke(self, rank: int, why: str) -> None:
        """Halts the job and raises `Halted`, if a prefix of the rank's gradient has left."""
        self._worker.ask("revoke", rank=rank, why=why)

    def _finish(self, step: int) -> int:
        """Asks the job to finish at a step, and returns the step at which it ends. That is 0 if the next pull has to be asked first."""
        return self._worker.ask("finish", step=step)["step"]

    def _query(self, rank: Optional[int] = None) -> Optional[dict]:
        """Returns the worker's first query for a derivative of the rank, or without a rank its next one. None follows the last."""
        self._unpack()
        return (self._worker.ask("derived") if rank is None else self._worker.ask("derive", rank=rank)).get("query")

    def estimate(self, rank: int, loss: Callable[[dict], float]) -> None:
        """Estimates the gradient of a rank from losses alone, in a job with the setting
        estimate. loss gets parameters by name, which last until it returns. push(rank)
        then sends the estimate."""
        answer = self._worker.ask("estimate", rank=rank)
        while "params" in answer:
            answer = self._worker.ask("loss", loss=str(float(loss(self._views(answer["params"])))))

    def evaluation(self):
        """The parameters to evaluate, by name: for most rules those of the work."""
        return self._float32(self._worker.ask("eval")["params"])

    def _evaluation(self) -> Views:
        """Is like `evaluation`, but the arrays may be packed."""
        return self._views(self._worker.ask("eval")["params"]) if self._places else self.evaluation()

    def shadow(self) -> dict:
        """The job's shadow (optimizer.shadow) that goes with the work, by name, valid until
        the next request. It is empty if the job has gone on without this work, or back."""
        try:
            answer = self._worker.ask("shadow")
        except Done:  # which the next pull says again
            return {}
        return {} if "error" in answer else self._float32(answer["params"])

    def final(self):
        """The parameters of a job that has ended, by name."""
        self._unpack()
        return self._final()

    def _final(self) -> Views:
        """Is like `final`, but the arrays may be packed."""
        try:
            answer = self._worker.ask("model", in_buffer=True)
        except Running as e:
            raise e from None  # the end of the job, which callers are handling, is not the cause
        self.version = answer["version"]
        self._leads = answer.get("leads", False)
        return self._views(answer["params"])

    def slot(self, name):
        """The optimizer state of this name, an array for each tensor by name, and the
        updates that were made. It is valid until the next request."""
        answer = self._worker.ask("slot", slot=self.slots.index(name))
        return self._views(answer["params"]), answer["step"]

    def _missed(self) -> dict[str, int]:
        """Returns by name how many of the job's updates each tensor has missed. The job must have `slots`."""
        if not self._counts or not self.slots:
            return {}
        answer = self._worker.ask("slot", slot=len(self.slots))
        return {name: int(x.flat[0]) for name, x in self._views(answer["params"]).items() if x.size}

    def _is_overwritten(self) -> bool:
        """Reports whether a server has reused the memory of the work's parameters. The work's push is then dropped."""
        return self._worker.ask("overwritten")["overwritten"]

    def state(self, rank, step):
        """The state that came with `rank`'s push before `step`, or None."""
        return self._state_at(rank, step * self.phases + (self._phase if step == self._step else 0))

    def _state_at(self, rank: int, protocol_step: int) -> Optional[bytes]:
        """Returns the state that a rank had before a protocol step, without its body, or None."""
        return rank_states.read_head(self._worker, rank, protocol_step)

    def _body_at(self, rank: int, protocol_step: int) -> Optional[np.ndarray]:
        """Returns the body of that state, or None if the state is gone. The next `_body` or `_body_at` overwrites it."""
        return rank_states.read_body(self._worker, rank, protocol_step)

    def _body(self, rank: int, size: int) -> np.ndarray:
        """Returns the bytes that `push(rank, _body=size)` sends as the body of the state. The caller fills them."""
        return rank_states.reserve(self._worker, rank, size, body=True)

    def report(self, name, value, step=None):
        """Adds a number to the job's metrics."""
        self._worker.ask("report", name=name, value=str(float(value)), step=self._step if step is None else step)

    def flush(self):
        """Waits until everything pushed is part of the model."""
        self._worker.ask("flush")

    def close(self):
        """Leaves the job: others take over the ranks at once."""
        self._cache.clear()
        self._worker.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


def steps(dataset, batch_size: int, ranks: int = 1, epochs: float = 1) -> int:
    """The steps in which a job goes over a data set, or over so many examples, `epochs`
    times: in each, every rank takes one batch."""
    n = dataset if isinstance(dataset, int) else len(dataset)
    if n < batch_size:
        raise ValueError(f"a data set of {n} examples has no batch of {batch_size}")
    return math.ceil(epochs * (n // batch_size) / ranks)


def join(job, tensors, **options):
    """Joins a job, or makes it: the first to come gives it its settings and its
    first values; `tensors` are arrays by name. See `Session` and docs/frameworks.md."""
    return Session(job, tensors, **options)
