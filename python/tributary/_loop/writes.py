"""Makes a write to a parameter between two updates last, as it does under DDP.

A push compares the model with the job's parameters. The servers repeat a clamp before their update, and any change of
a single number is one. An optimizer in the workers starts from the written values, whatever they are. Other writes are
refused. The model gets the job's values back for each push, so the code after step() acts once with any number of
ranks. A process that joins a job whose loop writes, or whose code looks as if it may, drops its first unit in order to
run that code.

Torch counts most writes, and `Aliases` those through `.data`. Others, as through numpy, show in 64 values of each
tensor. Steps 1, 2, 4, 8, … compare all values, and refuse a write that nothing else has shown. A tensor that has been
written once is compared in full from then on.
"""

import contextlib
import itertools
import zlib
from typing import Any, Iterable, Iterator, NamedTuple

import torch

from .._base.guard import guarded
from .._checks.samples import can_sample, differs
from .._core.model import local, real
from .aliases import Aliases
from .description import JobDescription
from .member import Member
from .notes import Notes, notes_in
from .tensors import ModelTensors

FINDING = "weight-write"
MOST_CLAMPED = 500  # tensors; their bounds must fit into the header of a push

Bounds = dict[str, float]  # `low` and `high` of a clamp, as far as they have had an effect; empty for another write


class Sent(NamedTuple):
    """The first push of an assignment."""

    pull: int  # the number of the assignment
    step: int
    digest: int | None
    ranks: list[int]


