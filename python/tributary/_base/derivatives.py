"""Answers the worker's queries for derivatives with functions over numpy arrays."""

from typing import TYPE_CHECKING, Any, Callable, Mapping

import numpy as np

from ..errors import Invalid
from .probing import probing
from .trees import flatten

if TYPE_CHECKING:
    from .._core.session import Session

# What each function gets and returns, for the message that asks for it.
SIGNATURES = {
    "hvp": "lambda params, vector: the product of the Hessian and the vector",
    "grad_kd": "lambda params: the gradient of the distillation loss",
    "hess_grad": "lambda params, rng: the gradient with labels that rng samples from the model",
    "full_grad": "lambda params: the gradient over all examples of the rank",
}


def write(to: Any, grads: Any) -> None:
    """Copies arrays, by name or in a tree, into the memory in which they travel."""
    if not isinstance(to, dict) or not all(isinstance(x, np.ndarray) for x in to.values()):
        to = flatten(to)
        grads = flatten(grads)
    if not hasattr(grads, "items"):
        raise TypeError(f"the gradient is a {type(grads).__name__}: want arrays by name, such as {{'w': g}}")
    if set(grads) != set(to):
        raise ValueError("gradients of other tensors than the job's: " + ", ".join(sorted(set(grads) ^ set(to))))
    for name, g in grads.items():
        if np.shape(g) != to[name].shape:
            raise ValueError(f"gradient of {name}: shape {np.shape(g)}, want {to[name].shape}")
        np.copyto(to[name], g, casting="same_kind")


def derive(session: "Session", rank: int, functions: Mapping[str, Callable | None]) -> float | None:
    """Computes all that the rule needs from a rank.

    Returns the first loss that a function has returned, if there is one.
    """
    losses = []
    query = session._query(rank)
    while query:
        what = query["what"]
        function = functions[what]
        if function is None:
            raise Invalid(
                f"the optimizer {session.rule} needs more than gradients: pass step(…, {what}={SIGNATURES[what]})"
            )
        arguments = [session._views(query["params"], writable=False)]
        if what == "hvp":
            arguments.append(session._views(0, writable=False))
        elif what == "hess_grad":
            arguments.append(np.random.default_rng(query.get("seed", 0)))
        with probing(session._probes and session._phase == 0):
            result = function(*arguments)
        out = session._views(query["out"])
        if isinstance(result, tuple) and not (isinstance(out, tuple) and flatten(result).keys() == flatten(out).keys()):
            losses.append(float(result[0]))
            result = result[1]
        write(out, result)
        query = session._query()
    return losses[0] if losses else None
