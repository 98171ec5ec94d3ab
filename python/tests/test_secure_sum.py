"""Jobs with secure_sum, in simulations and with a real broker and server."""

import os
import pathlib
import subprocess
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import PS, Cluster
from sites import Regression, batch_norm_client
from test_clients import ClusterCase, in_thread

NAMES = ["east", "north", "south"]


class Large(Regression):
    """Site 1 returns a value that the sum has no room for."""

    def fit(self, parameters, config):
        arrays, examples, metrics = super().fit(parameters, config)
        arrays[1] += 1e9 * (self.number == 1)
        return arrays, examples, metrics


class SecureSum(ClusterCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)
        environment = mock.patch.dict(os.environ, TRIBUTARY_NATS=cls.cluster.nats)
        environment.start()
        cls.addClassCleanup(environment.stop)
        cls.folder = pathlib.Path(cls.cluster.dir.name)
        cls.roster = cls.folder / "roster.txt"
        lines = [subprocess.check_output([os.path.abspath(PS), "site-key", name], cwd=cls.folder) for name in NAMES]
        cls.roster.write_bytes(b"".join(lines))
        cls.plain = dict(strategy="FedAdam", federated={"clients": 3, "rounds": 3, "config": {"batch": 8}})
        cls.job = dict(cls.plain, secure_sum={"roster": cls.roster})

    def start(self, job, client, number):
        name = NAMES[number]
        files = dict(key=self.folder / f"{name}.key", roster=self.roster)
        return in_thread(tributary.run_client, job, client, name=name, number=number, **files)

    def test_a_failure_changes_no_bit(self):
        calls = []

        class FailsOnce(Regression):
            def fit(self, parameters, config):
                calls.append((self.number, config["server_round"]))
                if self.number == 2 and config["server_round"] == 2 and calls.count((2, 2)) == 1:
                    raise MemoryError
                return super().fit(parameters, config)

        want = self.simulate(Regression, **self.plain).arrays
        self.assertTrue(tributary.submit("once", Regression(0), **self.job))
        with self.assertLogs("tributary") as logs:
            self.assertFalse(tributary.submit("once", Regression(0), **self.job))
            for site in [self.start("once", FailsOnce(number), number) for number in range(3)]:
                self.assert_same(site.result(100), want)
        self.assertIn("MemoryError", "".join(logs.output))

    def test_buffers_are_averaged(self):
        self.addCleanup(torch.set_num_threads, torch.get_num_threads())
        plain = tributary.simulate(batch_norm_client, dir=self.cluster.path("plain"), **self.plain)
        for got, want in zip(self.simulate(batch_norm_client, **self.job).arrays, plain.arrays):
            np.testing.assert_allclose(got, want, rtol=1e-6, atol=1e-9)

    def test_a_large_value_halts_the_job(self):
        with self.assertRaisesRegex(tributary.TributaryError, "federated.max_delta"):
            self.simulate(Large, **self.job)
        tributary.submit("large", Large(0), **self.job)
        for site in [self.start("large", Large(number), number) for number in range(3)]:
            self.assertRegex(str(site.exception(100)), r"north \(.*federated.max_delta")
        self.cluster.ps("resume", "large", "--set", "federated.max_delta=1e10")
        for site in [self.start("large", Large(number), number) for number in range(3)]:
            site.result(100)

    def test_a_site_refuses_before_it_trains(self):
        client = Regression(0)
        client.fit = mock.Mock()
        tributary.submit("plain", client, federated={"clients": 1, "min_available_nodes": 1, "rounds": 1})
        self.assertIn("no secure_sum", str(self.start("plain", client, 0).exception(100)))
        tributary.submit("secure", client, **self.job)
        for files in {}, {"roster": self.roster}, {"key": "", "roster": ""}:
            with self.assertRaisesRegex(tributary.TributaryError, "roster"):
                tributary.run_client("secure", client, name="east", **files)
        client.fit.assert_not_called()

    def test_only_after_round_is_a_hook(self):
        for name in "configure", "aggregate":
            with self.assertRaisesRegex(tributary.Invalid, f"{name} does not go with secure_sum"):
                self.simulate(Regression, hooks=mock.Mock(spec=[name]), **self.job)
        hooks = mock.Mock(spec=["after_round"], **{"after_round.return_value": {"stop": True}})
        self.assertEqual(len(self.simulate(Regression, hooks=hooks, **self.job).rounds), 1)


if __name__ == "__main__":
    unittest.main()
