"""DiLoCo with fragments on real servers, against a plain torch loop that replays the run."""

import contextlib
import functools
import itertools
import json
import multiprocessing
import os
import signal
import socket
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Optional

import torch

import plain_diloco as plain
import tributary
from cluster import LONG, Cluster, long, until
from proxy import Proxy
from tributary._loop.batches import Batches

torch.set_num_threads(1)
PROCESSES = multiprocessing.get_context("forkserver")
PROCESSES.set_forkserver_preload(["torch", "torch._dynamo"])  # which the first optimizer of torch 2 imports
X = torch.randn(240, 6, generator=torch.Generator().manual_seed(1))
DATA = torch.utils.data.TensorDataset(X, X[:, :2].sin())
RANKS, BATCH, CHUNK = 6, 12, 8


def make(width: int = 12) -> tuple:
    torch.manual_seed(0)
    model = torch.nn.Sequential(torch.nn.Linear(6, width), torch.nn.Tanh(), torch.nn.Linear(width, 2))
    return model, torch.optim.AdamW(model.parameters(), lr=1e-3)


def descend(model: Any, inner: Any, x: torch.Tensor, y: torch.Tensor) -> None:
    inner.zero_grad()
    torch.nn.functional.mse_loss(model(x), y).backward()
    inner.step()


def step(model: Any, inner: Any, streams: list) -> None:
    order = Batches(len(DATA), BATCH, 0)
    descend(model, inner, *DATA[[i for rank, at in streams for i in order[at][2 * rank:2 * rank + 2]]])


def join(model: Any, inner: Any, job: str, settings: Optional[dict] = None, **options: Any) -> Any:
    return tributary.DiLoCo(model, inner, job, settings={"chunk": CHUNK, **(settings or {})}, **{"every": 6, "fragments": 3, "steps": 6, "ranks": RANKS, **options})


def learn(job: str, seconds: float, dies: Optional[str] = None, width: int = 12, together: Any = None, **options: Any) -> None:
    """A learner whose inner steps take some time. Once it has saved that an update counted,
    it may be killed with its worker: in a step, when an upload has just begun, or when it
    has just applied a commit."""
    model, inner = make(width)
    sync = join(model, inner, job, **options)
    if together:  # else a short job can end before all have its parameters
        together.wait(180)

    def recorded_by() -> int:
        file = tributary._diloco.saved.read(options["save"], sync._tensors, inner) if dies else None
        return json.loads(file.state)["state"]["recorded_by"] if file else 0

    read, parent = sync._parts.read, recorded_by()

    def at(moment: str) -> None:
        if moment == dies and recorded_by() != parent:
            sync._session._worker.process.kill()
            os.kill(os.getpid(), signal.SIGKILL)

    def exchanged(changed: list) -> None:
        read(changed)
        at("commit" if changed else "upload")

    sync._parts.read = exchanged
    tributary._diloco.learner.SAVE_EVERY = 0.2
    for x, y in sync.loader(DATA, global_batch=BATCH, seed=0):
        time.sleep(seconds)
        at("step")
        descend(model, inner, x, y)


def site(me: int, folder: str, nats: str) -> None:
    os.environ["GLOO_SOCKET_IFNAME"] = socket.if_indextoname(1)  # loopback
    torch.distributed.init_process_group("gloo", init_method=f"file://{folder}/group", rank=me, world_size=2)
    model, inner = make()
    ddp = torch.nn.parallel.DistributedDataParallel(model)
    sync, seen = join(ddp, inner, "site", nats=nats, group=torch.distributed.group.WORLD, steps=2, overlap=1), []
    for x, y in sync.loader(DATA, global_batch=BATCH, seed=0):
        descend(ddp, inner, x, y)
        seen.append(plain.vector(model))
    torch.save(torch.stack(seen), f"{folder}/site-{me}")
    sync = join(ddp, inner, "site-leaves", nats=nats, group=torch.distributed.group.WORLD)
    if me == 1:  # not the process that talks to the job
        signal.raise_signal(signal.SIGTERM)
    descend(ddp, inner, *next(sync.loader(DATA, global_batch=BATCH)))


