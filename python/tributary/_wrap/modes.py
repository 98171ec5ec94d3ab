"""Switches optimizers that evaluate other weights than they train, as schedule-free ones do."""

from typing import Any, Sequence

from .finished import has_own_eval


class Modes:
    """The mode of a script's optimizers. A switch rewrites the model's parameters, with rounding.

    Attributes:
        have_eval: Whether one of them has eval().
        have_train: Whether one of them has train().
    """

    def __init__(self, optimizers: Sequence[Any]) -> None:
        """The job has the weights for training, and a new or loaded optimizer may be in the other mode."""
        self._optimizers = optimizers
        self.have_eval = has_own_eval(optimizers)
        self.have_train = any(callable(getattr(o, "train", None)) for o in optimizers)
        if self.have_eval:
            self._call("train")
        self._is_training = False  # It is not known until the model has the job's weights.

    def train(self) -> bool:
        """Calls their train(), and reports whether that may have been a switch."""
        self._call("train")
        was_training, self._is_training = self._is_training, True
        return self.have_train and not was_training

    def eval(self) -> None:
        """Calls their eval()."""
        self._call("eval")
        self._is_training = False

    def _call(self, name: str) -> None:
        for optimizer in self._optimizers:
            if callable(method := getattr(optimizer, name, None)):
                method()
