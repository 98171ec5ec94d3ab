"""Hashes all bits of a model's parameters on their devices.

With an optimizer in the workers, each process hashes before and after the update, and reloads its parameters only if
its hash differs from rank 0's. A step then copies only the mean gradient to the device. A process group always reloads.
"""

import hashlib
import itertools
from typing import Iterator, Sequence

import numpy as np
import torch

from .._loop.joined import joined
from .._core.model import real

ROW = 1 << 15  # words that give one sum
ROWS_AT_ONCE = 256  # Their products take 64 MiB of the device's memory.


class ParameterHash:
    """Multiplies each word of 32 bits by an odd factor for its position, and adds the products of a row modulo 2⁶⁴.

    A change of one word always changes the sum, and changes of several words cancel only by chance.
    """

    def __init__(self) -> None:
        self._factors: dict[torch.device, torch.Tensor] = {}

    @torch.no_grad()
    def of(self, tensors: Sequence[torch.Tensor]) -> str:
        """Returns the hash, or "" if a tensor does not show its bits. It waits for the devices once."""
        if not tensors or not all(map(_shows_bits, tensors)):
            return ""
        sums = [x.to(tensors[0].device) for t in joined(tensors) for x in self._sums(t)]
        types = repr([(dtype, len(list(run))) for dtype, run in itertools.groupby(t.dtype for t in tensors)]).encode()
        return hashlib.blake2b(types + torch.cat(sums).cpu().numpy().tobytes(), digest_size=12).hexdigest()

    def _sums(self, t: torch.Tensor) -> Iterator[torch.Tensor]:
        words, factors = _words(t), self._factors_on(t.device)
        whole = len(words) - len(words) % ROW
        if whole:
            for rows in words[:whole].view(-1, ROW).split(ROWS_AT_ONCE):
                yield _row_sums(rows, factors)
        yield _row_sums(words[None, whole:], factors[: len(words) - whole])

    def _factors_on(self, device: torch.device) -> torch.Tensor:
        if device not in self._factors:
            factors = np.frombuffer(hashlib.shake_128(b"parameters").digest(8 * ROW), np.int64) | 1
            self._factors[device] = torch.from_numpy(factors).to(device)
        return self._factors[device]


def _shows_bits(t: torch.Tensor) -> bool:
    return (type(t) is torch.nn.Parameter or type(t.data) is torch.Tensor) and t.layout == torch.strided


def _row_sums(rows: torch.Tensor, factors: torch.Tensor) -> torch.Tensor:
    if rows.device.type == "cpu":  # Numpy needs no memory for the products, and is several times faster.
        words = torch.from_dlpack(rows).numpy()  # Torch cannot resize a storage that numpy has seen directly.
        return torch.from_numpy(np.einsum("ij,j->i", words, factors.numpy()))
    return rows.long().mul_(factors).sum(1)


def _words(t: torch.Tensor) -> torch.Tensor:
    """Returns the bytes of a tensor as words, the last of which is filled with zeros."""
    flat = real(t.detach()).contiguous().view(-1)
    data = flat.as_strided(flat.shape, (1,)).view(torch.uint8)  # A tensor with one element may have any stride.
    if data.storage_offset() % 4 or len(data) % 4:
        data = torch.cat([data, data.new_zeros(-len(data) % 4)])
    return data.view(torch.int32)
