"""The figures of docs/benchmarks.md about Python workers: `make bench-python`.

Runs of both sides take turns; a line has the median ratio and its range.
"""

import json
import os
import resource
import signal
import statistics
import subprocess
import sys
import time

import numpy as np
import torch

import tributary
from cluster import PS, Cluster
from tributary._worker import program

torch.set_num_threads(1)
WARMUP = 3


def job(name, n, steps):
    return {"name": name, "model": {"kind": "tensors", "tensors": [{"name": "w", "shape": [n]}]}, "data": {"name": "none"}, "workers": 1, "steps": steps,
            "optimizer": {"rule": "adamw"}, "checkpoint": {"every": 0}, "eval": {"every": 0}}


class Timer:
    """The median step after the warm-up, in seconds, and processor seconds of children."""

    def __init__(self):
        self.at = []
        self.children = self.cpu()

    @staticmethod
    def cpu():
        r = resource.getrusage(resource.RUSAGE_CHILDREN)
        return r.ru_utime + r.ru_stime

    def step(self):
        self.at.append(time.perf_counter())

    def spent(self):
        return self.cpu() - self.children

    def result(self):
        begun = self.at[WARMUP:]
        return statistics.median(b - a for a, b in zip(begun, begun[1:])), self.spent()


def go(cluster, name, n, steps):
    file = cluster.path(name + ".yaml")
    with open(file, "w") as f:
        json.dump(job(name, n, steps), f)
    subprocess.run([PS, "submit", file, "--nats", cluster.nats], check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    timer = Timer()
    out = subprocess.run([program(), "bench", "--nats", cluster.nats, "--job", name, "--name", "go", "--warmup", str(WARMUP)], check=True, capture_output=True,
                         start_new_session=True)  # as the child has: Linux shares processors between sessions
    return statistics.median(json.loads(out.stdout)["took_ns"]) / 1e9, timer.spent()


def settings():
    return {"checkpoint": {"every": 0}, "eval": {"every": 0}}


def session(cluster, name, n, steps):
    timer = Timer()
    with tributary.join(name, {"w": np.zeros(n, np.float32)}, rule="adamw", steps=steps, nats=cluster.nats, settings=settings()) as s:
        try:
            while True:
                s.pull()
                timer.step()
                if len(timer.at) == 1:
                    s.gradient(0)["w"][:] = 1e-3  # the same memory in every step
                s.push(0, pull=True)
        except tributary.Done:
            pass
    return timer.result()


def optimizer(cluster, name, n, steps):
    timer = Timer()
    model = torch.nn.Linear(n // 1000, 1000, bias=False)
    opt = tributary.Optimizer(model, name, steps=steps, nats=cluster.nats, settings=settings(), recompute=True)
    model.weight.grad = torch.full_like(model.weight, 1e-3)
    while not opt.ended:
        _ = opt.unit
        timer.step()
        opt.step()
    opt.close()
    return timer.result()


def processor(kind, cluster, name, n, steps):
    """Seconds per step, without what a worker takes to begin and to end."""
    few = 5
    return (kind(cluster, name, n, steps)[1] - kind(cluster, name + "-few", n, few)[1]) / (steps - few)


def show(what, ratios, must):
    print(f"{what:62}  {statistics.median(ratios):6.3f}  ({min(ratios):.3f} to {max(ratios):.3f})  must {must}", flush=True)


def steps(cluster, rounds):
    for n, count in ((1_000_000, 120), (10_000_000, 20)):
        ratios = {"session": [], "optimizer": [], "cpu": []}
        for i in range(rounds):
            base = go(cluster, f"go-{n}-{i}", n, count)
            for kind in (session, optimizer):
                wall, _ = kind(cluster, f"{kind.__name__}-{n}-{i}", n, count)
                ratios[kind.__name__].append(wall / base[0])
            ratios["cpu"].append(processor(session, cluster, f"cpu-{n}-{i}", n, count) / processor(go, cluster, f"cpu-go-{n}-{i}", n, count))
        print(f"a step of the Go API with {n // 10**6} M parameters: {base[0] * 1e3:.1f} ms")
        show(f"{n // 10**6} M: step of Session / Go", ratios["session"], "≤ 1.1")
        show(f"{n // 10**6} M: step of Optimizer / Go", ratios["optimizer"], "≤ 1.2")
        show(f"{n // 10**6} M: processor time of the child / Go worker", ratios["cpu"], "≤ 1.05")


def pauses(cluster, rounds):
    """The longest wait of one worker after another was killed, in timeouts.worker."""
    ratios = []
    for i in range(rounds):
        name = f"pause-{i}"
        with tributary.join(name, {"w": np.zeros(1000)}, rule="sgd", lr=0.1, steps=10**9, ranks=2, nats=cluster.nats) as s:
            other = os.fork()
            if other == 0:
                t = tributary.join(name, {"w": np.zeros(1000)}, nats=cluster.nats)
                while True:
                    t.push(t.pull().ranks[0], {"w": np.zeros(1000)})
            killed = longest = work = None
            shared = 0
            while killed is None or len(work.ranks) < 2:
                begin = time.perf_counter()
                work = s.pull()
                shared += len(work.ranks) == 1
                if killed is not None:
                    longest = max(longest, time.perf_counter() - begin)
                elif shared == 50:
                    os.kill(other, signal.SIGKILL)
                    killed, longest = time.perf_counter(), 0.0
                for rank in work.ranks:
                    s.push(rank, {"w": np.zeros(1000)})
            os.waitpid(other, 0)
        ratios.append(longest / 2)  # timeouts.worker is 2 s
    show("pause after kill -9 of a worker / timeouts.worker", ratios, "≤ 0.25")


def traffic(cluster):
    """Bytes that the child moves per inner step, through sockets alone."""
    os.environ["TRIBUTARY_DIRECT"] = "off"
    every, n, moved = 10, 1_000_000, []
    for diloco in (True, False):
        model = torch.nn.Linear(n // 1000, 1000, bias=False)
        if diloco:
            inner = torch.optim.SGD(model.parameters(), lr=0.1)
            sync = tributary.DiLoCo(model, inner, "bytes-diloco", every=every, steps=12, nats=cluster.nats, settings=settings())
            opt = sync.outer
        else:
            opt = inner = tributary.Optimizer(model, "bytes", steps=12 * every, nats=cluster.nats, settings=settings())
        model.weight.grad = torch.full_like(model.weight, 1e-3)

        def total():
            with open(f"/proc/{opt.session._worker.process.pid}/io") as f:
                return sum(int(line.split()[1]) for line in f if line[:5] in ("rchar", "wchar"))

        begin = total()
        for _ in range(10 * every):
            _ = opt.unit
            inner.step()
        moved.append(total() - begin)
        opt.close()
    show(f"bytes per inner step of DiLoCo × every ({every}) / Optimizer", [every * moved[0] / moved[1]], "≤ 1.05")


if __name__ == "__main__":
    os.environ.setdefault("TRIBUTARY_DIRECT", "tcp")
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else 5
    cluster = Cluster()
    try:
        print(f"{os.cpu_count()} processors, load {os.getloadavg()[0]:.1f} at the beginning")
        steps(cluster, rounds)
        pauses(cluster, rounds)
        traffic(cluster)
        print(f"load {os.getloadavg()[0]:.1f} at the end")
    finally:
        cluster.close()
