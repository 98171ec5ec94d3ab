"""Python with a worker's credentials file, which allows neither the store nor control requests."""

import os
import socket
import subprocess
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import PS, Cluster
from tributary._launch import job_queries

OPTIONS = dict(rule="sgd", lr=0.1, momentum=0.5, steps=3)


class SecureCluster(Cluster):
    """A broker with keys and one server."""

    def start(self, name, *args):
        if name == "broker":
            with socket.create_server(("127.0.0.1", 0)) as free:
                port = free.getsockname()[1]
            for flags in (f"--address=127.0.0.1:{port}", "--add=site", "--add=narrow --job=other", "--add=pool --pool"):
                subprocess.run([PS, "keys", self.path("keys"), *flags.split()], check=True, stdout=subprocess.DEVNULL)
            return super().start(name, "broker", f"--port={port}", "--dir", self.path(name), "--keys", self.path("keys/broker"))
        return super().start(name, *args, "--creds", self.creds("server"))

    def creds(self, name):
        return self.path(f"keys/{name}.creds")


class WorkerFile(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = SecureCluster()
        cls.addClassCleanup(cls.cluster.close)
        cls.operator, cls.site = cls.cluster.creds("operator"), cls.cluster.creds("site")

    def join(self, job, creds, **options):
        return tributary.join(job, {"w": np.ones(2)}, creds=creds, **{**OPTIONS, **options})

    def test_trains_and_reads_under_its_name(self):
        for name in ("site", "pool"):
            self.join(name, self.operator).close()
            with self.join(name, self.cluster.creds(name)) as s:
                with self.assertRaises(tributary.Done):
                    while True:
                        s.push(s.pull().ranks[0], {"w": np.ones(2)})
                np.testing.assert_allclose(s.final()["w"], 1 - 0.1 * (1 + 1.5 + 1.75), rtol=1e-6)
                np.testing.assert_allclose(s.slot(s.slots[0])[0]["w"], 1.75)
        self.assertIn("site", [r["worker"] for d in self.cluster.decisions("site") for r in d.get("ranks", ())])
        self.assertEqual(job_queries.describe("site", {"creds": self.site}).steps, 3)

    def test_wrap_after_the_end(self):
        def wrap(creds):
            model = torch.nn.Linear(2, 1)
            return model, tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), "wrapped", steps=2, creds=creds)

        wrap(self.operator)[1].close()
        model, optimizer = wrap(self.site)
        while not optimizer.ended:
            optimizer.zero_grad()
            model(torch.ones(2)).sum().backward()
            optimizer.step()
        optimizer.close()
        with mock.patch.dict(os.environ, TRIBUTARY_RUN_SCRIPT='{"arguments": [], "accept": false}'), self.assertLogs("tributary") as logs:
            late, optimizer = wrap(self.site)
            self.assertTrue(optimizer.ended and torch.equal(late.weight, model.weight))
        self.assertIn("a worker's credentials cannot read them", logs.output[-1])

    def test_follows(self):
        """A worker's file reads the parameters and the shadow, also of a new job with the same name."""
        settings = {"publish": True, "optimizer": {"shadow": {"reference": True}}}
        with self.join("followed", self.operator, settings=settings) as s, tributary.follow(None, "followed", creds=self.site) as follower:
            s.push(s.pull().ranks[0], {"w": np.full(2, 5.0)})
            s.pull()
            self.assertEqual((follower.update(), follower.version, dict(follower.tensors())["w"].tolist()), (True, 1, [0.5, 0.5]))
            with tributary.follow(None, "followed", shadow=True, creds=self.cluster.creds("pool")) as reference:
                self.assertEqual(dict(reference.tensors())["w"].tolist(), [1, 1])
            s.close()
            tributary.delete("followed", force=True, creds=self.operator)
            with tributary.join("followed", {"v": np.full(5000, 3.0)}, creds=self.operator, settings=settings, **OPTIONS):
                self.assertEqual((follower.update(), follower.version, dict(follower.tensors())["v"].tolist()), (True, 0, [3] * 5000))

    def test_refusals(self):
        self.join("fixed", self.operator).close()
        model = torch.nn.Linear(2, 1)
        for error, text, call in (
            (tributary.JobDiffers, "lr is 0.1 there and 0.2 here", lambda: self.join("fixed", self.site, lr=0.2)),
            (tributary.Invalid, 'allows only working as site in any job, not as "b"', lambda: self.join("fixed", self.site, worker="b")),
            (tributary.Invalid, 'not in job "fixed"', lambda: self.join("fixed", self.cluster.creds("narrow"))),
            (tributary.Invalid, "tributary.load needs an administrator's file", lambda: tributary.load("fixed", model, creds=self.site)),
            (tributary.Invalid, 'not in job "fixed"', lambda: tributary.follow(model, "fixed", creds=self.cluster.creds("narrow"))),
            (tributary.Invalid, "tributary.delete needs an administrator's file", lambda: tributary.delete("fixed", creds=self.site)),
        ):
            with self.subTest(text), self.assertRaisesRegex(error, text):
                call()
        with mock.patch.dict(os.environ, TRIBUTARY_WAIT="100ms"), self.assertRaisesRegex(tributary.TributaryError, "cannot create a job"):
            self.join("absent", self.site)
