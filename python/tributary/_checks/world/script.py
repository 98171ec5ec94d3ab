"""Warns a script that sees fewer processes than a step has batches, and names the lines that depend on that.

One process does so when a job of several ranks is created. It names lines that multiply or divide by the world size, or
that read `get_world_size`, `WORLD_SIZE`, `device_count` or `strategy.num_processes`, unless the script calls
`tributary.world_size()`. If torch's group has only some of a step's batches, it also names `all_reduce`, `all_gather`,
`all_to_all`, `reduce_scatter` and, in a model with batch norm, `SyncBatchNorm`. Installed packages are left out, except
for the one that calls `wrap`. Notebook cells and DiLoCo with fragments are not checked.
"""

import logging
import os
from typing import Iterable

import torch

from ..._base import script_files
from ..._base.guard import guarded
from ..._launch import lengths
from ..._loop.given_loader import Source
from ..._loop.member import Member
from . import counts
from .lines import Place, WorldLines
from .loader_lengths import take_reads

log = logging.getLogger("tributary")


@guarded
def check_script(member: Member, model: torch.nn.Module) -> None:
    """Warns of reads of the world size and of collectives in a job of several ranks.

    The process that has created the job checks the source. All watch the counts of Accelerate and Fabric.
    """
    if member.kind.checks_changes:  # The advice does not fit DiLoCo's inner steps.
        counts.enter(member, member.job, member.ranks, member.refuse)
    seen = lengths.torch_world() or 1
    if member.session is None or not member.session.made or member.ranks == 1 or seen == member.world_size:
        return
    lines = WorldLines(script_files.sources())
    # torchrun sets the variable for a script without a process group too.
    reads_right = set(lines.reads.values()) == {"WORLD_SIZE"} and os.environ.get("WORLD_SIZE") == str(member.world_size)
    if (lines.scalings or lines.reads) and not (reads_right or lines.asks_job or lengths.was_asked()):
        log.warning(
            "job %r: torch's world size is %d, but a step has %d batches: "
            "use tributary.world_size() where these lines size a batch, a rate or a schedule: %s",
            member.job,
            seen,
            member.world_size,
            listed(lines.scalings, lines.reads),
        )
    has_batch_norm = any(isinstance(module, torch.nn.modules.batchnorm._BatchNorm) for module in model.modules())
    synced = lines.batch_norms if has_batch_norm else []
    if lines.collectives or synced:
        log.warning(
            "job %r: collectives%s reach %d of a step's %d batches, which is harmless for logged "
            "metrics; if the loss or model depends on these lines, only DDP over all processes gives its result: %s",
            member.job,
            " and SyncBatchNorm" if synced else "",
            seen,
            member.world_size,
            listed(lines.collectives + synced),
        )


def listed(*kinds: Iterable[Place]) -> str:
    """Returns a text such as `train.py:40,12 utils.py:7`, which names each file once and earlier kinds first."""
    files: dict[str, dict[str, None]] = {}
    for places in map(list, kinds):
        for path, _ in places:
            files.setdefault(path, {})
        for path, line in sorted(places):
            files[path][str(line)] = None
    return " ".join(f"{script_files.shown(path)}:{','.join(lines)}" for path, lines in files.items())


class LengthCheck:
    """Warns if the script takes the length of its DataLoader for that of a rank's epoch."""

    _loader: object | None = None  # while a warning may still come

    @guarded
    def __init__(self, member: Member, source: Source) -> None:
        self._member = member
        speaks = member.due.step == 0 and member.due.leads and member.session is not None
        whole = -(-len(source.dataset) // source.size) if source.sampler is None else len(source.sampler)
        self._batches = -(-whole // member.world_size)
        self._loader = source.loader if speaks else None

    @guarded
    def __call__(self) -> None:
        """Looks at the script's reads so far. A loader calls it after each unit."""
        if self._loader is None:
            return
        reads = {place: n for place, n in take_reads(self._loader).items() if n > self._batches}
        if reads:
            self._loader = None
            self._member.warn(
                "job %r: len(loader) is %d, but the job divides an epoch, and a rank gets up to %d batches: "
                "use tributary.epoch_steps(loader) where these lines size a schedule or count steps: %s",
                self._member.job,
                max(reads.values()),
                self._batches,
                listed(reads),
            )
