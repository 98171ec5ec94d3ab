"""What a crash and a missing machine cost four workers, beside elastic torchrun, which restarts from a checkpoint.

    python python/benchmarks/bench_goodput.py [ROW ...]

Each worker has its own launcher, as on a machine of its own. First a worker is killed, and its launcher restarts it.
Then a launcher and its worker are killed for good. Goodput is the compute in new batches, divided by what four workers
could have computed. Compute and loading are sleeps. torchrun restarts all processes, so busy cores count against it.
In the rows "hang" and "torchrun-hang" a worker instead sleeps for ever, and both have the same timeout.
In "machine" and "torchrun-machine" a whole machine is killed, with its server and broker; both save every 10 steps.
"""

from __future__ import annotations

import argparse
import datetime
import itertools
import json
import os
import sys
import time
from typing import Any, Iterator, NamedTuple

import testbed
from testbed import PS, Testbed

WORKERS, SAVE_EVERY = 4, 10
COMPUTE, LOADING, WINDOW = 0.5, 5, 60  # seconds: of a worker in a step, at a process's start, and after each failure
TIMEOUT = 10  # seconds for which a step may hang
SETTINGS: dict[str, dict[str, Any]] = {
    "torchrun": {},
    "default": {},
    "bundle": {"bundle": WORKERS - 1},
    "shrink": {"on_loss": "shrink"},
    "spare": {},
    "diloco": {},
    "torchrun-machine": {},
    "machine": {"bundle": WORKERS - 1, "checkpoint": {"every": SAVE_EVERY}},
    "torchrun-hang": {},
    "hang": {"timeouts": {"step": f"{TIMEOUT}s"}},
}


class Batch(NamedTuple):
    ended: float
    seconds: float
    machine: int
    pid: int
    rank: int
    step: int


# Each of the next three functions yields the model, the optimizer, the rank and the step for every batch.


def under_torchrun(model: Any, optimizer: Any, row: str) -> Iterator[tuple]:
    import torch

    torch.distributed.init_process_group("gloo")
    first, rank = 0, torch.distributed.get_rank()
    if os.path.exists("saved"):
        first, weights, state = torch.load("saved")
        model.load_state_dict(weights)
        optimizer.load_state_dict(state)
    ddp = torch.nn.parallel.DistributedDataParallel(model)
    if row == "torchrun-hang":  # The start keeps its longer timeout, as a first step does under Tributary.
        torch.distributed.distributed_c10d._set_pg_timeout(datetime.timedelta(seconds=TIMEOUT))
    for step in itertools.count(first):
        if rank == 0 and step % SAVE_EVERY == 0:
            torch.save((step, model.state_dict(), optimizer.state_dict()), "saving")
            os.replace("saving", "saved")
        yield ddp, optimizer, rank, step


def as_learner(model: Any, optimizer: Any, row: str) -> Iterator[tuple]:
    import tributary

    learner = tributary.DiLoCo(model, optimizer, "job", every=10, fragments=2, steps=10**5, ranks=WORKERS)
    for step in itertools.count():
        yield model, learner.inner, os.getpid(), step


def as_worker(model: Any, optimizer: Any, row: str) -> Iterator[tuple]:
    import tributary

    ranks = WORKERS * SETTINGS[row].get("bundle", 1)
    wrapped = tributary.wrap(model, optimizer, "job", steps=10**6, ranks=ranks, settings=SETTINGS[row])
    while True:
        yield model, wrapped, *wrapped.unit


def work(row: str, machine: int) -> None:
    loaded = time.monotonic() + LOADING  # This includes the import, which torchrun's processes repeat on shared cores.
    import torch

    time.sleep(max(0, loaded - time.monotonic()))
    torch.manual_seed(0)
    linear = torch.nn.Linear(300, 300)
    torch.manual_seed(os.getpid())
    seconds = COMPUTE / SETTINGS[row].get("bundle", 1)
    batches = {"torchrun": under_torchrun, "diloco": as_learner}.get(row.split("-")[0], as_worker)
    with open("batches", "a", buffering=1) as log:
        for model, optimizer, rank, step in batches(linear, torch.optim.AdamW(linear.parameters()), row):
            optimizer.zero_grad()
            time.sleep(10**6 if os.path.exists(f"hang-{os.getpid()}") else seconds)
            model(torch.randn(4, 300)).sum().backward()
            optimizer.step()
            log.write(json.dumps(Batch(time.monotonic(), seconds, machine, os.getpid(), rank, step)) + "\n")


