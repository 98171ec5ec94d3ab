"""Warns if this process does not fit the others of its job, or the one that made the job."""

import os
from typing import Callable, Iterable

import torch

from ..._base import launchers, run_folder
from ..._base.arguments import launcher_workers
from ..._base.guard import guarded
from ..._loop.description import JobDescription
from ..._loop.due import Assignment
from ..._loop.member import Member
from ..._loop.tensors import ModelTensors
from .check import Check, UnguardedCheck


class EarlierStart(UnguardedCheck):
    """Objects if an earlier script made the job with other values, and took no step.

    Only the process with rank 0 checks this. The others may differ just because they have no common seed.
    """

    def __init__(self, member: Member, description: JobDescription, tensors: ModelTensors) -> None:
        self._member = member
        self._tensors = tensors
        self._given_updates = description.state.updates if description.state else 0

    def assigned(self, work: Assignment) -> None:
        if not self._member.due.pulls and work.step == 0 and not work.phase and 0 in work.ranks:
            self._compare()

    def _is_of_earlier_launch(self) -> bool:
        """Reports whether that is known, and the job's creator had this process's seed, and so should agree with it."""
        is_alone = os.environ.get("TRIBUTARY_RUN") == "own" and not os.environ.get("TRIBUTARY_RUN_MACHINES")
        is_new = run_folder.has_happened("makes", self._member.job)
        return is_alone and not is_new and self._member.seed == torch.initial_seed()

    @torch.no_grad()
    def _compare(self) -> None:
        member = self._member
        if member.ask(lambda session: session.made):
            return
        same = self._tensors.match_work()
        if member.session is None:
            return
        if not same and self._is_of_earlier_launch():
            member.refuse(
                "other-start",
                f"job {member.job!r} would start from the weights of an earlier launch, and not from this script's: "
                "it has made no step, so start over with --fresh",
            )
        alone = launcher_workers(member.site.size) == 1  # Otherwise another process may just have made the job.
        if (not same and alone) or self._given_updates not in (0, member.session.before):
            member.warn(
                "job %r was made before, and starts from its own %s, not from those given here: to train from these, "
                "choose another job name, or call tributary.delete(job) first%s",
                member.job,
                "optimizer state and parameters" if same else "parameters",
                ", and give every worker the same seed or weights" if member.session._waits_for_others else "",
            )


class SharedGPU(Check):
    """Looks at the GPU on which the first unit finds the model."""

    def __init__(self, member: Member) -> None:
        self._member = member

    def placed(self, devices: set[torch.device]) -> None:
        warn_of_shared_gpu(self._member.job, devices, self._member.warn)


@guarded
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
