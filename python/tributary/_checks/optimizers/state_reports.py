"""Describes the state of an optimizer in the workers after an update, so that other processes can compare theirs."""

import math
import os
import socket
import zlib
from typing import Iterable, Iterator, NamedTuple, Sequence

import torch

from ..._base import launchers
from ..._loop.devices import to_host
from ..._loop.joined import joined
from ..._loop.sharded import AnySite
from ..._core.model import real
from ..samples import Outline, outline_of, outlines_differ

FIRST_STEPS = 8  # Ranks exchange samples in these steps of a job, and later in each step that is a power of 2.
BLOCK = 1 << 22  # values whose positions are held in memory at once


class NotFinite(NamedTuple):
    """Says which values of one process's state are NaN or infinite."""

    values: int
    places: int  # a checksum of their positions


class Report(NamedTuple):
    """What the push of a rank's share says about the whole state of its worker."""

    layout: int  # a checksum of the sizes of the tensors
    not_finite: list[NotFinite]  # for each process of the worker
    processes: list[str]  # their names, if some value is not finite
    weights: int | None = None  # a checksum of samples of the new parameters, in the steps that are compared
    samples: Outline | None = None  # of the state, in these steps
    divided: bool = False  # the result of this worker's last comparison

    @staticmethod
    def read(fields: dict) -> "Report":
        """Returns the report that `_asdict` has turned into JSON."""
        report = Report(**{name: fields[name] for name in Report._fields})
        return report._replace(not_finite=[NotFinite(*x) for x in report.not_finite])

    def divides_with(self, other: "Report") -> bool:
        """Reports whether two workers keep different parts of one state: it differs, and gives the same weights."""
        if self.samples is None or other.samples is None:
            return self.divided or other.divided
        differs = self.layout != other.layout or outlines_differ(self.samples, other.samples)
        return differs and self.weights == other.weights

    def is_spoiled_beside(self, other: "Report") -> bool:
        """Reports whether two workers disagree on the finite values of a state that they should both have."""
        differs = set(self.not_finite) != set(other.not_finite)
        return differs and self.layout == other.layout and not self.divides_with(other)


def report_of(
    step: int, layout: int, state: Sequence[torch.Tensor], parameters: Sequence[torch.Tensor], site: AnySite
) -> Report:
    """Describes the result of a step. All processes of a group must call it together."""
    found = [NotFinite(*x) for x in site.all(not_finite_in(state))]
    report = Report(layout, found, site.all(_process()) if any(x.values for x in found) else [])
    if _has_wider_group(site) and (step < FIRST_STEPS or not step & (step - 1)):
        return report._replace(weights=_checksum(outline_of(parameters)), samples=outline_of(state))
    return report


def differs_in_group(state: Sequence[torch.Tensor], site: AnySite) -> bool:
    """Reports whether the processes of a worker have different values. They must call it together."""
    if site.size == 1:
        return False
    own = outline_of(state)
    if len(set(site.all(_checksum(own)))) == 1:
        return False
    first, *others = site.all(own)
    return any(outlines_differ(first, other) for other in others)


@torch.no_grad()
def not_finite_in(tensors: Sequence[torch.Tensor]) -> NotFinite:
    """Counts on the devices. Usually only the sum of each tensor reaches the host, since a finite sum rules out NaN."""
    if all(map(math.isfinite, _sums(_floats(joined(tensors))))):
        return NotFinite(0, 0)
    floats = list(_floats(tensors))
    found = []
    for i in (i for i, total in enumerate(_sums(floats)) if not math.isfinite(total)):
        for k, block in enumerate(floats[i].reshape(-1).split(BLOCK)):
            positions = _computable(block).isfinite().logical_not_().nonzero()
            if len(positions):
                found.append((len(positions), i, k, int(positions.sum())))
    return NotFinite(sum(x[0] for x in found), _checksum(found) if found else 0)


def _floats(tensors: Iterable[torch.Tensor]) -> Iterator[torch.Tensor]:
    return (real(t) for t in tensors if t.is_floating_point() or t.is_complex())


def _sums(floats: Iterable[torch.Tensor]) -> list[torch.Tensor]:
    return to_host([_computable(t).sum().reshape(1) for t in floats])


def _computable(t: torch.Tensor) -> torch.Tensor:
    return t.float() if t.element_size() == 1 else t  # Torch has few operations for float8.


def _has_wider_group(site: AnySite) -> bool:
    """Reports whether torch's collectives can reach the processes of other workers."""
    dist = torch.distributed
    return dist.is_available() and dist.is_initialized() and dist.get_world_size() > site.size


def _process() -> str:
    return f"process {launchers.local_index() or 0} (pid {os.getpid()} on {socket.gethostname()})"


def _checksum(x: object) -> int:
    return zlib.crc32(repr(x).encode())
