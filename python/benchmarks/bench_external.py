"""The cost of running an optimizer in the workers: AdamW with `rule="external"` beside the servers' AdamW and DDP.

    python python/benchmarks/bench_external.py [--turns 3] [--mbit 60] [--parameters 4194304] [SETUP ...]

Four machines have one process each. Machines are network namespaces, and a step has no compute. The traffic is that of
the four training machines, with all headers. With --mbit 0 the links are as fast as the processors allow, and the CPU
time of a machine, with that of its script, replaces the comparison with DDP.
"""

from __future__ import annotations

import argparse
import json
import select
import subprocess
import sys
import time
from pathlib import Path
from statistics import mean, median
from typing import NamedTuple

import bench_machines
import machines_script
import tensors
import testbed
from switch import Switch, address

WORKERS = 4
WARMUP, MEASURED = 3, 3  # steps, and pairs of steps
RULES = ("adamw", "external")


class Setup(NamedTuple):
    spares: int = 0  # machines that only serve
    replicas: int = 1
    returns: bool = False  # whether the last machine is killed and started again before the measurement


SETUPS = {
    "plain": Setup(),
    "separate": Setup(spares=WORKERS),
    "replicas": Setup(replicas=2),
    "returned": Setup(returns=True),
}


class Trial(NamedTuple):
    seconds: float  # of a step
    cpu: float  # the seconds for a step on an average training machine
    sent: float  # float32 models in a step, for an average training machine
    received: float
    busiest: float  # the most that one training machine has sent or received


def train(parameters: int, rule: str, replicas: int) -> None:
    """Is the script of each process."""
    import torch
    import tributary

    model = machines_script.sleeping_model(parameters, 0)
    optimizer = torch.optim.AdamW(model.parameters(), tensors.RATE)
    opt = tributary.wrap(model, optimizer, steps=10**5, rule=rule if rule == "external" else None, replicas=replicas)
    while not opt.ended:
        if opt.unit[0] == 0:
            machines_script.begin_step(Path.cwd())
        opt.zero_grad()
        model().backward()
        opt.step()


def all_machines_work(switch: Switch) -> bool:
    """Reports whether every machine has shards and a rank."""
    command = [*switch.on(0), testbed.PS, "status", "job", "--json"]
    output = subprocess.run(command, cwd=switch.folder, env=switch.env, capture_output=True).stdout
    status = json.loads(output or "{}")
    servers = {shard["node"] for shard in status.get("shards") or ()}
    return len(servers) == WORKERS == sum(bool(worker.get("ranks")) for worker in status.get("workers") or ())


def await_steps_from_now(meter: bench_machines.Meter, count: int) -> None:
    while select.select([meter.pipe], [], [], 0)[0]:
        meter.await_steps(1)
    meter.await_steps(count)


def measure(meter: bench_machines.Meter, parameters: int) -> Trial:
    """Returns medians over pairs of steps, which leave out checkpoints."""
    switch, marks = meter.switch, []
    await_steps_from_now(meter, 1 + WARMUP)
    for _ in range(MEASURED + 1):
        traffic = [count / (4 * parameters) for machine in range(WORKERS) for count in switch.traffic(machine)]
        marks.append([time.monotonic(), *traffic, mean(switch.cpu_seconds(m, scripts=True) for m in range(WORKERS))])
        meter.await_steps(2)
    seconds, *links, cpu = (median((b - a) / 2 for a, b in zip(x, x[1:])) for x in zip(*marks))
    return Trial(seconds, cpu, mean(links[::2]), mean(links[1::2]), max(links))


def run(parameters: int, mbit: float, rule: str, setup: Setup) -> Trial:
    count = WORKERS + setup.spares
    command = [testbed.PS, "run", "--python", sys.executable, "--job", "job"]
    command += ["--machines", ",".join(map(address, range(count)))]
    script = [__file__, "--parameters", str(parameters), "--train", rule, str(setup.replicas)]
    with Switch(count, mbit) as switch:

        def start(machine: int) -> subprocess.Popen:
            return switch.start(*switch.on(machine), *command, "-n", str(int(machine < WORKERS)), *script)

        meter = bench_machines.Meter(switch)
        launchers = [start(machine) for machine in range(count)]
        if setup.returns:
            meter.await_steps(1 + WARMUP)
            testbed.kill_tree(launchers[-1].pid)
            await_steps_from_now(meter, WARMUP)
            start(count - 1)
            while not all_machines_work(switch):
                await_steps_from_now(meter, 2)
        return measure(meter, parameters)


def describe(trial: Trial, ddp: list[float]) -> str:
    cost = f"speed {median(ddp) / trial.seconds:.2f} of DDP's" if ddp else f"{1e3 * trial.cpu:.0f} ms of CPU time"
    return (
        f"{trial.seconds:.2f} s, {cost}; a training machine sends {trial.sent:.2f} models "
        f"and receives {trial.received:.2f}; {trial.busiest:.2f} on the busiest link"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--mbit", type=float, default=60)
    parser.add_argument("--parameters", type=int, default=4 << 20)
    parser.add_argument("--train", nargs=2, help=argparse.SUPPRESS)
    parser.add_argument("setups", nargs="*", default=list(SETUPS), help=", ".join(SETUPS))
    args = parser.parse_args()
    if args.train:
        train(args.parameters, args.train[0], int(args.train[1]))
        return
    for name in set(args.setups) - set(SETUPS):
        parser.error(f"there is no setup {name}; choose from {', '.join(SETUPS)}")
    testbed.isolate()
    ddp = []
    trials: dict[tuple[str, str], list[Trial]] = {(name, rule): [] for name in args.setups for rule in RULES}
    for turn in range(1, args.turns + 1):
        print(f"medians after turn {turn} of {args.turns}", flush=True)
        if args.mbit:
            ddp.append(bench_machines.run_ddp(bench_machines.Setting(WORKERS, 1, args.mbit, args.parameters)).seconds)
        for (name, rule), so_far in trials.items():
            so_far.append(run(args.parameters, args.mbit, rule, SETUPS[name]))
            print(f"{name:9} {rule:9} {describe(Trial(*map(median, zip(*so_far))), ddp)}", flush=True)


if __name__ == "__main__":
    main()
