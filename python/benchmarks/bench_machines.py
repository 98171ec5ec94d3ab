"""A synchronous step on several machines behind one switch: `tributary run --machines` beside DDP over gloo.

    python python/benchmarks/bench_machines.py [--turns 3] [ROW[:VARIANT] ...]

Machines are network namespaces, compute is a sleep, and the tensors are those of tensors.py. Each turn starts all
processes anew. Tributary has TLS and the defaults of --machines. NCCL and RDMA are not measured.
"""

from __future__ import annotations

import argparse
import collections
import dataclasses
import json
import os
import select
import shutil
import sys
import time
from statistics import mean, median

import machines_script
import notice
import returns
import spot
import testbed
from switch import Switch, address

WARMUP, MEASURED = 4, 10  # steps; weights are coded against their bases from the third on
PATIENCE = 120  # seconds for one step, or for the start


@dataclasses.dataclass(frozen=True)
class Setting:
    """What Tributary and DDP have in common."""

    machines: int
    processes: int  # of each machine
    mbit: float = 60
    parameters: int = 4 << 20
    computes: bool = False
    bfloat16: bool = False  # DDP then has one process per machine, like an all-reduce that first sums within each.
    connection_mbit: float = 0  # If set, a trial measures without and then with this limit for each TCP connection.

    @property
    def model_bytes(self) -> int:
        return (2 if self.bfloat16 else 4) * self.parameters

    @property
    def backward(self) -> float:
        """The seconds of a backward pass, which are those of a ring's bytes on a link.

        In bfloat16 they are a third of that, as with 10⁹ parameters on 32 GPUs and links of 25 Gbit/s.
        """
        if self.bfloat16:
            return testbed.transfer_time(2 * self.model_bytes * (1 - 1 / self.machines), self.mbit) / 3
        ranks = self.machines * self.processes
        return testbed.transfer_time(8 * self.parameters * (ranks - 1) / ranks, self.mbit) if self.computes else 0


@dataclasses.dataclass(frozen=True)
class Row:
    setting: Setting
    spares: int = 0  # machines that only serve
    options: dict = dataclasses.field(default_factory=dict)
    loses_machine: bool = False
    flags: tuple[str, ...] = ()  # of the launchers
    local_folders: bool = False  # Otherwise the machines share the run's folder.
    warmup: int = WARMUP
    steps: int = MEASURED


def never_clipped(setting: Setting, spares: int = 0) -> Row:
    """Returns a row whose norm stays below its bound. Previews begin only after a few such steps."""
    return Row(setting, spares, {"clip": 1e9}, warmup=5)


