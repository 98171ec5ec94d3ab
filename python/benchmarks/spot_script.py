"""The training scripts of spot.py. Rank 0 appends the time and the job's progress to `progress` before each step."""

from __future__ import annotations

import datetime
import json
import os
import sys
import time

MACHINES, PARAMETERS = 4, 1 << 18
COMPUTE = 2.5  # seconds for a batch
LOADING = 10  # seconds from the start of a process until it can train, including its imports
TIMEOUT = 10  # seconds after which a silent machine counts as lost, as in Tributary's timeouts.replace
ADAMW: dict = dict(lr=1e-4, beta1=0.9, beta2=0.999, eps=1e-8, weight_decay=0.01, amsgrad=False, maximize=False)
STARTED = time.monotonic()


def finish_loading() -> None:
    time.sleep(max(0, STARTED + LOADING - time.monotonic()))


def note(steps: float) -> None:
    with open("progress", "a") as log:
        log.write(f"{time.monotonic()} {steps}\n")


def save(state: dict) -> None:
    """Writes a checkpoint to the folder that all machines share, without using a link."""
    import torch

    with open("saving", "wb") as file:
        torch.save(state, file)
        file.flush()
        os.fsync(file.fileno())
    os.replace("saving", "saved")


def under_torchrun(save_after: float) -> None:
    """Trains with AdamW, and saves its parameters and moments. A restart does not postpone the next checkpoint."""
    import torch
    from torch.optim.adamw import adamw  # The class AdamW would add seconds of imports to each restart.

    finish_loading()
    torch.distributed.init_process_group("gloo", timeout=datetime.timedelta(seconds=6 * TIMEOUT))
    torch.distributed.distributed_c10d._set_pg_timeout(datetime.timedelta(seconds=TIMEOUT))
    state: dict = {name: torch.zeros(PARAMETERS) for name in ("weights", "mean", "square")}
    state.update(updates=torch.zeros(()), steps=0.0, saved=time.monotonic())
    if os.path.exists("saved"):
        state = torch.load("saved")
    size = torch.distributed.get_world_size()
    while True:
        if torch.distributed.get_rank() == 0:
            note(state["steps"])
            if time.monotonic() - state["saved"] >= save_after:
                state["saved"] = time.monotonic()
                save(state)
        time.sleep(COMPUTE)
        gradient = torch.rand(PARAMETERS) / size
        torch.distributed.all_reduce(gradient)
        adamw([state["weights"]], [gradient], [state["mean"]], [state["square"]], [], [state["updates"]], **ADAMW)
        state["steps"] += size / MACHINES


def under_tributary(settings: dict, bundle: int, bfloat16: bool) -> None:
    """Trains with `bundle` ranks for each machine, which together take as long as one batch under torchrun."""
    import numpy
    import tensors
    import tributary

    finish_loading()
    gradients, model = tensors.Gradients(PARAMETERS), {"w": tensors.weights(PARAMETERS)}
    kept_bits = numpy.uint32(0xFFFF0000 if bfloat16 else 0xFFFFFFFF)
    settings = {"chunks": 2 * MACHINES, **settings}  # Few shards save the CPU time that all variants share.
    types = {}
    if bfloat16:  # The session describes its model as `wrap` would. Importing torch would slow the other variants.
        types["bfloat16"] = ["w"]
    job: dict = dict(rule="adamw", lr=tensors.RATE, steps=10**5, settings=settings)
    with tributary.join("job", model, **job, _open=types) as session:
        while True:
            work = session.pull()
            for rank in work.ranks:
                if rank == 0:
                    note(work.step)
                time.sleep(COMPUTE / bundle)
                session.push(rank, {"w": (gradients.draw().view(numpy.uint32) & kept_bits).view(numpy.float32)})


if __name__ == "__main__":
    if sys.argv[1] == "torchrun":
        under_torchrun(float(sys.argv[2]))
    else:
        under_tributary(json.loads(sys.argv[1]), int(sys.argv[2]), "bf16" in sys.argv[3:])