class Writes:
    """Finds the loop's writes, and keeps the note `writes`: the written `tensors`, whether a write has come `after`
    a step and before the next unit, and the `digest` of one `step`.

    All processes of a group call the methods together, except for `begin`.

    Attributes:
        overrides: The clamps that the next push carries.
        rehearses: Whether the first unit of this process has to be dropped.
        can_rehearse: Whether it can be. Lightning, which counts steps, clears this.
    """

    def __init__(self, member: Member, description: JobDescription, tensors: ModelTensors, notes: Notes) -> None:
        self._member = member
        self._site = member.site
        self._due = member.due
        self._tensors = tensors
        self._notes = notes
        settings = description.options["settings"]
        self._is_stale = bool(settings.get("staleness"))
        self._has_tables = bool(description.tables.modules)
        self._in_lockstep = not (self._is_stale or settings.get("closing") or settings.get("on_loss") == "shrink")
        self._indexes = {name: i for i, name in enumerate(member.names) if tensors.trained[i]}
        self._watched: set[int] = set()
        self._begun_with: dict[int, torch.Tensor] | None = None  # the writes with which the step's first unit began
        self._written: dict[int, Bounds] = {}  # in the unit that is due
        self._digest: int | None = None  # of those writes; None if this process cannot know the step's
        self._is_late = False
        self._sent = Sent(-1, -1, None, [])
        self._values: dict[int, torch.Tensor] = {}  # the writes of that push
        self._held: tuple[int, dict[int, torch.Tensor]] = -1, {}  # a version, and writes that eval() has replaced
        self.overrides: list[dict] = []
        self.rehearses = False
        self.can_rehearse = True
        self._is_foreseen = description.changes.weights
        watched = self._indexes.values() if member.kind.checks_changes else ()
        self._aliases = Aliases({i: tensors.all[i] for i in watched})
        self._touched: set[int] = set()  # the tensors that may have been written before the step's first unit
        self._fixed = -1  # the turn of the last `fix`
        self._repeated_at = -1  # the step of `code_repeats`
        self._follows_step = False  # whether one of those has ever been

    @property
    def may_be_missed(self) -> bool:
        """Whether this process has joined a running job, and its code after step() may make the job's first write."""
        return self._is_foreseen and self.can_rehearse and self._is_restarted

    @property
    def _is_active(self) -> bool:
        return self._member.kind.checks_changes and self._tensors.installed is not None and not self._due.phase

    @property
    def _is_restarted(self) -> bool:
        """Whether this process has joined a running job, and the model may have weights that its script has loaded."""
        return not self._tensors.stepped and self._due.step > 0

    # Finding writes.

    def _own_suspects(self, sampled: bool = True) -> list[int]:
        """Returns the indexes of the tensors that may have been written in this process."""
        return sorted(self._watched | self._signs(sampled))

    def _signs(self, sampled: bool) -> set[int]:
        """Returns those of them that show a sign of it."""
        tensors = self._tensors
        found = self._aliases.written().union(itertools.compress(self._indexes.values(), tensors.parameters_written()))
        if sampled:
            found.update(self._indexes[name] for name in tensors.trained_samples.changed(exact=False))
        return found

    def _suspects(self, sampled: bool = True) -> list[int]:
        """Is like `_own_suspects` for all processes of the group."""
        own = self._own_suspects(sampled)
        return sorted(set().union(*self._site.all(own))) if self._site.any(bool(own)) else []

    def _find(self, suspects: list[int], thorough: bool) -> dict[int, Bounds]:
        """Returns the writes to the suspects, or with `thorough` to all parameters."""
        step = self._due.step
        indexes = list(self._indexes.values()) if thorough and step and not step & (step - 1) else suspects
        if not indexes:
            return {}
        exact = {real(local(self._tensors.all[i])).data_ptr() for i in self._watched}
        test = guarded(lambda p, x: _bounds(p, x, p.data_ptr() in exact))
        with torch.no_grad():
            results = zip(indexes, self._tensors.compare_some(indexes, test))
        found = {i: bounds for i, of_shards in results for bounds in of_shards if bounds is not None}
        # A step that goes on without this process overwrites the values that it was compared with.
        is_gone = bool(found) and bool(self._member.ask(lambda session: session._is_overwritten()))
        return {} if is_gone else found

    def _copies(self, indexes: Iterable[int]) -> dict[int, torch.Tensor]:
        return {i: self._tensors.all[i].detach().clone() for i in indexes}

    # The events of a unit.

    def new_values(self) -> None:
        """Takes note that the model has got the values of another step."""
        self._begun_with = None
        self._aliases.forget()

    def pulled(self) -> None:
        """Prepares a process that joins, or compares the writes of the last step with those of another process."""
        due = self._due
        if not self._member.kind.checks_changes:
            return
        if due.pulls == 1 and due.step:
            known = self._notes.of_rank().get("writes", {})
            self._watched.update(known.get("tensors", ()))
            self._follows_step = known.get("after", False)
            self.rehearses = bool(self._watched)
        # A group cannot reload in `begin`, which its processes need not reach together.
        repeats_code = len(due.ranks) > 1 or self._tensors.stepped
        if self._site.size > 1 and not self._site.sharded and not due.step and repeats_code and not self._begun_with:
            self._begun_with = {i: self._tensors.all[i].detach().to("cpu", copy=True) for i in self._indexes.values()}
        _, step, digest, ranks = self._sent
        others = [rank for rank in range(self._member.ranks) if rank not in ranks] if digest else []
        if others and step == due.step - 1 and self._in_lockstep and not due.phase:
            other = next((rank for rank in others if rank > ranks[0]), others[0])
            state = self._member.ask(lambda session: notes_in(session.state(other, due.step)) or {})
            note = state.get("writes", {})
            if state and (note["digest"] if note.get("step") == step else 0) not in (digest, None):
                self._refuse_difference(self._values, f"rank {ranks[0]} and rank {other}")

    def begin(self, late: bool, is_counted: bool) -> None:
        """Makes all units of a step begin with the writes of its first one. A counted loop has no unit to spare."""
        self._is_late = late
        if not self._is_active:
            return
        self.rehearses = self.can_rehearse and (self.rehearses or self.may_be_missed and not (late or is_counted))
        if self.rehearses:
            self._due.rehearses = True
        alone = self._site.size == 1
        # Samples cost time, and show only uncounted writes. Most loops make none, or make one after every step.
        sampled = self._is_foreseen or bool(self._watched) or self._due.step <= 1
        has_no_update = self._tensors.stepped and not self._due.step and not late  # as after a rollback to step 0
        if alone and (self._is_restarted or has_no_update):
            self._tensors.reload(self._own_suspects())
        if self._begun_with is None:
            shares = len(self._due.ranks) > 1
            is_known = not late and not self._is_restarted
            self._touched = self._signs(sampled) if is_known else set()
            suspects = sorted(self._watched | self._touched) if is_known else []
            self._begun_with = self._copies(self._find(suspects, True) if shares and alone and not late else suspects)
        elif not late and self._tensors.stepped:
            if alone:
                self._tensors.reload(self._own_suspects(sampled))
            self._tensors.put_parameters(self._begun_with)

    def fix(self) -> None:
        """Decides `overrides` and the note for the push of the unit that is due."""
        due = self._due
        again, self._fixed = self._fixed == due.turn, due.turn  # `Overlap` has called it during the backward pass.
        self.overrides, self._written, self._digest = [], {}, None
        if not self._is_active:
            return
        if self._is_restarted and self._site.size > 1:
            self._tensors.reload(self._suspects())
        suspects = self._suspects(sampled=not again)
        self._written = written = self._find(suspects, thorough=not (again or self._is_restarted))
        self._watched.update(written)
        if suspects or written:
            self._compare_group(sorted({*suspects, *written}))
        if written:
            self._check_timing(suspects)
        if written and not self._member.is_external:
            if why := self._why_not():
                self._member.refuse(FINDING, f"job {self._member.job!r}: the next update would drop {why}")
                return
            self.overrides = [{"group": i, "name": k, "value": x} for i, of in written.items() for k, x in of.items()]
        # The code after step() has run again before a later rank, and `begin` could not always undo that.
        is_mixed = self._repeats and self._is_late
        if is_mixed and written and not due.step and self._sent.digest == 0:
            self._member.refuse(
                "different-writes",
                f"job {self._member.job!r}: rank {due.rank} begins with a write to the parameters that follows the "
                "step() of another rank: take the batches from opt.loader, or read opt.unit before the forward pass",
            )
        if not self._is_restarted and not is_mixed:
            self._digest = 1 + _crc(self.overrides or self._checksum(written)) if written else 0
            if self._repeats and self._sent.digest not in (self._digest, None):
                self._refuse_difference({**self._values, **written}, f"rank {due.ranks[0]} and rank {due.rank}")
        if self._watched or self._is_restarted:
            note = {"tensors": sorted(self._watched), "after": self._follows_step}
            self._notes.of_rank()["writes"] = {**note, "step": due.step, "digest": self._digest}

    @property
    def _repeats(self) -> bool:
        """Whether this process has pushed an earlier rank of its present assignment."""
        return self._sent.pull == self._due.pulls

    def _check_timing(self, suspects: list[int]) -> None:
        """Refuses writes that earlier steps may have missed, or that a restart would miss."""
        member = self._member
        if unseen := self._written.keys() - suspects:
            member.refuse(
                FINDING,
                f"job {member.job!r}: earlier steps may have dropped a write to {member.names[min(unseen)]} that torch "
                "does not count, as through numpy: write to the parameter itself, under torch.no_grad()",
            )
        self._follows_step |= self._is_late or not self._touched.isdisjoint(self._written)
        if not self.can_rehearse and (after := self._touched.intersection(self._written)):
            member.refuse(
                FINDING,
                f"job {member.job!r}: a restarted process would lack the write to {member.names[min(after)]} that "
                "follows the last step: make it in on_train_batch_start",
            )

    def _compare_group(self, indexes: list[int]) -> None:
        """Refuses different writes within a group, of which only the first process has the job's values."""
        site, tensors = self._site, self._tensors
        if site.size == 1 or site.sharded:
            return
        if self._written or site.any(bool(tensors.trained_samples.changed(exact=False))):
            if len(set(site.all(self._checksum(i for i in indexes if can_sample(tensors.all[i]))))) > 1:
                self._refuse_difference(indexes, "the processes of this group")

    def _checksum(self, indexes: Iterable[int]) -> int:
        values = (real(self._tensors.all[i].detach()).to("cpu", torch.float32).contiguous() for i in indexes)
        return _crc([zlib.crc32(x.numpy().data) for x in values])

    def _why_not(self) -> str:
        """Names a write that the servers cannot repeat, with the reason and the remedy, or returns ""."""
        member = self._member
        other = next((i for i, bounds in self._written.items() if not bounds), None)
        name = member.names[min(self._written) if other is None else other]
        what = f"what the loop or the model writes to the parameter {name}"
        way = "compute the weight in forward(), as torch.nn.utils.parametrize does, or set the job's optimizer.project"
        if self._site.sharded or member.needs_closure or self._is_stale:
            has = "fully_shard" if self._site.sharded else "staleness" if self._is_stale else member.rule
            return f"{what}, because the job has {has}: {way}"
        if other is None and len(self._written) <= MOST_CLAMPED:
            return ""
        if not self._has_tables:
            way = (
                'start a new job with wrap(…, rule="external"); if a wrapper of the optimizer writes it, '
                "such as Lookahead, pass the wrapper to wrap()"
            )
        return f"{what}, because the servers repeat only clamps of up to {MOST_CLAMPED} tensors: {way}"

    def _refuse_difference(self, indexes: Iterable[int], who: str) -> None:
        member = self._member
        member.refuse(
            "different-writes",
            f"job {member.job!r}: {who} write different values to parameters such as {member.names[min(indexes)]}: "
            "make the same write in every process, whatever its batch is, and not only in the leader",
        )

    def sending(self) -> None:
        """Gives the model the job's values back. It comes before the push, which may give up their memory."""
        if not self._repeats:
            self._sent = Sent(self._due.pulls, self._due.step, self._digest, list(self._due.ranks))
            self._values = self._copies(self._written)
        self._tensors.reload(list(self._written))

    def dropped(self) -> None:
        """Undoes the writes of a rehearsed unit."""
        self.rehearses = False
        if self._repeated_at == self._due.step:
            return
        self._begun_with = None
        if self._is_active:
            self._tensors.reload(self._suspects())

    def code_repeats(self) -> None:
        """Lets the writes from now on count without a rehearsal, since a trainer repeats the last step's end itself."""
        if self.rehearses or self.may_be_missed:
            self.dropped()
            self._repeated_at = self._due.step
            self._tensors.stepped = True

    def close(self) -> None:
        """Stops watching the parameters."""
        self._aliases.close()

    # An optimizer in the workers.

    def has_pushed(self, step: int) -> bool:
        """Reports whether this process has seen the writes of a step."""
        return self._sent.step == step

    @property
    def has_values(self) -> bool:
        """Whether the last push had writes."""
        return bool(self._values)

    def repeat(self, step: int) -> None:
        """Makes the writes of a step again, for its update."""
        if self.has_pushed(step):
            self._tensors.put_parameters(self._values)

    # Other values in the model.

    @torch.no_grad()
    def hold(self) -> None:
        """Keeps the present writes for `kept`, before the model gets other values."""
        if self._is_active and self._tensors.stepped:
            self._held = self._due.version, self._copies(self._find(self._suspects(), thorough=False))

    @contextlib.contextmanager
    def kept(self) -> Iterator[None]:
        """Keeps the writes, or those of `hold`, although the block gives the model the job's values of this version."""
        self.hold()
        yield
        if self._held[0] == self._due.version:
            self._tensors.put_parameters(self._held[1])
        self._held = -1, {}


