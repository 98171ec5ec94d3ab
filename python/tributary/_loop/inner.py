"""The inner optimizers of DiLoCo, and the hook that counts their steps."""

import types
from typing import Any, Callable, Iterable

import torch

from .._base.inspection import signature_of

# Keys of a parameter group that torch's optimizers and schedulers set. An optimizer may keep state under other keys.
HYPER_PARAMETERS = {
    "lr",
    "betas",
    "momentum",
    "eps",
    "weight_decay",
    "initial_lr",
    "max_lr",
    "min_lr",
    "max_momentum",
    "base_momentum",
    "swa_lr",
}


class InnerOptimizers:
    """The optimizers that make DiLoCo's local steps, each for different parameters.

    An inner step is complete when each of them has stepped.
    """

    def __init__(self, inner: Any, parameters: Iterable[torch.Tensor]) -> None:
        self.optimizers = optimizers_of(inner)
        if not self.optimizers or not all(hasattr(o, "param_groups") and hasattr(o, "step") for o in self.optimizers):
            raise TypeError(
                f"inner is a {type(inner).__name__}: want a torch optimizer or a list of them, as in DiLoCo(model, "
                "inner, job, …)"
            )
        if len({id(o) for o in self.optimizers}) < len(self.optimizers):
            raise ValueError("inner has the same optimizer twice: list each one once")
        trained = {id(p) for p in parameters}
        for o in self.optimizers:
            if trained.isdisjoint(id(p) for g in o.param_groups for p in g["params"]):
                raise ValueError(
                    "the inner optimizer has none of the model's parameters, so its steps would not reach the job: "
                    "make it from model.parameters()"
                )
        self._originals: list[Callable] = []
        self._stepped: set[int] = set()  # the optimizers that have stepped in the present inner step

    def close_previous(self) -> None:
        """Closes the DiLoCo that has these optimizers, as when a notebook's cell runs again."""
        for o in self.optimizers:
            if hasattr(o.step, "tributary_owner"):
                o.step.tributary_owner.close()

    def hook(
        self,
        owner: object,
        before: Callable[[], None],
        after: Callable[[], None],
        skipped: Callable[[], None] = lambda: None,
    ) -> None:
        """Wraps the step() of each optimizer.

        The wrapper calls before() ahead of every step(), after() when an inner step is complete, and skipped() when a
        framework has left all parameters as they were.
        """

        def hooked(index: int, original: Callable) -> Callable:
            def step(optimizer: torch.optim.Optimizer, *args: Any, **kwargs: Any) -> Any:
                if not self._originals:  # a scheduler has kept this function after unhook()
                    return original(*args, **kwargs)
                before()
                result, stepped = _step(optimizer, lambda: original(*args, **kwargs))
                if stepped and self._completes(index):
                    after()
                elif not self._stepped:
                    skipped()
                return result

            vars(step).update(getattr(original, "__dict__", {}), tributary_owner=owner)  # with a scheduler's marks
            return step

        self._originals = [o.step for o in self.optimizers]
        for index, o in enumerate(self.optimizers):
            o.step = types.MethodType(hooked(index, o.step), o)  # schedulers need a bound method

    def unhook(self) -> None:
        """Gives the optimizers their own step() back."""
        for o, original in zip(self.optimizers, self._originals):
            o.step = original
        self._originals = []

    def _completes(self, index: int) -> bool:
        if index in self._stepped:  # another optimizer was skipped, as a loss scaler does; do not wait for it
            self._stepped = {index}
            return True
        self._stepped.add(index)
        if len(self._stepped) < len(self.optimizers):
            return False
        self._stepped.clear()
        return True


def _step(optimizer: torch.optim.Optimizer, call: Callable[[], Any]) -> tuple[Any, bool]:
    """Makes the call, and reports whether it was a step.

    The wrappers of frameworks skip the optimizer inside them while gradients accumulate.
    """
    if hasattr(optimizer, "gradient_state"):  # Accelerate, which replaces the step() of the optimizer inside
        return call(), bool(optimizer.gradient_state.sync_gradients)
    wrapped = getattr(optimizer, "optimizer", None)
    if not isinstance(wrapped, torch.optim.Optimizer):
        return call(), True
    original = wrapped.step
    own = vars(wrapped).get("step")
    reached = []

    def step(*args: Any, **kwargs: Any) -> Any:
        reached.append(True)
        return original(*args, **kwargs)

    vars(wrapped)["step"] = step
    try:
        return call(), bool(reached)
    finally:
        del vars(wrapped)["step"]
        if own is not None:
            vars(wrapped)["step"] = own


def optimizers_of(inner: Any) -> list:
    """Returns the optimizers of an `inner` argument."""
    return list(inner) if isinstance(inner, (list, tuple)) else [inner]


def load_state(optimizer: torch.optim.Optimizer, state: dict) -> None:
    """Loads an optimizer's saved state, and keeps the hyper-parameters that the script gave it."""
    hyper = HYPER_PARAMETERS | _constructor_arguments(optimizer)
    groups = [
        {**now, **{k: v for k, v in saved.items() if k == "params" or k not in hyper}}
        for now, saved in zip(optimizer.param_groups, state["param_groups"])
    ]
    optimizer.load_state_dict({**state, "param_groups": groups})
    for group in optimizer.param_groups:
        for p in group["params"] if group.get("amsgrad") else ():
            moments = optimizer.state.get(p, {})
            if "exp_avg_sq" in moments:  # the file may be from a run without amsgrad
                moments.setdefault("max_exp_avg_sq", moments["exp_avg_sq"].clone())


def _constructor_arguments(optimizer: Any | None) -> set[str]:
    if optimizer is None:
        return set()
    own = {
        name
        for cls in type(optimizer).__mro__[:-1]
        for name in signature_of(vars(cls).get("__init__", lambda: None)).parameters
    }
    return own | _constructor_arguments(getattr(optimizer, "optimizer", None))
