"""States that take a server above its --capacity are reported, and the job continues."""

import pathlib
import re
import subprocess
import unittest

import numpy as np

import tributary
from cluster import HANG_SECONDS, PS, Cluster, until
from test_simulated_clients import warnings

EXCESS = r"ps-1 needs about \d+ MB, of which the states of this job's ranks take \d+ MB, and its --capacity is 210 MB"


class Capacity(unittest.TestCase):
    def test_the_script_the_log_and_status_warn(self):
        cluster = Cluster(0)
        self.addCleanup(cluster.close)
        with open(cluster.path("log"), "w+") as log:
            serve = [PS, "serve", "--nats", cluster.nats, "--name=ps-1", "--dir", cluster.path("ps-1"), "--capacity=200MiB"]
            server = subprocess.Popen(serve, stderr=log)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        session = tributary.join("job", {"w": np.zeros(4)}, rule="sgd", lr=1.0, steps=10**6, ranks=1, nats=cluster.nats)
        self.addCleanup(session.close)

        def step(size):
            work = session.pull()
            session.push(0, null=True, state=bytes([work.step % 256]) * size)
            return [text for text in said if "capacity" in text]

        with warnings() as said:
            for _ in range(5):
                step(2 << 20)
            self.assertNotIn("capacity", cluster.ps("status", "job") + str(said))
            until(lambda: step(64 << 20), HANG_SECONDS)
            self.assertRegex(cluster.ps("status", "job"), EXCESS)
            (text,) = step(64 << 20)
            self.assertRegex(text, EXCESS + ". The job continues")
        self.assertEqual(len(re.findall(EXCESS, pathlib.Path(log.name).read_text())), 1)


if __name__ == "__main__":
    unittest.main()
