"""Recognizes a large part of an optimizer's state whose description is still valid.

Most optimizers only write into the tensors that they have made in their first step. To describe thousands of tensors
takes ten times as long as the update, so `object_state` reuses the description. All loops here run within builtins.
"""

import collections
import itertools
import operator
from typing import Any, Sequence

import torch

MANY = 16  # entries of a dictionary, from which its description is worth keeping
DICTS = (dict, collections.defaultdict)

_kind = operator.attrgetter("dtype", "requires_grad")


class Steadiness:
    """Watches some dictionaries, lists and tensors, and keeps them alive."""

    def __init__(self, objects: Sequence[Any]) -> None:
        self._dicts = [x for x in objects if type(x) in DICTS]
        self._lists = [x for x in objects if type(x) is list]
        self._tensors = [x for x in objects if type(x) is torch.Tensor and _is_ordinary(x)]
        self._is_complete = len(self._dicts) + len(self._lists) + len(self._tensors) == len(objects)
        self._entries = self._present_entries()
        self._facts = self._present_facts()
        self._views: list[torch.Tensor] | None = None

    def _present_entries(self) -> list[Any]:
        return list(itertools.chain(*self._dicts, *map(dict.values, self._dicts), *self._lists))

    def _present_facts(self) -> list[Any]:
        lengths = map(len, self._dicts + self._lists)
        return [*lengths, *map(torch.Tensor.data_ptr, self._tensors), *map(_kind, self._tensors)]

    def outline(self) -> int | None:
        """Returns a number that stays the same while the objects do, or None if they cannot be watched."""
        return hash((*map(id, self._entries), *self._facts)) if self._is_complete else None

    def begin(self) -> None:
        """Takes note of the shapes of the tensors. Only then `holds` may be called."""
        self._views = [t.detach() for t in self._tensors]

    def holds(self) -> bool:
        """Reports whether nothing has changed but the values within the tensors."""
        assert self._views is not None
        return (
            all(map(torch.Tensor.is_set_to, self._tensors, self._views))
            and self._present_facts() == self._facts
            and all(map(operator.is_, self._present_entries(), self._entries))
            and not any(map(vars, self._tensors))
        )


def _is_ordinary(t: torch.Tensor) -> bool:
    is_dense = t.layout == torch.strided and not t.is_quantized and not t.is_nested
    return is_dense and (t.is_cpu or t.is_cuda) and not vars(t)
