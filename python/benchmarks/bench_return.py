"""Where the seconds go when one of four machines loses power and returns, and what replicas cost in a calm step.

    python python/benchmarks/bench_return.py [--millions 40] [--mbit 1000] [--lose MACHINE ...] [REPLICAS ...]

Machines are network namespaces, as in bench_machines.py. For each number of replicas it measures calm steps. With
replicas, machines are then lost and return one after another, and it prints the steps beside the coordinator's log.
"""

from __future__ import annotations

import argparse
import contextlib
import datetime
import json
import socket
import subprocess
import sys
import threading
import time
from typing import NamedTuple

import testbed
from switch import Switch, address

MACHINES = 4
WARMUP, CALM = 2, 5  # steps
EVENTS = ("decision", "counts as lost", "is back", "joined", "is silent")  # parts of the log's messages


class Batch(NamedTuple):
    time: float  # when it began
    machine: str
    step: int
    rank: int


def train(parameters: int, compute: float, settings: dict) -> None:
    """Appends a line to the file `batches` whenever it begins a batch."""
    import tensors
    import tributary

    gradients, model = tensors.Gradients(parameters), {"w": tensors.weights(parameters)}
    gradient = gradients.draw()
    with tributary.join("job", model, rule="adamw", lr=tensors.RATE, steps=10**5, settings=settings) as session:
        while True:
            work = session.pull()
            for rank in work.ranks:
                with open("batches", "a") as log:
                    log.write(json.dumps([time.time(), socket.gethostname(), work.step, rank]) + "\n")
                time.sleep(compute)
                session.push(rank, {"w": gradients.draw(gradient)})


