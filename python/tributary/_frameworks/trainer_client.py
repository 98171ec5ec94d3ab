"""What the federated clients of Hugging Face's Trainer and of Lightning share.

Such a client keeps nothing between calls. Its place in the data and in the schedule follows from the round's number,
so a simulation, a site and a restarted site train alike.
"""

import contextlib
import numbers
import warnings
from typing import Any, Iterator, Sequence

import torch

from .._federated.state_files import client_state
from .._federated.torch_client import TorchClient
from ..errors import Invalid

STATE_KEY = "optimizers"  # in client_state()


class TrainerClient(TorchClient):
    """A `TorchClient` whose subclass lets a trainer do the work."""

    _has_own_rate = True

    def __init__(self, model: torch.nn.Module, evaluates: bool, steps: int | None, keep_optimizer: bool) -> None:
        if steps is not None and (isinstance(steps, bool) or not isinstance(steps, numbers.Integral) or steps < 1):
            raise Invalid(f"steps={steps!r:.40}: want the number of optimizer steps in a round, 1 or more")
        # Bound methods would make a reference cycle, which keeps the model of each simulated call in memory.
        super().__init__(model, _unused, _unused if evaluates else None, proximal=True)
        self._steps = None if steps is None else int(steps)
        self._keeps_optimizer = keep_optimizer

    def _call_loop(self, name: str, config: dict) -> Any:
        if self._study is None:
            raise Invalid(
                "the client of a trainer needs the length of its study: pass it to tributary.simulate or "
                "tributary.run_client, and do not call its methods yourself"
            )
        return self._train_round(config["server_round"], self._study.rounds) if name == "train" else self._score()

    def _train_round(self, number: int, rounds: int) -> dict[str, Any]:
        """Trains the round with the given number, counted from 1."""
        raise NotImplementedError

    def _score(self) -> dict[str, Any]:
        """Evaluates the model."""
        raise NotImplementedError

    def _load_optimizers(self, optimizers: Sequence[Any]) -> None:
        """Gives the optimizers the state of the client's last round, if it keeps that. Their rates stay."""
        for optimizer, state in zip(optimizers, client_state().get(STATE_KEY, ()) if self._keeps_optimizer else ()):
            optimizer.load_state_dict({**optimizer.state_dict(), "state": state})

    def _store_optimizers(self, optimizers: Sequence[Any]) -> None:
        if self._keeps_optimizer:
            client_state()[STATE_KEY] = [_on_cpu(optimizer.state_dict()["state"]) for optimizer in optimizers]


def _unused(model: Any, config: dict) -> dict:
    raise NotImplementedError


def _on_cpu(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _on_cpu(x) for key, x in value.items()}
    return value.detach().to("cpu", copy=True) if isinstance(value, torch.Tensor) else value


@contextlib.contextmanager
def advancing(scheduler: Any) -> Iterator[None]:
    """Surrounds the steps that bring a new scheduler to the start of a round."""
    if isinstance(scheduler, torch.optim.lr_scheduler.ReduceLROnPlateau) or type(scheduler).__name__ == "GreedyLR":
        raise Invalid(
            f"{type(scheduler).__name__} follows a metric, and the schedule of a trainer's client must follow from the "
            "round's number: choose another scheduler, or write a tributary.TorchClient"
        )
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Detected call of `lr_scheduler.step")
        yield


def skip_to_last(scheduler: Any, count: int) -> int:
    """Skips all but the last of `count` steps if the rate depends only on the step's number, and returns the rest."""
    if type(scheduler) is not torch.optim.lr_scheduler.LambdaLR or count == 0:
        return count
    scheduler.last_epoch += count - 1
    return 1
