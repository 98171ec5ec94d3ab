"""The experiments and figures of docs/diloco.md, on real servers (Linux): make bench-diloco [PARTS="speed server"]."""

import argparse
import collections
import concurrent.futures
import contextlib
import logging
import multiprocessing
import os
import pydoc_data.topics
import re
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
logging.getLogger("tributary").setLevel(logging.ERROR)  # not what learners wait for
PROCESSES = multiprocessing.get_context("forkserver")
PROCESSES.set_forkserver_preload(["torch"])

# Inner steps last at least `seconds`, so that learners on few cores have the speeds that are meant.
Size = collections.namedtuple("Size", "width learners steps every seconds seeds pairs")
SIZES = {"full": Size(88, 8, 320, 32, 0.07, 3, 5), "reduced": Size(32, 4, 96, 32, 0.04, 1, 1)}
CONTEXT, BATCH = 24, 4  # per learner
Results = Iterator[tuple[str, Any]]  # a name with a number, or with several
TEXT = torch.tensor(list(" ".join("".join(pydoc_data.topics.topics.values()).split()).encode("ascii", "ignore"))) - 32  # Python's manual
WINDOWS = TEXT.unfold(0, CONTEXT + 1, CONTEXT + 1)
TRAIN, HELD = WINDOWS[:-1000], WINDOWS[-1000:]


class GPT(torch.nn.Module):
    """Returns the loss of predicting each next character."""

    def __init__(self, width: int, seed: int) -> None:
        super().__init__()
        torch.manual_seed(seed)
        self.tokens, self.places = torch.nn.Embedding(95, width), torch.nn.Parameter(torch.zeros(CONTEXT, width))
        self.blocks = torch.nn.ModuleList(torch.nn.TransformerEncoderLayer(width, 2, 4 * width, 0, batch_first=True, norm_first=True) for _ in range(2))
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
    seconds = size.seconds * (1 + i / (size.learners - 1) if options.pop("uneven", False) else 1)  # equal ones would share rounds
    settings = {"workers": size.learners, "seed": seed, "timeouts": {"worker": "1m"}, **options.pop("settings", {})}
    with contextlib.suppress(tributary.Done):
        sync = tributary.DiLoCo(model, inner, "bench", nats=nats, every=size.every, ranks=size.learners, settings=settings, **options)
        batch = {"global_batch": BATCH * size.learners} if "fragments" in options else {"batch_size": BATCH}
        fit(model, inner, sync.loader(TRAIN, seed=seed, **batch), seen[i], seconds)
        sync.close()


def run(cluster: Cluster, count: int, target: Callable, *args: Any, kills: Optional[float] = None) -> float:
    """Runs learners to the job's end, and returns its seconds. In the middle of every `kills` seconds one is killed and started again."""
    def start(i: int) -> Any:
        p = PROCESSES.Process(target=target, args=(i, cluster.nats, *args), daemon=True)
        p.start()
        return p

    learners, victim = [start(i) for i in range(count)], 0
    until(lambda: cluster.decisions("bench"), 180)
    began, wait = time.monotonic(), kills and kills / 2
    while learners[victim].join(wait) or learners[victim].is_alive():
        learners[victim].kill()
        learners[victim], victim, wait = start(victim), (victim + 1) % (count - 1), kills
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
            members = [sum(bool(m.get("worker")) for m in d["ranks"]) for d in cluster.decisions("bench") if d["kind"] == "close"]
            print(f"({sum(members)} updates counted in {len(members)} rounds)")
    with torch.no_grad():
        return float(model(HELD)), sum(n.value for n in seen), took


def loss(size: Size, seed: int) -> Results:
    """Validation loss, examples and seconds with learners of equal speed."""
    yield "data-parallel", train(size, seed, batch=BATCH * size.learners)
    yield "one learner alone", train(size, seed, batch=BATCH)
    yield "4 fragments, f32", (exact := train(size, seed, fragments=4))
    yield "4 fragments, int4", (rounded := train(size, seed, fragments=4, encoding="int4"))
    yield "4 fragments, int4, with kills", (killed := train(size, seed, fragments=4, encoding="int4", kills=size.steps * size.seconds / 3))
    yield "loss with int4, against f32", rounded[0] / exact[0]
    yield "loss with kills, against none", killed[0] / rounded[0]