COMPUTING = Setting(4, 1, computes=True)
LARGE = Setting(4, 1, mbit=0, parameters=64 * 10**6)
ADAMW = {"rule": "adamw"}
# The scripts run torch's AdamW. These rows include no timed checkpoint.
EXTERNAL = {"rule": "external", "settings": {"checkpoint": {"every": 100}}}
ONE_PEER = {"decentralized": {"rule": "atc", "topology": "one_peer", "nodes": 4, "rounds": 1000}}
BFLOAT16 = Setting(4, 2, computes=True, bfloat16=True)
UNTIMED = {"bfloat16": True, "settings": EXTERNAL["settings"]}
# As in clouds, the limit is above the 100 Mbit/s from which a connection uses several sockets.
LIMITED = Setting(2, 1, mbit=600, parameters=16 << 20, connection_mbit=120)
ONE_REPLICA = ("--replicas", "1")
TRUSTED = (*ONE_REPLICA, "--trusted-network")
NO_CHECKPOINTS = {"settings": EXTERNAL["settings"]}
ROWS = {
    "bf16:default": Row(BFLOAT16, options=UNTIMED, steps=15),
    "bf16:clip": Row(BFLOAT16, options={**UNTIMED, "clip": 1e-3}, steps=15),
    "bf16:external": Row(BFLOAT16, options={**UNTIMED, "rule": "external"}, steps=15),
    "bf16:single": Row(BFLOAT16, options=UNTIMED, flags=ONE_REPLICA, steps=15),
    "bf16:8": Row(dataclasses.replace(BFLOAT16, machines=8, mbit=30), options=UNTIMED),  # 60 needs more cores.
    "4x4": Row(Setting(4, 4), steps=25),
    "4x4+4": Row(Setting(4, 4), spares=4, steps=25),
    "4x1+4": Row(Setting(4, 1), spares=4),
    "8x1+8": Row(Setting(8, 1, mbit=40), spares=8),  # At 60 Mbit/s, 16 machines need more than two cores.
    "overlap": Row(COMPUTING),
    "rare-clip:overlap": never_clipped(COMPUTING),
    "rare-clip:4x1+4": never_clipped(Setting(4, 1), spares=4),
    "rare-clip:4x4+4": never_clipped(Setting(4, 4), spares=4),
    "rare-clip:40M": never_clipped(Setting(4, 1, mbit=200, parameters=40 * 10**6), spares=4),
    "clip": Row(COMPUTING, options={"clip": 1.0}),
    "clip-bf16": Row(COMPUTING, options={"clip": 1.0, "settings": {"encoding": {"pull": "bf16"}}}),
    "external:overlap": Row(COMPUTING, options=EXTERNAL),
    "external:clip": Row(COMPUTING, options={**EXTERNAL, "clip": 1.0}),
    "limit:tls": Row(LIMITED, options=NO_CHECKPOINTS, flags=ONE_REPLICA),
    "limit:tls-clip": Row(LIMITED, options={**NO_CHECKPOINTS, "clip": 1.0}, flags=ONE_REPLICA),
    "limit:trusted": Row(LIMITED, options=NO_CHECKPOINTS, flags=TRUSTED),
    "limit:trusted-clip": Row(LIMITED, options={**NO_CHECKPOINTS, "clip": 1.0}, flags=TRUSTED),
    "limit:replicas": Row(dataclasses.replace(LIMITED, machines=3), options={**ADAMW, **NO_CHECKPOINTS}),
    # These connections can reach the rate for several sockets, although one socket each would fill the links.
    "500mbit": Row(Setting(4, 1, mbit=500, parameters=32 << 20), options=NO_CHECKPOINTS),
    "away": Row(Setting(4, 4), loses_machine=True),
    # Any 50 rounds include one commit and one checkpoint.
    "one-peer": Row(Setting(4, 1, mbit=20, parameters=2 << 20), options=ONE_PEER, steps=50),
    "calm:default": Row(Setting(4, 1), options=ADAMW, steps=60),
    "calm:5m": Row(Setting(4, 1), options={**ADAMW, "settings": spot.SETTINGS["5m"]}, steps=60),
    # With local folders, checkpoints get a third copy, and each machine keeps a backup. The steps take four
    # minutes and include one round of these hourly backups, so the row overstates their cost.
    "five-local": Row(Setting(5, 1, parameters=2 << 20), options=ADAMW, local_folders=True, steps=120),
    "cost:tls": Row(LARGE, options=ADAMW, flags=ONE_REPLICA),
    "cost:trusted": Row(LARGE, options=ADAMW, flags=TRUSTED),
    "cost:apart": Row(Setting(2, 4, mbit=0, parameters=16 << 20), spares=2, flags=ONE_REPLICA),
    # These compare the default replicas with a single one. The baseline of the last row is cost:tls.
    "single:overlap": Row(COMPUTING, options={**ADAMW, **NO_CHECKPOINTS}, flags=ONE_REPLICA),
    "single:clip": Row(COMPUTING, options={**ADAMW, **NO_CHECKPOINTS, "clip": 1.0}, flags=ONE_REPLICA),
    "replicas:overlap": Row(COMPUTING, options={**ADAMW, **NO_CHECKPOINTS}),
    "replicas:clip": Row(COMPUTING, options={**ADAMW, **NO_CHECKPOINTS, "clip": 1.0}),
    "replicas:cost": Row(LARGE, options=ADAMW),
    "small": Row(Setting(4, 1, mbit=0)),
    "small-16": Row(Setting(4, 1, mbit=0), options={"settings": {"chunks": 16}}),
}


