"""Helps a process to use its GPUs well."""

from typing import Sequence

import torch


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
