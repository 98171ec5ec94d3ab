"""Copies between a model and the memory that it shares with the worker process."""

import contextlib
import itertools
from typing import Any, Callable, Iterator, Optional

import torch

from .arguments import launcher_workers
from .changes import near
from .model import real, set_value


class Transfer:
    """The methods of `Optimizer` that move parameters, buffers and gradients."""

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
        for i, (t, x) in enumerate(zip(self._tensors, self._at(values[0]) if values else ())):
            if stored or i not in self._changes.stored:
                set_value(t, x)
        self._site.share([real(t) for t in self._tensors])
        self._changes.installed()
        self._evaluated = False

    def _common_parameters(self: Any) -> Optional[list[torch.Tensor]]:
        """What the parameters should be now, if that is known here."""
        if self._installed is not None and self.session is not None and not self._due.phase:
            return [x for x, trained in zip(self._at(self._work._arrays()), self._trained) if trained]
        return None

    @torch.no_grad()
    def _hand_over(self: Any, rank: int) -> Optional[list[int]]:
        """Copies gradients, and the values of buffers, to where they travel from. Returns the indexes of the unused tensors."""
        fast = bool(self._pinned)
        rows = zip(self._at(self.session.gradient(rank), read_only=False), self._tensors, self._trained)
        for to, t, trained in itertools.islice(rows, self._overlap.copied, None):
            if not trained:
                to.copy_(t, non_blocking=fast)
            elif t.grad is None:  # unused in this batch, or frozen by now
                to.zero_()
            else:
                to.copy_(real(t.grad.to_dense() if t.grad.is_sparse else t.grad), non_blocking=fast)
        if fast:
            torch.cuda.synchronize()
        return self._unused.take(self._trained)

    def _at_work(self: Any) -> bool:
        """Whether the model's parameters are those that gradients are due at."""
        return all(near(real(t), x) for t, x, trained in zip(self._tensors, self._at(self._work._arrays()), self._trained) if trained)

    @torch.no_grad()
    def _compare_start(self: Any) -> None:
        """Warns if an earlier script made the job, with other values, and took no step. The
        process with rank 0 does: others may differ just because they have no common seed."""
        if self.session is None or self.session.made:
            return
        same = self._at_work()
        alone = launcher_workers(self._site.size) == 1  # else another process of this launch may just have made the job
        if not same and alone or self._given not in (0, self.session.before):
            self._once("job %r was made before, and starts from its own %s, not from those given here: to train from these, "
                       "choose another job name, or call tributary.delete(job) first",
                       self.job, "optimizer state and parameters" if same else "parameters")

    @contextlib.contextmanager
    def _with_shadow(self: Any) -> Iterator[None]:
        """Gives the model the values of the job's shadow within the block."""
        self._changes.find_buffers()
        data = [t.data for t in self._tensors]  # autograd does not count changes of these
        saved = [t.clone() for t in data]
        values: list = []
        self._site.first(lambda: values.extend(self.session.shadow().values()))
        try:
            with torch.no_grad():
                for t, x in zip(data, values):
                    set_value(t, torch.from_numpy(x))
                self._site.share([real(t) for t in data])
                yield
        finally:
            for t, x in zip(data, saved):
                t.copy_(x)
            torch.clear_autocast_cache()
