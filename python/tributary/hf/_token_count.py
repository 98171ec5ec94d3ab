"""Gives DDP's gradient both for a loss that is divided by `num_items_in_batch`, and for one that ignores it.

DDP divides by the count of all ranks, which a process cannot wait for. A rank therefore divides by its own count, and
the job weights it by that. If the loss ignores the count, as T5's does, the ranks must have equal weights instead.
"""

import contextlib
import weakref
from typing import Any, Callable, ContextManager

import torch
import transformers


class Probe:
    """Stands in for the count, and notices whether anything is computed with it."""

    def __init__(self, items: torch.Tensor) -> None:
        calls = self._calls = set[str]()

        class Count(torch.Tensor):
            @classmethod
            def __torch_function__(
                cls, func: Callable, types: object, args: tuple = (), kwargs: dict | None = None
            ) -> Any:
                name = getattr(func, "__name__", "")
                calls.add(name)
                with torch._C.DisableTorchFunctionSubclass():
                    out = func(*args, **kwargs or {})
                    return out.as_subclass(cls) if name == "to" and isinstance(args[0], cls) else out

        self.items = items.as_subclass(Count)

    @property
    def is_ignored(self) -> bool:
        """Whether nothing has been computed with the count so far."""
        return self._calls <= {"to", "__get__"}


def _is_compiled(model: torch.nn.Module) -> bool:
    return any(hasattr(m, "_orig_mod") or m._compiled_call_impl for m in model.modules())


def _eager() -> ContextManager:
    """Runs a compiled model without its compiled code, which would be compiled again for a stand-in."""
    return torch.compiler.set_stance("force_eager")


# The probe of each trainer's first evaluated batch. As an attribute, it would count as a side effect of the evaluation.
_of_evaluation: "weakref.WeakKeyDictionary[Any, Probe]" = weakref.WeakKeyDictionary()


class TokenCount(transformers.Trainer):
    """Finds out in a process's first batches which of the two kinds the loss is."""

    _probe: Probe | None = None  # of those batches
    _job_ranks = 1
    _diloco: dict | None = None
    _is_former = False  # whether the job is of 0.10.0 or earlier, and keeps its results

    @property
    def _probes_count(self) -> bool:
        """Whether it matters which kind the loss is."""
        by_tokens = getattr(self.args, "average_tokens_across_devices", False)
        return by_tokens and self._job_ranks > 1 and self._diloco is None and not self._is_former

    @property
    def _ignores_count(self) -> bool:
        return self._probe is not None and self._probe.is_ignored

    def _begin_probe(self, model: torch.nn.Module, inputs: Any, items: torch.Tensor, loop: Any) -> torch.Tensor:
        """Returns the count for the first batches. A compiled model gets a further forward pass instead."""
        probe = Probe(items)
        if not _is_compiled(model):
            self._probe = probe
            return probe.items
        gpus = [self.args.device] if self.args.device.type == "cuda" else []
        with _eager(), torch.no_grad(), torch.random.fork_rng(gpus), loop.without_trace():
            with self.compute_loss_context_manager():
                self.compute_loss(model.train(), self._prepare_inputs(inputs), num_items_in_batch=probe.items)
        self._probe = probe
        return items

    def compute_loss(
        self, model: Any, inputs: Any, return_outputs: bool = False, num_items_in_batch: Any = None
    ) -> Any:
        """Multiplies a loss that ignores the count by the number of ranks, as transformers does under DDP."""
        is_passed = torch.is_tensor(num_items_in_batch) and (self.model_accepts_loss_kwargs or self.compute_loss_func)
        result: Any
        if is_passed and not model.training and self not in _of_evaluation and self._probes_count:
            first = Probe(num_items_in_batch)
            with _eager() if _is_compiled(model) else contextlib.nullcontext():
                result = super().compute_loss(model, inputs, return_outputs, first.items)
            _of_evaluation[self] = first
        else:
            result = super().compute_loss(model, inputs, return_outputs, num_items_in_batch)
        probe = self._probe if model.training else _of_evaluation.get(self)
        if not (is_passed and probe is not None and probe.is_ignored and self._probes_count):
            return result
        return (result[0] * self._job_ranks, *result[1:]) if return_outputs else result * self._job_ranks
