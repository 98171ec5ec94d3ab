"""DiLoCo with fragments: a learner that trains at its own speed and never waits.

The protocol and all arithmetic are in the Go worker. Between inner steps this side
copies the fragments that it names to the shared memory, and back.
"""

import atexit
import functools
import logging
import numbers
import os
import signal
import sys
import threading
import time
import zlib
from typing import Any, Iterator, Optional

import torch

from . import saved
from .._base import run_seed
from .._base.arguments import job_name, launcher_ranks, plain
from .._base.exits import has_failed
from .._base.findings import Allow, Refusals
from .._base.guard import guarded
from .._base.peft_adapters import describe_adapter
from .._base.watchdog import watch_group
from .._launch.job_queries import connection_of, stop_if_possible
from .._launch.jobs import register, say_resumed
from .._checks.training.examples import digest_of_examples
from .._checks.training.integers import refuse_large_integers
from .._checks.training.own_batches import OwnBatches
from .._checks.training.workers import warn_of_shared_gpu
from .._loop.inner import InnerOptimizers, optimizers_of
from .._loop.sharded import before_step, refuse_later_sharding, refuse_unsharded, site_of, wholes
from .._tables.tables import refuse_tables
from ..errors import Done, Invalid, OtherFile, TributaryError, too_late
from .fragments import Fragments
from .._core.model import deferred_value, digest, local, own_name, tensors_of, unwrap
from .._core.session import DILOCO_RANKS, Session
from .shares import Shares
from .._core.site import Alone

log = logging.getLogger("tributary")

SAVE_EVERY = 60.0  # seconds


