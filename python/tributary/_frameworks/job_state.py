"""Keeps the small state of a framework's trainer with its job, so that it follows the lead and goes back with the job.

Each push of rank 0 carries the state from before the end of that step, which is its logging, evaluation and save. A
process that leads without having made that push loads the state, and repeats the end of the step.

For a Trainer the state has the best metric and checkpoint, the totals, the callbacks' attributes and the latest
entries of `log_history`, whose others are in a mirrored file. For Lightning it has the `state_dict` of
callbacks and of ReduceLROnPlateau, and the script's plain attributes. A new leader cuts the history back.

The repetition runs even if the step's checkpoint exists. With a Trainer it begins with `on_step_begin` and
`on_step_end`, unless the process has had them. With Lightning it begins with rank 0's last batches, without an update.
A Trainer that fails in it, for lack of a variable that the job does not keep, is refused. A new launch repeats
nothing if Lightning's `fit` had completed the job. A process that finds the job finished lacks the state of an
optimizer that runs in the workers or has other shapes, such as Adafactor, and keeps what the last leader has saved.
With a schedule-free optimizer it repeats nothing.

A state that exceeds 128 KiB or is not plain data, and that of a job of 0.8.0, comes from a file instead: a Trainer's
newest whole checkpoint, or a hidden file in the `default_root_dir` of the job's first process under Lightning.
"""

import contextlib
import json
import logging
import traceback
from typing import Any, Callable, Iterator, Mapping, NamedTuple

from .._base.findings import Refusals
from .._base.rank_states import read_heads
from .._launch.job_queries import connected
from .._loop.notes import notes_in
from .._loop.objects import MOST_BYTES, to_text
from .._wrap.finished import Finished
from ..errors import Done, Invalid, TributaryError
from .._core.session import Session
from .._optimizers.optimizer import Optimizer

log = logging.getLogger("tributary")

ATTEMPTS = 3
KEY = "trainer"  # of the state in the notes of rank 0


class Pushed(NamedTuple):
    """The values that the job has kept of its last step."""

    notes: list[dict]  # by rank; empty for a rank whose notes are gone
    grad_norm: float | None  # before clipping, if the job clips it

    @property
    def state(self) -> dict | None:
        """The trainer's state in the notes of rank 0."""
        return self.notes[0].get(KEY) if self.notes else None


class JobState:
    """Writes and reads that state, and knows when this process needs it. A process group makes all calls together."""

    def __init__(self, optimizer: Optimizer, connection: dict) -> None:
        self.submission = optimizer._submission
        self._job = optimizer.job
        self._ranks = optimizer.ranks
        self._due = optimizer._due
        self._connection = connection
        self._loop = None if isinstance(optimizer, Finished) else optimizer._loop
        self._final: dict[int, tuple[list[str], float | None]] = {}  # the heads of a finished job, by their number
        self._step: int | None = None  # the step, the lead and the number of pulls at the last `is_stale`
        self._led = False
        self._pulls = 0

    def is_stale(self, leads: bool) -> bool:
        """Reports whether this process has joined, taken the lead or seen a rollback since the last call."""
        due = self._due
        before = self._step
        takes_lead = leads and not self._led
        regains = leads and due.pulls != self._pulls and 0 in due.gained
        self._step = due.steps_done
        self._led = leads
        self._pulls = due.pulls
        if before is None or self._step < before or takes_lead:
            return True
        if regains and self._step > before:  # If steps have committed without a slow rank 0, the job's state is older.
            return (self.read() or {}).get("step") == self._step
        return regains

    @property
    def pulls(self) -> int:
        """The number of assignments that this process has had."""
        return self._due.pulls

    @property
    def is_due(self) -> bool:
        """Whether the next push belongs to rank 0."""
        return self._due.rank == 0

    def write(self, state: dict) -> None:
        """Puts the state, which must have a form in JSON, into the push of rank 0 that is due."""
        assert self._loop is not None
        self._loop.notes.of_rank()[KEY] = {**state, "step": self._due.step + 1}

    def read(self) -> dict | None:
        """Returns the state before the end of the last step. It is None at step 0, and after a step of 0.8.0."""
        return self._fetch(1).state if self._due.steps_done else None

    def read_all(self) -> Pushed:
        """Returns the notes of all ranks. It raises if they cannot be read, since a total must cover them all."""
        for _ in range(ATTEMPTS - 1):
            with contextlib.suppress(TributaryError):  # A read may have met the loss of a server.
                return self._fetch(self._ranks)
        return self._fetch(self._ranks)

    def _fetch(self, ranks: int) -> Pushed:
        if self._loop is None:
            if ranks not in self._final:  # After the loss of a machine, each connection may take seconds.
                with connected(self._connection) as worker:
                    self._final[ranks] = read_heads(worker, ranks, name=self._job)
            heads, norm = self._final[ranks]
        else:
            heads, norm = self._loop.member.ask(lambda session: self._heads(session, ranks))
        # With an optimizer in the workers, a line with its own fields precedes the notes.
        fields = json.loads(heads[0].rpartition("\n")[0] or "{}")
        notes = [notes_in(head.rpartition("\n")[2].encode()) or {} for head in heads]
        if "of_hooks" in fields and KEY in notes[0]:
            notes[0][KEY]["of_hooks"] = fields["of_hooks"]
        return Pushed(notes, fields.get("grad_norm", norm))

    def _heads(self, session: Session, ranks: int) -> tuple[list[str], float | None]:
        if not self._due.ended:
            with contextlib.suppress(Done):
                return read_heads(session._worker, ranks, step=self._due.step * session.phases)
        return read_heads(session._worker, ranks, name=self._job)


