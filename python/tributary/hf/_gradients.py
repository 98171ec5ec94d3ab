"""Gives the two events around an update the clipped mean gradient, or refuses a callback that uses another one.

Only a process that runs the optimizer has that mean. Its events then come after the push with the callbacks' state, so
their changes travel with the update's result, and a restarted process does not repeat them.
"""

import contextlib
import json
from typing import Any, Callable, ContextManager, Iterator

import torch

from .._frameworks.gradient_use import GradientUse
from .._frameworks.records import plain
from .._wrap.external import External
from ._callbacks import CallbackStates, Texts, differences
from ._code import has_own_hook, uses

BEFORE, AFTER = "on_pre_optimizer_step", "on_optimizer_step"
WORDS = {"grad", "clip_grad_norm_", "clip_grad_value_"}
FINDING = "gradient-edit"


def wants_mean(trainer: Any) -> bool:
    """Reports whether the code of a callback names the gradients in one of the two events."""
    return any(uses(c, event, WORDS) for c in trainer.callback_handler.callbacks for event in (BEFORE, AFTER))


def _users(trainer: Any, event: str) -> list[str]:
    return [type(c).__name__ for c in trainer.callback_handler.callbacks if has_own_hook(c, event)]


def _refuse_use(trainer: Any, event: str) -> None:
    trainer._refuse(
        FINDING,
        f"job {trainer.job!r}: {event} of {' or '.join(_users(trainer, event))} uses one rank's "
        "gradient, where DDP has the clipped mean: read grad_norm in on_log, or start a new job with "
        'job_options={"rule": "external"}',
    )


def refusing_gradients(trainer: Any, event: str) -> ContextManager:
    """Surrounds an event outside of the update."""
    is_watched = event in (BEFORE, AFTER) and trainer._is_alike and not trainer._refuse.allows(FINDING)
    if not is_watched or not _users(trainer, event):
        return contextlib.nullcontext()
    return GradientUse(trainer._trained.parameters(), lambda: _refuse_use(trainer, event))


@contextlib.contextmanager
def zero_gradients(trainer: Any) -> Iterator[None]:
    """Stands in for the gradients of a step when `AFTER` is repeated, whose hooks may ask which ones exist."""
    for p in trainer._trained.parameters() if _users(trainer, AFTER) else ():
        p.grad = torch.zeros_like(p) if p.requires_grad else None
    try:
        yield
    finally:
        trainer._trained.zero_grad()


class UpdateEvents:
    """Runs both events within the updates of an optimizer in the workers.

    Attributes:
        is_on: Whether it does.
    """

    def __init__(self, trainer: Any, callbacks: CallbackStates) -> None:
        self.is_on = False
        self._trainer = trainer
        self._callbacks = callbacks
        self._before: tuple[Texts, int, dict] | None = None  # the state, the number of logs and the requests

    @contextlib.contextmanager
    def within(self, job: Any, prepare: Callable[[], None]) -> Iterator[None]:
        """Surrounds the training. `prepare` is called before each update."""
        trainer = self._trainer
        with contextlib.ExitStack() as stack:
            if isinstance(job, External) and trainer._has_mean and (_users(trainer, BEFORE) or _users(trainer, AFTER)):
                self.is_on = True
                stack.enter_context(job.register_step_pre_hook(lambda *_: self._begin(prepare)))
                stack.enter_context(job.register_step_post_hook(lambda *_: self._end(job)))
            yield

    def _call(self, event: str) -> None:
        trainer = self._trainer
        trainer.control = getattr(trainer.callback_handler, event)(trainer.args, trainer.state, trainer.control)

    def _begin(self, prepare: Callable[[], None]) -> None:
        trainer = self._trainer
        self.settle(is_made=False)
        prepare()
        self._before = self._callbacks.texts(), len(trainer.state.log_history), dict(vars(trainer.control))
        self._call(BEFORE)

    def _end(self, job: External) -> None:
        assert self._before is not None
        trainer = self._trainer
        self._call(AFTER)
        texts, logs, _ = self._before
        changes = differences(texts, self._callbacks.texts())
        self._callbacks.share(changes)
        job._local.of_hooks = {
            "step": trainer.state.global_step - trainer._first_step + 1,
            "callbacks": changes,
            "logs": json.loads(json.dumps(trainer.state.log_history[logs:], default=plain, skipkeys=True)),
            "requests": [name for name, is_set in vars(trainer.control).items() if is_set],
        }

    def settle(self, is_made: bool) -> bool:
        """Takes the events back unless the job has made their update, and reports whether there were any."""
        before, self._before = self._before, None
        if before is not None and not is_made:
            texts, logs, control = before
            self._callbacks.load(texts)
            del self._trainer.state.log_history[logs:]
            vars(self._trainer.control).update(control)
        return before is not None


def after_update(saved: dict | None) -> dict | None:
    """Adds to a job's state what the events have changed in its last update. If they have run, it has `requests`."""
    update = (saved or {}).get("of_hooks")
    if saved is None or update is None or update["step"] != saved["step"]:
        return saved
    return {
        **saved,
        "callbacks": {key: x for key, x in {**saved["callbacks"], **update["callbacks"]}.items() if x is not None},
        "logs": saved["logs"] + len(update["logs"]),
        "latest_logs": json.dumps(json.loads(saved["latest_logs"]) + update["logs"]),
        "requests": update["requests"],
    }
