"""Sessions with numpy alone."""

import collections
import json
import os
import signal
import subprocess
import sys
import time
import unittest
from unittest import mock

import numpy as np

import tributary
import tributary._worker
from cluster import PS, Cluster, until


class Sessions(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    def join(self, job, tensors, **options):
        s = tributary.join(job, tensors, nats=self.cluster.nats, **options)
        self.addCleanup(s.close)
        return s

    def test_trees(self):
        pair = collections.namedtuple("Pair", "kernel bias")

        def tree(scale):
            return {"layers": [pair(np.full((2, 3), scale), None), (np.full(2, 2 * scale), [scale, scale])], "head": {"w": np.float32(scale)}}

        s = self.join("trees", tree(8.0), rule="sgd", lr=0.5, steps=2)
        params = s.pull().params
        self.assertEqual([name for name, _ in s._tensors], ["layers.0.kernel", "layers.1.0", "layers.1.1", "head.w"])
        with self.assertRaisesRegex(ValueError, "other tensors than the job's: head.w"):
            s.push(0, {"layers": params["layers"]})
        s.push(0, dict(reversed(params.items())))
        s.pull()
        s.step(0, lambda params: (1.0, params))
        self.assertRaises(tributary.Done, s.pull)
        np.testing.assert_equal(s.final(), tree(2.0))
        self.assertIsInstance(s.final()["layers"][0], pair)

        s = self.join("tuple", (np.ones(2), np.ones(3)), rule="sgd", lr=0.5, steps=2)
        s.pull()
        s.step(0, lambda params: params)
        np.testing.assert_equal(s.pull().params, (np.full(2, 0.5), np.full(3, 0.5)))
        self.assertEqual(self.join("stacked", {"w": [np.ones(2), np.ones(2)]}, steps=300)._tensors, [("w", (2, 2))])
        for bad, text in (({"a.b": 1, "a": {"b": 2}}, "two arrays of the tree have the name a.b"), ([np.ones(2), "relu"], "1 is a str: want arrays")):
            with self.assertRaisesRegex((TypeError, tributary.Invalid), text):
                self.join("bad-tree", bad)

    def test_descends(self):
        """Gradient descent from the given values, as numpy makes it."""
        w = np.array([[3.0, -1.0], [0.5, 2.0]], np.float32)
        b = np.float32(4)
        s = self.join("descent", {"w": w, "b": b}, rule="sgd", lr=0.25, steps=20, ranks=2)
        self.assertTrue(s.made)
        steps = 0
        try:
            while True:
                work = s.pull()
                self.assertEqual((work.step, work.ranks), (steps, [0, 1]))
                np.testing.assert_array_equal(work.params["w"], w)
                np.testing.assert_array_equal(work.params["b"], b)
                for rank in work.ranks:
                    s.push(rank, {"w": work.params["w"], "b": work.params["b"]}, loss=1.0, pull=rank == work.ranks[-1])
                if steps == 7:
                    s.report("between", 1)  # what was asked for in the same breath is asked for again
                w, b = w - np.float32(0.25) * w, b - np.float32(0.25) * b
                steps += 1
        except tributary.Done:
            pass
        self.assertEqual(steps, 20)
        np.testing.assert_array_equal(s.final()["w"], w)

    def test_says_what_differs(self):
        self.join("named", {"w": np.zeros(3)}, rule="sgd", lr=0.1, steps=5)
        with self.assertRaisesRegex(tributary.JobDiffers, r"(?s)tensor w has shape \[3\] there and \[4\] here.*tensor v is not there.*steps is 5 there and 6 here"):
            self.join("named", {"w": np.zeros(4), "v": np.zeros(1)}, rule="sgd", lr=0.1, steps=6)
        with self.assertRaisesRegex(tributary.TributaryError, 'unknown optimizer "adamv"'):
            self.join("unknown", {"w": np.zeros(3)}, rule="adamv")
        with self.assertRaisesRegex(ValueError, "cgo needs a player that maximizes"):
            self.join("unknown", {"w": np.zeros(3)}, rule="cgo")
        with self.assertRaisesRegex(ValueError, 'tensor "w" is .Inf at element 1'):
            self.join("unknown", {"w": np.array([0, np.inf])}, steps=300)

    def test_bad_input(self):
        s = self.join("checked", {"w": np.zeros(3)}, rule="sgd", lr=0.1, steps=5, ranks=1)
        with self.assertRaisesRegex(tributary.TributaryError, "not in the work"):
            s.push(0, {"w": np.zeros(3)})
        s.pull()
        with self.assertRaisesRegex(ValueError, r"shape \(2,\), want \(3,\)"):
            s.push(0, {"w": np.zeros(2)})
        with self.assertRaisesRegex(ValueError, "other tensors.*: v"):
            s.push(0, {"w": np.zeros(3), "v": np.zeros(3)})
        s.push(0, {"w": [0, float("nan"), 0]})
        with self.assertRaisesRegex(ValueError, 'tensor "w" is not finite at element 1; with on_bad: null'):
            s.pull()
        s = self.join("loss", {"w": np.zeros(3)}, rule="sgd", lr=0.1, steps=5)
        s.pull()
        with self.assertRaisesRegex(ValueError, "rank 0, step 0: the loss is NaN"):
            s.push(0, {"w": np.zeros(3)}, loss=float("nan"))
        with self.assertRaisesRegex(TypeError, "arrays by name"):
            tributary.join("x", np.zeros(3), nats=self.cluster.nats)
        with mock.patch.dict(os.environ, TRIBUTARY_WAIT="1s"), self.assertRaisesRegex(tributary.TributaryError, "no broker at nats://127.0.0.1:1.*tributary broker"):
            tributary.join("x", {"w": np.zeros(1)}, nats="nats://127.0.0.1:1", settings={}, worker="w")

    def test_forked(self):
        """A forked process is told, and does not keep the worker alive."""
        code = f"""
import os, sys, time, numpy as np, tributary
s = tributary.join("forked", {{"w": np.zeros(2)}}, nats={self.cluster.nats!r}, rule="sgd", lr=0.1, steps=5)
s.pull()
if os.fork() == 0:
    try: s.pull()
    except tributary.TributaryError as e: os.write(1, f"{{e}}\\n".encode())
    time.sleep(600); os._exit(0)
os.write(1, f"child {{s._worker.process.pid}}\\n".encode())
time.sleep(600)
"""
        p = subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE, text=True, start_new_session=True)
        try:
            lines = sorted([p.stdout.readline(), p.stdout.readline()])
            self.assertIn("forked", lines[1])
            child = int(lines[0].split()[1])
            p.kill()  # the forked process lives on

            def gone():
                try:
                    with open(f"/proc/{child}/stat") as f:
                        return f.read().split()[2] == "Z"
                except OSError:
                    return True

            until(gone)
        finally:
            os.killpg(p.pid, signal.SIGKILL)
            p.wait()
            p.stdout.close()

    def test_interrupted(self):
        """Ctrl-C while waiting for others; then the session goes on where it was."""
        a = self.join("interrupted", {"w": np.zeros(1)}, rule="sgd", lr=1, steps=9, ranks=2, settings={"workers": 2})  # so that no rank moves
        b = self.join("interrupted", {"w": np.zeros(1)})
        mine, theirs = a.pull(), b.pull()
        a.push(mine.ranks[0], {"w": [1.0]})
        before = signal.signal(signal.SIGALRM, signal.default_int_handler)
        self.addCleanup(signal.signal, signal.SIGALRM, before)
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.3)
            a.pull()
        b.push(theirs.ranks[0], {"w": [3.0]})
        work = a.pull()
        self.assertEqual((work.step, work.params["w"].tolist()), (mine.step + 1, [-2.0]))
        a.report("seconds", 1.5)
        a.push(work.ranks[0], {"w": [0.0]})
        b.pull()
        b.push(theirs.ranks[0], {"w": [0.0]})
        a.flush()

    def test_name_in_use(self):
        self.join("name", {"w": np.zeros(1)}, rule="sgd", lr=1, steps=9, worker="one")
        with mock.patch.dict(os.environ, TRIBUTARY_WAIT="1s"), self.assertRaisesRegex(tributary.TributaryError, 'another live process is worker "one"'):
            self.join("name", {"w": np.zeros(1)}, worker="one")

    def test_servers(self):
        """A job uses all servers that are alive, or as many as it is given."""
        cluster = Cluster(servers=2)
        self.addCleanup(cluster.close)
        for job, settings, servers in ("all", {}, 2), ("one", {"servers": 1}, 1):
            tributary.join(job, {"w": np.zeros(1 << 16)}, nats=cluster.nats, rule="sgd", lr=1, steps=9, settings=settings).close()
            status = json.loads(subprocess.check_output([PS, "status", job, "--json", "--nats", cluster.nats]))
            self.assertEqual(len({shard["node"] for shard in status["shards"]}), servers)

    def test_forgotten(self):
        """Who loses the session without closing it gives its ranks back."""
        def fails():
            s = tributary.join("forgotten", {"w": np.zeros(1)}, nats=self.cluster.nats, rule="sgd", lr=1, steps=9)
            s.pull()
            raise KeyError

        for _ in range(2):  # the second would wait for the first one's rank
            with self.assertRaises(KeyError):
                fails()

    def test_close_waits_for_the_last_warnings(self):
        def late(stderr, last):
            with stderr:
                stderr.read()
            time.sleep(0.2)  # A busy machine delays the thread like this.
            tributary._worker.log.warning("the last warning")

        with mock.patch("tributary._worker._listen", late), self.assertLogs("tributary", "WARNING"):
            tributary._worker.Worker().close()

    def test_worker_dies(self):
        s = self.join("dies", {"w": np.zeros(2)}, rule="sgd", lr=0.1, steps=5)
        s._worker.process.kill()
        with self.assertRaisesRegex(tributary.Lost, "signal 9"):
            while True:
                s.pull()


if __name__ == "__main__":
    unittest.main()
