"""Sends gradients during backward(), from torch's gradient hooks."""

import contextlib
import functools
import itertools
import weakref
from typing import Any, Iterator, Optional

import torch

from ..errors import Invalid, TributaryError
from ..model import real
from .callsite import step_follows

SAMPLES = 16  # values of each tensor that step() compares, to notice changes through .data, which torch does not count
PATIENCE = 3  # steps without a safe backward pass, after which the hooks are removed

GRADIENT_ADVICE = (
    "clip with clip= in place of clip_grad_norm_, run all backward passes but the last one inside opt.no_sync(), "
    "and pass overlap=False with a GradScaler"
)


class Overlap:
    """Copies each gradient to the worker when autograd has finished it, and lets the worker send those at the start of the layout.

    Servers apply what they receive, so a gradient must not change between its hook and step(). If `strict`, the user has promised that.
    Otherwise a backward pass sends only if the package can tell that it is so. The first such pass of a process is a trial that sends
    nothing: the mistakes that a loop makes in every step then cost the job nothing.
    """

    def __init__(self, optimizer: Any, chunk: int, strict: bool) -> None:
        """`chunk` is the length of a chunk of the job. With 0 nothing overlaps."""
        self._optimizer = weakref.proxy(optimizer)
        self._chunk = chunk
        self._strict = strict
        self._tensors: list[torch.Tensor] = optimizer._tensors
        self._trained: list[bool] = optimizer._trained
        self._ends = list(itertools.accumulate(real(t).numel() for t in self._tensors))
        self._tested = False
        self._paused = 0
        self._promised = False
        self._idle = 0
        self._nodes: list[Any] = []  # autograd drops a parameter's node, and its hooks, unless something refers to it
        self._hooks: list[Any] = []
        self.reset()
        if chunk and (strict or self._ends[-1] > 2 * chunk):
            self._register()

    def _register(self) -> None:
        me = weakref.ref(self)
        with torch.enable_grad():
            for i, t in enumerate(self._tensors):
                if self._trained[i]:
                    self._nodes.append(t.view_as(t).grad_fn.next_functions[0][0])  # type: ignore[union-attr]
                    self._hooks.append(self._nodes[-1].register_hook(functools.partial(_hook, me, i)))

    def close(self) -> None:
        """Removes the hooks."""
        while self._hooks:
            self._hooks.pop().remove()
        self._nodes.clear()
        self.reset()

    def reset(self) -> None:
        """Forgets the unit that has ended."""
        self.copied = 0  # tensors at the start of the layout that the worker has
        self._sent = 0  # chunks that the worker may send
        self._ready: dict[int, tuple[torch.Tensor, int]] = {}  # finished gradients with their versions, by index
        self._fields: Optional[dict] = None  # what travels with the gradient; None until a backward pass overlaps
        self._rates: Any = None
        self._repeated = self._rates_changed = False

    def note_rates(self) -> bool:
        """Notes whether the loop has changed its learning rates since backward(). Reports whether the hooks have fixed the rates of the push."""
        self._rates_changed = self._fields is not None and self._rates != self._optimizer._loop_rates()
        return self._fields is not None and self._tested

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Backward passes within the block send nothing."""
        self._paused += 1
        try:
            yield
        finally:
            self._paused -= 1

    @contextlib.contextmanager
    def promised(self) -> Iterator[None]:
        """The caller guarantees that step() follows the backward pass in the block, with its gradients."""
        self._promised = True
        try:
            yield
        finally:
            self._promised = False

    def finished(self, i: int) -> None:
        """Takes note that autograd has accumulated the gradient of tensor i."""
        grad = self._tensors[i].grad
        if self._paused or grad is None or self._fields is None and not self._begin():
            return
        self._repeated = self._repeated or i in self._ready
        if self._repeated:
            return
        self._ready[i] = grad, grad._version
        o = self._optimizer
        with torch.no_grad():
            while self.copied in self._ready:
                self._buffer()[self.copied].copy_(_dense(self._ready[self.copied][0]))
                self.copied += 1
        ready = self._ends[self.copied - 1] if self.copied else 0
        if self._tested and ready // self._chunk > self._sent:
            o.session._push_prefix(o._left[0], ready, **(self._fields or {}))
            self._sent = ready // self._chunk

    def _buffer(self) -> list[torch.Tensor]:
        o = self._optimizer
        return o._at(o.session.gradient(o._left[0]), read_only=False)

    def _begin(self) -> bool:
        """Reports whether the running backward pass may overlap, and fixes what travels with its gradients."""
        o = self._optimizer
        if o.ended or not o._left or o._examples == 0:
            return False
        if not (self._strict or self._promised or step_follows(o._itself(), o.session._worker.thread)):
            return False
        if not self._strict and (getattr(o, "_optimizer_step_pre_hooks", None) or _global_pre_hooks()):
            return False
        try:
            if self._tested:
                o._fix_rates()
            state = o._state(o._left[0])
        except TributaryError:  # step() raises it again
            return False
        self._fields = {"examples": o._examples, "state": state, "rates": o._next_rates}
        self._rates = o._loop_rates()
        return True

    def check(self, examples: float, null: bool) -> None:
        """Makes sure that step() has the gradients that the hooks saw. If they are others and have left, it halts the job."""
        if self._fields is None:
            self._idle += 1
            if self._idle == PATIENCE and not self._strict and not self._tested:
                self.close()
            return
        what = self._change(examples, null)
        if not what:
            self._tested = True
            return
        o = self._optimizer
        sent = self._sent
        self.reset()
        if not self._strict:
            self.close()
        if sent:
            o.session._revoke(o._left[0], what)
        if self._strict:
            raise Invalid(f"job {o.job!r} sends gradients during backward() with overlap=True, and {what}")

    def _change(self, examples: float, null: bool) -> str:
        """Describes what has changed since the hooks ran, and what to do about it. Returns "" if nothing has."""
        assert self._fields is not None
        o = self._optimizer
        if examples != self._fields["examples"]:
            return (
                f"step() has examples={examples}, which backward() did not know: "
                "call opt.record(examples=…) before backward()"
            )
        if self._rates_changed:
            return "the learning rate changed between backward() and step(): step the scheduler after opt.step()"
        changed = next((i for i in self._ready if null or self._differs(i)), None)
        if changed is None:
            return ""
        return f"the gradient of {o.session._tensors[changed][0]} changed after that: {GRADIENT_ADVICE}"

    def _differs(self, i: int) -> bool:
        grad = self._tensors[i].grad
        (seen, version) = self._ready[i]
        touched = grad is not seen or seen._version != version
        if not self._tested and touched:  # even without an effect, such as a clip of a short gradient
            return True
        if i >= self.copied or self._tested and not touched and not self._strict:
            return False
        if grad is None:
            return True
        now = _dense(grad).reshape(-1)
        sent = self._buffer()[i].reshape(-1)
        stride = max(1, len(sent) // SAMPLES) if self._tested and not touched else 1
        return not torch.equal(
            now[::stride].to("cpu", torch.float32).view(torch.int32), sent[::stride].view(torch.int32)
        )


def _dense(grad: torch.Tensor) -> torch.Tensor:
    return real(grad.to_dense() if grad.is_sparse else grad)


def _global_pre_hooks() -> Any:
    return torch.optim.Optimizer.__init__.__globals__.get("_global_optimizer_pre_hooks")


def _hook(overlap: "weakref.ref[Overlap]", i: int, results: Any, incoming: tuple) -> None:
    alive = overlap()
    if alive is not None and incoming[0] is not None:
        alive.finished(i)
