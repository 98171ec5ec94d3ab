"""Joins small tensors, because an operation on each of thousands costs far more than the arithmetic."""

import operator
from typing import Iterator, Sequence

import torch

SMALL = 1 << 12  # values
AT_ONCE = 1 << 12  # tensors

_kind = operator.attrgetter("device", "dtype")


def joined(tensors: Sequence[torch.Tensor]) -> Iterator[torch.Tensor]:
    """Yields each large or unusual tensor as it is, and then vectors with the values of the others."""
    small = []
    for t in tensors:
        if type(t) in (torch.Tensor, torch.nn.Parameter) and t.numel() < SMALL:
            small.append(t)
        else:
            yield t
    kinds = list(map(_kind, small))
    distinct = dict.fromkeys(kinds)
    for kind in distinct:
        alike = small if len(distinct) == 1 else [t for t, own in zip(small, kinds) if own == kind]
        for i in range(0, len(alike), AT_ONCE):
            with torch.no_grad():
                vector = torch._utils._flatten_dense_tensors(alike[i : i + AT_ONCE])
            yield vector
