"""Remembers the lines at which a script reads len() of a DataLoader, without importing torch."""

import functools
import linecache
import re
import sys
import types
from typing import Any

from ..._base.guard import guarded
from ..._base.imports import after_import
from ..._base.readers import outer_reader
from ..._base.script_files import PROGRESS_BARS, is_library

_READS = "_tributary_length_reads"  # an attribute of the loader, which maps (file, line) to the length
# Such a line takes the job's size into account.
_DIVIDED = re.compile(r"\bworld_size\(|\.ranks\b|\bepoch_steps\(|\.num_processes\b|fabric\.world_size")


def watch_lengths() -> None:
    """Begins to record the reads, as soon as the script has imported torch."""
    after_import("torch.utils.data.dataloader", _install)


def _install(module: types.ModuleType) -> None:
    own = module.DataLoader.__len__

    @functools.wraps(own)
    def __len__(self: Any) -> int:
        length: int = own(self)
        _note_read(self, length, sys._getframe())
        return length

    module.DataLoader.__len__ = __len__


@guarded
def _note_read(loader: object, length: int, frame: types.FrameType) -> None:
    reader = outer_reader(frame, ("tributary", *PROGRESS_BARS), ("__len__",))
    if not is_library(reader.package):
        vars(loader).setdefault(_READS, {})[reader.place] = length


def take_reads(loader: object) -> dict[tuple[str, int], int]:
    """Returns the lengths that the script has read since the last call, by file and line."""
    return {place: n for place, n in vars(loader).pop(_READS, {}).items() if _relies_on_length(*place)}


def _relies_on_length(path: str, number: int) -> bool:
    line = linecache.getline(path, number)
    # Python also asks for the length in list(loader) and in `if loader:`.
    return not line or ("len" in line and not _DIVIDED.search(line))
