"""The state of a Lightning Trainer that its job keeps."""

import contextlib
import os
from typing import Any, Iterator, Optional

import torch

from .._frameworks.job_state import SmallStates
from .._loop.loop import Loop
from .._loop.objects import from_text
from ._outputs import model_checkpoints
from ._state import Schedules, load_checkpoint_state

# A ModelCheckpoint's state_dict() lacks these, and its load_state_dict() ignores the last one.
UNSAVED = ("_last_global_step_saved", "_last_checkpoint_saved", "_defer_save_until_validation", "current_score")
SUMS = ("value", "cumulated_batch_size", "_forward_cache", "has_reset")  # of a number that `self.log` has got


class KeptState:
    """Saves and loads the state of callbacks, of ReduceLROnPlateau, and of the metrics that rank 0 has logged."""

    def __init__(self, trainer: Any, callbacks: list, schedules: Schedules) -> None:
        self._trainer = trainer
        self._callbacks = {c.state_key: c for c in callbacks}
        self._checkpoints = {key: c for key, c in self._callbacks.items() if c in model_checkpoints(trainer)}
        self._schedules = schedules
        self._small = SmallStates()
        self._loads = 0
        self._of_first_rank: dict[str, dict] = {}

    def save(self) -> dict:
        """Returns the state as JSON."""
        trainer = self._trainer
        self._of_first_rank = {key: _pick(x, SUMS) for key, x in self._results.items() if x.is_tensor}
        states = {
            **{key: c.state_dict for key, c in self._callbacks.items()},
            ".checkpoints": lambda: {key: _pick(c, UNSAVED) for key, c in self._checkpoints.items()},
            ".plateaus": self._schedules.save_plateaus,
            ".results": lambda: self._of_first_rank,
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
        if states.get(".plateaus"):
            self._schedules.load_plateaus(states[".plateaus"], step)
        trainer._logger_connector._callback_metrics = states.get(".metrics", {})
        trainer.should_stop = saved["stops"]
        self._of_first_rank = states.get(".results", {})

    def show_first_rank(self) -> None:
        """Puts back the logged numbers of the last `save` or `load`, so that they cover rank 0 as under DDP."""
        for key in self._of_first_rank.keys() & self._results.keys():
            vars(self._results[key]).update(self._of_first_rank[key], _computed=None)

    @property
    def _results(self) -> Any:
        return self._trainer.fit_loop.epoch_loop._results


def _pick(x: object, names: tuple[str, ...]) -> dict:
    """Returns some attributes. Tensors are copied, because a metric's reset changes them in place."""
    values = {name: vars(x)[name] for name in names if name in vars(x)}
    return {
        name: value.detach().clone() if isinstance(value, torch.Tensor) else value for name, value in values.items()
    }


@contextlib.contextmanager
def without_trace(model: torch.nn.Module, loop: Optional[Loop]) -> Iterator[None]:
    """Undoes what batches in the block do to the gradients, the buffers and the state in `store=`."""
    buffers = {name: t.detach().clone() for name, t in model.named_buffers()}
    with contextlib.nullcontext() if loop is None else loop.without_trace():
        yield
    model.zero_grad()
    with torch.no_grad():
        for name, t in model.named_buffers():
            if name in buffers and t.shape == buffers[name].shape and not torch.equal(t, buffers[name]):
                t.copy_(buffers[name])
