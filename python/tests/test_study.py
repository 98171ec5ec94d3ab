"""Studies keep their finished rounds and report no wrong number, with a real broker and server."""

import json
import os
import pathlib
import re
import signal
import subprocess
import threading
import unittest
from unittest import mock

import numpy as np

import tributary
from cluster import PS, Cluster, long, until
from test_clients import ClusterCase, federated, in_thread
from tributary._federated import federation

NAMES = "abc"


class Site:
    """Adds 0.25 to each parameter, and records its calls. `before(round)` runs first, and may raise or block."""

    def __init__(self, before=lambda number: None, **metrics):
        self.before, self.metrics, self.examples, self.fits = before, metrics, 100, []

    def get_parameters(self, config):
        return [np.zeros(4, np.float32)]

    def fit(self, parameters, config):
        self.fits.append(config["server_round"])
        self.before(config["server_round"])
        return [parameters[0] + 0.25], self.examples, self.metrics

    def evaluate(self, parameters, config):
        return 1.0, 100, self.metrics


def priced_client(number):
    """A network that begins with batch normalization of prices, whose running variance is huge."""
    import torch

    torch.manual_seed(number)
    x = 3e5 + 1e5 * torch.randn(300, 4)
    model = torch.nn.Sequential(torch.nn.BatchNorm1d(4), torch.nn.Linear(4, 2))

    def train(model, config):
        optimizer = torch.optim.SGD(model.parameters(), 0.1)
        for rows in x.split(30):
            optimizer.zero_grad()
            torch.nn.functional.cross_entropy(model(rows), (rows[:, 0] > 3e5).long()).backward()
            optimizer.step()
        return {"examples": len(x)}

    return tributary.TorchClient(model, train)


