"""A synchronous step on several machines behind one switch: `tributary run --machines` beside DDP over gloo.

    python python/benchmarks/bench_machines.py [--turns 3] [ROW ...]

Machines are network namespaces, and compute is a sleep. Each turn starts all processes anew. Tributary has TLS and the
defaults of --machines. NCCL and RDMA are not measured.
"""

from __future__ import annotations

import argparse
import collections
import dataclasses
import json
import os
import select
import sys
import time
from statistics import median

import machines_script
import testbed
from switch import Switch, address

WARMUP, MEASURED = 2, 3  # steps
PATIENCE = 120  # seconds for one step, or for the start


@dataclasses.dataclass(frozen=True)
class Setting:
    """What Tributary and DDP have in common."""

    machines: int
    processes: int  # of each machine
    mbit: float = 60
    parameters: int = 4 << 20
    computes: bool = False

    @property
    def backward(self) -> float:
        """The seconds of a backward pass, which are those of a ring's bytes on a link."""
        ranks = self.machines * self.processes
        return testbed.transfer_time(8 * self.parameters * (ranks - 1) / ranks, self.mbit) if self.computes else 0


@dataclasses.dataclass(frozen=True)
class Row:
    setting: Setting
    spares: int = 0  # machines that only serve
    options: dict = dataclasses.field(default_factory=dict)
    loses_machine: bool = False


COMPUTING = Setting(4, 1, computes=True)
ROWS = {
    "4x4": Row(Setting(4, 4)),
    "4x4+4": Row(Setting(4, 4), spares=4),
    "8x1+8": Row(Setting(8, 1, mbit=40), spares=8),  # At 60 Mbit/s, 16 machines need more than two cores.
    "overlap": Row(COMPUTING),
    "clip": Row(COMPUTING, options={"clip": 1.0}),
    "clip-bf16": Row(COMPUTING, options={"clip": 1.0, "settings": {"encoding": {"pull": "bf16"}}}),
    "away": Row(Setting(4, 4), loses_machine=True),
    "cost": Row(Setting(2, 4, mbit=0, parameters=16 << 20), spares=2),
    "small": Row(Setting(4, 1, mbit=0)),
    "small-16": Row(Setting(4, 1, mbit=0), options={"settings": {"chunks": 16}}),
}


@dataclasses.dataclass
class Trial:
    seconds: float  # of a step, on average
    busiest: float  # the most float32 models that one machine has sent, or received, in a step
    cpu: list[float]  # by machine: the seconds for each gigabyte that it has sent or received
    memory: list[int]  # by machine


class Meter:
    """Measures the steps of the scripts on a switch."""

    def __init__(self, switch: Switch) -> None:
        self.switch = switch
        os.mkfifo(switch.folder / "steps")
        self.pipe = os.open(switch.folder / "steps", os.O_RDWR)
        switch.callback(os.close, self.pipe)

    def await_steps(self, count: int) -> None:
        for _ in range(count):
            if not select.select([self.pipe], [], [], PATIENCE)[0]:
                raise TimeoutError(f"no step has begun for {PATIENCE} s")
            os.read(self.pipe, 1)

    def measure(self, setting: Setting) -> Trial:
        switch, machines = self.switch, range(len(self.switch.holders))
        steps = MEASURED if setting.mbit else 3 * MEASURED
        times, traffic, cpu = [], [], []
        for count in (1 + WARMUP, steps):
            self.await_steps(count)
            times.append(time.monotonic())
            traffic.append([switch.traffic(m) for m in machines])
            cpu.append([0 if setting.mbit else switch.cpu_seconds(m) for m in machines])
        moved = [(b[0] - a[0], b[1] - a[1]) for a, b in zip(*traffic)]
        return Trial(
            seconds=(times[1] - times[0]) / steps,
            busiest=max(map(max, moved)) / steps / (4 * setting.parameters),
            cpu=[1e9 * (cpu[1][m] - cpu[0][m]) / max(1, sum(moved[m])) for m in machines],
            memory=[0 if setting.mbit else switch.memory(m) for m in machines],
        )


def run_ddp(setting: Setting) -> Trial:
    import torch._dynamo  # noqa: F401 (The forked processes share this import.)

    ranks = setting.machines * setting.processes
    with Switch(setting.machines, setting.mbit) as switch:
        meter = Meter(switch)

        def train(rank: int) -> None:
            switch.move_to(rank // setting.processes)
            machines_script.train_ddp(switch.folder, setting.parameters, setting.backward, rank, ranks)

        for rank in range(ranks):
            switch.fork(train, rank)
        return meter.measure(setting)


def run_tributary(row: Row) -> Trial:
    setting = row.setting
    count = setting.machines + row.spares
    run = [testbed.PS, "run", "--python", sys.executable, "--job", "job"]
    run += ["--machines", ",".join(map(address, range(count)))]
    script = [machines_script.__file__, json.dumps([setting.parameters, setting.backward, row.options])]
    with Switch(count, setting.mbit) as switch:
        meter = Meter(switch)
        for machine in range(count):
            processes = setting.processes if machine < setting.machines else 0
            launcher = switch.start(*switch.on(machine), *run, "-n", str(processes), *script)
        if row.loses_machine:
            meter.await_steps(1 + WARMUP)
            switch.unplug(count - 1)
            testbed.kill_tree(launcher.pid)
        return meter.measure(setting)


def describe_steps(trials: list[Trial]) -> str:
    times = [t.seconds for t in trials]
    busiest = median(t.busiest for t in trials)
    return f"{median(times):5.2f} s ({min(times):.2f} to {max(times):.2f}), {busiest:.2f} models on the busiest link"


def report(name: str, ours: list[Trial], ddp: list[Trial]) -> None:
    if ddp:
        speed = median(t.seconds for t in ddp) / median(t.seconds for t in ours)
        print(f"{name:10} speed {speed:.2f}; Tributary {describe_steps(ours)}; DDP {describe_steps(ddp)}")
        return
    roles = {"trains": 0, "serves": -1} if ROWS[name].spares else {"trains and serves": -1}
    for role, machine in roles.items():
        cpu, memory = median(t.cpu[machine] for t in ours), median(t.memory[machine] for t in ours)
        print(
            f"{name:10} a machine that {role}: {cpu:.2f} CPU seconds for each GB sent or received; "
            f"{memory / 1e6:.0f} MB of memory for a model of {4 * ROWS[name].setting.parameters / 1e6:.0f} MB"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("rows", nargs="*", default=list(ROWS), help=", ".join(ROWS))
    args = parser.parse_args()
    if unknown := set(args.rows) - set(ROWS):
        parser.error(f"there is no row {min(unknown)}; choose from {', '.join(ROWS)}")
    if args.turns < 1:
        parser.error("--turns wants 1 or more")
    testbed.isolate()
    ours: dict[str, list[Trial]] = collections.defaultdict(list)
    ddp: dict[Setting, list[Trial]] = collections.defaultdict(list)
    for turn in range(1, args.turns + 1):
        print(f"medians after turn {turn} of {args.turns}; DDP's speed is 1")
        for name in args.rows:
            setting = ROWS[name].setting
            ours[name].append(run_tributary(ROWS[name]))
            if setting.mbit and len(ddp[setting]) < turn:
                ddp[setting].append(run_ddp(setting))
            report(name, ours[name], ddp[setting])


if __name__ == "__main__":
    main()
