"""Describes the examples of a data set without reading one, since that may open files or change its state."""

import itertools
import os
import zlib
from typing import Any, Iterator, Mapping

import numpy as np
import torch
from torch.utils import data

from ..checksums import scattered

ROWS = 32  # of each column
VALUES = 8  # of each row


def digest_of_examples(dataset: Any) -> str:
    """Returns a few letters that follow from a sample of what a data set holds in memory for each example.

    That covers tensors, arrays and lists with one entry for each example, such as the indexes of a `Subset`.
    """
    digest = 0
    for column in _columns(dataset, 4):
        for row in scattered(len(column), ROWS):
            digest = zlib.crc32(_sample(column[int(row)], 2), digest)
    return f"{digest:08x}"


def digest_of_batch(batch: Any) -> str:
    """Returns a few letters that follow from a sample of a batch's values."""
    return f"{zlib.crc32(_sample(dict(batch) if isinstance(batch, Mapping) else batch, 3)):08x}"


def _columns(dataset: Any, depth: int) -> Iterator[Any]:
    if _is_column(dataset):
        yield dataset
    elif isinstance(dataset, data.ConcatDataset):
        for part in dataset.datasets[:ROWS]:
            yield from _columns(part, depth)
    elif isinstance(dataset, data.TensorDataset):
        yield from filter(_is_column, dataset.tensors)
    elif depth:
        for name, value in sorted(getattr(dataset, "__dict__", {}).items()):
            if isinstance(value, data.Dataset) and hasattr(value, "__len__"):
                yield from _columns(value, depth - 1)
            elif _is_column(value) and len(value) == len(dataset) and not _may_be_cache(name):
                yield value


def _may_be_cache(name: str) -> bool:
    return name.startswith("_") or "cache" in name.lower()


def _is_column(x: Any) -> bool:
    if type(x) is torch.Tensor:
        return x.layout == torch.strided and not x.is_meta and not x.is_nested and x.dim() > 0
    return type(x) in (list, tuple, range) or (isinstance(x, np.ndarray) and x.ndim > 0)


def _sample(x: Any, depth: int) -> bytes:
    if type(x) is torch.Tensor and _is_column(x[None]) and not x.is_complex() and not x.is_quantized:
        x = x.detach().take(torch.from_numpy(scattered(x.numel(), VALUES)).to(x.device)).cpu().double().numpy()
    if isinstance(x, (bool, int, float, np.ndarray, np.number)):
        return _of_numbers(np.asarray(x))
    if isinstance(x, (str, os.PathLike)):  # Machines may have the files in other folders.
        return ascii(os.path.basename(x)[:64]).encode()
    if depth and type(x) is dict:
        x = [x[key] for key in sorted(x, key=str)[:VALUES]]
    if depth and type(x) in (list, tuple):
        return b",".join(_sample(item, depth - 1) for item in itertools.islice(x, VALUES))
    return b""


def _of_numbers(x: np.ndarray) -> bytes:
    """Leaves out the last bits of fractions, in which two kinds of processors may differ."""
    if x.dtype.kind not in "biuf":
        return b""
    values = x.flat[scattered(x.size, VALUES)].astype(np.float64)
    fractions, exponents = np.frexp(values)
    rounded = np.ldexp(np.rint(fractions * 16), exponents - 4)
    return (np.where(np.abs(values) < 64, rounded, np.rint(values)) + 0.0).tobytes()
