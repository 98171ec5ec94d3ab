"""A study succeeds only with all its sites, and a site's state survives its restart."""

import concurrent.futures
import json
import os
import shutil
import subprocess
import tempfile
import unittest
from typing import Any, Callable
from unittest import mock

import numpy as np

import tributary
from cluster import PS, Cluster
from test_clients import in_thread


class Site:
    """Adds the number of its calls to the model, and counts them in its state from the round `keeps_from` on."""

    def __init__(self, before: Callable[[int], object] = lambda number: None, keeps_from: int = 10**6) -> None:
        self.before, self.keeps_from = before, keeps_from

    def get_parameters(self, config: dict) -> list[np.ndarray]:
        return [np.zeros(1, np.float32)]

    def fit(self, parameters: list[np.ndarray], config: dict) -> tuple:
        self.before(config["server_round"])
        state = tributary.client_state() if config["server_round"] >= self.keeps_from else {}
        state["calls"] = state.get("calls", 0) + 1
        return [parameters[0] + state["calls"]], 1, {}


def fail(number: int) -> None:
    raise OSError("no data")


class AllSites(unittest.TestCase):
    cluster: Cluster

    @classmethod
    def setUpClass(cls) -> None:
        home = tempfile.TemporaryDirectory()  # The broker keeps its token there too.
        cls.addClassCleanup(home.cleanup)
        variables = mock.patch.dict(os.environ, XDG_STATE_HOME=home.name)
        variables.start()
        cls.addClassCleanup(variables.stop)
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)
        os.environ["TRIBUTARY_NATS"] = cls.cluster.nats

    def start(self, job: str, *sites: Site, **options: Any) -> list[concurrent.futures.Future]:
        return [in_thread(tributary.run_client, job, site, name=name, **options) for name, site in zip("abc", sites)]

    def test_a_site_that_keeps_failing_halts_the_job(self) -> None:
        tributary.submit("halts", Site(), federated={"clients": 3, "rounds": 12})
        with self.assertLogs("tributary"):
            for site in self.start("halts", Site(), Site(), Site(fail)):
                self.assertRaisesRegex(tributary.Halted, "site c has failed in 10 rounds in a row", site.result, 100)
        self.cluster.ps("remove", "halts", "c")
        self.cluster.ps("resume", "halts")
        self.assertEqual([site.result(100)[0].item() for site in self.start("halts", Site(), Site())], [12] * 2)

    def test_a_site_that_never_contributed_fails_the_commands(self) -> None:
        for job, settings, code in ("lacks", {}, 1), ("fewer", {"min_available_nodes": 3}, 0):
            fields = {"clients": 3, "rounds": 2, **settings}
            model = "{kind: tensors, tensors: [{name: w, shape: [1]}]}"
            file = f"{{name: {job}, data: {{name: local}}, model: {model}, federated: {fields}}}"
            out = self.cluster.path(f"{job}.safetensors")
            submit = in_thread(subprocess.run, [PS, "submit", "-", "-o", out], input=file, text=True, capture_output=True)
            with self.assertLogs("tributary"):
                ended = [site.exception(100) is not None for site in self.start(job, Site(), Site(), Site(fail))]
            done = submit.result(100)
            self.assertEqual((ended, done.returncode, os.path.exists(out)), ([False, False, bool(code)], code, not code))
            self.assertEqual("without any update from c" in done.stderr, bool(code))
            self.cluster.ps("model", job, "-o", out)

    def test_a_scripts_run_needs_all_sites_too(self) -> None:
        def serve(rounds: int, **options: Any) -> tributary.SimulationResult:
            where = {"dir": self.cluster.path("served"), "resume": True, "sites": ["a", "b"]}
            return tributary.run_server("served", Site(), federated={"rounds": rounds}, **where, **options)

        with self.assertLogs("tributary"):
            running = self.start("served", Site(), Site(fail))
            self.assertRaisesRegex(tributary.TributaryError, "without any update from b", serve, 2)
            concurrent.futures.wait(running, 100)
            self.assertEqual(serve(2, absent=["b"]).arrays[0].item(), 2)
            running = self.start("served", Site(), Site(fail))
            self.assertRaisesRegex(tributary.TributaryError, "as in the 9 rounds before", serve, 13)
            self.assertEqual(serve(13, absent=["b"]).arrays[0].item(), 13)
            self.assertEqual(running[0].result(100)[0].item(), 13)
            self.assertRaises(tributary.TributaryError, serve, 13)  # It gives the waiting site its result.
            running[1].result(100)

    def test_a_state_survives_a_restart_or_is_reset_by_name(self) -> None:
        def train(rounds: int, **options: Any) -> float:
            tributary.submit("kept", Site(), federated={"clients": 1, "min_available_nodes": 1, "rounds": rounds})
            return tributary.run_client("kept", Site(keeps_from=2), name="a", **options)[0].item()

        with self.assertLogs("tributary"):
            self.assertEqual([train(1), train(2), train(3), train(4, reset_lost_state=True)], [1, 2, 4, 7])
            shutil.rmtree(os.path.join(os.environ["XDG_STATE_HOME"], "tributary", "sites"))
            self.assertRaisesRegex(tributary.Invalid, "has trained before.*reset_lost_state=True", train, 5)
            self.assertEqual(train(5, reset_lost_state=True), 8)

    def test_a_state_halts_a_private_job_before_it_is_charged(self) -> None:
        job = {"federated": {"clients": 2, "rounds": 3}, "privacy": {"epsilon": 8, "delta": 1e-3, "clip": 1}}
        with self.assertLogs("tributary"):
            with self.assertRaisesRegex(tributary.Invalid, "a private job has no client_state"):
                tributary.simulate(lambda _: Site(keeps_from=1), dir=self.cluster.path("private"), **job)
            tributary.submit("private", Site(), **job)
            for site in self.start("private", Site(), Site(keeps_from=2)):
                self.assertRaisesRegex(tributary.Halted, r"site b uses client_state\(\)", site.result, 100)
        self.assertEqual(json.loads(self.cluster.ps("status", "private", "--json"))["privacy"]["rounds"], 1)
        self.cluster.ps("resume", "private")
        self.assertEqual([site.exception(100) for site in self.start("private", Site(), Site())], [None] * 2)


if __name__ == "__main__":
    unittest.main()