class Trial:
    """Four machines that train with the given number of replicas."""

    def __init__(self, switch: Switch, args: argparse.Namespace, replicas: int) -> None:
        self.switch = switch
        self.args = args
        self.replicas = replicas
        self.most_memory = 0  # of a machine that stays
        (switch.folder / "batches").touch()
        self.launchers = [self._launch(machine) for machine in range(MACHINES)]

    def _launch(self, machine: int) -> int:
        args = self.args
        command = [testbed.PS, "run", "--python", sys.executable, "--job", "job"]
        command += ["--replicas", str(self.replicas), "--bundle", str(args.bundle)]
        command += ["--machines", ",".join(map(address, range(MACHINES))), __file__, "train"]
        command += [json.dumps([int(1e6 * args.millions), args.compute / args.bundle, args.settings])]
        return self.switch.start(*self.switch.on(machine), *command).pid

    def batches(self) -> list[Batch]:
        return [Batch(*json.loads(line)) for line in (self.switch.folder / "batches").read_text().split("\n")[:-1]]

    def await_steps(self, count: int) -> None:
        """Waits until the given number of further steps has begun."""
        last = max((batch.step for batch in self.batches()), default=-1) + count
        testbed.wait_until(lambda: any(batch.step >= last for batch in self.batches()), f"step {last} begins")

    def watch_memory(self, machines: list[int], stop: threading.Event) -> None:
        while not stop.wait(1):
            with contextlib.suppress(OSError):  # A process has just ended.
                self.most_memory = max(self.most_memory, *map(self.switch.memory, machines))

    def events(self) -> list[tuple[float, str]]:
        """Returns the times and texts of the decisions, and of the lost workers and brokers, in all machines' logs."""
        found = []
        for path in self.switch.folder.glob("runs/job/machine-*/log.jsonl"):
            for line in map(json.loads, path.read_text().split("\n")[:-1]):
                if any(part in line["msg"] for part in EVENTS):
                    when = datetime.datetime.fromisoformat(line["time"]).timestamp()
                    found.append((when, f"{path.parent.name}: {line['msg'][:160]}"))
        return found

    def has_shards(self, machine: int) -> bool:
        """Reports, after a step, whether the machine's server has shards."""
        self.await_steps(1)
        command = [*self.switch.on(machine), testbed.PS, "status", "job", "--json"]
        output = subprocess.run(command, cwd=self.switch.folder, capture_output=True).stdout
        shards = json.loads(output or "{}").get("shards") or []
        return any(shard["node"] == f"ps-{machine + 1}" for shard in shards)

    def measure_calm_step(self) -> None:
        switch, machines = self.switch, range(MACHINES)
        marks = []
        for count in (1 + WARMUP, CALM):
            self.await_steps(count)
            cpu = sum(switch.cpu_seconds(machine) for machine in machines) / MACHINES
            marks.append([time.monotonic(), cpu, *(count for machine in machines for count in switch.traffic(machine))])
        seconds, cpu, *traffic = ((b - a) / CALM for a, b in zip(*marks))
        memory = sum(switch.memory(machine) for machine in machines) / MACHINES
        print(
            f"replicas {self.replicas}: a calm step takes {seconds:.2f} s, and the busiest link carries "
            f"{max(traffic) / (4e6 * self.args.millions):.2f} models; a machine needs {cpu:.2f} s of CPU time "
            f"without its script, and {memory / 1e6:.0f} MB of memory with it"
        )

    def lose_and_return(self, machine: int) -> None:
        lost, back = time.time(), threading.Event()
        others = [other for other in range(MACHINES) if other != machine]
        threading.Thread(target=self.watch_memory, args=(others, back), daemon=True).start()
        self.switch.unplug(machine)
        testbed.kill_tree(self.launchers[machine])
        time.sleep(self.args.away)
        self.await_steps(2)
        returned = time.time()
        self.switch.boot(machine)
        self.launchers[machine] = self._launch(machine)
        testbed.wait_until(lambda: self.computes(machine, returned), "the machine computes again")
        testbed.wait_until(lambda: self.has_shards(machine), "the machine has shards again")
        self.await_steps(2)
        name = f"machine-{machine + 1}"
        self.print_history(lost, [(lost, f"{name} loses power"), (returned, f"{name} starts again")])
        back.set()
        print(f"a machine that stayed needed up to {self.most_memory / 1e6:.0f} MB of memory, sampled every second")

    def computes(self, machine: int, since: float) -> bool:
        return any(batch.time > since and batch.machine == f"m{machine}" for batch in self.batches())

    def print_history(self, lost: float, own_events: list[tuple[float, str]]) -> None:
        """Prints the events since the loss, and the steps from the one that it has interrupted."""
        batches = self.batches()
        first = max(batch.step for batch in batches if batch.time < lost)
        lines = own_events + [event for event in self.events() if event[0] > lost]
        for step in range(first, batches[-1].step):
            own = [batch for batch in batches if batch.step == step]
            end = min(batch.time for batch in batches if batch.step > step)
            again = len(own) - len({batch.rank for batch in own})
            text = f"step {step} takes {end - own[0].time:.1f} s on {len({batch.machine for batch in own})} machines"
            lines.append((own[0].time, text + (f", and computes {again} batches again" if again else "")))
        for when, text in sorted(lines):
            print(f"{when - lost:7.1f} s  {text}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--millions", type=float, default=40, help="parameters of the model")
    parser.add_argument("--mbit", type=float, default=1000, help="the rate of a link")
    parser.add_argument("--compute", type=float, default=2.5, help="seconds for all batches of a machine")
    parser.add_argument("--bundle", type=int, default=1, help="ranks of a machine")
    parser.add_argument("--away", type=float, default=30, help="least seconds until a machine returns")
    parser.add_argument("--settings", type=json.loads, default={}, help="further fields of the job, as JSON")
    parser.add_argument("--lose", type=int, action="append", choices=range(1, MACHINES + 1), help="default: 2")
    parser.add_argument("replicas", type=int, nargs="*", default=[1, 2])
    args = parser.parse_args()
    testbed.isolate()
    for replicas in args.replicas:
        with Switch(MACHINES, args.mbit) as switch:
            trial = Trial(switch, args, replicas)
            trial.measure_calm_step()
            for place in (args.lose or [2]) if replicas > 1 else []:
                trial.lose_and_return(place - 1)


if __name__ == "__main__":
    if sys.argv[1:2] == ["train"]:
        train(*json.loads(sys.argv[2]))
    else:
        main()
