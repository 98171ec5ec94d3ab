"""Gives every unit the state of `store=` that an undisturbed process with one rank would have.

A push carries the state as step() sees it, but the loop changes the state after step() too. So a process that did not
make the last step replays that iteration: its step() pushes nothing and loads the state that the real one saw. The
loop's code after it, including the end of an epoch, then runs as it did the first time.
"""

from typing import NamedTuple, Optional

import torch

from ..errors import Invalid
from .description import JobDescription
from .member import Member
from .notes import Notes
from .objects import load_state, save_states
from .rates import Rates
from .tensors import ModelTensors


class Snapshot(NamedTuple):
    """The state of the stored objects at one moment."""

    states: list[str]
    rates: Optional[list[float]]  # A scheduler keeps a part of its state in the optimizer's groups.


class Unit(NamedTuple):
    """What a rank's notes say about its last unit."""

    step: int
    begun: Snapshot  # before its first batch
    pushed: Snapshot  # in its step()


class Replay:
    """Keeps the objects of `store=` in the ranks' notes, and decides when the loop repeats an iteration."""

    def __init__(
        self, member: Member, description: JobDescription, tensors: ModelTensors, notes: Notes, rates: Rates
    ) -> None:
        self._member = member
        self._due = member.due
        self._tensors = tensors
        self._notes = notes
        self._rates = rates
        self._objects = description.objects
        self._classes = [type(x).__name__ for x in self._objects]
        self._active = bool(self._objects or tensors.stored)
        self._has_rates = description.stores_scheduler
        self._initial = self._save()
        self._begun = -1, self._initial  # a step, and the state with which all of its units begin
        self._pushed: dict[int, Snapshot] = {}  # by step, for the last two steps of this process
        self._missed: Optional[Unit] = None  # the unit after which the loop has to continue
        self._inherited: dict[int, str] = {}  # by object, the states that only the last leading process had
        self.allowed = True  # A framework that counts the steps itself cannot go back by one.

    def pulled(self, before: int) -> None:
        """Loads the job's state if the assignment does not continue this process's work at the step `before`."""
        due = self._due
        if not self._active:
            return
        self._missed = None
        joins = due.pulls == 1
        if not joins and due.rank not in due.gained:
            return
        last = self._read()
        if joins or due.step - before not in (0, 1):
            self._continue_after(last, joins)
        elif last is not None and due.rank == 0 and last.step in self._pushed:
            own = self._pushed[last.step].states
            self._inherited = {i: state for i, state in enumerate(last.pushed.states) if state != own[i]}

    def _continue_after(self, last: Optional[Unit], joins: bool) -> None:
        due = self._due
        self._pushed.clear()
        self._begun = (0 if due.step == 0 and not joins else -1), self._initial
        due.rehearses = joins and due.step > 0
        if last is None or (last.step < due.step - 1 and not joins):  # Steps have gone on without a slow rank.
            return
        self._load(last.pushed)
        if last.step == due.step:  # The note is from an earlier phase of this step.
            self._begun = last.step, last.begun
        else:
            self._missed = last

    def _read(self) -> Optional[Unit]:
        note = self._notes.of_rank().get("store")
        if note is None or (self._classes and not note["classes"]):
            return None
        if note["classes"] != self._classes:
            if self._notes.extended_at(self._due.step):
                return None
            raise Invalid(
                f"job {self._member.job!r} keeps the state of {note['classes']}, and store= has {self._classes} here: "
                "pass the same objects in the same order"
            )
        return Unit(note["step"], Snapshot(*note["begun"]), Snapshot(*note["pushed"] or note["begun"]))

    def start(self, origin: int) -> None:
        """Makes the missed step due. A loader calls this before each unit, with the step at which its data began."""
        due = self._due
        if self._missed is None or due.replays or not self.allowed:
            return
        if origin <= self._missed.step == due.step - 1 and not self._notes.extended_at(due.step):
            self._begun = self._missed.step, self._missed.begun
            due.begin_replay()

    def begin(self, late: bool) -> None:
        """Makes all units of a step begin with the same state. `late` says that the unit has been computed."""
        if not self._active:
            return
        step = self._due.step
        if self._begun[0] == step and not late:
            self._load(self._begun[1])
            if step == 0:  # After a rollback, the code after step() has run although there was no update.
                self._tensors.reset_stored()
        if self._begun[0] != step or self._inherited:
            while self._inherited:
                self._load_object(*self._inherited.popitem())
            self._begun = step, self._save()
            self._pushed.pop(step, None)
        if step == 0:
            self._initial = self._begun[1]
        if not self._due.rehearses:
            self._write(self._begun[1])  # With overlap, the notes leave before step().

    def end_rehearsal(self) -> None:
        """Loads the state that the last real step() saw, in a step() that pushes nothing."""
        if self._missed is not None:
            self._load(self._missed.pushed)
            self._begun = self._missed.step, self._missed.begun
        elif not self._due.phase:
            self._begun = -1, self._initial
        if not self._due.replays:
            self._missed = None

    def before_push(self) -> None:
        """Puts the state into the notes of the rank that is due."""
        if not self._active:
            return
        step = self._due.step
        now = self._save()
        first = now if self._due.phase else self._pushed.setdefault(step, now)
        self._pushed.pop(step - 2, None)
        self._missed = None
        self._write(now)
        for name in (name for name, a, b in zip(self._classes, first.states, now.states) if a != b):
            self._member.warn(
                "job %r: the state of %s in store= differs between the ranks of a step, so the result depends on the "
                "number of processes: keep what follows the batch in a tensor of store=, which the job averages",
                self._member.job,
                name,
            )

    def _write(self, pushed: Snapshot) -> None:
        step, begun = self._begun
        changed = None if pushed == begun else pushed
        self._notes.of_rank()["store"] = {"classes": self._classes, "step": step, "begun": begun, "pushed": changed}

    def _save(self) -> Snapshot:
        return Snapshot(save_states(self._objects), self._rates.of_loop() if self._has_rates else None)

    def _load(self, snapshot: Snapshot) -> None:
        for i, state in enumerate(snapshot.states):
            self._load_object(i, state)
        if snapshot.rates is not None:
            self._rates.put(snapshot.rates)

    def _load_object(self, i: int, state: str) -> None:
        device = next((t.device for t in self._tensors.all), torch.device("cpu"))
        load_state(self._objects[i], state, device)
