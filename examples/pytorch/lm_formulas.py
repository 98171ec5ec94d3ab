"""Evaluates the preference losses that lm_discover.py is offered. A formula is parsed as arithmetic, and never executed as code."""

import ast
import operator
from typing import Any, Callable

import torch
import torch.nn.functional as F

BETA, MAX_LENGTH = 0.05, 2000
INPUTS = ("chosen", "rejected", "ref_chosen", "ref_rejected")
OPERATORS: dict[type, Callable] = {ast.Add: operator.add, ast.Sub: operator.sub, ast.Mult: operator.mul, ast.Div: operator.truediv, ast.Pow: operator.pow,
                                   ast.USub: operator.neg, ast.UAdd: operator.pos}
FUNCTIONS: dict[str, Callable] = {
    "abs": torch.abs, "exp": torch.exp, "log": torch.log, "log1p": torch.log1p, "logsigmoid": F.logsigmoid, "relu": torch.relu, "sigmoid": torch.sigmoid,
    "softplus": F.softplus, "sqrt": torch.sqrt, "tanh": torch.tanh, "max": torch.maximum, "min": torch.minimum, "mean": torch.mean, "std": torch.std,
    "detach": torch.detach}
MARGIN = "margin = (chosen - ref_chosen) - (rejected - ref_rejected)\n"
# The losses with which the search begins.
KNOWN = {
    "logistic": MARGIN + "-logsigmoid(beta * margin)",
    "hinge": MARGIN + "relu(1 - beta * margin)",
    "ipo": MARGIN + "(margin - 1 / (2 * beta)) ** 2",
    "paired_kto": "good = chosen - ref_chosen\nbad = rejected - ref_rejected\n"
                  "1 - (sigmoid(beta * (good - relu(mean(bad)))) + sigmoid(beta * (relu(mean(good)) - bad))) / 2",
}


class Rejected(Exception):
    """A proposal cannot be used. The message goes back to the model that proposed it."""


def evaluate(formula: str, *logps: torch.Tensor) -> torch.Tensor:
    """Returns a formula's loss for each pair, from the log-probabilities that `INPUTS` names. Values and gradients must be finite."""
    if len(formula) > MAX_LENGTH:
        raise Rejected(f"the formula has {len(formula)} characters: want at most {MAX_LENGTH}")
    names = {**dict(zip(INPUTS, logps)), "beta": logps[0].new_tensor(BETA)}
    try:
        *assignments, last = ast.parse(formula.strip()).body
        for line in assignments:
            if not (isinstance(line, ast.Assign) and len(line.targets) == 1 and isinstance(line.targets[0], ast.Name)):
                raise Rejected(f"line {line.lineno}: want NAME = EXPRESSION")
            names[line.targets[0].id] = _value(line.value, names)
        if not isinstance(last, ast.Expr):
            raise Rejected("the last line must be an expression, which is the loss")
        losses = _value(last.value, names)
    except (SyntaxError, ValueError, TypeError, RuntimeError, OverflowError, MemoryError) as e:
        raise Rejected(f"the formula cannot be evaluated: {e}") from None
    if losses.shape != logps[0].shape or not losses.requires_grad:
        raise Rejected("the formula must give one value for each pair, which depends on chosen or rejected")
    gradients = torch.autograd.grad(losses.sum(), logps[:2], retain_graph=True, allow_unused=True)
    if not all(x is None or x.isfinite().all() for x in (losses, *gradients)):
        raise Rejected("a value or a gradient of the formula is NaN or infinite")
    return losses


def _value(node: ast.expr, names: dict[str, torch.Tensor]) -> Any:
    if isinstance(node, ast.Constant) and isinstance(node.value, (int, float)):
        return names["beta"].new_tensor(float(node.value))
    if isinstance(node, ast.Name) and node.id in names:
        return names[node.id]
    if isinstance(node, ast.UnaryOp) and type(node.op) in OPERATORS:
        return OPERATORS[type(node.op)](_value(node.operand, names))
    if isinstance(node, ast.BinOp) and type(node.op) in OPERATORS:
        return OPERATORS[type(node.op)](_value(node.left, names), _value(node.right, names))
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in FUNCTIONS and not node.keywords:
        return FUNCTIONS[node.func.id](*(_value(x, names) for x in node.args))
    raise Rejected(f"{ast.unparse(node)} is not allowed: use numbers, + - * / **, the names {', '.join(names)} and the functions {', '.join(FUNCTIONS)}")


def check(formula: str) -> None:
    """Tries a formula on ten random pairs."""
    evaluate(formula, *torch.randn(4, 10, generator=torch.Generator().manual_seed(0)).requires_grad_())
