"""Refuses a client that has trained frozen parameters, which the job does not have.

To read a large frozen model twice would slow down a short round. So a tensor's checksum is computed again only if its
memory, torch's count of its changes, or a sample of its values is different.
"""

import weakref
from typing import NamedTuple

import torch

from ..._base.guard import guarded
from ..._base.inner_tensors import inner_tensors
from ...errors import Invalid
from ..._core.model import Named
from ..checksums import checksum_of_whole

WHOLE = 1 << 16  # A tensor of up to this many values is always read whole.
SAMPLE = 1 << 9


class Checksum(NamedTuple):
    """Describes the values of a tensor."""

    dtype: torch.dtype
    whole: int
    signs: tuple  # of a change; they are cheap to read


Checksums = dict[str, Checksum]

_latest: "weakref.WeakKeyDictionary[torch.nn.Module, Checksums]" = weakref.WeakKeyDictionary()


def checksums(model: torch.nn.Module, tensors: Named) -> Checksums:
    """Returns the checksums of some tensors of a model."""
    known = _latest.get(model, {})
    found = {}
    for name, t in tensors.items():
        signs = _signs(t) if t.numel() > WHOLE else ()
        is_known = signs and name in known and known[name].signs == signs
        found[name] = known[name] if is_known else Checksum(t.dtype, int(checksum_of_whole(t)), signs)
    _latest[model] = found
    return found


def _signs(t: torch.Tensor) -> tuple:
    parts = [(x.data_ptr(), x.dtype, _checksum_of_sample(x)) for x in inner_tensors(t)]
    return (None if t.is_inference() else t._version, *parts)


def _checksum_of_sample(x: torch.Tensor) -> int:
    stride = x.numel() // SAMPLE | 1  # An odd stride meets many columns.
    return int(checksum_of_whole(x.reshape(-1)[::stride]))


@guarded
def refuse_changes(before: Checksums, model: torch.nn.Module, tensors: Named) -> None:
    """Raises `Invalid` if tensors no longer have their checksums. The conversion of a frozen tensor is no change."""
    changed = [
        name
        for name, now in checksums(model, tensors).items()
        if name in before
        and (now.dtype == before[name].dtype or tensors[name].requires_grad)
        and now.whole != before[name].whole
    ]
    if changed:
        names = changed[0] + (f" and {len(changed) - 1} more" if changed[1:] else "")
        raise Invalid(
            f"train has changed parameters that were frozen when the TorchClient was made ({names}), and the job would "
            "not get these changes: make the client first, and freeze layers inside train; keep a layer that must stay "
            "at the site outside of the client's model"
        )
