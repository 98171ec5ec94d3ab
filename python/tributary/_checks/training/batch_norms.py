"""Refuses a model whose batch normalization needs the batches of other ranks, which no forward pass has."""

import torch

from ..._loop.member import Member
from .check import Check


class SyncedBatchNorms(Check):
    """Looks at the model in a process's first unit, because a script may convert it after it has made the optimizer."""

    def __init__(self, member: Member, model: torch.nn.Module) -> None:
        self._member = member
        self._model = model

    def computed(self, follows: bool) -> None:
        member = self._member
        if member.pushed or member.ranks == 1 or not member.kind.runs_backward:
            return
        for name, module in self._model.named_modules():
            if isinstance(module, torch.nn.SyncBatchNorm) and module.training:
                member.refuse(
                    "sync-batch-norm",
                    f"job {member.job!r}: the SyncBatchNorm {name} would normalize over one of {member.ranks} ranks: "
                    "use GroupNorm, or keep the model in DistributedDataParallel over all processes, as one rank",
                )
