"""Restores a Trainer's history from the last checkpoint folder of this disk or of the mirror.

The job's own state then replaces it, except with DiLoCo, for large states of callbacks, and after a step of 0.8.0.
"""

import contextlib
import logging
import os
import re
from typing import Any

from transformers.trainer import TRAINER_STATE_NAME
from transformers.trainer_callback import DefaultFlowCallback, ExportableState, TrainerControl, TrainerState

from .._frameworks.mirror import Mirror

log = logging.getLogger("tributary")


def continue_history(trainer: Any, mirror: Mirror, epoch_ended: bool, running: bool, repeats: bool = False) -> None:
    """Continues the log, the best metric and the state of callbacks.

    If the job is `running`, it warns of an evaluation or a
    checkpoint that the last leading process has left undone. If this process `repeats` the end of the step, that
    step's checkpoint does not count.
    """
    state = trainer.state
    saved = _last_state(trainer.args.output_dir or "", state.global_step - repeats)
    with contextlib.suppress(OSError, ValueError):
        other = TrainerState.load_from_json(mirror.fetch("state", 0, or_later=True) or "")
        if (saved.global_step if saved else 0) < other.global_step <= state.global_step - repeats:
            saved = other
    if saved is not None:
        state.log_history = saved.log_history + [
            entry for entry in state.log_history if entry["step"] > saved.global_step
        ]
        for name in ("best_metric", "best_global_step", "best_model_checkpoint"):
            setattr(state, name, getattr(saved, name))
        for name, states in (saved.stateful_callbacks or {}).items():  # type: ignore[union-attr]
            if name in state.stateful_callbacks:  # It has the states of the last checkpoint, which save_state() writes.
                state.stateful_callbacks[name] = states
            callbacks = (
                c
                for c in trainer.callback_handler.callbacks
                if isinstance(c, ExportableState) and type(c).__name__ == name
            )
            for callback, exported in zip(callbacks, states if isinstance(states, list) else [states]):
                vars(callback).update(exported.get("attributes", {}))
    due = TrainerControl()
    flow = DefaultFlowCallback()
    flow.on_step_end(trainer.args, state, due)
    if epoch_ended:
        flow.on_epoch_end(trainer.args, state, due)
    if (
        running
        and not repeats
        and (due.should_evaluate or due.should_save)
        and (saved is None or saved.global_step < state.global_step)
    ):
        log.warning(
            "job %r: the last leading process may have ended before it had evaluated and saved step %d, "
            "and that is not repeated",
            trainer.job,
            state.global_step,
        )


def _last_state(folder: str, until: int) -> TrainerState | None:
    """Returns the state in the newest whole checkpoint up to a step."""
    found = (re.fullmatch(r"checkpoint-(\d+)", name) for name in (os.listdir(folder) if os.path.isdir(folder) else ()))
    for step in sorted((int(match[1]) for match in found if match and int(match[1]) <= until), reverse=True):
        try:
            return TrainerState.load_from_json(os.path.join(folder, f"checkpoint-{step}", TRAINER_STATE_NAME))
        except OSError, ValueError:  # the process was killed while it saved
            continue
    return None