def launch(bed: Testbed, row: str, machine: int) -> int:
    """Starts a machine's launcher, and returns its process ID."""
    command = [PS, "run", "-n", "1", "--nats", "nats://127.0.0.1:4222", "--python", sys.executable]
    if row == "machine":
        hosts = [f"127.0.0.{i + 1}" for i in range(WORKERS)]
        command = [PS, "run", "--machines", ",".join(hosts), "--host", hosts[machine], "--python", sys.executable]
    if row.startswith("torchrun"):
        command = [sys.executable, "-m", "torch.distributed.run", f"--nnodes={WORKERS - 1}:{WORKERS}"]
        command += ["--local-addr=127.0.0.1", "--rdzv-backend=c10d", "--rdzv-endpoint=127.0.0.1:29400", "--rdzv-id=job"]
        command += [f"--rdzv-conf=is_host={int(machine == 0)},last_call_timeout=2,keep_alive_interval=1"]
    command += ["--max-restarts=100", os.path.abspath(__file__), row]
    env = dict(GOODPUT_MACHINE=str(machine), GLOO_SOCKET_IFNAME="lo", TORCH_DISABLE_SHARE_RDZV_TCP_STORE="1")
    return bed.start(*command, **env).pid


def new_batches(bed: Testbed, seconds: float) -> list[Batch]:
    """Returns the batches of the last seconds, without those that repeat earlier ones."""
    first: dict[tuple[int, int], Batch] = {}
    for line in (bed.folder / "batches").read_text().split("\n")[:-1]:
        batch = Batch(*json.loads(line))
        first.setdefault((batch.rank, batch.step), batch)
    since = time.monotonic() - seconds
    return sorted(batch for batch in first.values() if batch.ended > since)


def observe(bed: Testbed, seconds: float) -> tuple[float, float]:
    """Returns the goodput of the next seconds, and their longest time without a new batch."""
    began = time.monotonic()
    time.sleep(seconds)
    batches = new_batches(bed, seconds)
    times = [began, *(batch.ended for batch in batches), began + seconds]
    return sum(batch.seconds for batch in batches) / (WORKERS * seconds), max(b - a for a, b in zip(times, times[1:]))


def await_workers(bed: Testbed, count: int) -> Batch:
    """Waits until enough workers train. It returns a batch of one that may fail: machine 0 has torchrun's store."""
    testbed.wait_until(lambda: len({batch.pid for batch in new_batches(bed, 2)}) == count, f"{count} workers train")
    return [batch for batch in new_batches(bed, WINDOW) if batch.machine > 0][-1]


def measure_hang(bed: Testbed, row: str) -> None:
    (bed.folder / f"hang-{await_workers(bed, WORKERS).pid}").touch()
    goodput, pause = observe(bed, WINDOW)
    print(
        f"{row:14}in the minute after a hang {goodput:.2f}, with a pause of {pause:.1f} s at a timeout of {TIMEOUT} s; "
        f"load average {os.getloadavg()[0]:.1f}"
    )


def measure_machine(bed: Testbed, row: str, launcher: int) -> None:
    halfway = SAVE_EVERY + SAVE_EVERY // 2
    testbed.wait_until(lambda: any(batch.step >= halfway for batch in new_batches(bed, 2)), f"step {halfway} ends")
    testbed.kill_tree(launcher)
    goodput, pause = observe(bed, WINDOW)
    print(
        f"{row:17}in the minute after a machine's loss {goodput:.2f}, with a pause of {pause:.1f} s; "
        f"load average {os.getloadavg()[0]:.1f}"
    )


def measure(row: str) -> None:
    machines = WORKERS + (row == "spare")
    with Testbed() as bed:
        (bed.folder / "batches").touch()
        if not row.startswith("torchrun") and row != "machine":
            bed.start(PS, "serve", "--embed", "--dir", "ps")
        launchers = [launch(bed, row, machine) for machine in range(machines)]
        await_workers(bed, WORKERS)
        if row.endswith("hang"):
            measure_hang(bed, row)
            return
        if row.endswith("machine"):
            measure_machine(bed, row, launchers[1])
            return
        calm, _ = observe(bed, WINDOW / 2)
        testbed.kill_tree(await_workers(bed, WORKERS).pid)
        crashed, pause = observe(bed, WINDOW)
        testbed.kill_tree(launchers[await_workers(bed, WORKERS).machine])
        time.sleep(5)
        await_workers(bed, machines - 1)
        missing, _ = observe(bed, WINDOW / 2)
    print(
        f"{row:10}goodput {calm:.2f}; in the minute after a crash {crashed:.2f}, with a pause of {pause:.1f} s; "
        f"without one machine {missing:.2f}; load average {os.getloadavg()[0]:.1f}"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", default=list(SETTINGS), help=", ".join(SETTINGS))
    rows = parser.parse_args().rows
    if unknown := set(rows) - set(SETTINGS):
        parser.error(f"there is no row {min(unknown)}; choose from {', '.join(SETTINGS)}")
    if machine := os.environ.get("GOODPUT_MACHINE"):
        work(rows[0], int(machine))
        return
    testbed.isolate()
    for row in rows:
        measure(row)


if __name__ == "__main__":
    main()
