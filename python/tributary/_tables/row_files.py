"""Reads a table from an export and the files of changed rows that follow it, and passes saved rows to a new job."""

import contextlib
import json
import os
import zlib
from typing import Any, Sequence

import torch

from .._base.scratch import scratch_file
from ..errors import Invalid
from .exported import ModelFile, StoredRows, optimizer_state


def read_table(files: Sequence[ModelFile], name: str) -> StoredRows:
    """Returns the named table as it is in the last file.

    The first file is a whole export, and the others hold changes.
    """
    whole, *changes = files
    if "since" in whole.meta:
        raise Invalid(
            f"{whole.path} has only the rows that changed after step {whole.meta['since']}: "
            "put a whole export first, as in load([whole, changes])"
        )
    state = optimizer_state(whole.tensors, f"{name}.")
    stored = StoredRows(name, whole.tensors[f"{name}.ids"], whole.tensors[f"{name}.rows"], state)
    if not changes:
        stored.origin = (whole.path, whole.identity, _edits(stored))
        return stored
    for before, after in zip(files, changes):
        _check_follows(before, after, name)
    _check_same_rows(stored, whole, changes[0])
    # A file with all rows of the table replaces the files before it.
    first = max((i for i, f in enumerate(files) if f"{name}.complete" in f.meta), default=0)
    files = files[first:]
    ids, order = torch.cat([f.tensors[f"{name}.ids"] for f in files]).sort(stable=True)
    kept = torch.ones_like(ids, dtype=torch.bool)
    kept[:-1] = ids[:-1] != ids[1:]  # Of the rows of one id, the last one is the latest.
    expire = _expire(whole, name)
    if expire:
        last_steps = torch.cat([f.tensors[f"{name}.last_steps"] for f in files])[order]
        kept &= last_steps + expire > int(files[-1].meta["step"])
    merged = StoredRows(name, ids[kept], torch.cat([f.tensors[f"{name}.rows"] for f in files])[order[kept]])
    merged.slots = tuple({slot for f in (whole, *changes) for slot in optimizer_state(f.tensors, f"{name}.")})
    return merged


def _expire(file: ModelFile, name: str) -> int:
    return int(file.meta.get(f"{name}.expire", 0))


def _check_follows(before: ModelFile, after: ModelFile, name: str) -> None:
    """Raises `Invalid` unless `after` has all rows that have changed since `before`."""
    again = "start again from a whole export"
    if "since" not in after.meta:
        raise Invalid(
            f"{after.path} is a whole export, not a file of tributary model --since: "
            "put it first, and leave out the files before it"
        )
    if f"{name}.ids" not in after.tensors:
        raise Invalid(f"{after.path} has no table {name!r}, so it and {before.path} are of different jobs: {again}")
    if "step" not in before.meta:
        raise Invalid(f"{before.path} does not name its step, so no changes can follow it: {again}")
    old = json.loads(before.meta.get("history", "null"))
    new = json.loads(after.meta["history"])
    step = int(before.meta["step"])
    if old and old["submission"] != new["submission"]:
        raise Invalid(f"{before.path} and {after.path} are of different jobs: {again}")
    if int(after.meta["step"]) < step:
        raise Invalid(
            f"{after.path} is of step {after.meta['step']}, and {before.path} of the later step {step}: "
            "give the files in the order of their steps"
        )
    if int(after.meta["since"]) > step:
        raise Invalid(
            f"the changes of steps {step} to {after.meta['since']} are missing between {before.path} and {after.path}: "
            f"add their file, or export with --since {step}"
        )
    if _may_be_abandoned(step, old and old["generation"], new):
        raise Invalid(
            f"the job has gone back from step {step} of {before.path} to an earlier checkpoint: "
            "start again from a later whole export"
        )
    if _expire(before, name) != _expire(after, name):
        raise Invalid(f"the expire of table {name!r} changed between {before.path} and {after.path}: {again}")


