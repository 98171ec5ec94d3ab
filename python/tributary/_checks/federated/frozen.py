"""Notices that a client has trained frozen parameters, which the job does not have."""

import torch

from ..._base.guard import guarded
from ..._base.once import WarnOnce
from ...model import Named
from ..checksums import checksum_of_whole

_warn = WarnOnce()  # A simulation makes a new client for each call.

Checksums = dict[str, tuple[torch.dtype, torch.Tensor]]


def checksums(tensors: Named) -> Checksums:
    """Returns the dtype and a checksum of each tensor. It is computed on the tensor's device, without waiting."""
    return {name: (t.dtype, checksum_of_whole(t)) for name, t in tensors.items()}


@guarded
def warn_of_changes(before: Checksums, tensors: Named) -> None:
    """Warns once if tensors no longer have their checksums. The conversion of a frozen tensor is no change."""
    changed = [
        name
        for name, (dtype, checksum) in checksums(tensors).items()
        if name in before
        and (dtype == before[name][0] or tensors[name].requires_grad)
        and int(checksum) != int(before[name][1])
    ]
    if not changed:
        return
    names = changed[0] + (f" and {len(changed) - 1} more" if changed[1:] else "")
    _warn.about(
        names,
        "train has changed parameters that were frozen when the TorchClient was made (%s), and the job does not get "
        "these changes: make the client first, and freeze layers inside train",
        names,
    )
