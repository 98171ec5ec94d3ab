"""Finds all differences between two runs. `accepted.py` judges them."""

import collections
import difflib
import math
import os
import re
from typing import NamedTuple


class Difference(NamedTuple):
    """One way in which a run differs from its reference."""

    role: str  # against DDP "leader" or "other"; after a failure "survivor" or "restarted"; or "file" or "run"
    kind: str  # "lacks", "adds", "reorders", "repeats", "reads", "raises" or "status"
    place: str  # the hook, or the name of the file with N for each number
    step: int = -1
    field: tuple = ()  # the keys that lead to a value which is read
    want: object = None
    got: object = None
    path: str = ""  # of the file

    def __str__(self):
        what = f"{self.role} {self.kind} {'.'.join(self.field)} in {self.path or self.place}"
        return f"{what} at step {self.step}: want {self.want!r:.80}, got {self.got!r:.80}"


def unequal(want, got, field=()):
    """Yields the keys and both values wherever they differ by more than rounding. Indexes of lists are left out."""
    if isinstance(want, dict) and isinstance(got, dict):
        for key in sorted(want.keys() | got.keys()):
            yield from unequal(want.get(key), got.get(key), (*field, key))
    elif isinstance(want, list) and isinstance(got, list):
        if len(want) != len(got):
            yield (*field, "length"), len(want), len(got)
        for a, b in zip(want, got) if len(want) == len(got) else ():
            yield from unequal(a, b, field)
    elif isinstance(want, float) and isinstance(got, float):
        if not math.isclose(want, got, rel_tol=2e-4, abs_tol=2e-5):
            yield field, want, got
    elif want != got:
        yield field, want, got


def _calls(trace):
    return [(event.hook, event.step) for event in _of_role(trace)]


def _of_role(trace):
    """Leaves out prepare_data, which either process may call, and the hooks that a process runs for another rank."""
    return [event for event in trace if event.hook != "prepare_data" and "stands_in" not in event.reads]


def _reads(role, want, got):
    return [Difference(role, "reads", got.hook, got.step, *found) for found in unequal(want.reads, got.reads)]


def _distance(differences):
    """Orders the events that one may be compared with. The epoch tells most about a hook's place, and weights and losses least."""
    return any(d.field == ("epoch",) for d in differences), sum(not d.field[-1].startswith(("weights", "loss")) for d in differences), len(differences)


def _files(want, got):
    for path in sorted(want.keys() | got.keys()):
        name = "N.ckpt" if path.endswith(".ckpt") else re.sub(r"\d+", "N", os.path.basename(path))
        if path in want and path in got:
            yield from (Difference("file", "reads", name, -1, *found, path) for found in unequal(want[path], got[path]))
        else:
            yield Difference("file", "lacks" if path in want else "adds", name, path=path)


def _with_later_rows(files):
    """Appends to the first CSV log the new rows that later launches have written to further versions."""
    logs = [path for path in files if path.endswith("metrics.csv") and "rows" in files[path]]
    if not logs:
        return files
    rows = files[logs[0]]["rows"]
    for path in logs[1:]:
        rows = rows + [row for row in files[path]["rows"] if all(any(unequal(row, known)) for known in rows)]
    return {**files, logs[0]: {"rows": rows}}


def _errors(run):
    for error, text in re.findall(r"\b(\w+(?:Error|Exception)|Invalid): (.*)", run.log):
        yield Difference("run", "raises", error, got=text)
    if run.status:
        yield Difference("run", "status", "", want=0, got=run.status)


def against_ddp(ddp, run):
    """Each process must have the events of DDP's process in its role, in that order and with those values."""
    yield from _errors(run)
    for role, leads in ("leader", True), ("other", False):
        want, got = (_of_role(x.trace_of(leads)) for x in (ddp, run))
        yield from (Difference(role, "adds", event.hook, event.step) for event in run.trace_of(leads) if "stands_in" in event.reads)
        wanted, seen = collections.Counter(_calls(want)), collections.Counter(_calls(got))
        yield from (Difference(role, "lacks", *call) for call in wanted - seen)
        yield from (Difference(role, "adds", *call) for call in seen - wanted)
        for change, i, j, m, n in difflib.SequenceMatcher(None, _calls(want), _calls(got), autojunk=False).get_opcodes():
            if change == "equal":
                for pair in zip(want[i:j], got[m:n]):
                    yield from _reads(role, *pair)
            else:
                yield from (Difference(role, "reorders", *call) for call in _calls(want[i:j]) if wanted[call] == seen[call])
    want, got = (sum(event.hook == "prepare_data" for trace in x.traces.values() for event in trace) for x in (ddp, run))
    if want != got:
        yield Difference("run", "repeats", "prepare_data", want=want, got=got)
    yield from _files(ddp.files, run.files)


def against_undisturbed(undisturbed, run):
    """A process may read what either process has read without the failure. A survivor has each event as often as one of them."""
    yield from _errors(run)
    known = collections.defaultdict(list)
    for trace in undisturbed.traces.values():
        for event in trace:
            known[event.hook, event.step].append(event)
            if event.hook == "on_train_batch_end":  # After any but its last rank, a process has not counted the step.
                known[event.hook, event.step - 1].append(event)
    first, second = (collections.Counter(_calls(trace)) for trace in undisturbed.traces.values())
    if not any(event.hook == "result" and event.leads for trace in run.traces.values() for event in trace):
        yield Difference("run", "lacks", "result")
    for number, (name, trace) in enumerate(run.traces.items()):
        role = "restarted" if number > 1 else "survivor"
        if role == "survivor" and run.failure.how != "rollback" and (name == run.hit or run.failure.ends_launch):
            continue
        if role == "survivor":
            own = collections.Counter(_calls(trace))
            yield from (Difference(role, "repeats", *call) for call in own - (first | second))
            yield from (Difference(role, "lacks", *call) for call in (first & second) - own)
        for event in (event for event in trace if "stands_in" not in event.reads):
            alike = [x for x in known[event.hook, event.step] if event.hook != "result" or x.leads == event.leads]
            yield from min((_reads(role, x, event) for x in alike), key=_distance, default=[])
            if event.hook == "result" and not alike:
                yield Difference(role, "adds", "result", event.step)
    yield from _files(undisturbed.files, _with_later_rows(run.files))
