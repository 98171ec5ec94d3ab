"""The losses of the registry as torch modules. The Go worker computes their values and derivatives."""

import json
from typing import Any, Mapping, Sequence

import numpy as np
import torch
from torch.autograd.function import once_differentiable

from .._base.arguments import plain
from .._base.probing import is_probing
from .._base.public import public
from ..errors import Invalid
from .loss_process import Matrices, ask

_DIFFUSION = ("cfg_diffusion", "seppo", "smpo_diffusion", "step_spo")
# Columns with several copies of each example, and their axis of examples.
_COPIES = {"counterpart": 0, "rationale": 0, "transformed": 1}


def loss(
    name: str, *, classes: int | None = None, inputs: int | None = None, continuous: bool = False, **hyper: Any
) -> "Loss":
    """Returns a built-in loss as a torch module, which needs no job. `tributary rules --objective` lists the names.

        simpo = tributary.loss("simpo", beta=2)
        simpo(tributary.columns.pairs(chosen_logp, rejected_logp, chosen_mask, rejected_mask)).backward()

    Args:
        name: The name of the loss. docs/research/python-losses.md describes its input tensors.
        classes: The number of classes or actions. Only losses with their own trainable parameters need it, as in
            `loss("legendretron", classes=10)`.
        inputs: The size of the feature vectors or observations that you pass to the loss. Most losses do not need it;
            the others raise an error that asks for it.
        continuous: For reinforcement learning, whether actions are continuous. If True, each row of `logits` holds the
            means of a Gaussian policy, followed by its log standard deviations.
        **hyper: The hyperparameters of the loss, such as `beta=2`. Write `lambda_` for `lambda`.
    """
    if not isinstance(name, str):
        raise TypeError(f'name is a {type(name).__name__}: want the name of a loss, such as "dpo"')
    settings = plain(
        {
            "rule": name,
            "hyper": {k.removesuffix("_"): v for k, v in hyper.items()},
            "classes": classes or 0,
            "inputs": inputs or 0,
            "continuous": bool(continuous),
        }
    )
    for key in ("classes", "inputs"):
        if type(settings[key]) is not int or abs(settings[key]) >= 2**31:
            raise Invalid(f"{name}: {key}={settings[key]!r}: want a whole number")
    for key, value in settings["hyper"].items():
        try:
            json.dumps(value, allow_nan=False)
        except TypeError, ValueError:
            raise Invalid(
                f"{name}: {key}={value!r}: want a finite number, a word, a truth value or a list of numbers"
            ) from None
    return Loss(settings)


