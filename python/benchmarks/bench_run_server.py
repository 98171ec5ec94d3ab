"""A round of run_server beside one of submit, on a slow link; and the memory of run_server's script for each site.

    python python/benchmarks/bench_run_server.py link [--mbit 100] [--parameters 10000 1000000 5000000]
    python python/benchmarks/bench_run_server.py memory [--parameters 25000000]

The near host has the broker, and the server or the script. Both sites are on the far host and share the link, whose
round trip takes 80 ms. A site adds a constant to the model, so a round's time is that of its messages.
"""

from __future__ import annotations

import argparse
import os
import re
import statistics
import time
from pathlib import Path
from typing import Any

import numpy as np
import testbed
import tributary
from testbed import Sites

WARMUP, MEASURED = 2, 5  # rounds


class Client:
    """Notes when each call of fit begins."""

    def __init__(self, parameters: int) -> None:
        self.parameters = parameters
        self.calls: list[float] = []

    def get_parameters(self, config: dict) -> list[np.ndarray]:
        return [np.random.default_rng(0).random(self.parameters, np.float32)]

    def fit(self, arrays: list[np.ndarray], config: dict) -> tuple[list[np.ndarray], int, dict]:
        self.calls.append(time.monotonic())
        arrays[0] += np.float32(0.01)
        return arrays, 1, {}


class Mean:
    def aggregate(self, round: int, arrays: list[np.ndarray], results: list[Any]) -> list[np.ndarray]:
        return [np.asarray(sum(result.arrays[0] for result in results) / np.float32(len(results)))]


def run_site(bed: Sites, job: str, number: int, parameters: int, far: bool) -> None:
    if far:
        bed.move_far()
    client = Client(parameters)
    tributary.run_client(job, client, number=number, creds=str(bed.folder / f"keys/site-{number}.creds"), wait=300)
    (bed.folder / f"{job}-{number}.times").write_text(" ".join(map(str, np.diff(client.calls)[WARMUP:])))


def run_job(bed: Sites, job: str, parameters: int, sites: int, rounds: int, served: bool, hooks: Any = None) -> None:
    """Submits the job, or runs its script and notes the peak memory of that process and its Go child."""
    fields: dict[str, Any] = {"federated": {"clients": sites, "rounds": rounds}}
    if not served:
        tributary.submit(job, Client(parameters), **fields)
        return

    def note_memory(round: int, arrays: list[np.ndarray]) -> None:
        children = Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()
        peaks = [re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text()) for pid in ["self", *children]]
        (bed.folder / f"{job}.bytes").write_text(str(sum(1024 * int(peak[0]) for peak in peaks)))

    names = [f"site-{number}" for number in range(sites)]
    fields.update(sites=names, hooks=hooks, evaluate=note_memory, dir=bed.folder / job, eval={"every": rounds})
    tributary.run_server(job, Client(parameters), **fields)


def train(bed: Sites, job: str, parameters: int, sites: int, far: bool, *server: Any) -> None:
    processes = [bed.fork(run_job, bed, job, parameters, sites, *server)]
    processes += [bed.fork(run_site, bed, job, number, parameters, far) for number in range(sites)]
    testbed.wait_until(lambda: any(p.exitcode for p in processes) or all(p.exitcode == 0 for p in processes), job, 900)
    if any(process.exitcode for process in processes):
        raise RuntimeError(f"job {job} has failed")


def add_sites(bed: Sites, count: int) -> None:
    for number in range(count):
        bed.run(testbed.PS, "keys", "keys", "--add", f"site-{number}")


def measure_link(sizes: list[int], mbit: float) -> None:
    print(f"{'parameters':>10}  {'submit':>8}  {'run_server':>10}  ratio  (median seconds per round)")
    with Sites(mbit) as bed:
        add_sites(bed, 2)
        for parameters in sizes:
            seconds = []
            for served in (False, True):
                job = f"{'served' if served else 'submitted'}-{parameters}"
                train(bed, job, parameters, 2, True, WARMUP + MEASURED + 1, served)
                seconds.append(statistics.median(map(float, (bed.folder / f"{job}-0.times").read_text().split())))
            print(f"{parameters:>10}  {seconds[0]:8.3f}  {seconds[1]:10.3f}  {seconds[1] / seconds[0]:5.2f}")


def measure_memory(parameters: int) -> None:
    print(
        f"{'aggregation':<12}  {'2 sites':>8}  {'4 sites':>8}  per site  (peak MB, model of {4e-6 * parameters:.0f} MB)"
    )
    with Sites(100) as bed:
        add_sites(bed, 4)
        for name, hooks in (("built-in", None), ("hook", Mean())):
            peaks = []
            for sites in (2, 4):
                job = f"{name}-{sites}"
                train(bed, job, parameters, sites, False, 4, True, hooks)
                peaks.append(int((bed.folder / f"{job}.bytes").read_text()) / 1e6)
            print(f"{name:<12}  {peaks[0]:8.0f}  {peaks[1]:8.0f}  {(peaks[1] - peaks[0]) / 2:8.0f}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["link", "memory"])
    parser.add_argument("--mbit", type=float, default=100)
    parser.add_argument("--parameters", type=int, nargs="+")
    args = parser.parse_args()
    os.environ.pop("GOGC", None)  # The peaks are those of the default garbage collector.
    testbed.isolate()
    if args.what == "link":
        measure_link(args.parameters or [10_000, 1_000_000, 5_000_000], args.mbit)
    else:
        measure_memory((args.parameters or [25_000_000])[0])