class Study(ClusterCase):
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
        cls.needing_all = {"secure": {"secure_sum": {"roster": cls.roster}}, "quorum": {"closing": {"quorum": 3}}}

    def start(self, job, sites):
        def files(name):
            return dict(key=self.folder / f"{name}.key", roster=self.roster) if job.startswith("secure") else {}

        return [in_thread(tributary.run_client, job, s, name=name, **files(name)) for name, s in zip(NAMES, sites)]

    def finish(self, running, rounds):
        for site in running:
            self.assert_same(site.result(100), [np.full(4, rounds / 4, np.float32)])

    def status(self, job):
        return json.loads(self.cluster.ps("status", job, "--json") or "{}")

    def start_failing(self, job, settings):
        """Starts a job whose last site fails in round 2 until the returned event is set."""
        mended = threading.Event()

        def connect(number):
            if number == 2 and not mended.is_set():
                raise ConnectionError("patient 17")

        sites = [Site(), Site(), Site(connect)]
        tributary.submit(job, Site(), federated=federated(3, 3), **settings)
        running = self.start(job, sites)
        until(lambda: "c (raised ConnectionError)" in self.cluster.ps("status", job))
        self.assertNotIn("patient", str(self.status(job)))
        return sites, running, mended

    def test_a_failing_site_alone_trains_again(self):
        for job, settings in self.needing_all.items():
            with self.subTest(job), self.assertLogs("tributary"):
                sites, running, mended = self.start_failing(job, settings)
                mended.set()
                self.finish(running, 3)
                self.assertEqual([site.fits for site in sites[:2]], [[1, 2, 3]] * 2)

    @long
    def test_a_job_stops_while_a_site_fails(self):
        with self.assertLogs("tributary"):
            _, running, _ = self.start_failing("secure-stop", self.needing_all["secure"])
            self.cluster.ps("stop", "secure-stop")
            for site in running:
                self.assertIsInstance(site.exception(100), tributary.Stopped)

    def test_a_site_that_never_delivered_halts_the_job(self):
        tributary.submit("secure-new", Site(), federated=federated(3, 3), **self.needing_all["secure"])
        with self.assertLogs("tributary"):
            for site in self.start("secure-new", [Site(), Site(), Site(lambda number: 1 / 0)]):
                self.assertIn("round 1 failed 3 times", str(site.exception(100)))

    @long
    def test_silence_repeats_no_round(self):
        start_worker, workers = federation.start_worker, threading.local()

        def remember(flags, **options):
            workers.own = start_worker(flags, **options)
            return workers.own

        def fall_silent(number):
            if number != 2:
                return
            workers.own.process.send_signal(signal.SIGSTOP)
            try:
                until(lambda: ("c", "lost") in [(c["name"], c["state"]) for c in self.status(job)["clients"]])
            finally:
                workers.own.process.send_signal(signal.SIGCONT)

        for kind, settings in {**self.needing_all, "plain": {}}.items():
            job, sites = f"{kind}-silent", [Site(), Site(), Site(fall_silent)]
            with self.subTest(kind), mock.patch.object(federation, "start_worker", remember):
                tributary.submit(job, Site(), federated=federated(3, 3), timeouts={"worker": "2s"}, **settings)
                self.finish(self.start(job, sites), 3)
                self.assertEqual([site.fits for site in sites], [[1, 2, 3]] * 3)

    def assert_repeats_one_at_most(self, site, finished):
        self.assertEqual([number for number in site.fits if number < finished], list(range(1, finished)))

    @long
    def test_a_halt_repeats_at_most_one_finished_round(self):
        sites = [Site(), Site(), Site(lambda number: setattr(sites[2], "examples", 2000 if number >= 8 else 100))]
        tributary.submit("halt", Site(), federated=federated(3, 9, max_examples=1000))
        for site in self.start("halt", sites):
            self.assertIn("max_examples", str(site.exception(100)))
        self.cluster.ps("resume", "halt", "--set", "federated.max_examples=5000")
        self.finish(self.start("halt", sites), 9)
        self.assert_repeats_one_at_most(sites[0], finished=7)

    def test_a_killed_server_repeats_at_most_one_finished_round(self):
        def kill(number):
            if number == 8 and sites[2].fits.count(8) == 1:
                self.cluster.kill("ps-1")
                self.cluster.serve("ps-1")

        sites = [Site(), Site(), Site(kill)]
        tributary.submit("kill", Site(), federated=federated(3, 9))
        self.finish(self.start("kill", sites), 9)
        self.assert_repeats_one_at_most(sites[0], finished=7)

    def test_partial_sums_and_coarse_rounding_are_named(self):
        sites = [Site(admitted=[n], at_risk=[n] * 365) for n in (400, 600, 30000)]
        job = dict(federated=federated(3, 2, fraction_evaluate=1, max_delta=1e15))
        want = [{"method": method, "name": "at_risk", "sites": 2, "counted": 3} for method in ("fit", "evaluate")]
        with self.assertLogs("tributary") as logs:
            self.assertEqual(self.simulate(sites.__getitem__, **job).rounds[-1]["partial_sums"], want)
        for text in '"at_risk" from fit has only 2 of 3 sites', "rounding loses 100 %":
            self.assertEqual("".join(logs.output).count(text), 1)
        tributary.submit("sums", Site(), **job)
        with self.assertLogs("tributary") as logs:
            self.finish(self.start("sums", sites), 0)
            until(lambda: "".join(logs.output).count("rounding loses 100 %") == 3, 20)
        rounds = self.folder / "ps-1" / "sums" / "rounds.jsonl"
        until(lambda: rounds.exists() and "\n" in rounds.read_text())
        self.assertEqual(json.loads(rounds.read_text().splitlines()[0])["partial_sums"], want)

    def test_the_advised_max_delta_keeps_the_model(self):
        def train(folder, secure, **limits):
            settings = self.needing_all["secure"] if secure else {}
            fields = federated(3, 5, **limits)
            return tributary.simulate(priced_client, dir=self.cluster.path(folder), federated=fields, **settings)

        with self.assertRaises(tributary.TributaryError) as refused:
            train("refused", True)
        advised = float(re.search(r"max_delta to (\S+),", str(refused.exception))[1])
        with self.assertLogs("tributary", "WARNING") as logs:
            for got, want in zip(train("advised", True, max_delta=advised).arrays, train("plain", False).arrays):
                np.testing.assert_allclose(got, want, rtol=1e-5, atol=1e-6)
            self.assertEqual(logs.output, [])
            train("generous", True, max_delta=1e13)
        self.assertRegex(logs.output[0], "rounding loses .*max_delta.*max_examples")


if __name__ == "__main__":
    unittest.main()
