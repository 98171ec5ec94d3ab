"""Jobs that are stopped while no worker is left, and the memory of a worker that lives through many recoveries."""

import contextlib
import json
import os
import pathlib
import struct
import threading
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import Cluster, long, until
from sites import Regression
from test_clients import federated, in_thread

SIZE = 4096


def read(path, name):
    """Returns one tensor of a safetensors file."""
    with open(path, "rb") as f:
        entry = json.loads(f.read(struct.unpack("<Q", f.read(8))[0]))[name]
        begin, end = entry["data_offsets"]
        return np.frombuffer(f.read()[begin:end], {"F32": np.float32, "I64": np.int64}[entry["dtype"]])


def gradient(work):
    return {"w": np.sin(work.params["w"] * (1 + work.step)) + 1}


def held(session):
    """Returns the numbers of descriptors, and of mappings of shared memory, of this process and of the session's worker."""
    folders = [pathlib.Path(f"/proc/{pid}") for pid in (os.getpid(), session._worker.process.pid)]
    return [len(os.listdir(f / "fd")) for f in folders] + [(f / "maps").read_text().count("memfd:") for f in folders]


def resident_mib(session):
    """Returns the resident memory of this process and of the session's worker together."""
    pages = sum(int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in (os.getpid(), session._worker.process.pid))
    return pages * os.sysconf("SC_PAGE_SIZE") >> 20


