"""A model's tensors as one vector, of which fragment q is every P-th chunk from q on."""

from typing import Any, Iterable, Sequence

import torch

from .._core.model import is_sharded, real, set_value


class Fragments:
    """Copies fragments between the tensors and the memory shared with the worker. In a
    group only the first process has that memory."""

    def __init__(self, tensors: Sequence[torch.Tensor], chunk: int, count: int, memory: Any, site: Any) -> None:
        self.site = site
        self.blocks: list[list[tuple[torch.Tensor, slice, slice]]] = [[] for _ in range(count)]  # in a tensor, in the vector
        offset = 0
        for t in tensors:
            end = offset + real(t).numel()
            for c in range(offset // chunk, (end - 1) // chunk + 1):
                lo, hi = max(offset, c * chunk), min(end, (c + 1) * chunk)
                self.blocks[c % count].append((t, slice(lo - offset, hi - offset), slice(lo, hi)))
            offset = end
        self.vector = None if memory is None else torch.frombuffer(memory, dtype=torch.float32, count=offset)

    def write(self, fragments: Iterable[int]) -> None:
        """From the model to the worker. A sharded model needs all processes."""
        for q in fragments:
            for t, part, at in self.blocks[q]:
                if is_sharded(t):
                    self.site.gather(t, None if self.vector is None else self.vector[at], part)
                elif self.vector is not None:
                    self.vector[at].copy_(real(t.detach()).reshape(-1)[part])

    def read(self, fragments: Iterable[int]) -> None:
        """From the worker to the model, in all processes."""
        self.site.reshard()
        for q in fragments:
            for t, part, at in self.blocks[q]:
                if is_sharded(t):
                    self.site.scatter(t, None if self.vector is None else self.vector[at], part)
                    continue
                whole = real(t.detach())
                flat = whole.reshape(-1)
                if self.vector is not None:
                    set_value(flat[part], self.vector[at])
                self.site.share([flat[part]])
                if flat.data_ptr() != whole.data_ptr():  # a copy, as of channels_last
                    whole.copy_(flat.view(whole.shape))
