"""Gives each launched process one GPU, as torchrun does, before the script loads its model."""

import functools
import logging
import os
from typing import Any

import torch
import transformers

from .._base import launchers
from .._base.guard import guarded

log = logging.getLogger("tributary")


def take_own_gpu(args: Any) -> None:
    """Makes `TrainingArguments` that would use several GPUs use only this process's, which becomes the current one."""
    index = launchers.local_index()
    count = vars(args).get("_n_gpu", 0)
    if index is None or count < 2:
        return
    device = torch.device("cuda", index % count)
    vars(args).update(_n_gpu=1, _setup_devices=device)
    args.distributed_state.device = device
    torch.cuda.set_device(device)


@functools.cache
def select_gpu_with_arguments() -> None:
    """Lets all new `TrainingArguments` call `take_own_gpu`. `from_pretrained` quantizes a model on the current GPU."""
    own = transformers.TrainingArguments.__post_init__

    @functools.wraps(own)
    def __post_init__(self: Any, *args: Any, **options: Any) -> None:
        own(self, *args, **options)
        take_own_gpu(self)

    setattr(transformers.TrainingArguments, "__post_init__", __post_init__)


@guarded
def warn_of_other_gpu(job: str, model: torch.nn.Module, device: torch.device) -> None:
    """Warns of a quantized model that the Trainer has left on another GPU than the process's `device`."""
    index = launchers.local_index()
    if index is None or device.type != "cuda":
        return
    quantized = [m for m in model.modules() if getattr(m, "is_quantized", False) is True]
    gpus = {p.device.index for m in quantized[:1] for p in m.parameters() if p.device.type == "cuda"}
    if gpus and (device.index or 0) not in gpus:
        log.warning(
            "job %r: process %d trains on GPU %d, but its quantized model is on GPU %d: import tributary.hf and make "
            "TrainingArguments before you load the model, or give each process its own GPU with "
            "tributary run --gpus %s",
            job,
            index,
            device.index or 0,
            min(gpus),
            os.environ.get("CUDA_VISIBLE_DEVICES") or ",".join(map(str, range(torch.cuda.device_count()))),
        )