class Learners(unittest.TestCase):
    cluster: Cluster

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = Cluster(2)
        cls.addClassCleanup(cls.cluster.close)

    def start(self, *args: Any, target: Any = learn, **options: Any) -> Any:
        p = PROCESSES.Process(target=target, args=args, kwargs={"nats": self.cluster.nats, **options})
        p.start()
        self.addCleanup(p.kill)
        return p

    def end(self, processes: list, code: int = 0, seconds: int = 180) -> None:
        for p in processes:
            p.join(seconds)
            self.assertEqual(p.exitcode, code)

    def closes(self, job: str) -> list[dict]:
        return [d for d in self.cluster.decisions(job) if d["kind"] == "close"]

    def more_rounds(self, job: str, n: int = 4) -> None:
        before = len(self.closes(job))
        until(lambda: len(self.closes(job)) >= before + n)

    def distance(self, job: str, fragments: int = 3, **how: Any) -> float:
        """Between the job's model and its replay."""
        model, _ = make()
        passes = tributary.load(job, model, nats=self.cluster.nats)
        until(lambda: any(d.get("step", 0) + 1 >= passes * fragments for d in self.closes(job)))  # files follow the decisions
        self.assertGreater(float((plain.vector(model) - plain.vector(make()[0])).abs().max()), 1e-3)
        return float((plain.replay(self.cluster.decisions(job), make, step, CHUNK, fragments, **how) - plain.vector(model)).abs().max())

    def test_replay(self) -> None:
        kinds: dict[str, dict] = {
            "whole": dict(fragments=1, align="replace", overlap=0, quorum=3),
            "streaming": dict(align="blend", overlap=1, quorum=3),
            "delayed": dict(rule="delayed_nesterov", period=3, quorum=1),
        }
        if LONG:  # test_kills replays such rounds, too
            kinds["decoupled"] = dict(quorum=2)
        for job, options in kinds.items():
            with self.subTest(job):
                together = PROCESSES.Barrier(3)
                self.end([self.start(job, seconds, together=together, settings={"workers": 3}, **options) for seconds in (0.02, 0.03, 0.07)])
                self.assertGreaterEqual(max(len(d["ranks"]) for d in self.closes(job)), options["quorum"])
                how = {k: options[k] for k in ("fragments", "align") if k in options}
                self.assertEqual(self.distance(job, outer=functools.partial(plain.Nesterov, period=options.get("period", 1)), **how), 0)
                if job != "delayed":
                    self.assertLess(self.distance(job, outer=plain.TorchNesterov, **how), 1e-5)

    def test_kills(self) -> None:
        job, settings = "kills", {"timeouts": {"worker": "3s"}, "checkpoint": {"every": 2}}
        start = functools.partial(self.start, job, 0.05, steps=10**6, settings=settings)
        file, steady = self.cluster.path("kills.pt"), [start(), start()]
        for moment in ("step", "upload", "commit") * (5 if LONG else 1):
            self.end([start(dies=moment, save=file)], -signal.SIGKILL)
            self.more_rounds(job)
        for server in ("ps-1", "ps-2"):  # one of them has the coordinator
            self.cluster.kill(server)
            self.cluster.serve(server)
            self.more_rounds(job)
        steady[0].terminate()
        self.end(steady[:1], 128 + signal.SIGTERM)
        self.more_rounds(job)
        self.cluster.ps("stop", job)
        self.end(steady[1:])
        model, inner = make()
        passes = tributary.load(job, model, nats=self.cluster.nats)
        with self.assertRaisesRegex(tributary.Stopped, f"at step {passes}:.*tributary resume kills"):
            join(model, inner, job, nats=self.cluster.nats, steps=10**6)
        for d in self.cluster.decisions(job):
            if d["kind"] == "view":
                self.assertEqual([bool(m.get("worker")) for m in d["ranks"]], [True] * RANKS)
        self.assertTrue(any("parent" in u for d in self.closes(job) for u in d["updates"]))
        self.assertEqual(self.distance(job), 0)

    def test_leaving_and_resuming(self) -> None:
        file = self.cluster.path("leaves.pt")
        for name in ("1", "2", "mine"):
            with open(f"{file}.{name}.tmp", "w") as f:
                os.utime(f.name, None if name == "2" else (0, 0))
        for life in (1, 2):
            model, inner = make()
            sync = join(model, inner, "leaves", nats=self.cluster.nats, save=file, every=300)
            self.assertEqual(sync.streams, [[rank, 5 * (life - 1)] for rank in range(RANKS)])
            for x, y in itertools.islice(sync.loader(DATA, global_batch=BATCH, seed=0), 5):
                descend(model, inner, x, y)
            until(lambda: "tokens/s" in self.cluster.ps("status", "leaves"))
            sync.close()
            until(lambda: json.loads(self.cluster.ps("status", "leaves", "--json"))["step"] == life)
            self.assertEqual(int(inner.state_dict()["state"][0]["step"]), 5 * life)
            until(lambda: "none is alive" in self.cluster.ps("status", "leaves"))
        self.assertEqual([os.path.exists(f"{file}.{name}.tmp") for name in ("1", "2", "mine")], [False, True, True])
        until(lambda: len(self.closes("leaves")) >= 6)
        self.assertEqual([d["updates"][0]["steps"] for d in self.closes("leaves")], [5] * 6)
        self.assertEqual(self.distance("leaves"), 0)

    def test_group(self) -> None:
        self.end([self.start(me, self.cluster.path(""), target=site) for me in range(2)], 128 + signal.SIGTERM)
        self.assertTrue(torch.equal(*(torch.load(self.cluster.path(f"site-{me}")) for me in range(2))))
        self.assertLess(self.distance("site"), 1e-5)

    def test_quantized_with_buffers_and_a_scheduler(self) -> None:
        torch.manual_seed(0)
        model: Any = torch.nn.Sequential(torch.nn.Unflatten(1, (2, 3, 1)), torch.nn.Conv2d(2, 8, (3, 1)), torch.nn.BatchNorm2d(8), torch.nn.Flatten(), torch.nn.Linear(8, 2))
        inner = torch.optim.AdamW(model.to(memory_format=torch.channels_last).parameters(), lr=0.01)
        sync = join(model, inner, "int4", nats=self.cluster.nats, encoding="int4", aggregate="rda", steps=15, overlap=1, momentum=0.3)
        schedule = torch.optim.lr_scheduler.LambdaLR(inner, lambda _: 1 - sync.progress)
        for x, y in sync.loader(DATA, global_batch=48, seed=0):
            descend(model, inner, x, y)
            schedule.step()
        self.assertLess(float(torch.nn.functional.mse_loss(model.eval()(X), DATA.tensors[1])), 0.2)

    def test_bad_input(self) -> None:
        file, nats = self.cluster.path("bad.pt"), self.cluster.nats
        model, inner = make()
        sync = join(model, inner, "bad", nats=nats, save=file)
        with self.assertRaisesRegex(ValueError, "ranks=5 at most"):
            sync.loader(DATA, global_batch=5)
        with self.assertRaisesRegex(TypeError, "wants global_batch="):
            sync.loader(DATA, batch_size=BATCH)
        with self.assertRaisesRegex(TypeError, "global_batch= needs"):
            tributary.DiLoCo.loader(sync, DATA, global_batch=BATCH)
        with self.assertRaisesRegex(TypeError, "name first"):
            tributary.load(model, "bad", nats=nats)
        with self.assertRaisesRegex(ValueError, "none of the model's parameters"):
            join(model, make()[1], "new", nats=nats)
        model[0].bias.data += 1
        sync.close()
        with open(file, "rb") as f:
            data = f.read()
        at = data.index(model[0].bias.detach().numpy().tobytes())
        for name, damaged in (("short", data[:-100]), ("flipped", data[:at] + bytes([data[at] ^ 1]) + data[at + 1:])):
            with open(file + name, "wb") as f:
                f.write(damaged)
        cases: list[tuple[str, int, dict, str]] = [
            ("new", 12, dict(fragments=0), "want 1 to every = 6"),
            ("new", 12, dict(every=50, fragments=15), "want 1 to 14"),
            ("new", 12, dict(fragments=None, save=file), "needs fragments="),
            ("new", 12, dict(rule="sam"), "sam needs more than one push"),
            ("new", 12, dict(aggregate={"rule": "rda", "clip": -1}), r'^aggregate\["clip"\]'),
            ("new", 12, dict(save=self.cluster.path("")), "is a folder"),
            ("new", 12, dict(grace="soon"), "^grace: "),
            ("new", 12, dict(rule="adamw", momentum=0.5), 'adamw has no "momentum"'),
            ("new", 12, dict(fragments=None, rule="delayed_nesterov", momentum=2), "^momentum: "),
            ("bad", 13, dict(every=7, fragments=2), r"(?s)0.weight has shape.*every is 6 there and 7 here\nfragments is 3"),
            ("bad", 12, dict(fragments=None), "\nfragments is 3"),
            ("bad", 12, dict(save=file + "short"), "bad.ptshort: it is truncated"),
            ("bad", 12, dict(save=file + "flipped"), "damaged"),
            ("bad", 13, dict(save=file), "bad.pt: it is of another model"),
            ("other", 12, dict(save=file), 'bad.pt: it is of job "bad"'),
        ]
        for job, width, options, text in cases:
            with self.subTest(text):
                model, inner = make(width)
                with self.assertRaisesRegex(ValueError, text):
                    join(model, inner, job, nats=nats, **options)
                self.assertTrue(torch.equal(plain.vector(model), plain.vector(make(width)[0])))

    @long
    def test_downloads_through_the_broker(self) -> None:
        cluster = Cluster(1, "--direct=off")
        proxy = Proxy(cluster.nats)
        self.addCleanup(cluster.close)
        self.addCleanup(proxy.close)
        model, inner = make(72_000)
        sync = join(model, inner, "far", nats=proxy.nats, steps=1, overlap=0, encoding="int4", settings={"chunk": 65536})
        for x, y in sync.loader(DATA, global_batch=BATCH, seed=0):
            descend(model, inner, x, y)
        self.assertLess(sum(n for _, n in proxy.down), 2.5 * 4 * len(plain.vector(model)), "want the first and the last model once")

    @long
    def test_first_over_thin_link(self) -> None:
        """At half a megabit a piece of the model holds up other requests for longer than the sender's lease lasts."""
        cluster = Cluster(1, "--direct=off")
        self.addCleanup(cluster.close)

        def create(i: int) -> int:
            with contextlib.closing(Proxy(cluster.nats, 0.5e6 / 8)) as proxy:
                tributary.Session(f"thin-{i}", {"w": torch.ones(650_000).numpy()}, nats=proxy.nats, steps=5, ranks=1)._worker.close()
                return sum(n for _, n in proxy.up)

        with ThreadPoolExecutor(8) as pool:
            self.assertLess(max(pool.map(create, range(8))), 1.3 * 4 * 650_000)

    @long
    def test_slow_uplink(self) -> None:
        self.cluster = Cluster(1, "--direct=off")
        proxy = Proxy(self.cluster.nats, 1e6 / 8)
        self.addCleanup(self.cluster.close)
        self.addCleanup(proxy.close)
        # An update takes 2.6 s, a round 1 s.
        start = functools.partial(self.start, "slow", 0.5, width=72_000, every=16, fragments=8, steps=75, encoding={"push": "f32", "pull": "int4"}, settings={"chunk": 8192})
        fast = start(worker="fast")
        self.more_rounds("slow", 1)
        began = time.monotonic()
        slow = start(worker="slow", nats=proxy.nats)
        self.end([fast], seconds=1200)
        allowed = (time.monotonic() - began) * proxy.rate / (4 * 9 * 72_000 / 8)
        self.end([slow])
        counted = sum(m["worker"] == "slow" for d in self.closes("slow") for m in d["ranks"])
        print(f"{counted} updates counted of {allowed:.0f} that the uplink allows")
        sent = sum(size for _, size in proxy.up) / (4 * 9 * 72_000 / 8)
        self.assertGreaterEqual(counted, max(1, sent / 2), "most of the uploaded bytes were wasted")
        if os.environ.get("TRIBUTARY_FIGURES"):  # make bench-uplink, which needs an idle machine
            self.assertGreaterEqual(counted, allowed / 2)
        self.assertEqual(sum(d["kind"] == "view" for d in self.cluster.decisions("slow")), 2, "a learner was declared lost")