class SmallStates:
    """Turns the states of callbacks into text. It leaves out those that have once been large, or no plain data."""

    def __init__(self) -> None:
        self._left_out: set[str] = set()
        self._last: dict[str, tuple[object, str]] = {}

    def texts(self, states: Mapping[str, Callable[[], Any]], versions: Mapping[str, object] = {}) -> dict[str, str]:
        """Returns the texts by name. A state in `versions` is encoded again only when its version has changed."""
        texts = {}
        for name in states.keys() - self._left_out:
            version, text = self._last.get(name, (None, ""))
            try:
                texts[name] = text if text and name in versions and version == versions[name] else _text(states[name])
            except Invalid:
                self._left_out.add(name)
            except Exception:  # The callback makes its state in a later hook. A lasting error recurs in a checkpoint.
                continue
        while sum(map(len, texts.values())) > MOST_BYTES:
            largest = max(sorted(texts), key=lambda name: len(texts[name]))
            self._left_out.add(largest)
            del texts[largest]
        self._last = {name: (versions.get(name), text) for name, text in texts.items()}
        return dict(sorted(texts.items()))


def _text(state: Callable[[], Any]) -> str:
    return to_text(state(), "a callback")


def _lacks_room(error: Exception) -> bool:
    """Reports whether torch has run out of memory or could not write a file. It raises a `RuntimeError` for both."""
    modules = (frame.f_globals.get("__name__") for frame, _ in traceback.walk_tb(error.__traceback__))
    lacks_memory = "out of memory" in str(error) or "can't allocate memory" in str(error)
    return isinstance(error, RuntimeError) and (lacks_memory or "torch.serialization" in modules)


@contextlib.contextmanager
def before_first_batch(job: str, what: str, refuse: Refusals) -> Iterator[None]:
    """Turns an error of the script's code into a refusal, since that code may rely on a batch having been trained.

    Restarts would only repeat the error. If the finding is allowed, any other fault recurs after the next steps.
    """
    try:
        yield
    except (ArithmeticError, AttributeError, LookupError, NameError, RuntimeError, TypeError, ValueError) as e:
        if isinstance(e, TributaryError) or _lacks_room(e):
            raise
        refuse(
            "step-end",
            f"job {job!r}: this process cannot repeat {what} before it has trained a batch ({e!r}): "
            "give the variables of callbacks and subclasses a first value in __init__",
        )
