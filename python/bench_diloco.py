"""The experiments and figures of docs/diloco.md, on real servers (Linux): make bench-diloco."""

import argparse
import collections
import contextlib
import multiprocessing
import os
import pydoc_data.topics
import socket
import statistics
import subprocess
import tempfile
import time
from typing import Any, Callable, Iterator, Optional

import torch

import tributary
from cluster import PS, Cluster, until
from proxy import Proxy

torch.set_num_threads(1)
PROCESSES = multiprocessing.get_context("forkserver")
PROCESSES.set_forkserver_preload(["torch"])

# Inner steps last at least `seconds`, so that learners on few cores have the speeds that are meant.
Size = collections.namedtuple("Size", "width learners steps every seconds seeds pairs")
SIZES = {"full": Size(64, 8, 640, 32, 0.12, 3, 5), "reduced": Size(32, 4, 384, 32, 0.12, 2, 3)}
CONTEXT, BATCH = 24, 6  # per learner
TEXT = torch.tensor(list(" ".join("".join(pydoc_data.topics.topics.values()).split()).encode("ascii", "ignore"))) - 32  # Python's manual
WINDOWS = TEXT.unfold(0, CONTEXT + 1, CONTEXT + 1)
TRAIN, HELD = WINDOWS[:-1000], WINDOWS[-1000:]


class GPT(torch.nn.Module):
    """Returns the loss of predicting each next character."""

    def __init__(self, width: int, seed: int) -> None:
        super().__init__()
        torch.manual_seed(seed)
        self.tokens, self.places = torch.nn.Embedding(95, width), torch.nn.Parameter(torch.zeros(CONTEXT, width))
        self.blocks = torch.nn.ModuleList(torch.nn.TransformerEncoderLayer(width, 2, 4 * width, 0, batch_first=True, norm_first=True) for _ in range(4))
        self.head = torch.nn.Sequential(torch.nn.LayerNorm(width), torch.nn.Linear(width, 95))
        self.mask = torch.full((CONTEXT, CONTEXT), float("-inf")).triu(1)

    def forward(self, text: torch.Tensor) -> torch.Tensor:
        h = self.tokens(text[:, :-1]) + self.places
        for block in self.blocks:
            h = block(h, self.mask)
        return torch.nn.functional.cross_entropy(self.head(h).flatten(0, 1), text[:, 1:].flatten())


def fit(model: GPT, inner: Any, batches: Any, seen: Any, seconds: float = 0) -> None:
    for text in batches:
        began = time.monotonic()
        inner.zero_grad()
        model(text).backward()
        seen.value += len(text)
        time.sleep(max(0, began + seconds - time.monotonic()))
        inner.step()


