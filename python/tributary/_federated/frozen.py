"""Notices that a client has trained frozen parameters, which the job does not have."""

import functools
import logging

import torch

from ..model import Named

log = logging.getLogger("tributary")

Checksums = dict[str, tuple[torch.dtype, torch.Tensor]]


def checksums(tensors: Named) -> Checksums:
    """Returns the dtype and a checksum of each tensor. It is computed on the tensor's device, without waiting."""
    return {name: (t.dtype, _checksum(t.detach())) for name, t in tensors.items()}


def _checksum(t: torch.Tensor) -> torch.Tensor:
    """Returns the sum of the tensor's bytes, taken as 64-bit words."""
    if type(t) is not torch.Tensor:  # A subclass, such as that of a quantized weight, may not show its bytes.
        t = t.dequantize()
    data = t.contiguous().view(-1).view(torch.uint8)
    if data.storage_offset() % 8 or len(data) % 8 or not len(data):
        data = torch.cat([data, data.new_zeros(8 - len(data) % 8)])
    return data.view(torch.int64).sum()


def warn_of_changes(before: Checksums, tensors: Named) -> None:
    """Warns once if tensors no longer have their checksums. The conversion of a frozen tensor is no change."""
    changed = [
        name
        for name, (dtype, checksum) in checksums(tensors).items()
        if name in before
        and (dtype == before[name][0] or tensors[name].requires_grad)
        and int(checksum) != int(before[name][1])
    ]
    if changed:
        _warn_once(changed[0] + (f" and {len(changed) - 1} more" if changed[1:] else ""))


@functools.lru_cache(maxsize=None)  # A simulation makes a new client for each call.
def _warn_once(names: str) -> None:
    log.warning(
        "train has changed parameters that were frozen when the TorchClient was made (%s), and the job does not get "
        "these changes: make the client first, and freeze layers inside train",
        names,
    )
