"""What many real launchers cost: the start, an idle second, a step with `clip=`, and the loss of a machine.

    python python/benchmarks/bench_launchers.py [--millions 4] [--no-loss] MACHINES ...

Machines are network namespaces with unlimited links. CPU times leave out the scripts. After a loss, the final model
must equal that of one process. The timeouts are long, because all machines share this computer's cores.
"""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import hashlib
import sys
import time
from pathlib import Path
from statistics import mean, median

import testbed
from switch import Switch, address

# The scripts wait before each of these steps until the benchmark lets them go on.
WARM, MEASURED, LAST = 1, 4, 6
IDLE_SECONDS = 10
PATIENCE = 600  # seconds for each phase
SETTINGS = {"chunk": 16384, "checkpoint": {"every": LAST - 1}, "timeouts": {"worker": "30s", "replace": "30s"}}


def train(parameters: int, ranks: int) -> None:
    """Runs as the script of each machine, in the testbed's folder."""
    import numpy

    import tributary

    noise = numpy.random.default_rng(0).random(parameters // 64, "float32")
    tensors = {f"w{i}": noise for i in range(64)}
    job = tributary.join("job", tensors, rule="adamw", lr=1e-3, clip=1, steps=LAST + 1, ranks=ranks, settings=SETTINGS)
    leads = False
    with contextlib.suppress(tributary.Done):
        while work := job.pull():
            leads = 0 in work.ranks
            with open(f"step-{work.step}", "a+") as gate:
                print("." * len(work.ranks), end="", file=gate, flush=True)
                fcntl.flock(gate, fcntl.LOCK_SH)
            for rank in work.ranks:
                job.push(rank, dict.fromkeys(tensors, work.params["w0"] - numpy.roll(noise, 1 + rank + work.step)))
    if leads:
        model = job.final()
        Path("digest").write_text(hashlib.sha256(b"".join(model[name].tobytes() for name in tensors)).hexdigest()[:16])


class Run(Switch):
    """A job with a given number of ranks on machines of one process each."""

    def __init__(self, machines: int, ranks: int, parameters: int, gated: tuple[int, ...] = ()) -> None:
        super().__init__(machines, 0)
        self.ranks = ranks
        self.gates = {step: self.enter_context(open(self.folder / f"step-{step}", "a")) for step in gated}
        for gate in self.gates.values():
            fcntl.flock(gate, fcntl.LOCK_EX)
        command = [testbed.PS, "run", "--python", sys.executable, "--job", "job", "-n", "1"]
        command += ["--machines", ",".join(map(address, range(machines)))] if machines > 1 else []
        command += [str(Path(__file__).resolve()), "--train", str(parameters), str(ranks)]
        self.launchers = [self.start(*self.on(machine), *command) for machine in range(machines)]

    def await_file(self, name: str, size: int) -> str:
        file = self.folder / name
        testbed.wait_until(lambda: file.exists() and file.stat().st_size >= size, f"{name} is reached", PATIENCE)
        return file.read_text()

    def advance_to(self, step: int) -> float:
        """Lets the job run until all ranks have the parameters of a step, and returns the seconds for that."""
        began = time.monotonic()
        for earlier, gate in self.gates.items():
            if earlier < step:
                gate.close()
        self.await_file(f"step-{step}", self.ranks)
        return time.monotonic() - began

    def cpu(self) -> list[float]:
        return [self.cpu_seconds(machine) for machine in range(len(self.holders))]

    def describe_cpu(self, before: list[float], units: float) -> str:
        used = [1e3 * (b - a) / units for a, b in zip(before, self.cpu())]
        return f"{mean(used):.1f} CPU ms on a mean machine, {median(used):.1f} on the median, {max(used):.1f} at most"


def measure(machines: int, parameters: int, loses_machine: bool) -> None:
    print(f"{machines} machines, {parameters / 1e6:g} M parameters")
    with Run(machines, machines, parameters, (WARM, MEASURED, LAST)) as run:
        print(f"  start: {run.advance_to(0):.1f} s")
        run.advance_to(WARM)
        before, steps = run.cpu(), MEASURED - WARM
        print(f"  step: {run.advance_to(MEASURED) / steps:.2f} s; {run.describe_cpu(before, steps)}")
        time.sleep(3)
        began, before = time.monotonic(), run.cpu()
        time.sleep(IDLE_SECONDS)
        print(f"  idle second: {run.describe_cpu(before, time.monotonic() - began)}")
        if not loses_machine:
            return
        run.advance_to(LAST)
        began = time.monotonic()
        run.unplug(machines - 1)
        testbed.kill_tree(run.launchers[-1].pid)
        run.gates[LAST].close()
        digest = run.await_file("digest", 16)
        print(f"  from the loss of a machine to the end: {time.monotonic() - began:.0f} s; digest {digest}")
    with Run(1, machines, parameters) as run:
        if (expected := run.await_file("digest", 16)) != digest:
            sys.exit(f"one process ends with the digest {expected}")
    print("  one process ends with the same digest")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--millions", type=float, default=4, help="of parameters")
    parser.add_argument("--no-loss", action="store_true")
    parser.add_argument("--train", type=int, nargs=2, help=argparse.SUPPRESS)
    parser.add_argument("machines", type=int, nargs="*", default=[4, 16])
    args = parser.parse_args()
    if args.train:
        return train(*args.train)
    if not all(3 <= count <= 250 for count in args.machines):
        parser.error("choose 3 to 250 machines")
    testbed.isolate()
    for count in args.machines:
        measure(count, int(args.millions * 1e6), not args.no_loss)


if __name__ == "__main__":
    main()
