"""Saves and loads the counters and best scores of a script's loop, and the learning rates that it sets by hand."""

import ast
import functools
import json
import math
from typing import Callable

import torch

from .._base.syntax import UNKNOWN, calls_in, key_of, own_nodes
from ..errors import Invalid
from .carried import Role
from .description import JobDescription
from .fields import Texts
from .loop_search import Found, LoopSearch
from .lost import Loss, Losses
from .member import Member
from .objects import from_text, to_text
from .places import Frames, is_number
from .rates import Rates

RATES = "the learning rate"  # its label among the numbers


class Number:
    """One kept number.

    It travels only once it has changed, so that a setting which the user edits between two launches has its effect. A
    counter travels always, because a restarted script may begin it elsewhere, as with `step = opt.version`.
    """

    def __init__(self, found: Found, role: Role, travels: bool) -> None:
        self._place = found.place
        first = found.place.read()
        self._tensor = first if isinstance(first, torch.Tensor) else None  # The script may have another name for it.
        self._first = to_text(first, "") if is_number(first) else None
        self._may_be_latch = role is Role.SCORE and "best" not in found.key.lower()
        self.travels = travels or (role is Role.COUNTER and type(first) is int)
        self.is_certain = not (self._may_be_latch and type(first) is int)
        self.if_other: Callable[[], None] | None = None  # is called if the loop assigns something else

    def save(self) -> str | None:
        """Returns the value for the notes, or None if they need none."""
        value = self._place.read()
        if not is_number(value):
            if self.if_other is not None and value is not UNKNOWN and type(value) is not bool:
                self.if_other()
            return None
        if self._may_be_latch and type(value) is int:
            return None
        text = repr(value) if type(value) is float and math.isfinite(value) else to_text(value, "")  # for speed
        self.travels = self.travels or text != self._first
        return text if self.travels else None

    def load(self, text: str | None, device: torch.device) -> None:
        """Loads a result of `save`."""
        self.travels = self.travels or text is not None
        old = self._place.read()
        if text is None and self._may_be_latch and type(old) is int:
            return
        text = text or self._first
        if text is None or (old is not UNKNOWN and (not is_number(old) or text == to_text(old, ""))):
            return
        new = from_text(text, device)
        if old is self._tensor and isinstance(old, torch.Tensor) and getattr(new, "dtype", None) == old.dtype:
            old.data.copy_(new.reshape(old.shape))
        else:
            self._place.write(new)


