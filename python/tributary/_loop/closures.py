"""Runs the closure of `Optimizer.step` for update rules that need more than one gradient.

The worker process knows the rule. It asks for one derivative after the other, and this module answers with autograd.
"""

import contextlib
import functools
from typing import AbstractSet, Any, Callable, ContextManager, Sequence, SupportsFloat

import torch

from .._base.collectives import lend
from .._base.generators import global_states
from .._base.probing import probing
from ..errors import Invalid
from .._core.model import real, zero_gradient
from .._core.seeds import readable
from .._core.session import Views
from .._core.site import Alone
from .member import Member
from .tensors import ModelTensors

Gradients = Sequence[torch.Tensor | None]  # one for each trained parameter; None if it is unused

FROM_GRAPH = {"hvp", "grad_kd", "hess_grad"}  # the queries that are answered from the graph of the first forward pass


def refusal(rule: str) -> Invalid:
    """Returns the error for a step without a closure."""
    return Invalid(
        f"the optimizer {rule} computes the loss of a batch more than once, so step() needs a closure:\n"
        "    def closure(): opt.zero_grad(); loss = loss_fn(model(x), y); loss.backward(); return loss\n"
        "    opt.step(closure)"
    )


class FullPass:
    """The gradient over all examples of a rank, which the loop computes in one iteration for each batch."""

    def __init__(self, weights: Sequence[float]) -> None:
        self._weights = weights
        self.batches = 0
        self.loss: torch.Tensor | None = None  # stays None if the closure returns no loss
        self._total = 0.0
        self.gradients: list[torch.Tensor | None] = []

    @property
    def complete(self) -> bool:
        """Whether all batches were added."""
        return self.batches == len(self._weights)

    def add(self, loss: SupportsFloat | None, gradients: Gradients) -> None:
        """Adds the next batch."""
        weight = self._weights[self.batches]
        self.batches += 1
        if loss is not None:
            self._total += weight * float(loss)
            self.loss = torch.tensor(self._total)
        self.gradients = self.gradients or [None] * len(gradients)
        for i, (total, g) in enumerate(zip(self.gradients, gradients)):
            if g is not None:
                self.gradients[i] = weight * g if total is None else total.add_(g, alpha=weight)


class _KeepGraph(torch.overrides.TorchFunctionMode):
    """Makes backward() keep its graph, and records the tensors that it was called on."""

    def __init__(self) -> None:
        super().__init__()
        self.roots: list[tuple[torch.Tensor, torch.Tensor | None]] = []

    def __torch_function__(self, func: Callable, types: object, args: Sequence = (), kwargs: dict | None = None) -> Any:
        kwargs = kwargs or {}
        if func is torch.Tensor.backward:
            kwargs = {**kwargs, "retain_graph": True}
            self.roots.append((args[0], kwargs.get("gradient")))
        return func(*args, **kwargs)


def _differentiable_attention() -> ContextManager:
    """Returns a context in which attention uses the kernel that has a second derivative."""
    from torch.nn import attention

    return attention.sdpa_kernel(attention.SDPBackend.MATH)


def _logits(output: object) -> Any:
    """Returns the tensor in a model's output that holds the scores of the classes."""
    if hasattr(output, "logits"):
        return output.logits
    return output[0] if isinstance(output, (tuple, list)) and output else output