@dataclasses.dataclass
class Trial:
    seconds: float  # of a step, on average
    busiest: float  # the most models that one machine has sent, or received, in a step
    cpu: list[float]  # by machine: the seconds for each gigabyte that it has sent or received
    step_cpu: float  # the seconds for a step on an average machine
    memory: list[int]  # by machine
    unlimited: float = 0  # the seconds of a step before each connection got its limit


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

    def measure(self, row: Row, scripts: bool = False) -> Trial:
        """Counts the CPU time of Python's processes only with `scripts`."""
        trial = self._measure_steps(row, scripts)
        if not row.setting.connection_mbit:
            return trial
        self.switch.limit_connections(row.setting.connection_mbit)
        while select.select([self.pipe], [], [], 0)[0]:  # Steps may have begun meanwhile.
            self.await_steps(1)
        limited = self._measure_steps(dataclasses.replace(row, warmup=0), scripts)
        return dataclasses.replace(limited, unlimited=trial.seconds)

    def _measure_steps(self, row: Row, scripts: bool) -> Trial:
        setting = row.setting
        switch, machines = self.switch, range(len(self.switch.holders))
        steps = row.steps
        times, traffic, cpu = [], [], []
        for count in (1 + row.warmup, steps):
            self.await_steps(count)
            times.append(time.monotonic())
            traffic.append([switch.traffic(m) for m in machines])
            cpu.append([0 if setting.mbit else switch.cpu_seconds(m, scripts) for m in machines])
        moved = [(b[0] - a[0], b[1] - a[1]) for a, b in zip(*traffic)]
        return Trial(
            seconds=(times[1] - times[0]) / steps,
            busiest=max(map(max, moved)) / steps / setting.model_bytes,
            cpu=[1e9 * (cpu[1][m] - cpu[0][m]) / max(1, sum(moved[m])) for m in machines],
            step_cpu=mean(cpu[1][m] - cpu[0][m] for m in machines) / steps,
            memory=[0 if setting.mbit else switch.memory(m) for m in machines],
        )


