"""Measures `tributary flower simulate` beside Flower's own simulation, with the same app and as many processes.

The two sides take turns. Ours records all that a resume needs. Flower's runs through `run_simulation`, and so without
the time that `flwr run` takes to start a SuperLink. Ray contacts outside addresses, so the benchmark enters a network
namespace that has only loopback. It needs Linux, root, iproute2 and flwr[simulation]; `make bench-flower` runs it.
"""

import argparse
import contextlib
import importlib.metadata
import json
import math
import os
import pathlib
import resource
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from typing import NamedTuple

SCRIPT = pathlib.Path(__file__).resolve().with_name("flower_script.py")
PROJECT = """[project]
name = "benchmark"
version = "1"
[tool.flwr.app.components]
serverapp = "flower_script:server"
clientapp = "flower_script:client"
"""
SIDES = ("tributary", "flower")
RUN_SECONDS = 600
EXIT_SECONDS = 10


class Case(NamedTuple):
    title: str
    nodes: int
    parameters: int
    rounds: int
    is_whole: bool  # The figure is the whole command. Otherwise it is the median round after the first.


CASES = {
    "study": Case("a study of 10 nodes and 10 rounds", 10, 10_000, 10, True),
    "nodes": Case("a round of 100 nodes", 100, 10_000, 4, False),
    "large": Case("a round of 10 nodes with 10 M parameters", 10, 10_000_000, 3, False),
}


def isolate() -> None:
    """Continues as the first process of new namespaces, so that Ray reaches nothing, and leaves nothing behind."""
    if os.getpid() != 1:
        unshare = ["unshare", "--net", "--pid", "--fork", "--mount-proc", "--kill-child"]
        os.execvp(unshare[0], [*unshare, sys.executable, *sys.argv])
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        sys.exit("bench_flower: its network namespace has other interfaces than loopback, so Ray is not started")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def cpu_seconds() -> float:
    """Waits for the orphans of a run, and returns the CPU time of the ended processes whose parents waited too."""
    deadline = time.monotonic() + EXIT_SECONDS
    with contextlib.suppress(ChildProcessError):
        while time.monotonic() < deadline:
            if os.waitpid(-1, os.WNOHANG)[0] == 0:
                time.sleep(0.05)
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def run(side: str, case: Case, processes: int) -> tuple[float, float]:
    """Returns the figure of a case, and the CPU time of its whole command."""
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        shutil.copy(SCRIPT, folder)
        (folder / "pyproject.toml").write_text(PROJECT)
        # Without this file in its home, Ray asks for cloud metadata even with its usage statistics off.
        (folder / "ray_bootstrap_config.yaml").write_text("{}\n")
        environment = {
            **os.environ,
            "FLOWER_CASE": json.dumps({**case._asdict(), "processes": processes, "result": f"{name}/result.json"}),
            "HOME": name,
            "RAY_TMPDIR": name,
            "FLWR_TELEMETRY_ENABLED": "0",
            "RAY_USAGE_STATS_ENABLED": "0",
            "TRIBUTARY_PYTHON": sys.executable,
        }
        flags = ["--dir=study", f"--nodes={case.nodes}", f"--processes={processes}"]
        ours = [os.path.abspath(os.environ["TRIBUTARY_PS"]), "flower", "simulate", ".", *flags]
        command = ours if side == "tributary" else [sys.executable, SCRIPT.name]
        cpu, began = cpu_seconds(), time.perf_counter()
        with (folder / "log").open("w") as log:
            ended = subprocess.run(command, cwd=name, env=environment, stdout=log, stderr=log, timeout=RUN_SECONDS)
        whole = time.perf_counter() - began
        cpu = cpu_seconds() - cpu
        if ended.returncode:
            sys.exit(f"bench_flower: {side} has failed:\n{(folder / 'log').read_text()[-3000:]}")
        result = json.loads((folder / "result.json").read_text())
    if not math.isclose(result["value"], case.rounds * (case.nodes - 1) / 2, rel_tol=1e-4):
        sys.exit(f"bench_flower: {side} has the wrong result {result['value']}")
    return whole if case.is_whole else statistics.median(result["rounds"][1:]), cpu


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", help=f"some of {', '.join(CASES)}")
    parser.add_argument("--processes", type=int, default=2)
    parser.add_argument("--turns", type=int, default=3)
    args = parser.parse_args()
    if unknown := set(args.rows) - CASES.keys():
        parser.error(f"there is no row {min(unknown)}")
    isolate()
    versions = ", ".join(f"{name} {importlib.metadata.version(name)}" for name in ("flwr", "ray"))
    print(f"{versions}; {args.processes} processes on {os.cpu_count()} cores; medians of {args.turns} turns")
    for case in (CASES[row] for row in args.rows or CASES):
        load = os.getloadavg()[0]
        turns = [[run(side, case, args.processes) for side in SIDES] for _ in range(args.turns)]
        (ours, our_cpu), (theirs, their_cpu) = (map(statistics.median, zip(*side)) for side in zip(*turns))
        print(
            f"{case.title}: {ours:.3f} s, and {theirs:.3f} s in Flower, which is {theirs / ours:.1f} times as long; "
            f"the commands use {our_cpu:.1f} and at least {their_cpu:.1f} s of CPU; the load was {load:.1f}",
            flush=True,
        )


if __name__ == "__main__":
    main()