class Learner:
    """What `DiLoCo(…, fragments=P)` returns; docs/reference/python.md describes the options.

    `streams` are the pairs (rank, position) that the next inner step reads, `progress`
    is the share of the job's rounds that have closed, and `ended` says whether the job
    has ended or this learner has left it.
    """

    def __init__(self, model: Any, inner: Any, job: Optional[str] = None, *, every: int, fragments: int, rule: str = "sgd", lr: float = 0.7,
                 momentum: Optional[float] = None, overlap: Optional[int] = None, mix: float = 0.5, align: str = "shift",
                 encoding: Any = None, quorum: Optional[int] = None, grace: Optional[str] = None, aggregate: Any = None,
                 save: Any = None, group: Any = None, settings: Optional[dict] = None, allow: Allow = None, **options: Any) -> None:
        job = job_name(job)
        self._refuse = Refusals(allow)
        every, fragments, momentum, overlap = plain((every, fragments, momentum, overlap))
        options.setdefault("default_ranks", launcher_ranks(least=DILOCO_RANKS))
        if overlap is not None and not 0 <= overlap < every:
            raise ValueError(f"overlap={overlap}: want 0 to every-1 = {every - 1} steps, or None never to wait")
        if rule == "sgd":
            momentum = 0.9 if momentum is None else momentum
            options.setdefault("nesterov", momentum > 0)
        if momentum is not None:
            options["momentum"] = momentum
        fields: dict[str, Any] = {"rank_state": False, **(settings or {}), "diloco": {"every": every, "fragments": fragments, "align": align, "mix": mix}}
        if encoding is not None:
            fields["encoding"] = {"push": encoding, "pull": encoding} if encoding in ("int4", "int8") else encoding
        for name, value in (("quorum", quorum), ("grace", grace)):
            if value is not None:
                fields["closing"] = {**fields.get("closing", {}), name: value}
        if aggregate is not None:
            fields["aggregate"] = {"rule": aggregate} if isinstance(aggregate, str) else aggregate
        refuse_tables(unwrap(model), "DiLoCo", "local steps need a private copy of the rows")
        self._model, self._site = unwrap(model), site_of(model, group, optimizers_of(inner))
        named, buffers, _, kept = tensors_of(self._model)
        refuse_unsharded(job, self._site, named, self._refuse)
        self._buffers = buffers
        refuse_large_integers(job, buffers, self._refuse)
        self._inner = InnerOptimizers(inner, named.values())
        self._inner.close_previous()
        self._default_ranks = options.get("ranks") is None and "ranks" not in fields
        self._discarded = ""  # why this learner has deleted the job that it created
        self._source = 0  # checksum of the first gradient, by which servers find learners with the same data
        self.inner, self.job, self.every, self.fragments = inner, job, every, fragments
        self.ended, self.progress = False, 0.0
        self.streams: list[list[int]] = []
        self._tensors, self._path = {**named, **buffers}, None if save is None else os.fspath(save)
        self._session: Any = None
        self._own_batches: Optional[OwnBatches] = None
        self._pid = os.getpid()
        self._steps, self._tokens, self._loss = 0, 0, 0.0  # tokens and loss of the present step
        self._has_loss = False
        self._saved_at, self._signalled = time.monotonic(), False
        self._whole = False  # the parameters are as the worker believes: no step or exchange was broken off
        try:
            self._join(-1 if overlap is None else overlap, dict(buffers=buffers, rule=rule, lr=lr, settings=fields, **options), len(kept))
        except BaseException:
            self.close()
            raise
        self._install()

    def _join(self, overlap: int, options: dict, frozen: int) -> None:
        file = saved.read(self._path, self._tensors, self.inner, self._site) if self._path else None
        state, initial = file.state if file else "", wholes(self._site, self._tensors)
        request = {"frozen": frozen, "saved": state, "seeds": {"loop": torch.initial_seed()}, "peft_adapter": describe_adapter(self._model, initial)}

        def join() -> dict:
            try:
                s = self._session = Session(self.job, {n: deferred_value(t) for n, t in initial.items()},
                                            allow=self._refuse.allowed, _group_size=self._site.size, _open=request, **options)
            except OtherFile as e:
                raise saved.refusal(self._path, str(e), self._site) from None
            try:
                chunk = s._worker.ask("learn", overlap=overlap, saved=state)["chunk"]
            except Invalid as e:
                raise saved.refusal(self._path, str(e), self._site) from None
            return {"names": [own_name(n) for n, _ in s._tensors], "ranks": s.ranks, "steps": s.steps, "chunk": chunk, "state": state, "seed": s._seed}

        job = self._site.first(join)
        self._refuse.stop = functools.partial(stop_if_possible, self.job, connection_of(options))
        watch_group(self._site, self._session)
        initial.clear()
        if self._site.any(job["state"] != state):
            raise saved.refusal(self._path, "the first process of the group has another file under this name")
        self.ranks, self.steps = job["ranks"], job["steps"] // self.fragments
        self._seed = job["seed"] or 0
        if run_seed.given and not run_seed.seeds_units():
            run_seed.replace()
            if self._site.size == 1:
                self._own_batches = OwnBatches(self.job, self._refuse)
        memory = self._session._worker.region(0) if self._session else None
        self._parts = Fragments([self._tensors[n] for n in job["names"]], job["chunk"], self.fragments, memory, self._site)
        if file:
            file.restore(self._tensors, self.inner)
        try:
            self._exchange("due")
        except Done as end:
            raise too_late(self.job, end) from None
        if self._session and not self._session.made and self.progress > 0:
            say_resumed(self.job, round(self.progress * self.steps * self.fragments) // self.fragments, self.steps)

    def _install(self) -> None:
        self._inner.hook(self, self._before_step, self._stepped, skipped=lambda: setattr(self, "_whole", True))
        register(self, self.job)
        warn_of_shared_gpu(self.job, (t.device for t in self._tensors.values()), log.warning)
        atexit.register(self._at_exit)
        if threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
            signal.signal(signal.SIGTERM, self._terminate)

    def _terminate(self, *_: Any) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)  # a second signal ends the process at once
        self._signalled = True
        if os.getpid() != self._pid:  # a forked process has nothing to send
            signal.raise_signal(signal.SIGTERM)

    def _ask(self, op: str, **fields: Any) -> dict:
        return self._site.first(lambda: self._session._worker.ask(op, **fields))

    def _exchange(self, op: str, **fields: Any) -> None:
        """Makes a request, and exchanges fragments until the next inner step may begin."""
        self._whole = False
        answer = self._ask(op, **fields)
        while answer.get("due"):
            refuse_large_integers(self.job, self._buffers, self._refuse)
            self._parts.write(answer["due"])
            answer = self._ask("exchange")
            self._parts.read(answer.get("changed", ()))
        self.streams, self.progress = answer.get("streams", []), answer.get("rounds", 0) / (self.steps * self.fragments)
        self._whole = True

    def _before_step(self) -> None:
        if self._steps == 0:
            refuse_later_sharding(self._model, self._site)
        if self._own_batches:
            self._own_batches.compare(self._session._worker)
        before_step(self._site)
        self._whole = False

    def _checksum_of_gradient(self) -> int:
        """Returns 0 if the gradient is zero or missing."""
        grads = {n: t.grad for n, t in self._tensors.items() if t.grad is not None and not t.grad.is_sparse}
        return zlib.crc32(digest(grads, self._site).encode()) if self._site.any(any(local(g).any() for g in grads.values())) else 0

    def _stepped(self) -> None:
        if self._steps == 0:
            self._source = self._checksum_of_gradient()
        tokens, self._tokens, self._steps = self._tokens or len(self.streams), 0, self._steps + 1
        try:
            self._exchange("stepped", tokens=tokens, loss=repr(self._loss), no_loss=not self._has_loss, source=self._source)
        except Done as end:
            self._save()
            rounds = self._ask("model", leave=True)["version"]
            self._parts.read(range(self.fragments))
            self.progress = rounds / self.steps if type(end) is Done else self.progress
            self.close()
            return
        if self._site.any(self._signalled):
            self.close()
            raise SystemExit(128 + signal.SIGTERM)
        due = self._site.me == 0 and time.monotonic() - self._saved_at >= SAVE_EVERY
        if self._path and (self._site.any(due) if self._site.sharded else due):
            self._save()

    def _save(self) -> None:
        site = self._site if self._site.sharded else Alone()  # of the processes that write
        if self._path and (self._session or site.sharded):
            try:
                saved.write(self._path, self._tensors, self.inner, site.first(lambda: self._session._worker.ask("save")["saved"]), site)
            except OSError as e:
                log.warning("%s was not written, and training continues: %s", self._path, e)
        self._saved_at = time.monotonic()

    def record(self, loss: Any = None, tokens: Optional[int] = None) -> None:
        """Says, before inner.step(), its loss for the job's curve, or its tokens where
        `loader` does not count them."""
        if loss is not None:
            self._loss = float(plain(loss))
            self._has_loss = True
        if tokens is not None:
            self._tokens = int(tokens)

    def loader(self, dataset: Any, batch_size: None = None, *, global_batch: Optional[int] = None, seed: Optional[int] = None, **options: Any) -> Iterator:
        """This learner's share of batches of `global_batch` examples, until the job has
        ended. Other options are those of a DataLoader."""
        if batch_size is not None or not isinstance(global_batch, numbers.Integral):
            raise TypeError("with fragments, loader() wants global_batch=, a whole number: the examples of an inner step over all learners")
        refuse_later_sharding(self._model, self._site)
        if self._discarded:
            raise ValueError(self._discarded)
        if global_batch < self.ranks * self._site.size and self._default_ranks and self._steps == 0 and not self.ended:
            self._discard(int(global_batch))
        shares = Shares(self, dataset, int(global_batch), self._seed if seed is None else seed, options)
        if not self.ended:
            examples = {} if self._refuse.allows("other-data") else {"the digest of its examples": guarded(digest_of_examples, otherwise="")(dataset)}
            self._ask("data", data={**examples, "len(dataset)": str(len(dataset)), "global_batch": str(shares.size), "seed": str(shares.seed)})
        return iter(shares)

    def _discard(self, global_batch: int) -> None:
        """Deletes the job if this learner has just created it with more ranks than the batch has
        examples. The corrected script would differ from it."""
        def discard() -> bool:
            worker = self._session._worker
            return self._session.made and worker.ask("discard").get("deleted", False)

        if self._site.first(discard):
            self._whole = False  # there is nothing to send or save
            self.close()
            self._discarded = (f"global_batch={global_batch} is too small for the default of {self.ranks} ranks, so job {self.job!r} was not kept: "
                               f"want {self.ranks * self._site.size} or more, or DiLoCo(…, ranks={max(1, global_batch // self._site.size)}) at most")
            raise ValueError(self._discarded)

    def _at_exit(self) -> None:
        self._leave(failed=has_failed())

    def close(self) -> None:
        """Sends the outstanding fragments, saves, and leaves the job. Under fully_shard all processes of the group must call it, and
        nothing is sent while an exception is being handled."""
        self._leave(failed=sys.exc_info()[0] not in (None, SystemExit))

    def _leave(self, failed: bool) -> None:
        if self.ended or os.getpid() != self._pid:
            return
        self.ended = True
        try:
            if self._whole and self._site.sharded:
                if not self._site.all_leave(willing=not failed):
                    raise TributaryError("every process of the group must call close(), without an exception and before destroy_process_group()")
                self._exchange("drain")
                self._save()
            elif self._whole and self._session:
                self._site = self._parts.site = Alone()  # the other processes of a group may be gone
                self._exchange("drain")
                self._save()
        except Done:
            pass
        except RuntimeError as e:  # also how torch reports a process that is gone
            log.warning("job %r: the last inner steps were not sent: %s", self.job, e)
        finally:
            self._inner.unhook()
            atexit.unregister(self._at_exit)
            if threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGTERM) == self._terminate:
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
            if self._session:
                self._session._worker.close()