class Stop(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(2)
        self.addCleanup(self.cluster.close)

    def status(self, job):
        return json.loads(self.cluster.ps("status", job, "--json") or "{}")

    def join(self, job, rule, size=SIZE, **options):
        options = {"steps": 8, "settings": {"shards": 2, "chunk": 512}, **options}
        return tributary.join(job, {"w": np.linspace(-1, 1, size, dtype=np.float32)}, rule=rule, lr=0.1, nats=self.cluster.nats, **options)

    def finish(self, session):
        with session, self.assertRaises(tributary.Done):
            while True:
                session.push(0, gradient(session.pull()))
        return self.export(session.job, "w")

    def export(self, job, name):
        self.cluster.ps("model", job, "-o", self.cluster.path(job + ".safetensors"))
        return read(self.cluster.path(job + ".safetensors"), name)

    def test_half_a_step(self):
        """The worker leaves when some chunks have taken step 5. The job keeps its steps, and ends bitwise as an undisturbed one."""
        with self.join("half", "nadam") as s:
            for _ in range(5):
                s.push(0, gradient(s.pull()))
            work = s.pull()
            before = work.params["w"].copy()
            s.gradient(0)["w"][:] = gradient(work)["w"]
            s._push_prefix(0, SIZE - 1024, 1, None, None)
            until(lambda: self.status("half").get("unsaved") == 6)
        self.assertIn("stopped at step 5 of 8", self.cluster.ps("stop", "half"))
        np.testing.assert_array_equal(self.export("half", "w"), before)
        with self.assertRaisesRegex(tributary.TributaryError, "in the middle of step 5.* or use .*backup"):
            tributary.export(self.cluster.path("state.safetensors"), "half", nats=self.cluster.nats, state=True)
        self.assertIn("step 5", self.cluster.ps("backup", "half", "-o", self.cluster.path("half.tar")))
        self.cluster.ps("resume", "half", "--set", "on_loss=shrink")  # Steps would commit by decision, in all chunks at once.
        until(lambda: "resume with the previous settings" in self.status("half").get("reason", ""))
        self.cluster.ps("resume", "half", "--set", "on_loss=reassign")
        self.assertIn("3 shards", self.cluster.ps("resume", "half", "--shards", "3"))
        resumed = self.finish(self.join("half", "nadam"))
        self.assertEqual(self.status("half")["rollbacks"], 0)
        np.testing.assert_array_equal(resumed, self.finish(self.join("whole", "nadam")))

    def test_between_phases(self):
        """A script with SAM fails between the two gradients of step 3. The export is the model of that step, not the perturbed one."""
        data = torch.utils.data.TensorDataset(*torch.randn(2, 32, 4, generator=torch.Generator().manual_seed(1)))

        def train(job, fails_at=None):
            model = torch.nn.Linear(4, 4, bias=False)
            torch.nn.init.eye_(model.weight)
            opt = tributary.Optimizer(model, job=job, rule="sam", rho=0.2, lr=0.1, steps=6, nats=self.cluster.nats)
            with contextlib.closing(opt), contextlib.suppress(ZeroDivisionError):
                for x, y in opt.loader(data, batch_size=4, seed=0):
                    def closure():
                        if (opt._due.step, opt._due.phase) == (fails_at, 0):
                            self.weights = model.weight.detach().numpy().ravel().copy()
                        if (opt._due.step, opt._due.phase) == (fails_at, 1):
                            raise ZeroDivisionError
                        return torch.nn.functional.mse_loss(model(x), y)

                    opt.step(closure)

        train("sam", fails_at=3)
        self.assertIn("stopped at step 3 of 6", self.cluster.ps("stop", "sam"))
        self.assertEqual(self.status("sam")["cut"]["step"], 7)
        np.testing.assert_array_equal(self.export("sam", "weight"), self.weights)
        self.cluster.ps("resume", "sam")
        train("sam")
        train("whole")
        np.testing.assert_array_equal(self.export("sam", "weight"), self.export("whole", "weight"))

    def test_asynchronous_ranks_keep_their_steps(self):
        """One rank makes five steps and the other none. No row is lost or expires, and both ranks go on with their states."""
        settings = {"staleness": -1, "shards": 2, "rank_state": True, "embeddings": {"user": {"dim": 4, "expire": 7}}}
        with self.join("async", "sgd", ranks=2, recompute=False, settings=settings) as s:
            for step in range(5):
                until(lambda: 0 in s.pull().ranks)
                s.push(0, {"w": np.ones(SIZE, np.float32)}, state=b"%d" % step, embeddings={"user": ([step], np.ones((1, 4), np.float32))})
            s.flush()
        self.assertIn("stopped at step 0 of 8", self.cluster.ps("stop", "async"))
        self.assertIn("fastest rank at step 5", self.cluster.ps("status", "async"))
        self.assertEqual(self.export("async", "user.ids").tolist(), list(range(5)))
        self.cluster.ps("resume", "async")
        trained = []
        with self.join("async", "sgd", ranks=2, recompute=False, settings=settings) as s, contextlib.suppress(tributary.Done):
            s.pull()
            self.assertEqual(s.state(0, 5), b"4")
            self.assertTrue(s.lookup("user", list(range(5)), evaluate=True).all())
            while True:
                work = s.pull()
                for rank in work.ranks:
                    s.push(rank, {"w": np.ones(SIZE, np.float32)}, state=b"later")
                    trained.append((rank, work.step))
        self.assertEqual(sorted(trained), [(0, 5), (0, 6), (0, 7)] + [(1, step) for step in range(8)])

    def test_hanging_site(self):
        """A stop drops the round whose site hangs. The site is told to start again, and the job then ends as an undisturbed one."""
        hangs, released = threading.Event(), threading.Event()
        self.addCleanup(released.set)

        class Hanging(Regression):
            def fit(self, parameters, config):
                if config["server_round"] == 3:
                    hangs.set()
                    released.wait()
                return super().fit(parameters, config)

        def run(job, client):
            return tributary.run_client(job, client(0), name="site", nats=self.cluster.nats)

        for job in "hung", "whole":
            tributary.submit(job, Regression(0), federated=federated(1, 4), nats=self.cluster.nats)
        site = in_thread(run, "hung", Hanging)
        until(hangs.is_set)
        self.assertIn("stopped at step 2 of 4", self.cluster.ps("stop", "hung"))
        released.set()
        self.assertRaisesRegex(tributary.Stopped, "after tributary resume hung, start this client again", site.result, 100)
        self.cluster.ps("resume", "hung")
        np.testing.assert_equal(run("hung", Regression), run("whole", Regression))

    def test_hanging_learner(self):
        """A stop keeps the rounds of a DiLoCo learner that is alive and makes no more steps, and another learner finishes the job."""
        def join(steps):
            model = torch.nn.Linear(4, 8)
            inner = torch.optim.SGD(model.parameters(), lr=0.1)
            sync = tributary.DiLoCo(model, inner, "learners", every=2, fragments=2, steps=steps, nats=self.cluster.nats, settings={"chunk": 8})
            self.addCleanup(sync.close)

            def step():
                inner.zero_grad()
                model(torch.ones(4)).square().mean().backward()
                inner.step()
                return sync

            return step

        step = join(1000)
        until(lambda: step() and self.status("learners")["step"] >= 2)
        reached = self.status("learners")["step"]
        self.assertIn("is stopped at step", self.cluster.ps("stop", "learners"))
        stopped = self.status("learners")
        self.assertEqual((stopped["checkpoint"], stopped["rollbacks"]), (stopped["step"], 0))
        self.assertTrue(reached <= stopped["step"] < 1000, stopped)
        self.cluster.ps("resume", "learners", "--set", f"steps={stopped['step'] + 2}")
        with self.assertLogs("tributary"):
            step = join(stopped["step"] + 2)
            until(lambda: step().ended)
        until(lambda: self.status("learners")["state"] == "finished")

    @unittest.skipUnless(os.path.isdir("/proc/self/fd"), "NOT RUN: it counts descriptors in /proc")
    @long
    def test_buffers_are_freed(self):
        """The script and its worker process have as many descriptors and mappings after 50 rollbacks as after five."""
        with self.join("long", "sgd", size=1 << 18, steps=10**6, settings={"shards": 2}) as s:
            for rollback in range(50):
                for _ in range(3):
                    s.push(0, gradient(s.pull()))
                if rollback == 5:
                    early = held(s)
                self.cluster.ps("resume", "long", "--from", "start")
            for before, after in zip(early, held(s)):
                self.assertLessEqual(after, before + 6)

    @long
    @unittest.skipUnless(os.path.isdir("/proc/self/fd"), "NOT RUN: it needs /proc")
    @mock.patch.dict(os.environ, GOGC="100")  # By default the worker collects its garbage too seldom to tell it from a leak.
    def test_memory_is_level_over_failovers(self):
        """After 50 failovers the script and its worker process hold as much as after ten. A leak of one buffer each time would add 40 MiB."""
        settings = {"shards": 2, "checkpoint": {"every": 0}, "timeouts": {"failover": "750ms", "worker": "1m", "replace": "0s"}}
        with self.join("long", "sgd", size=1 << 18, steps=10**6, replicas=2, settings=settings) as s:
            def train_until(failovers):
                s.push(0, gradient(s.pull()))
                now = self.status("long")
                return now.get("failovers", 0) >= failovers and now.get("state") == "running" and all(x.get("backup") for x in now["shards"])

            for failover in range(50):
                until(lambda: train_until(failover))
                if failover == 10:
                    early, resident = held(s), resident_mib(s)
                now = self.status("long")
                victim = next(name for name in ("ps-1", "ps-2") if name != now["coordinator"])
                self.cluster.kill(victim)
                s.push(0, gradient(s.pull()))
                s.flush()
                self.cluster.serve(victim)
            until(lambda: train_until(50))
            self.assertEqual(self.status("long")["rollbacks"], 0)
            for before, after in zip(early, held(s)):
                self.assertLessEqual(after, before + 6)
            self.assertLessEqual(resident_mib(s), resident + 20)
