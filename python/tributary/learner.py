"""DiLoCo with fragments: a learner that trains at its own speed and never waits.

The protocol and all arithmetic are in the Go worker. Between inner steps this side
copies the fragments that it names to the shared memory, and back.
"""

import atexit
import logging
import numbers
import os
import signal
import threading
import time
import types
from typing import Any, Iterator, Optional

from . import saved
from .arguments import job_name, launcher_ranks, plain
from .errors import Done, Invalid, TributaryError, too_late
from .fragments import Fragments
from .model import first_value, own_name, tensors_of, unwrap
from .session import DILOCO_RANKS, Session
from .shares import Shares
from .site import Alone, Site

log = logging.getLogger("tributary")

SAVE_EVERY = 60.0  # seconds


class Learner:
    """What `DiLoCo(…, fragments=P)` returns; docs/diloco.md describes the options.

    `streams` are the pairs (rank, position) that the next inner step reads, `progress`
    is the share of the job's rounds that have closed, and `ended` says whether the job
    has ended or this learner has left it.
    """

    def __init__(self, model: Any, inner: Any, job: Optional[str] = None, *, every: int, fragments: int, rule: str = "sgd", lr: float = 0.7,
                 momentum: Optional[float] = None, overlap: Optional[int] = None, mix: float = 0.5, align: str = "shift",
                 encoding: Any = None, quorum: Optional[int] = None, grace: Optional[str] = None, aggregate: Any = None,
                 save: Any = None, group: Any = None, settings: Optional[dict] = None, **options: Any) -> None:
        job = job_name(job)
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
        named, buffers, _, _ = tensors_of(unwrap(model))
        if {id(p) for p in named.values()}.isdisjoint(id(p) for g in inner.param_groups for p in g["params"]):
            raise ValueError("the inner optimizer has none of the model's parameters, so its steps would not reach the job: make it from model.parameters()")
        if hasattr(inner.step, "tributary_learner"):  # a notebook's cell is run again
            inner.step.tributary_learner.close()
        self.inner, self.job, self.every, self.fragments = inner, job, every, fragments
        self.ended, self.progress = False, 0.0
        self.streams: list[list[int]] = []
        self._tensors, self._path = {**named, **buffers}, None if save is None else os.fspath(save)
        self._site: Any = Alone() if group is None else Site(group, next(iter(named.values())).device)
        self._session: Any = None
        self._inner_step, self._pid = inner.step, os.getpid()
        self._steps, self._tokens, self._loss = 0, 0, 0.0  # tokens and loss of the present step
        self._saved_at, self._signalled = time.monotonic(), False
        self._whole = False  # the parameters are as the worker believes: no step or exchange was broken off
        try:
            self._join(-1 if overlap is None else overlap, dict(buffers=buffers, rule=rule, lr=lr, settings=fields, **options))
        except BaseException:
            self.close()
            raise
        self._install()

    def _join(self, overlap: int, options: dict) -> None:
        file = saved.read(self._path, self._tensors, self.inner) if self._path else None
        state = file.state if file else ""

        def join() -> dict:
            s = self._session = Session(self.job, {n: first_value(t) for n, t in self._tensors.items()}, **options)
            try:
                chunk = s._worker.ask("learn", overlap=overlap, saved=state)["chunk"]
            except Invalid as e:
                raise saved.refusal(self._path, str(e)) from None
            return {"names": [own_name(n) for n, _ in s._tensors], "ranks": s.ranks, "steps": s.steps, "chunk": chunk, "state": state}

        job = self._site.first(join)
        if job["state"] != state:
            raise saved.refusal(self._path, "the first process of the group has another file under this name")
        self.ranks, self.steps = job["ranks"], job["steps"] // self.fragments
        memory = self._session._worker.region(0) if self._session else None
        self._parts = Fragments([self._tensors[n] for n in job["names"]], job["chunk"], self.fragments, memory, self._site)
        if file:
            file.restore(self._tensors, self.inner)
        try:
            self._exchange("due")
        except Done as end:
            raise too_late(self.job, end) from None

    def _install(self) -> None:
        def step(optimizer: Any, *args: Any, **kwargs: Any) -> Any:
            self._whole = False
            out = self._inner_step(*args, **kwargs)
            if not self.ended:  # a scheduler may have kept this function
                self._stepped()
            return out

        vars(step).update(getattr(self._inner_step, "__dict__", {}), tributary_learner=self)  # with a scheduler's marks
        self.inner.step = types.MethodType(step, self.inner)
        atexit.register(self.close)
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
            self._parts.write(answer["due"])
            answer = self._ask("exchange")
            self._parts.read(answer.get("changed", ()))
        self.streams, self.progress = answer.get("streams", []), answer.get("rounds", 0) / (self.steps * self.fragments)
        self._whole = True

    def _stepped(self) -> None:
        tokens, self._tokens, self._steps = self._tokens or len(self.streams), 0, self._steps + 1
        try:
            self._exchange("stepped", tokens=tokens, loss=repr(self._loss))
        except Done as end:
            self._save()
            self._ask("model", leave=True)
            self._parts.read(range(self.fragments))
            self.progress = 1.0 if type(end) is Done else self.progress
            self.close()
            return
        if self._site.any(self._signalled):
            self.close()
            raise SystemExit(128 + signal.SIGTERM)
        if time.monotonic() - self._saved_at >= SAVE_EVERY:
            self._save()

    def _save(self) -> None:
        if self._path and self._session:
            try:
                saved.write(self._path, self._tensors, self.inner, self._session._worker.ask("save")["saved"])
            except OSError as e:
                log.warning("%s was not written, and training continues: %s", self._path, e)
        self._saved_at = time.monotonic()

    def record(self, loss: Any = None, tokens: Optional[int] = None) -> None:
        """Says, before inner.step(), its loss for the job's curve, or its tokens where
        `loader` does not count them."""
        if loss is not None:
            self._loss = float(loss)
        if tokens is not None:
            self._tokens = int(tokens)

    def loader(self, dataset: Any, batch_size: None = None, *, global_batch: Optional[int] = None, seed: int = 0, **options: Any) -> Iterator:
        """This learner's share of batches of `global_batch` examples, until the job has
        ended. Other options are those of a DataLoader."""
        if batch_size is not None or not isinstance(global_batch, numbers.Integral):
            raise TypeError("with fragments, loader() wants global_batch=, a whole number: the examples of an inner step over all learners")
        return iter(Shares(self, dataset, int(global_batch), seed, options))

    def close(self) -> None:
        """Sends the outstanding fragments, saves, and leaves the job."""
        if self.ended or os.getpid() != self._pid:
            return
        self.ended = True
        try:
            if self._whole and self._session:
                self._site = self._parts.site = Alone()  # the other processes of a group may be gone
                self._exchange("drain")
                self._save()
        except Done:
            pass
        except TributaryError as e:
            log.warning("job %r: the last inner steps were not sent: %s", self.job, e)
        finally:
            self.inner.step = self._inner_step
            atexit.unregister(self.close)
            if threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGTERM) == self._terminate:
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
            if self._session:
                self._session._worker.close()