def _check_same_rows(stored: StoredRows, whole: ModelFile, changes: ModelFile) -> None:
    """Raises `Invalid` unless a whole export, which names no job, has the rows that `changes` lists as unchanged."""
    name = stored.name
    sums = json.loads(changes.meta.get(f"{name}.unchanged", "null"))
    if sums is None:
        return
    if sums:
        rows = stored.read(torch.tensor([int(i) for i in sums]), False)
        same = [zlib.crc32(row.tobytes()) for row in rows.float().numpy()] == list(sums.values())
    elif f"{name}.complete" in changes.meta:  # Its step does not say which rows have expired.
        same = True
    else:  # All rows have changed, so any other one must have expired.
        left = ~torch.isin(whole.tensors[f"{name}.ids"], changes.tensors[f"{name}.ids"])
        expire = _expire(whole, name)
        if expire:
            left &= whole.tensors[f"{name}.last_steps"] + expire > int(changes.meta["step"])
        same = not left.any()
    if not same or stored.rows.shape[1] != changes.tensors[f"{name}.rows"].shape[1]:
        raise Invalid(
            f"{whole.path} and {changes.path} are of different jobs, or table {name!r} was edited: "
            "start again from a whole export"
        )


def _may_be_abandoned(step: int, generation: int | None, history: dict) -> bool:
    """Whether a rollback may have undone a file's step. A whole export does not name its generation."""
    resumed_in, resumed_at = history["resumed"]
    if generation is not None:
        return [generation, step] in history["abandoned"] or (generation < resumed_in and resumed_at < step)
    steps = [s for _, s in history["abandoned"]]
    return bool(steps) and min(resumed_at + 1, *steps) <= step <= max(steps)


def _edits(stored: StoredRows) -> int | None:
    """Returns torch's count of the writes to the rows, or None if it keeps none."""
    return None if stored.rows.is_inference() else sum(t._version for t in stored.tensors().values())


def original(stored: StoredRows) -> str | None:
    """Returns the file that the rows were read from, unless it or the rows may have changed since."""
    if stored.origin is None:
        return None
    path, identity, edits = stored.origin
    same = (
        edits is not None
        and edits == _edits(stored)
        and os.path.exists(path)
        and ModelFile.identify(os.stat(path)) == identity
    )
    return path if same else None


class InitialRows:
    """The files from which the tables of a new job start. Rows that no export has get a temporary file."""

    def __init__(self, tables: dict[str, StoredRows]) -> None:
        self._tables = tables
        self._files = contextlib.ExitStack()
        self._temporary: dict[str, StoredRows] = {}

    def request(self) -> dict:
        """Returns further fields of the request `open`. The temporary files that they name are empty until `write`."""
        sources = {}
        size = 0  # Empty files take no room yet, so each file counts together with those before it.
        for name, stored in self._tables.items():
            file = original(stored)
            if file is None:
                size += sum(t.numel() * max(4, t.element_size()) for t in stored.tensors().values())
                file = self._files.enter_context(scratch_file(size))
                self._temporary[file] = stored
            sources[name] = {"file": file, "table": stored.name, "slots": stored.slots}
        return {"initial_rows": sources} if sources else {}

    def write(self) -> None:
        """Fills the temporary files."""
        for file, stored in self._temporary.items():
            write_table(file, stored)

    def close(self) -> None:
        """Removes the temporary files."""
        self._files.close()


def write_table(path: str, stored: StoredRows) -> None:
    """Writes the ids, the rows and the optimizer state of a table as a safetensors file."""
    header: dict[str, Any] = {}
    tensors = {suffix: ("I64", t) if suffix == "ids" else ("F32", t.float()) for suffix, t in stored.tensors().items()}
    at = 0
    for suffix, (dtype, t) in tensors.items():
        size = t.numel() * t.element_size()
        header[f"{stored.name}.{suffix}"] = {"dtype": dtype, "shape": list(t.shape), "data_offsets": [at, at + size]}
        at += size
    text = json.dumps(header).encode()
    with open(path, "wb") as f:
        f.write(len(text).to_bytes(8, "little") + text)
        for _, t in tensors.values():
            f.write(t.contiguous().numpy().reshape(-1).data)
