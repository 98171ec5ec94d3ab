"""Helps a process to use its GPUs well."""

import os
from typing import Callable, Iterable, Sequence

import torch

from .._base import launchers


def to_host(vectors: Sequence[torch.Tensor]) -> list[torch.Tensor]:
    """Returns small vectors as float32 on the CPU. It waits once for each device, and not for each vector."""
    out = [x.float() for x in vectors]
    for device in {x.device for x in vectors if x.device.type != "cpu"}:
        indexes = [i for i, x in enumerate(vectors) if x.device == device]
        joined = torch.cat([out[i] for i in indexes]).cpu()
        for i, part in zip(indexes, joined.split([len(out[i]) for i in indexes])):
            out[i] = part
    return out


def kernels_are_deterministic() -> bool:
    """Reports whether the script has asked torch for kernels that round equally in every process."""
    strict = torch.are_deterministic_algorithms_enabled() and not torch.is_deterministic_algorithms_warn_only_enabled()
    return strict and not torch.backends.cudnn.benchmark


def warn_of_shared_gpu(job: str, devices: Iterable[torch.device], warn: Callable[..., None]) -> None:
    """Warns if a later process of a launcher uses the first of several GPUs, as `"cuda"` makes it do."""
    index = launchers.local_index()
    if not index or {device.index for device in devices if device.type == "cuda"} != {0}:
        return
    count = torch.cuda.device_count()
    if index % count:
        visible = os.environ.get("CUDA_VISIBLE_DEVICES") or ",".join(map(str, range(count)))
        warn(
            "job %r: process %d is on GPU 0 of %d, which it shares with the first process: choose the device by %s, "
            "or give each process its own with tributary run --gpus %s",
            job,
            index,
            count,
            launchers.active()[0].local_index,
            visible,
        )