def uneven(size: Size, seed: int) -> Results:
    """Validation loss, examples and seconds without fragments; speeds fall from 1 to 1/2. It needs idle cores."""
    yield "synchronous", train(size, seed, uneven=True)
    n = size.learners  # as many updates, one at a time; stale ones want less momentum
    yield "delayed Nesterov, quorum 1", train(size, seed, uneven=True, rule="delayed_nesterov", period=n, momentum=0.5, steps=n * size.steps // size.every,
                                              settings={"closing": {"quorum": 1, "grace": "1ms", "late": "count", "max_lag": 4 * n}})


def simulation(*_: Any) -> Results:
    """Goodput of examples/diloco/learners.yaml, in per cent."""
    with tempfile.TemporaryDirectory() as folder:
        out = subprocess.run([PS, "simulate", "examples/diloco/learners.yaml", "--dir", folder], check=True, capture_output=True, text=True).stdout
    yield from zip(("DiLoCo", "data-parallel", "A", "A^n"), map(float, re.findall(r"([\d.]+) %", out.split("long run")[1])))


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


def one_pass(fragments: int, rate: float) -> dict:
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
        sync = inner.join(nats, workers=4, steps=3)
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


def traffic(*_: Any) -> Results:
    """Bytes of one learner."""
    with tempfile.TemporaryDirectory() as folder, PROCESSES.Pool(2) as pool:
        ddp = min(pool.starmap(ddp_bytes, [(0, folder), (1, folder)]))
        parts, whole = pool.starmap(one_pass, [(8, 0), (1, 0)])
    yield "DDP's bytes per step, over a learner's", ddp / (parts["up"] / 100)
    for way in ("up", "down"):
        yield f"bytes {way}, against 4.25 bits", parts[way] / (PARAMS * 4.25 / 8)
    yield "busiest second, against fragments=1", parts["peak"] / whole["peak"]


def speed(*_: Any) -> Results:
    """What exchanges cost the loop. It needs idle cores."""
    yield "inner steps/s at 10 Mbit/s, against the bare loop", one_pass(8, 10e6 / 8)["speed"] / Drift(STEP).rate(15)


def server(*_: Any) -> Results:
    """What a round costs the server."""
    yield "server CPU per round times 8, against fragments=1", 8 * server_seconds(8) / server_seconds(1)


def goodput(*_: Any) -> Results:
    """Two jobs of 30 s with 4 learners, side by side."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        killed, spared = pool.map(counted_rate, (30, None))
    yield "goodput with a kill every 30 s, against none", killed / spared


def report(part: Callable, size: Size, turns: int, middle: Callable) -> None:
    """Prints each result as it comes, and then the middle of all turns."""
    def cells(numbers: Any) -> str:
        return " | ".join(f"{x:.3f}" if x < 100 else f"{x:.0f}" for x in numbers)

    print(f"\n{part.__name__}: {part.__doc__}", flush=True)
    rows, began = collections.defaultdict(list), time.monotonic()
    for turn in range(1, turns + 1):
        for name, result in part(size, turn):
            rows[name].append(result if isinstance(result, tuple) else (result,))
            print(f"{turn} of {turns}: {name}: {cells(rows[name][-1])}", flush=True)
    print(f"{middle.__name__} of {turns}, after {time.monotonic() - began:.0f} s:")
    for name, results in rows.items():
        print(f"| {name} | {cells(map(middle, zip(*results)))} |", flush=True)


def main() -> None:
    parts: dict[str, Any] = {p.__name__: p for p in (speed, server, traffic, goodput, simulation, loss, uneven)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", choices=SIZES, default="full")
    parser.add_argument("parts", nargs="*", default=os.environ.get("PARTS", "").split(), help=f"of {', '.join(parts)}; default: $PARTS, or all")
    args = parser.parse_args()
    if not set(args.parts) <= set(parts):
        parser.error(f"the parts are {', '.join(parts)}")
    size = SIZES[args.size]
    print(f"{size}, a GPT of {sum(p.numel() for p in GPT(size.width, 0).parameters())} parameters")
    for part in (parts[name] for name in args.parts or parts):
        if part in (loss, uneven):
            report(part, size, size.seeds, statistics.mean)
        else:
            report(part, size, 1 if part is simulation else size.pairs, statistics.median)


if __name__ == "__main__":
    main()
