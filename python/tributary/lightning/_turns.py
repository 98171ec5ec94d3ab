"""Lets a process that computes several ranks of a step end it like the process of DDP that has the first of them.

The hooks that end the step's last batch run once, after the update, with the first rank's state, batch and outputs.
Each rank begins the next step with the state that they have left. But an attribute that they have not changed follows
its rank, in that rank's notes.
"""

import contextlib
import importlib
from typing import Any, Iterator, NamedTuple

from .._base.findings import Refusals
from .._base.guard import guarded
from .._base.script_files import is_library
from .._checks.samples import Prints, prints_of
from .._frameworks.job_state import SmallStates
from .._loop.objects import from_text
from ._attributes import Attributes
from ._contract import package_of

KEY = "attributes"  # in the notes of each rank


class Postponed(Exception):
    """Leaves Lightning's code for a batch before `on_train_batch_end`."""


class _State(NamedTuple):
    callbacks: dict[str, str]
    attributes: dict[str, Any]


class _Turn(NamedTuple):
    rank: int
    state: _State | None
    ending: tuple = ()  # the outputs and the batch


class Turns:
    """Follows the ranks of this process through a step.

    Attributes:
        attributes: Those of the module and of all of the script's callbacks.
    """

    def __init__(self, trainer: Any, callbacks: list, job: str, refuse: Refusals) -> None:
        self._trainer = trainer
        self._job = job
        self._refuse = refuse
        of_script = (c for c in callbacks if not is_library(getattr(c.state_dict, "__module__", None) or ""))
        self._callbacks = {c.state_key: c for c in of_script if c not in trainer.checkpoint_callbacks}
        self.attributes = Attributes(of_all_callbacks=True)
        self._pushed: list = [-1, {}]  # the step and the attributes of the last push
        self._ended: list = [-1, {}]  # the same, before the hooks that have ended the last step
        self._small = SmallStates()
        self._begun: _State | None = None
        self._metrics: dict = {}  # that callbacks could read when the step began
        self._first: _Turn | None = None
        self._rank = 0
        self._large: dict[str, Prints] | None = None  # of the states that the job lacks
        self._steps = 0

    def forget(self) -> None:
        """Is called when the callbacks get another state than by a training batch."""
        self._begun = self._first = self._large = None

    def begin(self, rank: int, step: int, notes: dict) -> None:
        """Is called before the batches of a rank, with its notes."""
        self._rank = rank
        connector = self._trainer._logger_connector
        if self._begun is None:
            self._metrics = dict(connector._callback_metrics)
            self._begun = self._save()
            self._first = None
        else:
            self._load(self._begun)
            connector._callback_metrics = dict(self._metrics)
        if self._large is None:
            self._large = self._prints_of(self._callbacks.keys() - self._begun.callbacks.keys())
        self._follow(step, notes)

    def _follow(self, step: int, notes: dict) -> None:
        (at, own), (ended_at, ended) = notes.get(KEY, (-1, {})), self._ended
        if at == ended_at == step and own != ended:
            now = self.attributes.state_dict()
            keys = {key for key in own.keys() | ended.keys() if own.get(key) != ended.get(key) == now.get(key)}
            self.attributes.load(own, self._trainer.strategy.root_device, keys)

    @contextlib.contextmanager
    def turn_of(self, step: int, notes: dict) -> Iterator[None]:
        """Surrounds batches of another rank that are not pushed, and leave the script's state as it is."""
        connector = self._trainer._logger_connector
        own, metrics = self._save(), dict(connector._callback_metrics)
        self._load(self._begun)
        connector._callback_metrics = dict(self._metrics if self._begun else metrics)
        self._follow(step, notes)
        yield
        self._load(own)
        connector._callback_metrics = metrics

    def before_push(self, step: int, notes: dict) -> None:
        """Puts the attributes into the notes of a rank. `step` is the one that follows."""
        self._pushed = notes[KEY] = [step, self.attributes.state_dict()]

    def in_place_of_push(self, step: int) -> None:
        """Is called when a repetition has loaded the state of rank 0."""
        self._ended = [step, self.attributes.state_dict()]

    def pushed(self, ends_step: bool) -> int:
        """Is called after a push, and returns the first rank. If the step ends, the callbacks get that rank's state."""
        is_first = self._first is None or self._rank <= self._first.rank
        if is_first:
            self._first = _Turn(self._rank, None if ends_step else self._save())
            self._of_first = self._pushed
        assert self._first is not None
        if ends_step:
            self._begun = None
            self._ended = self._of_first
            self._load(self._first.state)
        return self._first.rank

    def check_ending(self, outputs: Any) -> None:
        """Raises `Postponed` unless the batch that has just been pushed is the one with which the step ends."""
        if self._first is None:
            return
        if self._first.rank == self._rank:
            self._first = self._first._replace(ending=(outputs, self._trainer.fit_loop.epoch_loop._results.batch))
        if self._begun is not None or self._first.rank != self._rank:
            raise Postponed

    def end_batch(self) -> None:
        """Runs what Lightning does after the last batch of the first rank."""
        trainer = self._trainer
        loop = trainer.fit_loop.epoch_loop
        calls = importlib.import_module(f"{package_of(trainer)}.trainer.call")
        outputs, batch = self._first and self._first.ending or (None, None)
        loop.batch_progress.increment_processed()
        loop._results.batch = batch
        calls._call_callback_hooks(trainer, "on_train_batch_end", outputs, batch, loop.batch_idx)
        calls._call_lightning_module_hook(trainer, "on_train_batch_end", outputs, batch, loop.batch_idx)
        trainer._logger_connector.on_batch_end()
        loop.batch_progress.increment_completed()
        trainer._logger_connector.update_train_step_metrics()

    def end_step(self, other_hooks_follow: bool) -> None:
        """Refuses a state that follows the batches, and that the job cannot keep. It looks after 1, 2, 4, … steps."""
        self._first = None
        self._steps += 1
        if self._large and (other_hooks_follow or not self._steps & (self._steps - 1)):
            for key in (key for key, now in self._prints_of(self._large).items() if now != self._large[key]):
                self._refuse(
                    "unstored-value",
                    f"job {self._job!r}: the state of the callback {key} changes with the training batches, and is too "
                    "large for each push or no plain data, so a restart would lose updates: update it in "
                    "on_train_batch_start, and pass the callback to adopt as store=",
                )
        if key := self.attributes.large_and_carried():
            self._refuse(
                "unstored-value",
                f"job {self._job!r}: each step computes {key} from its last value, and it is too large for each push, "
                "so a restart would lose it: make it a buffer of the module",
            )
        if other_hooks_follow:
            self._large = None

    def _prints_of(self, keys: Any) -> dict[str, Prints]:
        return {key: guarded(_prints_of_state, otherwise={})(self._callbacks[key]) for key in keys}

    def states(self) -> dict[str, str]:
        """Returns the states of the script's callbacks."""
        return self._small.texts({key: c.state_dict for key, c in self._callbacks.items()})

    def _save(self) -> _State:
        return _State(self.states(), self.attributes.values())

    def _load(self, state: _State | None) -> None:
        if state is not None:
            now = self.states()
            for key in (key for key, text in state.callbacks.items() if text != now.get(key)):
                self._callbacks[key].load_state_dict(
                    from_text(state.callbacks[key], self._trainer.strategy.root_device)
                )
            self.attributes.assign(state.attributes)


def _prints_of_state(callback: Any) -> Prints:
    return prints_of(callback.state_dict())