def gpt_learner(i: int, nats: str, size: Size, seed: int, seen: Any, options: dict) -> None:
    model, options = GPT(size.width, seed), {"steps": size.steps // size.every, **options}
    inner = torch.optim.AdamW(model.parameters(), lr=3e-3)
    seconds = size.seconds * (2 if options.pop("uneven", False) and i % 2 else 1)
    settings = {"workers": size.learners, "seed": seed, "timeouts": {"worker": "1m"}, **options.pop("settings", {})}
    with contextlib.suppress(tributary.Done):
        sync = tributary.DiLoCo(model, inner, "bench", nats=nats, every=size.every, ranks=size.learners, settings=settings, **options)
        batch = {"global_batch": BATCH * size.learners} if "fragments" in options else {"batch_size": BATCH}
        fit(model, inner, sync.loader(TRAIN, seed=seed, **batch), seen[i], seconds)
        sync.close()


def run(cluster: Cluster, count: int, target: Callable, *args: Any, kills: Optional[float] = None) -> float:
    """Runs learners to the job's end, and returns its seconds. Every `kills` seconds one is killed and started again."""
    def start(i: int) -> Any:
        p = PROCESSES.Process(target=target, args=(i, cluster.nats, *args), daemon=True)
        p.start()
        return p

    learners, victim = [start(i) for i in range(count)], 0
    until(lambda: cluster.decisions("bench"), 180)
    began = time.monotonic()
    while learners[victim].join(kills) or learners[victim].is_alive():
        learners[victim].kill()
        learners[victim], victim = start(victim), (victim + 1) % (count - 1)
    took = time.monotonic() - began
    for p in learners:
        p.join()
        if p.exitcode:
            raise SystemExit("a learner has failed")
    return took


def train(size: Size, seed: int, batch: int = 0, kills: Optional[float] = None, **options: Any) -> tuple:
    """Validation loss, examples and seconds of a job or, with a batch, of a plain loop."""
    model, seen, took = GPT(size.width, seed), [PROCESSES.RawValue("q") for _ in range(size.learners)], float("nan")
    if batch:
        fit(model, torch.optim.AdamW(model.parameters(), lr=3e-3), (TRAIN[torch.randint(len(TRAIN), (batch,))] for _ in range(size.steps)), seen[0])
    else:
        with contextlib.closing(Cluster()) as cluster:
            took = run(cluster, size.learners, gpt_learner, size, seed, seen, options, kills=kills)
            tributary.load("bench", model, nats=cluster.nats)
    with torch.no_grad():
        return float(model(HELD)), sum(n.value for n in seen), took


def experiments(size: Size) -> None:
    print(f"{size}, {sum(p.numel() for p in GPT(size.width, 0).parameters())} parameters")
    n, streaming = size.learners, dict(fragments=4, encoding="int4")
    kinds: dict[str, dict] = {
        "data-parallel": dict(batch=BATCH * n),
        "one learner alone": dict(batch=BATCH),
        "whole model, synchronous, uneven speeds": dict(uneven=True),
        "delayed Nesterov, quorum 1, uneven speeds": dict(uneven=True, rule="delayed_nesterov", period=n, steps=n * size.steps // size.every,
                                                          settings={"closing": {"quorum": 1, "grace": "1ms", "late": "count", "max_lag": 4 * n}}),
        "4 fragments, f32": dict(fragments=4),
        "4 fragments, int4": streaming,
        "4 fragments, int4, with kills": dict(streaming, kills=size.steps * size.seconds / 3.5),
    }
    print("| run | validation loss | by seed | examples | seconds |")
    for name, options in kinds.items():
        loss, seen, took = zip(*(train(size, seed, **options) for seed in range(1, size.seeds + 1)))
        print(f"| {name} | {statistics.mean(loss):.3f} | {', '.join(f'{x:.3f}' for x in loss)} | {statistics.mean(seen):.0f} | {statistics.mean(took):.0f} |", flush=True)
    with tempfile.TemporaryDirectory() as folder:
        out = subprocess.run([PS, "simulate", "examples/diloco/learners.yaml", "--dir", folder], check=True, capture_output=True, text=True).stdout
    print(*(line for line in out.splitlines() if line.startswith("goodput")))


PARAMS, STEP = 10_000_000, 0.1  # the figures' model; its inner step is a pause, as for an accelerator


class Drift(torch.optim.Optimizer):
    """Changes every 64th parameter, so that no block of an update is 0."""

    def __init__(self, seconds: float) -> None:
        self.model, self.seconds = torch.nn.Linear(PARAMS // 1000, 1000, bias=False), seconds
        super().__init__(self.model.parameters(), {})

    def step(self, closure: Any = None) -> Any:
        end = time.monotonic() + self.seconds
        self.model.weight.data.view(-1)[::64] += 1e-4
        time.sleep(max(0, end - time.monotonic()))

    def join(self, nats: str, workers: int = 1, **options: Any) -> Any:
        options = {"every": 100, "fragments": 8, "steps": 1000, **options}
        return tributary.DiLoCo(self.model, self, "bench", nats=nats, encoding="int4", settings={"workers": workers, "checkpoint": {"every": 0}}, **options)

    def rate(self, steps: int) -> float:
        began = time.monotonic()
        for _ in range(steps):
            self.step()
        return steps / (time.monotonic() - began)


def traffic(fragments: int, rate: float) -> dict:
    """One learner's pass behind a proxy: 100 inner steps, from and to a quiet moment."""
    with contextlib.closing(Cluster(1, "--direct=off")) as cluster, contextlib.closing(Proxy(cluster.nats)) as proxy:
        inner = Drift(STEP)
        with contextlib.closing(inner.join(proxy.nats, fragments=fragments)):
            proxy.rate = rate
            inner.rate(23)
            proxy.up, proxy.down = [], []
            speed, up, down = inner.rate(100), list(proxy.up), list(proxy.down)
            proxy.rate = 0
    return {"speed": speed, "up": sum(n for _, n in up), "down": sum(n for _, n in down), "peak": max(sum(n for t, n in up if at <= t < at + 1) for at, _ in up)}


def server_seconds(fragments: int) -> float:
    """The server's CPU time for a round."""
    with contextlib.closing(Cluster()) as cluster:
        def used() -> float:
            with open(f"/proc/{cluster.processes['ps-1'].pid}/stat") as f:
                return sum(map(int, f.read().split()[13:15])) / os.sysconf("SC_CLK_TCK")

        inner = Drift(0)
        with contextlib.closing(inner.join(cluster.nats, every=8, fragments=fragments, overlap=0)):
            inner.rate(8 * 3)
            before = used()
            inner.rate(8 * 12)
            return (used() - before) / (12 * fragments)


def drift_learner(_: int, nats: str) -> None:
    inner = Drift(STEP)
    with contextlib.suppress(tributary.Done):
        sync = inner.join(nats, workers=4, steps=7)
        while not sync.ended:
            inner.step()


def counted_rate(kills: Optional[float]) -> float:
    """Steps that counted. The clock is a learner that is never killed, so other load on the machine cancels."""
    with contextlib.closing(Cluster()) as cluster:
        run(cluster, 4, drift_learner, kills=kills)
        updates = [u for d in cluster.decisions("bench") for u in d.get("updates", ())]
    return sum(u["steps"] for u in updates) / max(u["actions"][-1]["at"] for u in updates)


def ddp_bytes(me: int, folder: str) -> int:
    """What a process writes in one step of DDP."""
    def written() -> int:
        with open("/proc/self/io") as f:
            return int(f.read().split()[3])

    os.environ["GLOO_SOCKET_IFNAME"] = socket.if_indextoname(1)  # loopback
    torch.distributed.init_process_group("gloo", init_method=f"file://{folder}/group", rank=me, world_size=2)
    model = torch.nn.parallel.DistributedDataParallel(Drift(0).model)
    before = written()
    model(torch.ones(1, PARAMS // 1000)).sum().backward()
    torch.distributed.barrier()
    return written() - before


def pair(ddp: int) -> Iterator[tuple[str, float]]:
    parts, whole = traffic(8, 0), traffic(1, 0)
    yield "DDP's bytes per step, over a learner's", ddp / (parts["up"] / 100)
    for way in ("up", "down"):
        yield f"bytes {way}, against 4.25 bits", parts[way] / (PARAMS * 4.25 / 8)
    yield "busiest second, against fragments=1", parts["peak"] / whole["peak"]
    yield "inner steps/s at 10 Mbit/s, against the bare loop", traffic(8, 10e6 / 8)["speed"] / Drift(STEP).rate(50)
    yield "server CPU per round times 8, against fragments=1", 8 * server_seconds(8) / server_seconds(1)
    yield "goodput with a kill every 30 s, against none", counted_rate(30) / counted_rate(None)


def figures(size: Size) -> None:
    with tempfile.TemporaryDirectory() as folder, PROCESSES.Pool(2) as pool:
        ddp = min(pool.starmap(ddp_bytes, [(0, folder), (1, folder)]))
    ratios = collections.defaultdict(list)
    for i in range(size.pairs):
        for name, ratio in pair(ddp):
            ratios[name].append(ratio)
            print(f"pair {i + 1}: {name}: {ratio:.3f}", flush=True)
    for name, values in ratios.items():
        print(f"| {name} | {statistics.median(values):.3f} |")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", choices=SIZES, default="full")
    parser.add_argument("--only", choices=("experiments", "figures"))
    args = parser.parse_args()
    for part in (experiments, figures):
        if args.only in (None, part.__name__):
            part(SIZES[args.size])
