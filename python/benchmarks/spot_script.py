"""The training scripts of spot.py. Rank 0 appends the time and the job's progress to `progress` before each step."""

from __future__ import annotations

import datetime
import json
import os
import sys
import time
from pathlib import Path

MACHINES, PARAMETERS = 4, 1 << 18
COMPUTE = 2.5  # seconds for a batch
LOADING = 10  # seconds from the start of a process until it can train, including its imports
TIMEOUT = 10  # seconds after which a silent machine counts as lost, as in Tributary's timeouts.replace
SAVE_AFTER = 300  # seconds between the checkpoints under torchrun
STARTED = time.monotonic()


def finish_loading() -> None:
    time.sleep(max(0, STARTED + LOADING - time.monotonic()))


def note(steps: float) -> None:
    with open("progress", "a") as log:
        log.write(f"{time.monotonic()} {steps}\n")


def under_torchrun() -> None:
    """Saves only its progress, so its checkpoints cost nothing. A restart does not postpone the next one."""
    import torch

    finish_loading()
    torch.distributed.init_process_group("gloo", timeout=datetime.timedelta(seconds=6 * TIMEOUT))
    torch.distributed.distributed_c10d._set_pg_timeout(datetime.timedelta(seconds=TIMEOUT))
    gradient, saved = torch.zeros(PARAMETERS), Path("saved")
    steps = float(saved.read_text())
    while True:
        if torch.distributed.get_rank() == 0:
            note(steps)
            if time.time() - saved.stat().st_mtime >= SAVE_AFTER:
                Path("saving").write_text(str(steps))
                os.replace("saving", saved)
        time.sleep(COMPUTE)
        torch.distributed.all_reduce(gradient)
        steps += torch.distributed.get_world_size() / MACHINES


def under_tributary(settings: dict) -> None:
    import numpy
    import tributary

    finish_loading()
    gradient = numpy.random.default_rng().random(PARAMETERS, numpy.float32)
    model = {"w": numpy.zeros_like(gradient)}
    settings = {"chunks": 2 * MACHINES, **settings}  # Few shards save the CPU time that all variants share.
    with tributary.join("job", model, rule="adamw", lr=1e-4, steps=10**5, settings=settings) as session:
        while True:
            work = session.pull()
            for rank in work.ranks:
                if rank == 0:
                    note(work.step)
                time.sleep(COMPUTE)
                gradient[::1024] = rank  # Equal gradients of two ranks would cause a warning.
                session.push(rank, {"w": gradient})


if __name__ == "__main__":
    if len(sys.argv) > 1:
        under_tributary(json.loads(sys.argv[1]))
    else:
        under_torchrun()