@public
class Loss(torch.nn.Module):
    """A torch module that computes a built-in loss. `tributary.loss` creates it.

    Call a classification loss as `loss(logits, labels)`. For other losses, pass the dictionary that a function of
    `tributary.columns` returns. You can add input tensors as keyword arguments, as in
    `loss(logits, labels, weights=w)`. Autograd can compute first and second derivatives of the returned loss with
    respect to the input tensors.

    The attribute `columns` names the inputs that the loss needs, and `hyper` has all hyperparameters. The attribute
    `shadow` is None unless the loss needs a reference model. To keep that model on the servers, pass
    `settings={"optimizer": {"shadow": loss.shadow}}` to `wrap`. If the loss has its own parameters or buffers, write
    `model.loss = loss` before you create the optimizer, so that the job includes them.
    """

    def __init__(self, settings: dict) -> None:
        super().__init__()
        description = ask("describe", settings)[0]["description"]
        self._settings = settings
        self._random = description.get("random", False)
        self._accepted: list[str] = description["accepted"]
        self.name: str = settings["rule"]
        self.columns: list[str] = description["columns"]
        self.hyper: dict[str, Any] = description["hyper"]
        self.shadow: dict[str, Any] | None = description["shadow"]
        self._own: dict[str, str] = {}  # from the name in the formula to that of the attribute
        for t in description["tensors"] or ():
            attribute = self._own[t["name"]] = t["name"].replace(".", "_")
            if t.get("buffer"):
                self.register_buffer(attribute, _initial(t))
            else:
                self.register_parameter(attribute, torch.nn.Parameter(_initial(t)))

    def extra_repr(self) -> str:
        return ", ".join([repr(self.name), *(f"{k}={v!r}" for k, v in self._settings["hyper"].items())])

    def forward(self, *args: Any, **columns: Any) -> torch.Tensor:
        batch = self._batch(args, columns)
        if self._random and "seed" not in batch:
            batch["seed"] = torch.randint(2**53, ())
        if "probe" in self._accepted and "probe" not in batch and is_probing():
            batch["probe"] = torch.tensor(True)
        variables = {k: x for k, x in batch.items() if x.requires_grad and torch.is_grad_enabled()}
        call = _Call(self._settings, _matrices(batch), list(variables))
        value, *rest = ask("evaluate", call.settings, call.columns, call.by)[1]
        call.value = _like_batch(value[1].reshape(()), batch)
        call.gradients = rest[: len(variables)]
        if self.training:
            self._assign(rest[len(variables) :])
        return _Value.apply(call, *variables.values()) if variables else call.value

    def prepare(self, rollout: Mapping[str, Any], **columns: Any) -> dict[str, Any]:
        """Returns a reinforcement-learning rollout with added tensors that the loss needs, such as GAE advantages.

        Args:
            rollout: The result of `tributary.columns.rollout`.
            **columns: Further input tensors of the loss, by name.
        """
        batch = self._batch((rollout,), columns)
        prepared = ask("prepare", self._settings, _matrices(batch))[1]
        return {**rollout, **columns, **{name: _like_batch(x[:, 0], batch) for name, x in prepared}}

    def predict(self, logits: torch.Tensor | None = None, **columns: Any) -> torch.Tensor:
        """Converts the model's logits into the logits to use at inference time, detached from autograd.

        Most losses leave the values unchanged. A loss that learns a transformation, such as a calibration, applies it.

        Args:
            logits: The model's outputs.
            **columns: Further input tensors of the loss, by name.
        """
        batch = self._batch((), {"logits": logits, **columns})
        return _like_batch(ask("predict", self._settings, _matrices(batch))[1][0][1], batch)

    def initialize(self, *args: Any, **columns: Any) -> None:
        """Initializes the loss's own parameters and buffers, if it has any, from a first batch of data.

        Call it before you create the optimizer, for losses such as `"legendretron"` and `"meco"`.

        Args:
            *args, **columns: The same arguments that you would pass to compute the loss of that batch.
        """
        self._assign(ask("initialize", self._settings, _matrices(self._batch(args, columns)))[1])

    def _batch(self, args: Sequence[Any], columns: Mapping[str, Any]) -> dict[str, torch.Tensor]:
        """Returns the loss's own tensors and the given columns, without those that are None."""
        if len(args) == 1 and isinstance(args[0], Mapping):
            given = {**args[0], **columns}
        elif len(args) <= 2 and (not args or ("logits" in self._accepted and "chosen" not in self._accepted)):
            given = {**dict(zip(("logits", "actions" if "actions" in self.columns else "labels"), args)), **columns}
        else:
            raise TypeError(
                f"{self.name} takes the columns {', '.join(self.columns)}: "
                "pass them as keywords, or a dictionary from tributary.columns"
            )
        batch = {name: getattr(self, attribute) for name, attribute in self._own.items()}
        for name, x in given.items():
            if x is None:
                continue
            try:
                batch[name] = x if isinstance(x, torch.Tensor) else torch.tensor(np.asarray(x))
            except TypeError, ValueError, RuntimeError:
                raise Invalid(
                    f"{self.name}: {name} is a {type(x).__name__} that is not an array of numbers: want a tensor"
                ) from None
        if self.name in _DIFFUSION:  # Each sample is one row, whatever the shape of its image.
            return {name: x.flatten(1) if x.dim() > 2 else x for name, x in batch.items()}
        for name, axis in _COPIES.items():
            x = batch.get(name)
            logits = batch.get("logits")
            if (
                x is not None
                and logits is not None
                and (x.dim(), logits.dim()) == (3, 2)
                and x.shape[axis] != len(logits)
            ):
                want = "(copies, examples, classes)" if axis else "(examples, copies, classes)"
                raise Invalid(
                    f"{self.name}: {name} has the shape {tuple(x.shape)}, and there are {len(logits)} examples: "
                    f"want {want}"
                )
        return batch

    @torch.no_grad()
    def _assign(self, values: Matrices) -> None:
        for name, x in values:
            own = getattr(self, self._own[name])
            own.copy_(torch.from_numpy(x).reshape(own.shape))