def run_ddp(setting: Setting) -> Trial:
    import torch._dynamo  # noqa: F401 (The forked processes share this import.)

    processes = 1 if setting.bfloat16 else setting.processes
    ranks = setting.machines * processes
    with Switch(setting.machines, setting.mbit) as switch:
        meter = Meter(switch)

        def train(rank: int) -> None:
            switch.move_to(rank // processes)
            if setting.bfloat16:
                machines_script.train_ddp(switch.folder, setting.parameters, setting.backward, rank, ranks, True)
            elif setting.mbit:
                machines_script.train_ddp(switch.folder, setting.parameters, setting.backward, rank, ranks)
            else:
                machines_script.only_reduce(switch.folder, setting.parameters, rank, ranks)

        for rank in range(ranks):
            switch.fork(train, rank)
        return meter.measure(Row(setting), scripts=True)


def prepare_local_folders(switch: Switch, count: int) -> list[str]:
    """Returns a folder for each machine, with a copy of the keys."""
    switch.run(testbed.PS, "keys", "keys", "--address", f"{address(0)}:24222")
    return [str(shutil.copytree(switch.folder / "keys", switch.folder / f"m{m}/keys").parent) for m in range(count)]


def run_tributary(row: Row) -> Trial:
    setting = row.setting
    count = setting.machines + row.spares
    run = [testbed.PS, "run", "--python", sys.executable, "--job", "job", *row.flags]
    run += ["--machines", ",".join(map(address, range(count)))]
    script = [machines_script.__file__, json.dumps([setting.parameters, setting.backward, row.options])]
    with Switch(count, setting.mbit) as switch:
        meter = Meter(switch)
        folders = prepare_local_folders(switch, count) if row.local_folders else ["runs/job"] * count
        for machine, folder in enumerate(folders):
            processes = setting.processes if machine < setting.machines else 0
            launcher = switch.start(*switch.on(machine), *run, "--dir", folder, "-n", str(processes), *script)
        if row.loses_machine:
            meter.await_steps(1 + WARMUP)
            switch.unplug(count - 1)
            testbed.kill_tree(launcher.pid)
        return meter.measure(row)


def describe_steps(trials: list[Trial]) -> str:
    times = [t.seconds for t in trials]
    busiest = median(t.busiest for t in trials)
    text = f"{median(times):5.2f} s ({min(times):.2f} to {max(times):.2f}), {busiest:.2f} models on the busiest link"
    if unlimited := median(t.unlimited for t in trials):
        text += f", {median(times) / unlimited:.2f} times the {unlimited:.2f} s without the limit"
    return text


def report_speed(name: str, ours: list[Trial], ddp: list[Trial]) -> None:
    line = f"Tributary {describe_steps(ours)}"
    if ddp:
        speed = median(t.seconds for t in ddp) / median(t.seconds for t in ours)
        line = f"speed {speed:.2f}; {line}; DDP {describe_steps(ddp)}"
    print(f"{name:18} {line}")


def report_cost(name: str, ours: list[Trial], gloo: list[Trial]) -> None:
    roles = {"trains": 0, "serves": -1} if ROWS[name].spares else {"trains and serves": -1}
    for role, machine in roles.items():
        cpu, memory = median(t.cpu[machine] for t in ours), median(t.memory[machine] for t in ours)
        print(
            f"{name:18} a machine that {role}: {cpu:.2f} CPU seconds for each GB sent or received; "
            f"{memory / 1e6:.0f} MB of memory for a model of {4 * ROWS[name].setting.parameters / 1e6:.0f} MB"
        )
    cpu = median(t.step_cpu for t in ours)
    line = f"{1e3 * cpu:.0f} ms of CPU time for each machine and step"
    if gloo:
        baseline = median(t.step_cpu for t in gloo)
        line += f", {cpu / baseline:.2f} times gloo's {1e3 * baseline:.0f} ms"
    print(f"{name:18} {line}")


def record(name: str, trial: Trial) -> None:
    testbed.record(f"{name} step", trial.seconds)
    testbed.record(f"{name} busiest", trial.busiest)
    if trial.unlimited:
        testbed.record(f"{name} unlimited", trial.unlimited)


def run_turns(names: list[str], turns: int, alone: bool) -> None:
    ours: dict[str, list[Trial]] = collections.defaultdict(list)
    ddp: dict[Setting, list[Trial]] = collections.defaultdict(list)
    for turn in range(1, turns + 1):
        print(f"medians after turn {turn} of {turns}; DDP's speed is 1; load average {os.getloadavg()[0]:.1f}")
        for name in names:
            setting = ROWS[name].setting
            testbed.record_settings(**dataclasses.asdict(setting))
            ours[name].append(run_tributary(ROWS[name]))
            record(name, ours[name][-1])
            if (setting.mbit or setting == LARGE) and not alone and len(ddp[setting]) < turn:
                ddp[setting].append(run_ddp(setting))
                record("ddp", ddp[setting][-1])
            report = report_speed if setting.mbit else report_cost
            report(name, ours[name], ddp[setting])


def main() -> None:
    known = [*ROWS, *notice.REPLICAS, "returns", *(f"spot:{variant}" for variant in spot.VARIANTS)]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--periods", type=int, default=5, help="the periods of three minutes in the row spot")
    parser.add_argument("--alone", action="store_true", help="leave out DDP and gloo")
    parser.add_argument("rows", nargs="*", default=known, help=", ".join(known))
    args = parser.parse_args()
    names = []
    for row in args.rows:
        variants = [name for name in known if row in (name, name.split(":")[0])]
        if not variants:
            parser.error(f"there is no row {row}; choose from {', '.join(known)}")
        names += variants
    if min(args.turns, args.periods) < 1:
        parser.error("--turns and --periods want 1 or more")
    testbed.isolate()
    if rows := [name for name in names if name in ROWS]:
        run_turns(rows, args.turns, args.alone)
    if rows := [name for name in names if name in notice.REPLICAS]:
        notice.run(rows, args.turns)
    if "returns" in names:
        returns.run(args.turns)
    if variants := [name.split(":")[1] for name in names if name.startswith("spot:")]:
        spot.run(variants, args.periods)


if __name__ == "__main__":
    main()