class Closure:
    """The closure of one call of step(). Every run of it sees the same random numbers."""

    def __init__(
        self,
        member: Member,
        tensors: ModelTensors,
        generators: Sequence[torch.Generator],
        function: Callable[[], Any],
        full: Callable[[], Any] | None,
        full_pass: FullPass | None,
    ) -> None:
        """The gradient over all examples comes from the closure `full`, or else from the loader's `full_pass`."""
        self._member = member
        self._tensors = tensors
        self._parameters = tensors.parameters
        self._function = function
        self._full = full
        self._full_pass = full_pass
        self._random = global_states(readable(generators))
        self.unused: list[int] = []  # the indexes of the tensors without any derivative in the last derivation
        self._forget()

    def _forget(self) -> None:
        """Frees the graph of the last forward pass."""
        self._roots: list[tuple[torch.Tensor, torch.Tensor | None]] = []
        self._second: Any = None  # the second value that the closure returned
        self._outputs: list[Any] = []  # of the model
        self._slopes: Gradients | None = None  # the gradients with a graph of their own

    def __call__(self) -> Any:
        """Runs the closure for an optimizer that needs only its value."""
        self._random.restore()
        return self._function()

    def add_to(self, full: FullPass) -> Any:
        """Adds the closure's batch to the gradient over all examples, and returns its loss."""
        loss, gradients = self._run(self._function)
        full.add(loss, gradients)
        return loss

    def derive(self) -> Any:
        """Computes all that the rule needs from the due rank, and returns the loss at the work's parameters."""
        member = self._member
        tensors = self._tensors
        losses = []
        used = set()
        with self._moved_if(member.due.phase > 0, member.work_values):
            query = self._next_query(member.due.rank)
            while query:
                with self._moved_if(query.get("moved", False), functools.partial(member.region, query["params"])):
                    loss, gradients = self._answer(query)
                    tensors.write_derivative(query["out"], gradients)
                losses.append(loss)
                used |= {id(p) for p, g in zip(self._parameters, gradients) if g is not None}
                query = self._next_query()
            self._forget()
        self.unused = [i for i, t in enumerate(tensors.all) if tensors.trained[i] and id(t) not in used]
        return losses[0]

    def _next_query(self, rank: int | None = None) -> dict | None:
        return self._member.ask(lambda session: session._query(rank))

    def _moved_if(self, moved: bool, fetch: Callable[[], Views]) -> ContextManager[None]:
        return self._tensors.moved(fetch) if moved else contextlib.nullcontext()

    def _answer(self, query: dict) -> tuple[Any, Gradients]:
        what = query["what"]
        needs = set(self._member.due.needs)
        if what == "grad":
            return self._run(self._function, set() if query.get("moved") else needs & FROM_GRAPH)
        if what == "full_grad":
            return self._over_all_examples()
        with torch.enable_grad():
            if what == "hvp":
                return None, self._hessian_times()
            loss = self._second if what == "grad_kd" else self._sampled_loss(query.get("seed", 0))
            return None, self._mean(self._differentiate([(loss, None)]))

    def _run(self, function: Callable[[], Any], needs: AbstractSet[str] = frozenset()) -> tuple[Any, Gradients]:
        """Runs a closure, and returns its loss and gradients. It keeps the graph if `needs` has further queries."""
        self._forget()
        self._random.restore()
        for p in self._parameters:
            p.grad = None
        keeper = _KeepGraph()
        with contextlib.ExitStack() as stack:
            stack.enter_context(torch.enable_grad())
            stack.enter_context(probing(self._member.probes and self._member.due.phase == 0))
            if "hvp" in needs:
                stack.enter_context(_differentiable_attention())
            if "hess_grad" in needs:
                hook = self._tensors.model.register_forward_hook(self._keep_logits)
                stack.callback(hook.remove)
            if needs:
                stack.enter_context(keeper)
            loss = function()
            if isinstance(loss, (tuple, list)) and len(loss) == 2:
                loss, self._second = loss
            if "grad_kd" in needs:
                self._check_two_losses(loss)
                return loss.detach(), self._mean(self._differentiate([(loss, None)]))
            if all(p.grad is None for p in self._parameters):
                if not getattr(loss, "requires_grad", False):
                    raise Invalid(
                        "the closure left no gradients: run the model in it, call loss.backward() and return the loss"
                    )
                loss.backward()
        self._roots = keeper.roots or [(loss, None)]
        return loss.detach() if isinstance(loss, torch.Tensor) else loss, [p.grad for p in self._parameters]

    def _keep_logits(self, module: torch.nn.Module, inputs: object, output: object) -> None:
        self._outputs.append(_logits(output))

    def _check_two_losses(self, task: object) -> None:
        if not all(isinstance(x, torch.Tensor) and x.numel() == 1 for x in (task, self._second)):
            raise Invalid(
                f"the optimizer {self._member.rule} needs the gradients of two losses: "
                "end the closure with return task_loss, distillation_loss"
            )

    def _differentiate(self, roots: Sequence[tuple[Any, torch.Tensor | None]], create_graph: bool = False) -> Gradients:
        """Returns the gradients of some tensors, each with its weights, without touching the parameters' grad."""
        roots = [(y, weights) for y, weights in roots if getattr(y, "requires_grad", False)]
        trained = [p for p in self._parameters if p.requires_grad]
        if not roots:
            return [None] * len(self._parameters)
        outputs, weights = zip(*roots)
        found = iter(
            torch.autograd.grad(
                outputs, trained, weights, retain_graph=True, create_graph=create_graph, allow_unused=True
            )
        )
        return [next(found) if p.requires_grad else None for p in self._parameters]

    def _mean(self, gradients: Gradients) -> Gradients:
        """Averages over the process group, which DistributedDataParallel does only in backward()."""
        site = self._member.site
        if isinstance(site, Alone) or site.size == 1:
            return gradients
        dense = [zero_gradient(p) if g is None else g.contiguous() for p, g in zip(self._parameters, gradients)]
        for g in dense:
            torch.distributed.all_reduce(lend(real(g)), group=site.group)
        return [g / site.size for g in dense]

    def _hessian_times(self) -> Gradients:
        """Returns the product of the Hessian and the vector that the worker has written."""
        if self._slopes is None:
            self._slopes = self._differentiate(self._roots, create_graph=True)
        vector = self._tensors.read_vector(0)
        return self._mean(self._differentiate(list(zip(self._slopes, vector))))

    def _sampled_loss(self, seed: int) -> torch.Tensor:
        """Returns the mean cross-entropy of the logits with labels that are sampled from them."""
        outputs = self._outputs if self._second is None else [self._second]
        outputs = [x for x in outputs if isinstance(x, torch.Tensor) and x.requires_grad]
        if not outputs or any(x.dim() == 0 or x.shape[-1] < 2 for x in outputs):
            raise Invalid(
                f"the optimizer {self._member.rule} samples labels from the model's logits, and the closure has "
                "computed none: end it with return loss, logits, with two or more classes in the last dimension"
            )
        logits = torch.cat([x.reshape(-1, x.shape[-1]) for x in outputs]).float()
        generator = torch.Generator().manual_seed(seed + self._member.site.me)
        uniform = torch.rand(len(logits), 1, generator=generator).to(logits.device)
        labels = (logits.detach().softmax(1).cumsum(1) < uniform).sum(1).clamp(max=logits.shape[1] - 1)
        return torch.nn.functional.cross_entropy(logits, labels)

    def _over_all_examples(self) -> tuple[Any, Gradients]:
        if self._full is not None:
            return self._run(self._full)
        full = self._full_pass
        if full is None:
            raise Invalid(
                f"the optimizer {self._member.rule} needs the gradient over all examples of a rank: call step() "
                "after each batch of opt.loader(dataset), or pass a closure for them as opt.step(closure, full=…)"
            )
        return full.loss, full.gradients
