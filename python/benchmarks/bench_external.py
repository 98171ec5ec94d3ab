"""The cost of running an optimizer in the workers: AdamW with `rule="external"` beside the servers' AdamW and DDP.

    python python/benchmarks/bench_external.py [--turns 3] [--mbit 10] [--parameters 524288]

Four machines have one process each. They either serve too, or have four further machines that only serve. Machines are
network namespaces, and a step has no compute. The traffic is that of the four training machines, with all headers.
"""

from __future__ import annotations

import argparse
import sys
import time
from pathlib import Path
from statistics import mean, median
from typing import NamedTuple

import bench_machines
import machines_script
import testbed
from switch import Switch, address

WORKERS = 4
WARMUP, MEASURED = 2, 4  # steps
ROWS = [(rule, spares) for spares in (0, WORKERS) for rule in ("adamw", "external")]


class Trial(NamedTuple):
    seconds: float  # of a step
    sent: float  # float32 models in a step, for an average training machine
    received: float


def train(parameters: int, rule: str) -> None:
    """Is the script of each process."""
    import torch
    import tributary

    model = machines_script.sleeping_model(parameters, 0)
    optimizer = torch.optim.AdamW(model.parameters())
    opt = tributary.wrap(model, optimizer, steps=10**5, rule=rule if rule == "external" else None)
    while not opt.ended:
        if opt.unit[0] == 0:
            machines_script.begin_step(Path.cwd())
        opt.zero_grad()
        model().backward()
        opt.step()


def run(parameters: int, mbit: float, rule: str, spares: int) -> Trial:
    count = WORKERS + spares
    command = [testbed.PS, "run", "--python", sys.executable, "--job", "job"]
    command += ["--machines", ",".join(map(address, range(count)))]
    script = [__file__, "--parameters", str(parameters), "--train", rule]
    with Switch(count, mbit) as switch:
        meter = bench_machines.Meter(switch)
        for machine in range(count):
            switch.start(*switch.on(machine), *command, "-n", str(int(machine < WORKERS)), *script)
        marks = []
        for steps in (1 + WARMUP, MEASURED):
            meter.await_steps(steps)
            traffic = [switch.traffic(machine) for machine in range(WORKERS)]
            models = [mean(direction) / (4 * parameters) for direction in zip(*traffic)]
            marks.append([time.monotonic(), *models])
    return Trial(*((after - before) / MEASURED for before, after in zip(*marks)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--mbit", type=float, default=10)
    parser.add_argument("--parameters", type=int, default=1 << 19)
    parser.add_argument("--train", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.train:
        train(args.parameters, args.train)
        return
    testbed.isolate()
    ddp = []
    trials: dict[tuple[str, int], list[Trial]] = {row: [] for row in ROWS}
    for turn in range(1, args.turns + 1):
        ddp.append(bench_machines.run_ddp(bench_machines.Setting(WORKERS, 1, args.mbit, args.parameters)).seconds)
        print(f"medians after turn {turn} of {args.turns}; a step of DDP takes {median(ddp):.2f} s", flush=True)
        for (rule, spares), so_far in trials.items():
            so_far.append(run(args.parameters, args.mbit, rule, spares))
            seconds, sent, received = map(median, zip(*so_far))
            print(
                f"{rule:8} with {spares} machines that only serve: {seconds:.2f} s, {seconds / median(ddp):.2f} times "
                f"DDP's; a training machine sends {sent:.2f} models and receives {received:.2f}",
                flush=True,
            )


if __name__ == "__main__":
    main()