class Variables:
    """The numbers that the job keeps for a loop. It is false while the loop needs no replay.

    Attributes:
        is_counted: Whether the loop has a fixed number of iterations, or is not known.
        may_leave: Whether the loop may end on purpose before the job does.
    """

    def __init__(self, member: Member, rates: Rates, description: JobDescription) -> None:
        self._member = member
        self._rates = rates
        self._keep = description.keep
        self._recomputes = description.recomputes
        # The ids of the objects whose state the job has already.
        self._taken = {*description.store.ids, *map(id, description.tensors.buffers.values())}
        self._frames = Frames()
        self._numbers: dict[str, Number] = {}
        self._first_rates: list[float] | None = None  # if the rates are kept
        self._rates_travel = False
        self._sets_rates = False
        self._has_plateau = False  # whose last metric only a replay recovers
        self.is_counted = False
        self.may_leave = True
        self._has_source = True
        self._has_searched = False

    def __bool__(self) -> bool:
        return bool(self._numbers) or self._sets_rates or self._has_plateau

    def find(self, has_loader: bool) -> None:
        """Looks at the loop that is beginning. An epoch's own sums do not exist yet.

        A loop that takes no batches from a loader of the job must be able to spare an iteration for a rehearsal.
        """
        self._has_searched = True
        self.is_counted = not self._keep
        if self._keep == ():
            return
        self._frames.follow_thread()
        search = LoopSearch(self._frames, self._taken, self._keep or ())
        if self._keep is not None:
            self._take_named(search, self._keep)
        elif not any(map(self._is_kept_by, search.optimizers)):
            loop = search.loop
            self.is_counted = loop is None or (isinstance(loop, ast.For) and "range" in calls_in([loop.iter]))
            self.may_leave = loop is None or _may_leave(loop)
            if has_loader or not self.is_counted:
                self._take_found(search)

    def _is_kept_by(self, optimizer: object) -> bool:
        """Reports whether an optimizer is that of another job which keeps the numbers of this loop."""
        loop = vars(optimizer).get("_loop")
        if loop is None or loop.member is self._member or not loop.member.trains:
            return False
        return bool(loop.replay.variables)

    def _take_named(self, search: LoopSearch, labels: tuple[str, ...]) -> None:
        found = {**{x.label: x for x in search.passed}, **search.numbers}
        for label in set(labels) - found.keys() - {RATES}:
            raise Invalid(
                f"keep= has {label!r}, which is no single number when the loop begins: assign it before the loop, "
                'name an attribute as in "self.step", and pass other state as store='
            )
        for label in filter(found.__contains__, labels):
            self._add(found[label], Role.COUNTER, travels=label not in search.numbers)
        self._sets_rates = RATES in labels
        self._note_first_rates()

    def _take_found(self, search: LoopSearch) -> None:
        carried = search.carried
        roles = carried.roles()
        kept = [x for x in search.numbers.values() if x.key in roles]
        kept = [x for x in kept if x.place.read() is not None or carried.gets_numbers(x.key)]
        for x in kept:
            self._add(x, roles[x.key])
        beside = {w.key for x in kept for w in carried.beside_score(x.key)}
        for name in sorted(beside & search.unset.keys()):  # as a `best_epoch` that is printed after the loop
            self._add(search.unset[name], Role.VALUE)
        for x in search.passed:
            self._add(x, Role.VALUE, travels=True)
        self._has_source = search.has_source
        self._has_plateau = search.has_plateau
        self._sets_rates = "[lr]" in roles and carried.depends_on_past("[lr]")
        if "[lr]" not in carried.repeated():
            self._note_first_rates()
        self._refuse_losses(search, {x.key for x in kept if self._numbers[x.label].is_certain})

    def _refuse_losses(self, search: LoopSearch, certain: set[str]) -> None:
        job, refuse = self._member.job, self._member.refuse
        found = {**search.unset, **search.numbers}
        keys = {x.key for label, x in found.items() if label in self._numbers or _has_value(x)}
        losses = Losses(search.carried, keys, search.stored)
        kept = {x.key for label, x in found.items() if label in self._numbers and label not in search.unset}
        for loss in losses.find(certain, kept, {".version", *_epoch_name(search.loop)}):
            refuse("lost-with-number", loss.describe(job))
        for key in sorted(certain):  # Only a run shows whether a name without a value gets numbers.
            for write in filter(losses.outlasts_loop, search.carried.beside_score(key)):
                for label in (label for label in self._numbers.keys() & found.keys() if found[label].key == write.key):
                    text = Loss(key, write).describe(job)
                    self._numbers[label].if_other = functools.partial(refuse, "lost-with-number", text)
        if self._recomputes and (state := losses.carried_state()):
            refuse(
                "carried-state",
                f"job {job!r}: the {state} passes from one step's batch to the next, so a restart would reset it, and "
                "a process with several ranks would mix theirs: begin each batch with a new state",
            )

    def _add(self, found: Found, role: Role, travels: bool = False) -> None:
        """Adds a number. An earlier loop of the same job may have changed it."""
        earlier = self._numbers.get(found.label)
        self._numbers[found.label] = Number(found, role, travels or (earlier is not None and earlier.travels))

    def _note_first_rates(self) -> None:
        if self._first_rates is None:
            self._first_rates = self._rates.of_loop()

    def check_found(self) -> None:
        """Refuses `keep=` in a loop that has no point at which to restore the numbers."""
        if self._keep and not self._has_searched:
            raise Invalid("keep= needs a loop over opt.epochs or opt.loader, or `while not opt.ended`: use one of them")

    def describe(self) -> str:
        """Returns the words for the job's first line, or "" if there is nothing to say."""
        if not self._has_source:
            return "without the loop's source, the job keeps only the variables in keep="
        names = [label for label, number in self._numbers.items() if number.is_certain]
        names += [RATES] * (self._sets_rates and self._rates.are_set_by_hand())
        return f"the job keeps {', '.join(names)}" if names else ""

    def save(self) -> Texts:
        """Returns the numbers that have to travel."""
        if not self:
            return {}
        with self._frames:
            saved = {label: text for label, x in self._numbers.items() if (text := x.save()) is not None}
        if self._first_rates is not None and (self._rates_travel or self._rates.are_set_by_hand()):
            rates = self._rates.of_loop()
            self._rates_travel = self._rates_travel or rates != self._first_rates
            if self._rates_travel:
                saved[RATES] = json.dumps(rates)
        return saved

    def load(self, saved: Texts, device: torch.device) -> None:
        """Loads a result of `save`."""
        for label, number in self._numbers.items():
            number.load(saved.get(label), device)
        if self and self._first_rates is not None and (self._rates_travel or RATES in saved):
            self._rates_travel = True
            rates = json.loads(saved[RATES]) if RATES in saved else self._first_rates
            if rates != self._rates.of_loop():
                self._rates.put(rates)


def _has_value(found: Found) -> bool:
    value = found.place.read()
    return value is not None and value is not UNKNOWN


def _epoch_name(loop: ast.stmt | None) -> list[str]:
    """Returns the name of the epoch in a loop like `for epoch, batches in opt.epochs(…)`."""
    if isinstance(loop, ast.For) and isinstance(loop.target, ast.Tuple) and calls_in([loop.iter]) >= {"epochs"}:
        return [key_of(loop.target.elts[0])] if "enumerate" not in calls_in([loop.iter]) else []
    return []


def _may_leave(loop: ast.stmt) -> bool:
    leaves = any(isinstance(x, (ast.Break, ast.Return, ast.Raise)) for x in own_nodes(loop))
    return leaves or bool(calls_in([loop]) & {"exit", "_exit", "close"})
