"""Training a PyTorch model from its losses alone."""

from typing import Any, Callable, Optional

import torch

from .._base.generators import States
from .._loop.description import Kind
from .._loop.sharded import refuse_sharded
from .._tables.tables import refuse_tables
from ..errors import TributaryError
from .._core.model import Named, tensors_of, unwrap
from .._core.seeds import readable
from .optimizer import Optimizer

FLAT_STEPS = 5  # A single batch may have a flat loss, such as an accuracy.


class ZerothOrder(Optimizer):
    """An optimizer that needs no backward pass (MeZO), so that the model's device holds no
    gradients, activations for them, or optimizer state.

        opt = tributary.ZerothOrder(model, "job", lr=1e-6, steps=1000)
        for x, y in opt.loader(dataset):
            opt.step(lambda: loss_fn(model(x), y))

    A rank's step calls the closure twice for each of `directions`, at the parameters plus
    and minus `mu` times a random vector of signs (or draw="normal"), and pushes one number
    for each. Buffers, such as running means, stay with this process.

    Other options are those of `Optimizer`, without `group`.
    """

    _kind = Kind(runs_backward=False)

    def __init__(self, model: torch.nn.Module, job: Optional[str] = None, *, directions: int = 1, mu: float = 1e-3, draw: str = "signs",
                 rule: str = "sgd", settings: Optional[dict] = None, **options: Any) -> None:
        refuse_sharded(unwrap(model), "ZerothOrder", "let each process join the job with a whole model")
        if options.get("group") is not None:
            raise ValueError("ZerothOrder has no gradients for a process group to average: let each process join the job by itself")
        refuse_tables(unwrap(model), "ZerothOrder", "rows get one plain gradient per step")
        estimate = {"rule": "directions", "hyper": {"directions": directions, "mu": mu, "draw": draw}}
        self._varied = False  # whether any step saw different losses
        self._flat_steps: set[int] = set()  # the steps before that
        super().__init__(unwrap(model), job, rule=rule, settings={"estimate": estimate, "encoding": "seeds", **(settings or {})}, **options)

    @staticmethod
    def _tensors_of(model: torch.nn.Module) -> tuple[Named, Named, Named, Named]:
        named, buffers, frozen, kept = tensors_of(model)
        return named, {}, frozen, {**kept, **buffers}

    def _compute(self, closure: Optional[Callable[[], Any]], loss: Any, examples: float) -> Any:
        """Takes the losses of the rank that is due, and returns their mean."""
        if not callable(closure):
            raise TributaryError("step() needs a function that returns the loss, and no backward(): opt.step(lambda: loss_fn(model(x), y))")
        if examples == 0:
            return None
        draws = States(readable(self._loop.generators))
        forward = closure
        losses: list[float] = []

        def loss_at(params: Any) -> float:
            self._loop.tensors.install(lambda: params)
            draws.restore()  # the same dropout at every point
            try:
                value = forward()
            except RuntimeError as e:
                if "does not require grad" not in str(e):
                    raise
                raise TributaryError("ZerothOrder takes losses alone: leave backward() out of the function given to step()") from e
            if value is None:
                raise TributaryError("the function given to step() returned nothing: return the loss")
            losses.append(float(value))
            return losses[-1]

        try:
            self.session.estimate(self._due.rank, loss_at)
        finally:
            self.train()
        self._varied = self._varied or len(set(losses)) > 1
        if not self._varied:
            self._flat_steps.add(self._due.step)
        if not self._varied and len(self._flat_steps) >= min(FLAT_STEPS, self.steps):
            self._refuse("flat-loss", f"job {self.job!r}: the loss is the same at all points of a step, so nothing is learnt: "
                         "run the model inside the function given to step(), or raise mu")
        return torch.tensor(sum(losses) / len(losses))

    def _hand_over(self, rank: int) -> None:
        """The worker process has the estimate already."""
