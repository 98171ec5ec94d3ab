"""The peak host memory of a machine with eight processes, from a job's start to its end, beside `tributary explain`.

    python python/benchmarks/bench_host_memory.py [--million 32] [--dtype bfloat16] [--no-clip]

Four machines train with AdamW and the defaults of --machines. They are network namespaces; see testbed.py. To save
time, the three that are not measured compute their eight ranks in one process.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import subprocess
import sys
import time
from pathlib import Path

import testbed
from switch import Switch, address

MACHINES, PROCESSES, LAYERS, STEPS = 4, 8, 16, 6
UNITS = {"kB": 1e3, "MB": 1e6, "GB": 1e9}


def train(args: argparse.Namespace) -> None:
    import torch
    import tributary

    size, dtype = args.million * 10**6 // LAYERS, getattr(torch, args.dtype)
    model = torch.nn.ParameterList(torch.ones(size, dtype=dtype) for _ in range(LAYERS))
    settings = {
        "timeouts": {"worker": "1m", "failover": "1m", "replace": "2m"},  # The machines share their cores.
        "checkpoint": {"every": 2},  # The run is too short for a timed checkpoint.
    }
    opt = tributary.Optimizer(model, steps=STEPS, clip=None if args.no_clip else 1.0, settings=settings)
    while not opt.ended:
        gradient = torch.full([size], 1 + sum(opt.unit), dtype=dtype)
        for p in model:
            p.grad = gradient
        opt.step()
    Path(f"ended-{os.getpid()}").touch()
    time.sleep(3600)  # All processes keep their final models at once.


def measure(processes: list[Path]) -> tuple[int, int]:
    """Returns the bytes of all shared files, and the private bytes of all processes but the scripts."""
    files, private = {}, 0
    for process in processes:
        with contextlib.suppress(OSError, IndexError):  # The process has ended, or has closed a file.
            status = (process / "status").read_text()
            if "python" not in status.splitlines()[0]:
                private += 1024 * int(status.split("RssAnon:")[1].split()[0])
            for fd in os.scandir(process / "fd"):
                if os.readlink(fd.path).endswith("(deleted)"):
                    files[fd.stat().st_ino] = 512 * fd.stat().st_blocks
    return sum(files.values()), private


def estimate(explanation: str) -> float:
    """Returns the bytes that the explanation names for a server and a worker on one machine."""
    number, unit = re.findall(r"peaks at about ([\d.]+) (\w+)", explanation)[0]
    return float(number) * UNITS[unit]


def run(args: argparse.Namespace) -> None:
    launch = [testbed.PS, "run", "--python", sys.executable, "--job", "job"]
    launch += ["--machines", ",".join(map(address, range(MACHINES)))]
    script = [os.path.abspath(__file__), "--train", *sys.argv[1:]]
    samples = []
    with Switch(MACHINES, 0) as switch:
        for machine in range(MACHINES):
            switch.start(*switch.on(machine), *launch, "--bundle" if machine else "-n", str(PROCESSES), *script)

        def sample() -> bool:
            ended = len(list(switch.folder.glob("ended-*"))) == PROCESSES + MACHINES - 1
            samples.append(measure(switch.processes(0)))
            time.sleep(0.4)
            return ended

        testbed.wait_until(sample, "all scripts have ended", seconds=900)
        explain = [*switch.on(0), testbed.PS, "explain", "job"]
        explanation = subprocess.check_output(explain, cwd=switch.folder, text=True)
    parameters, peak = args.million * 1e6, max(map(sum, samples))
    print(f"peaks in bytes per parameter, with {args.million} M parameters in {args.dtype}")
    print(f"shared memory: {max(shared for shared, _ in samples) / parameters:.1f}")
    print(f"with the private memory of all processes but the scripts: {peak / parameters:.1f}")
    print(f"tributary explain: {estimate(explanation) / parameters:.1f} ({estimate(explanation) / peak - 1:+.0%})")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--million", type=int, default=32, help="the model's parameters, in millions")
    parser.add_argument("--dtype", choices=["bfloat16", "float32"], default="bfloat16")
    parser.add_argument("--no-clip", action="store_true")
    parser.add_argument("--train", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.train:
        train(args)
    else:
        testbed.isolate()
        run(args)


if __name__ == "__main__":
    main()