def _initial(tensor: dict) -> torch.Tensor:
    """Returns the initial values of one of a loss's own tensors, from torch's generator."""
    init = tensor.get("init") or {}
    x = torch.zeros(tensor["shape"])
    kind = init.get("kind")
    scale = init.get("scale", 0.0)
    if kind == "uniform":
        return x.uniform_(-scale, scale)
    return x.normal_(0, scale) if kind == "normal" else x.fill_(scale if kind == "constant" else 0)


def _travels_as(x: torch.Tensor) -> torch.dtype:
    return torch.float32 if x.is_floating_point() and x.dtype != torch.float64 else torch.float64


def _matrices(batch: Mapping[str, torch.Tensor]) -> Matrices:
    """Converts tensors to matrices without loss.

    A vector becomes a column, and the leading dimensions of a larger tensor become rows. A second derivative reads
    them again, so they are copies, except where autograd notices a change.
    """
    arrays = {name: x.detach().cpu().to(_travels_as(x), copy=not x.requires_grad).numpy() for name, x in batch.items()}
    return [
        (name, x.reshape(x.size, 1) if x.ndim < 2 else x.reshape(int(np.prod(x.shape[:-1])), x.shape[-1]))
        for name, x in arrays.items()
    ]


def _like_batch(x: np.ndarray, batch: Mapping[str, torch.Tensor]) -> torch.Tensor:
    """Returns x on the device of the model's outputs, as float64 if they are, and else as float32."""
    floats = [t for t in batch.values() if t.is_floating_point() and t.dim() > 0]
    floats = [t for t in floats if t.requires_grad] or floats
    device = next((t.device for t in floats if t.device.type != "cpu"), torch.device("cpu"))
    return (
        torch.from_numpy(x)
        .to(torch.float64 if any(t.dtype == torch.float64 for t in floats) else torch.float32)
        .to(device)
    )


class _Call:
    """One evaluation of a loss: its request, which a second derivative repeats, and its results."""

    value: torch.Tensor
    gradients: Matrices

    def __init__(self, settings: dict, columns: Matrices, by: list[str]) -> None:
        self.settings = settings
        self.columns = columns
        self.by = by


def _like_variables(matrices: Matrices, variables: Sequence[torch.Tensor]) -> list[torch.Tensor]:
    """Returns derivatives in the shapes of their variables.

    They keep at least float32 until autograd has scaled them, or float16 would underflow.
    """
    return [
        torch.from_numpy(g).reshape(x.shape).to(torch.promote_types(x.dtype, torch.float32)).to(x.device)
        for (_, g), x in zip(matrices, variables)
    ]


class _Value(torch.autograd.Function):
    """The value of a call, as a function of its variables."""

    @staticmethod
    def forward(ctx: Any, call: _Call, *variables: torch.Tensor) -> torch.Tensor:
        ctx.call = call
        ctx.save_for_backward(*variables)
        return call.value.clone()

    @staticmethod
    def backward(ctx: Any, *upstream: torch.Tensor) -> tuple:
        return (None, *(upstream[0].to(g.device) * g for g in _Gradients.apply(ctx.call, *ctx.saved_tensors)))


class _Gradients(torch.autograd.Function):
    """The gradients of a call, as a function of its variables.

    Its derivative serves `create_graph=True` and second-order update rules.
    """

    @staticmethod
    def forward(ctx: Any, call: _Call, *variables: torch.Tensor) -> tuple:
        ctx.call = call
        ctx.save_for_backward(*variables)
        return tuple(_like_variables(call.gradients, variables))

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, *vectors: torch.Tensor) -> tuple:
        call = ctx.call
        products = ask("evaluate", call.settings, call.columns, call.by, _matrices(dict(zip(call.by, vectors))))[1]
        return (None, *_like_variables(products[1:], ctx.saved_tensors))
