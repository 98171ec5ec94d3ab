"""The state of a Lightning Trainer that its job keeps."""

import contextlib
import os
from typing import Any, Iterator

import torch

from .._frameworks.job_state import SmallStates
from .._loop.loop import Loop
from .._loop.objects import from_text
from ._attributes import Attributes
from ._best import model_checkpoints
from ._state import Schedules, load_checkpoint_state

# A ModelCheckpoint's state_dict() lacks these, and its load_state_dict() ignores the last one.
UNSAVED = ("_last_global_step_saved", "_last_checkpoint_saved", "_defer_save_until_validation", "current_score")


class KeptState:
    """Saves and loads the state of callbacks and of ReduceLROnPlateau, the script's attributes, and the metrics."""

    def __init__(
        self, trainer: Any, callbacks: list, schedules: Schedules, attributes: Attributes, others: dict
    ) -> None:
        """`others` has the figures of the ranks from 1 on."""
        self._trainer = trainer
        self._callbacks = {c.state_key: c for c in callbacks}
        self._checkpoints = {key: c for key, c in self._callbacks.items() if c in model_checkpoints(trainer)}
        self._schedules = schedules
        self._attributes = attributes
        self._others = others
        self._small = SmallStates()
        self._loads = 0

    def save(self) -> dict:
        """Returns the state as JSON."""
        trainer = self._trainer
        states = {
            **{key: c.state_dict for key, c in self._callbacks.items()},
            ".checkpoints": lambda: {key: _pick(c, UNSAVED) for key, c in self._checkpoints.items()},
            ".plateaus": self._schedules.save_plateaus,
            ".attributes": self._attributes.state_dict,
            ".others": lambda: self._others,
            ".metrics": lambda: dict(trainer._logger_connector._callback_metrics),
        }
        versions = {key: (self._loads, c._last_global_step_saved) for key, c in self._checkpoints.items()}
        return {"texts": self._small.texts(states, versions), "stops": bool(trainer.should_stop), "cwd": os.getcwd()}

    def is_whole(self, saved: dict) -> bool:
        """Reports whether a result of `save` has the state of all callbacks."""
        return self._callbacks.keys() <= saved["texts"].keys()

    def load(self, saved: dict, step: int) -> None:
        """Continues from a result of `save` within the step that begins at `step`."""
        trainer = self._trainer
        self._loads += 1
        states = {key: from_text(text, trainer.strategy.root_device) for key, text in saved["texts"].items()}
        for key, callback in self._callbacks.items():
            if key in self._checkpoints and "dirpath" in states.get(key, ()):
                load_checkpoint_state(callback, states[key], saved["cwd"])
                vars(callback).update(states.get(".checkpoints", {}).get(key, {}))
            elif states.get(key):
                callback.load_state_dict(states[key])
                if "time_elapsed" in states[key] and hasattr(callback, "_offset"):  # A running Timer adds its own time.
                    callback._offset -= callback.time_elapsed() - callback._offset
        if ".attributes" in states:
            self._attributes.load(states[".attributes"], trainer.strategy.root_device)
        self._others.clear()
        self._others.update(states.get(".others", {}))
        if states.get(".plateaus"):
            self._schedules.load_plateaus(states[".plateaus"], step)
        trainer._logger_connector._callback_metrics = states.get(".metrics", {})
        trainer.should_stop = saved["stops"]

    def sums_of_earlier_release(self, saved: dict) -> dict:
        """Returns the numbers that rank 0 has logged, which `save` had until 0.10.0."""
        results = from_text(saved["texts"].get(".results", "null"), self._trainer.strategy.root_device) or {}
        valid = {key: fields for key, fields in results.items() if not fields["has_reset"]}
        return {key: {name: x for name, x in fields.items() if torch.is_tensor(x)} for key, fields in valid.items()}


def _pick(x: object, names: tuple[str, ...]) -> dict:
    return {name: vars(x)[name] for name in names if name in vars(x)}


@contextlib.contextmanager
def without_trace(model: torch.nn.Module, loop: Loop | None) -> Iterator[None]:
    """Undoes what batches in the block do to the gradients, the buffers and the state in `store=`."""
    buffers = {name: t.detach().clone() for name, t in model.named_buffers()}
    with contextlib.nullcontext() if loop is None else loop.without_trace():
        yield
    model.zero_grad()
    with torch.no_grad():
        for name, t in model.named_buffers():
            if name in buffers and t.shape == buffers[name].shape and not torch.equal(t, buffers[name]):
                t.copy_(buffers[name])