def _crc(value: Any) -> int:
    return zlib.crc32(repr(value).encode())


def _bounds(p: torch.Tensor, x: torch.Tensor, exact: bool) -> Bounds | None:
    """Compares a parameter with the job's values. Returns None if it has them, but for rounding or a conversion."""
    if not can_sample(p):
        return None
    p = p.detach()
    x = x.to(p.device, p.dtype)
    if not differs(p, x, exact=True) or not exact and _is_rounding(p, x):
        return None
    low, high = p.min(), p.max()
    if not torch.equal(p, x.clamp(low, high)) or not (low.isfinite() and high.isfinite()):
        return {}
    return {
        name: float(bound)
        for name, bound, acts in (("low", low, low > x.min()), ("high", high, high < x.max()))
        if acts
    }


def _is_rounding(p: torch.Tensor, x: torch.Tensor) -> bool:
    """Reports whether a parameter differs from the job's values only by rounding or a conversion."""
    if differs(p, x, exact=False):
        return any(torch.equal(p, x.to(t).to(p.dtype)) for t in (torch.bfloat16, torch.half))
    # A weight decay may be as small as rounding errors, but it moves nearly all values towards zero.
    return p.numel() < 32 or bool((p.abs() < x.abs()).sum() <= 0.9 * x.count_nonzero())
