"""States above 1 MiB, and their bodies, on a real broker and servers."""

import os
import subprocess
import sys
import unittest

import numpy as np

import tributary
from cluster import Cluster, long, until
from tributary.errors import Done, Halted

MIB = 1 << 20


def state_of(rank, step, size):
    return np.random.default_rng([rank, step]).bytes(size)


# Each step adds to the model a number that depends on the whole state, and derives the next state from it.
SCRIPT = """
import hashlib, os, sys, zlib
import numpy as np
import tributary

nats, job, replicas, pause_at = sys.argv[1], sys.argv[2], int(sys.argv[3]), int(os.environ["PAUSE_AT"])
settings = {"checkpoint": {"every": 3}, "replicas": replicas, "chunk": 16, "timeouts": {"worker": "10s", "replace": "2s"}}
session = tributary.join(job, {"w": np.zeros(64)}, rule="sgd", lr=1.0, steps=8, ranks=2, nats=nats, settings=settings)
states = {}
while True:
    try:
        work = session.pull()
    except tributary.Done:
        break
    for rank in work.gained:
        states[rank] = session.state(rank, work.step) or b""
    print("step", work.step, flush=True)
    if work.step == pause_at:
        input()
    for rank in work.ranks:
        seed = zlib.crc32(states[rank])
        states[rank] = np.random.default_rng([seed, rank]).bytes((3 << 20) + work.step)
        session.push(rank, {"w": np.full(64, seed % 1000)}, state=states[rank])
print("result", hashlib.sha256(session.final()["w"].tobytes()).hexdigest())
"""


class OneServer(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def join(self, job, **options):
        options = {"rule": "sgd", "lr": 1.0, "steps": 6, "ranks": 2, **options}
        session = tributary.join(job, {"w": np.zeros(4)}, nats=self.cluster.nats, **options)
        self.addCleanup(session.close)
        return session

    def test_states_of_any_length(self):
        session = self.join("lengths")
        sizes = [MIB, MIB + 1, 5 * MIB, 10, 2 * MIB, 0]
        for _ in sizes:
            work = session.pull()
            for rank in work.ranks if work.step else ():
                self.assertEqual(session.state(rank, work.step), state_of(rank, work.step, sizes[work.step - 1]))
            for rank in work.ranks:
                state = bytearray(state_of(rank, work.step + 1, sizes[work.step]))
                session.push(rank, null=True, state=state)
                state[:] = bytes(len(state))  # The caller may reuse it at once.

    def test_head_and_body(self):
        session = self.join("bodies")
        sizes = [(10, 3 * MIB), (10, 0), (2 * MIB, 5), (0, 6 * MIB), (10, 6 * MIB), (1, 1)]
        for _ in sizes:
            work = session.pull()
            for rank in work.ranks if work.step else ():
                head, body = sizes[work.step - 1]
                self.assertEqual(session._state_at(rank, work.step), state_of(rank, work.step, head) or None)
                self.assertEqual(session._body_at(rank, work.step).tobytes(), state_of(rank + 2, work.step, body))
                self.assertIsNone(session._body_at(rank, work.step + 3))
            head, body = sizes[work.step]
            for rank in work.ranks:
                session._body(rank, body)[:] = np.frombuffer(state_of(rank + 2, work.step + 1, body), np.uint8)
                session.push(rank, null=True, state=state_of(rank, work.step + 1, head), _body=body)

    def test_state_over_the_budget(self):
        session = self.join("budget", ranks=1, steps=1, settings={"memory_budget": "8MiB"})
        session.pull()
        with self.assertRaisesRegex(Halted, r"state of 4.0 MiB is too large.* 3 × 4.0 MiB.*raise memory_budget to 13MiB \(settings="):
            session.push(0, null=True, state=bytes(4 * MIB))
        until(lambda: "raise memory_budget to 13MiB" in self.cluster.ps("status", "budget"))
        session.close()
        session = self.join("budget", ranks=1, steps=1, settings={"memory_budget": "13MiB"})
        session.pull()
        session.push(0, null=True, state=bytes(4 * MIB))
        self.assertRaises(Done, session.pull)


class Failures(unittest.TestCase):
    """A job whose result depends on every byte of its states keeps that result."""

    def start(self, cluster, job, pause_at=-1, replicas=1):
        command = [sys.executable, "-c", SCRIPT, cluster.nats, job, str(replicas)]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env={**os.environ, "PAUSE_AT": str(pause_at)})
        self.addCleanup(lambda: (process.kill(), process.wait(), process.stdin.close(), process.stdout.close()))
        if pause_at >= 0:
            self.assertIn(f"step {pause_at}\n", iter(process.stdout.readline, ""))
        return process

    def result(self, process):
        output = process.communicate("\n" * 10, timeout=180)[0]
        self.assertEqual(process.returncode, 0, output)
        return output.split()[-1]

    def cluster(self, servers, *flags):
        cluster = Cluster(servers, *flags)
        self.addCleanup(cluster.close)
        return cluster

    def await_checkpoint(self, cluster, job):
        until(lambda: any(d.get("kind") == "cut" for d in cluster.decisions(job)))

    def test_killed_worker_and_server(self):
        cluster = self.cluster(1)
        want = self.result(self.start(cluster, "calm"))
        self.start(cluster, "killed", pause_at=2).kill()
        second = self.start(cluster, "killed", pause_at=5)
        self.await_checkpoint(cluster, "killed")
        cluster.kill("ps-1")
        cluster.serve("ps-1")
        self.assertEqual(self.result(second), want)
        self.assertIn(3, [d.get("step") for d in cluster.decisions("killed") if d.get("kind") == "begin"])

    def lose_a_server(self, replicas, *flags):
        cluster = self.cluster(2, *flags)
        want = self.result(self.start(cluster, "calm"))
        first = self.start(cluster, "lost", pause_at=5, replicas=replicas)
        self.await_checkpoint(cluster, "lost")
        cluster.kill("ps-2")
        first.kill()
        self.assertEqual(self.result(self.start(cluster, "lost", replicas=replicas)), want)

    def test_failover(self):
        self.lose_a_server(2)

    @long
    def test_lost_server(self):
        for flags in (), ("--direct", "off"):
            with self.subTest(flags=flags):
                self.lose_a_server(1, *flags)


if __name__ == "__main__":
    unittest.main()
