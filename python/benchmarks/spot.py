"""The row `spot` of bench_machines.py: every three minutes one of four machines loses power, and returns 30 s later.

Only steps that survive count. They are taken from the point at which the job resumes after the first loss to that after
the last, so the result covers whole periods. The variants mostly sleep, and run side by side in separate namespaces.
Their losses are staggered, so that one variant's restart does not compete with another's for the processors.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from statistics import mean
from typing import NamedTuple

import spot_script
import testbed
from spot_script import MACHINES
from switch import Switch, address

MBIT = 25
PERIOD, AWAY = 180, 30  # seconds
WARMUP, CALM = 3, 20  # steps before the first loss
SETTINGS: dict[str, dict] = {
    "default": {},
    "bf16": {},
    "bundle": {},
    "one-replica": {},
    "5m": {"checkpoint": {"after": "5m"}},
}
FLAGS = {"one-replica": ["--replicas", "1"], "5m": ["--replicas", "1"]}
BUNDLES = {"bundle": 3}  # the ranks of a machine, which share the time of its batch
SAVE_AFTER = {"torchrun": 300, "torchrun-30s": 30}  # seconds between checkpoints; our default has 30 at the least
VARIANTS = [*SETTINGS, *SAVE_AFTER]


class Mark(NamedTuple):
    time: float
    steps: float


class Recovery(NamedTuple):
    kept: float  # the steps that have survived a loss
    repeated: float  # the steps that have not
    pause: float  # the seconds from the loss until a step begins from the kept ones


class Cluster:
    """Four machines that train with one variant."""

    def __init__(self, switch: Switch, variant: str) -> None:
        self.switch = switch
        self.variant = variant
        (switch.folder / "progress").touch()
        self.launchers = [self._launch(machine) for machine in range(MACHINES)]

    def _launch(self, machine: int) -> int:
        if self.variant in SAVE_AFTER:
            command = [sys.executable, "-m", "torch.distributed.run", f"--nnodes={MACHINES - 1}:{MACHINES}"]
            command += [f"--local-addr={address(machine)}", "--rdzv-backend=c10d", f"--rdzv-endpoint={address(0)}"]
            command += [f"--rdzv-conf=is_host={int(machine == 0)},last_call_timeout=2,keep_alive_interval=1"]
            command += ["--rdzv-id=job", "--max-restarts=1000", "--monitor-interval=0.5", spot_script.__file__]
            command += ["torchrun", str(SAVE_AFTER[self.variant])]
        else:
            command = [testbed.PS, "run", "--python", sys.executable, "--job", "job"]
            command += ["--machines", ",".join(map(address, range(MACHINES)))]
            bundle = BUNDLES.get(self.variant, 1)
            command += [*FLAGS.get(self.variant, []), "--bundle", str(bundle)]
            command += [spot_script.__file__, json.dumps(SETTINGS[self.variant]), str(bundle), self.variant]
        return self.switch.start(*self.switch.on(machine), *command, TORCH_DISABLE_SHARE_RDZV_TCP_STORE="1").pid

    def marks(self) -> list[Mark]:
        lines = (self.switch.folder / "progress").read_text().split("\n")[:-1]
        return [Mark(*map(float, line.split())) for line in lines]

    def calm_step(self) -> float:
        """Waits until all machines have trained for a while, and returns the seconds of a step."""

        def steady() -> bool:
            last = self.marks()[-WARMUP - CALM :]
            return sum(b.steps - a.steps == 1 for a, b in zip(last, last[1:])) == WARMUP + CALM - 1

        testbed.wait_until(steady, "all machines train")
        first, *_, last = self.marks()[-CALM:]
        return (last.time - first.time) / (last.steps - first.steps)

    def cut_power(self, number: int) -> Recovery:
        """Takes the machines in turn, except for the one that has torchrun's store, whose loss would end the job."""
        machine = 1 + number % (MACHINES - 1) if self.variant in SAVE_AFTER else (1 + number) % MACHINES
        lost = time.monotonic()
        self.switch.unplug(machine)
        testbed.kill_tree(self.launchers[machine])
        time.sleep(AWAY)
        self.switch.boot(machine)
        self.launchers[machine] = self._launch(machine)
        time.sleep(AWAY)
        testbed.wait_until(lambda: self.marks()[-1].time > lost + AWAY, "the job trains again", PERIOD - 2 * AWAY)
        marks = self.marks()
        before = [mark for mark in marks if mark.time <= lost][-1]
        resumed = min((mark for mark in marks if mark.time > lost), key=lambda mark: mark.steps)
        return Recovery(resumed.steps, max(0, before.steps - resumed.steps), resumed.time - lost)


