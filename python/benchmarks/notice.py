"""The row `notice` of bench_machines.py: what a notice and a power cut cost when the model is large for its links.

A step's transfer takes 2 s and overlaps the backward pass, about as with 1 B parameters at 25 Gbit/s. The last of four
machines is lost during a step, and stays away. Its loss costs the time that the next steps take beyond calm ones. That
includes the batches which the others compute in its place.
"""

from __future__ import annotations

import collections
import contextlib
import os
import socket
import subprocess
import sys
import time
from statistics import median
from typing import NamedTuple

import tensors
import testbed
import tributary
from machines_script import sleeping_model
from switch import Switch, address

MACHINES, MBIT, PARAMETERS = 4, 25, 1 << 20
BACKWARD, INTO_STEP, NOTICE = 2.5, 2, 25  # seconds
WARMUP, LOST_IN, LAST = 2, 4, 8  # steps; the repair of the replicas ends before the last one
REPLICAS = {"notice:one-replica": 1, "notice:replicas": 2}


class Batch(NamedTuple):
    time: float  # when it began
    step: float
    rank: float
    machine: float


class Cost(NamedTuple):
    calm: float  # the seconds of an undisturbed step
    lost: float  # seconds
    repeated: int  # batches


def batches(switch: Switch) -> list[Batch]:
    lines = (switch.folder / "batches").read_text().split("\n")[:-1]
    return [Batch(*map(float, line.split())) for line in lines]


def await_step(switch: Switch, step: int) -> float:
    """Returns the time at which a step first began."""
    testbed.wait_until(lambda: any(batch.step == step for batch in batches(switch)), f"step {step} begins")
    return min(batch.time for batch in batches(switch) if batch.step == step)


def launch(switch: Switch, machine: int, *flags: str) -> subprocess.Popen:
    (switch.folder / "batches").touch()
    command = [testbed.PS, "run", "--python", sys.executable, "--job", "job", *flags]
    command += ["--machines", ",".join(map(address, range(MACHINES))), os.path.abspath(__file__)]
    return switch.start(*switch.on(machine), *command)


def lose(switch: Switch, launcher: subprocess.Popen, event: str, step_began: float) -> None:
    """Cuts the power of the last machine during a step, after a notice if that is the event."""
    time.sleep(max(0, step_began + INTO_STEP - time.monotonic()))
    if event == "notice":
        launcher.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            launcher.wait(NOTICE)
    switch.unplug(MACHINES - 1)
    if launcher.poll() is None:
        testbed.kill_tree(launcher.pid)


def measure(replicas: int, event: str) -> Cost:
    with Switch(MACHINES, MBIT) as switch:
        *_, launcher = [launch(switch, machine, "--replicas", str(replicas)) for machine in range(MACHINES)]
        began = await_step(switch, LOST_IN)
        calm = (began - await_step(switch, WARMUP)) / (LOST_IN - WARMUP)
        lose(switch, launcher, event, began)
        lost = await_step(switch, LAST) - began - (LAST - LOST_IN) * calm
        return Cost(calm, lost, sum(batch.step < LAST for batch in batches(switch)) - LAST * MACHINES)


def run(names: list[str], turns: int) -> None:
    testbed.record_settings(machines=MACHINES, parameters=PARAMETERS, mbit=MBIT, notice=NOTICE)
    costs: dict[tuple[str, str], list[Cost]] = collections.defaultdict(list)
    for turn in range(1, turns + 1):
        print(f"medians after turn {turn} of {turns}; load average {os.getloadavg()[0]:.1f}")
        for name in names:
            for event in "power cut", "notice":
                cost = measure(REPLICAS[name], event)
                costs[name, event].append(cost)
                for field, value in cost._asdict().items():
                    testbed.record(f"{name} {event} {field}", value)
                calm, lost, repeated = map(median, zip(*costs[name, event]))
                print(
                    f"{name:18} a {event} costs {lost:.1f} s; batches begun again: {repeated:g}; calm step: {calm:.2f} s"
                )


def train() -> None:
    model = sleeping_model(PARAMETERS, BACKWARD)
    optimizer = tributary.Optimizer(model, "job", overlap=True, rule="adamw", lr=tensors.RATE, steps=10**5)
    while not optimizer.ended:
        rank, step = optimizer.unit
        with open("batches", "a") as log:
            log.write(f"{time.monotonic()} {step} {rank} {socket.gethostname()[1:]}\n")
        optimizer.zero_grad(set_to_none=True)
        model().backward()
        optimizer.step()


if __name__ == "__main__":
    train()
