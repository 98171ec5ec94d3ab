"""Copies between a model and the memory that it shares with the worker process."""

import contextlib
import itertools
from typing import Any, Callable, Iterator, Optional

import torch

from .._base.arguments import launcher_workers, plain
from ..model import is_sharded, local, real
from ..ranks import EVERY
from .changes import near
from .ending import finish
from .sharded import compare, put


class Transfer:
    """The methods of `Optimizer` that move parameters, buffers and gradients. All processes of a group call them together."""

    def _at(self: Any, views: Any, read_only: bool = True) -> list[torch.Tensor]:
        """Torch's view of the session's arrays, in the order of the tensors."""
        if views.tensors is None:
            views.tensors = [torch.from_numpy(x) for x in views.values()]
        if self._pinned is not None:
            self._pinned.add(list(views.values()), read_only)
        return views.tensors

    @torch.no_grad()
    def _install(self: Any, views: Callable[[], Any], stored: bool = False) -> None:
        """Puts values into the model; views() gives them in the process that has them. The tensors of `store` are
        ahead of the job's between two pushes, so they are only replaced if `stored` is true."""
        values: list = []
        self._site.first(lambda: values.append(views()))
        self._changes.find_buffers()
        chosen = [i for i in range(len(self._tensors)) if stored or i not in self._changes.stored]
        self._put(chosen, values[0] if values else None)
        self._changes.installed()
        self._evaluated = False

    def _put(self: Any, indexes: list[int], views: Any) -> None:
        """Gives some of the tensors their values in the first process's views."""
        values = None if views is None else self._at(views)
        put(self._site, [self._tensors[i] for i in indexes], values and [values[i] for i in indexes])

    def _common_parameters(self: Any) -> Optional[list[torch.Tensor]]:
        """What the parameters should be now, if that is known here."""
        return self._due_parameters() if self._installed is not None and not self._due.phase else None

    def _due_parameters(self: Any) -> Optional[list[torch.Tensor]]:
        """The parameters that gradients are due at, in the first process."""
        return self.session and [x for x, trained in zip(self._at(self._work._arrays()), self._trained) if trained]

    def _compare(self: Any, test: Callable[[torch.Tensor, torch.Tensor], Any]) -> list[list]:
        """Returns the results of `compare` for the parameters and what they should be now, or nothing if that is not known."""
        ours = self._common_parameters()
        return compare(self._site, self._parameters, ours, test) if self._site.any(bool(ours)) else []

    def _at_work(self: Any) -> bool:
        """Whether the model's parameters are those that gradients are due at."""
        return all(map(all, compare(self._site, self._parameters, self._due_parameters(), near)))

    def _push(self: Any, closure: Any, loss: Any, examples: float, null: bool, wait: bool) -> Any:
        """Pushes the contribution of the rank that is due, or finishes a job that a process has stopped. Reports whether the rank was still this worker's."""
        site = self._site
        rank = self._left[0]
        stops, nulls = zip(*site.all((self._stop_at if self._stopping else None, bool(null))))
        for step in (s for s in stops if s is not None and s <= self._due.step):
            self._stopping = True
            self._stop_at = step
            return site.first(lambda: finish(self.session, self._stop_at))
        # a single process does this when the unit begins, which a group's processes need not notice together
        if site.size > 1:
            self._compare_workers()
            if self._checks_changes:
                self._changes.undo_load(late=True)
        self._changes.check()
        null = nulls[0]
        unused = None if null else closure.unused if self._needs_closure else self._hand_over(rank)
        return site.first(
            lambda: self.session.push(
                rank,
                loss=0.0 if null or loss is None else float(plain(loss)),
                examples=examples,
                null=null,
                state=self._state(rank),
                pull=wait and len(self._left) == 1,
                unused=unused,
                rates=self._next_rates,
                embeddings=self._tables.take(),
            )
        )

    @torch.no_grad()
    def _hand_over(self: Any, rank: int) -> Optional[list[int]]:
        """Copies gradients, and the values of buffers, to where they travel from. Returns the indexes of the unused tensors."""
        fast = bool(self._pinned)
        unused = self._unused.take(self._trained)
        # unused in this batch, or frozen by now
        missing = {i for i, t in enumerate(self._tensors) if self._trained[i] and t.grad is None}
        if self._site.sharded:
            unused = sorted(missing := set.intersection(*map(set, self._site.all(unused))))
        views = (
            itertools.repeat(None) if self.session is None else self._at(self.session.gradient(rank), read_only=False)
        )
        for i, (to, t) in itertools.islice(enumerate(zip(views, self._tensors)), self._overlap.copied, None):
            x = (
                None
                if i in missing
                else t
                if not self._trained[i]
                else torch.zeros_like(t)
                if t.grad is None
                else t.grad
            )
            if is_sharded(x):
                self._site.gather(x, to)
            elif to is not None and x is None:
                to.zero_()
            elif to is not None and x is not None:
                to.copy_(real(x.to_dense() if x.is_sparse else x), non_blocking=fast)
        if fast:
            torch.cuda.synchronize()
        return unused

    def _compare_workers(self: Any) -> None:
        """Warns now and then if this worker has other data, frozen layers or processes than the one with rank 0."""
        if 0 not in self._due.ranks and self._due.step % EVERY == 1:
            text = self._site.first(lambda: self._common.differs(self.session, self._due.step))
            if text:
                self._once(
                    "job %r: this process differs from the one with rank 0: %s; "
                    "want the same script and data everywhere",
                    self.job,
                    text,
                )

    @torch.no_grad()
    def _compare_start(self: Any) -> None:
        """Warns if an earlier script made the job, with other values, and took no step. The
        process with rank 0 does: others may differ just because they have no common seed."""
        if self._site.first(lambda: self.session.made):
            return
        same = self._at_work()
        if self.session is None:
            return
        alone = launcher_workers(self._site.size) == 1  # else another process of this launch may just have made the job
        if not same and alone or self._given not in (0, self.session.before):
            self._once(
                "job %r was made before, and starts from its own %s, not from those given here: to train from these, "
                "choose another job name, or call tributary.delete(job) first%s",
                self.job,
                "optimizer state and parameters" if same else "parameters",
                ", and give every worker the same seed or weights" if self.session._waits_for_others else "",
            )

    @contextlib.contextmanager
    def _with_shadow(self: Any) -> Iterator[None]:
        """Gives the model the values of the job's shadow within the block."""
        self._changes.find_buffers()
        # autograd counts neither changes of these nor those of shards
        data = [t if is_sharded(t) else t.data for t in self._tensors]
        saved = [local(t).clone() for t in data]
        values: list = []

        def read() -> int:
            values.extend(map(torch.from_numpy, self.session.shadow().values()))
            return len(values)

        found = self._site.first(read)
        try:
            with torch.no_grad():
                put(self._site, data[:found], values)
                yield
        finally:
            self._site.reshard()
            for t, x in zip(data, saved):
                local(t).copy_(x)
            torch.clear_autocast_cache()