def period_lengths(periods: int) -> list[float]:
    """Returns seconds whose mean is PERIOD, spread evenly over the shortest time between checkpoints.

    Equal periods would end at the same time after a checkpoint, which may be lucky for one variant.
    """
    return [PERIOD + min(SAVE_AFTER.values()) * ((number + 0.5) / periods - 0.5) for number in range(periods)]


def record(name: str, step: float, lengths: list[float], losses: list[Recovery]) -> None:
    testbed.record_settings(
        machines=MACHINES, parameters=spot_script.PARAMETERS, mbit=MBIT, period=PERIOD, periods=len(lengths), away=AWAY
    )
    testbed.record(f"{name} calm step", step)
    for seconds, earlier, loss in zip(lengths, losses, losses[1:]):
        testbed.record(f"{name} share", (loss.kept - earlier.kept) * step / seconds)
        testbed.record(f"{name} pause", loss.pause)
        testbed.record(f"{name} repeated", loss.repeated * step)


def measure(variant: str, periods: int, delay: float) -> None:
    name, losses, loads = f"spot:{variant}", [], []
    lengths = period_lengths(periods)
    with Switch(MACHINES, MBIT) as switch:
        cluster = Cluster(switch, variant)
        step = cluster.calm_step()
        began = time.monotonic() + delay
        for number in range(periods + 1):
            time.sleep(max(0, began + sum(lengths[:number]) - time.monotonic()))
            loss = cluster.cut_power(number)
            losses.append(loss)
            loads.append(os.getloadavg()[0])
            print(
                f"{name:14} loss {number + 1} of {periods + 1}: {loss.kept:g} steps kept, {loss.repeated:g} repeated, "
                f"a pause of {loss.pause:.1f} s"
            )
    share = (losses[-1].kept - losses[0].kept) * step / (periods * PERIOD)
    print(
        f"{name:14} {share:.2f} of the calm speed, at {step:.2f} s for a step; a loss pauses the job for "
        f"{mean(x.pause for x in losses[1:]):.0f} s and repeats {step * mean(x.repeated for x in losses[1:]):.0f} s; "
        f"load average {mean(loads):.1f}"
    )
    record(name, step, lengths, losses)


def run(variants: list[str], periods: int) -> None:
    print(f"spot takes about {periods * PERIOD // 60 + 5} minutes")
    env = dict(os.environ, TESTBED_ISOLATED="")
    runs = {}
    # A loss or a return keeps the processors busy for less than AWAY / 2, so two variants can alternate closely.
    stagger = AWAY / 2 if len(variants) == 2 else PERIOD / len(variants)
    for number, name in enumerate(variants):
        command = [sys.executable, __file__, name, str(periods), str(number * stagger)]
        # Linux divides busy processors by session, so one variant's restarts do not starve another.
        runs[name] = subprocess.Popen(command, env=env, start_new_session=True)
    if failed := [name for name, process in runs.items() if process.wait()]:
        sys.exit(f"spot has failed for {', '.join(failed)}")


if __name__ == "__main__":
    testbed.isolate()
    measure(sys.argv[1], int(sys.argv[2]), float(sys.argv[3]))
