"""Strategies of one's own: hooks in tributary.simulate, and tributary.steer beside a job on a cluster."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

import numpy as np

import tributary
from cluster import Cluster, until
from sites import Regression

HERE = pathlib.Path(__file__).resolve().parent


class Counting(Regression):
    def fit(self, parameters, config):
        arrays, examples, metrics = super().fit(parameters, config)
        return arrays, examples, {**metrics, "matrix": np.array([[self.number, 1], [0, 2]])}


class WorstTwo:
    """Trains the two clients whose evaluation was worst, and stops after round 6. Its state is in a file, for restarts."""

    def __init__(self, folder):
        self.folder = pathlib.Path(folder)

    def configure(self, round, clients):
        if round == 1:
            return None
        seen = json.loads((self.folder / f"after-{round - 1}").read_text())["metrics"]
        worst = sorted(clients, key=lambda number: -seen[str(number)]["evaluation"]["loss"])[:2]
        return {number: {"lr": 0.01 * sum(len(m) for m in seen.values()) / round} for number in worst}

    def after_round(self, round, arrays, metrics):
        (self.folder / f"after-{round}").write_text(json.dumps({"metrics": metrics, "arrays": [a.astype(np.float32).tolist() for a in arrays]}))
        return {"stop": round == 6}


JOB = dict(strategy="FedAdam", federated={"clients": 3, "min_available_nodes": 3, "rounds": 9, "fraction_evaluate": 1, "steered": True})


class Hooks(unittest.TestCase):
    def simulate(self, hooks, make_client=Counting, **job):
        if "dir" not in job:
            job["dir"] = os.path.join(self.folder(), "run")
        return tributary.simulate(make_client, hooks=hooks, **job)

    def folder(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return folder.name

    def test_aggregate_replaces_the_mean_and_the_optimizer_applies(self):
        class Median:
            def aggregate(_, round, arrays, results):
                self.assertEqual([(r.number, r.examples, r.metrics["note"]) for r in results], [(n, 10 + 7 * n, "text") for n in range(3)])
                return [np.median(layer, axis=0) for layer in zip(*(r.arrays for r in results))]

        want = Regression(0).get_parameters({})
        for _ in range(3):
            trained = [Regression(n).fit([a.copy() for a in want], {"lr": 0.05})[0] for n in range(3)]
            want = [a + 0.5 * (np.median(layer, axis=0) - a) for a, layer in zip(want, zip(*trained))]
        got = self.simulate(Median(), federated={"clients": 3, "rounds": 3}, optimizer={"hyper": {"lr": 0.5}}).arrays
        for a, b in zip(got[:2], want):
            np.testing.assert_allclose(a, b, atol=1e-6)
        self.assertEqual(got[2], 7 + 9)  # Integers bypass the optimizer.

    def test_configure_and_stop(self):
        folder = self.folder()
        result = self.simulate(WorstTwo(folder), **JOB)
        self.assertEqual([len(r["clients"]) for r in result.rounds], [3, 2, 2, 2, 2, 2])
        self.assertEqual(result.rounds[0]["fit_sums"], {"matrix": [3, 3, 0, 6]})
        self.assertEqual(json.loads(pathlib.Path(folder, "after-1").read_text())["metrics"]["2"]["matrix"], [2, 1, 0, 2])
        self.assertEqual(json.loads(pathlib.Path(result.dir, "summary.json").read_text())["state"], "finished")

    def test_a_resumed_run_keeps_the_earlier_choices(self):
        class Failing(WorstTwo):
            def configure(_, round, clients):
                asked.append(round)
                if asked == [1, 2, 3, 4]:
                    raise KeyError("once")
                return super().configure(round, clients)

        asked, folder = [], self.folder()
        with self.assertRaises(KeyError):
            self.simulate(Failing(folder), dir=folder + "/run", **JOB)
        resumed = self.simulate(Failing(folder), dir=folder + "/run", resume=True, **JOB)
        whole = self.simulate(WorstTwo(self.folder()), **JOB)
        self.assertEqual((resumed.digest, asked), (whole.digest, [1, 2, 3, 4, 4, 5, 6]))

    def test_configure_needs_rounds_without_late_clients(self):
        with self.assertRaisesRegex(tributary.Invalid, "want closing.late: drop"):
            self.simulate(WorstTwo(self.folder()), closing={"quorum": 2, "late": "count"}, **JOB)
        self.assertEqual(len(self.simulate(WorstTwo(self.folder()), closing={"quorum": 2, "late": "drop"}, **JOB).rounds), 6)

    def test_refusals(self):
        def hooks(**methods):
            return type("Hooks", (), {name: staticmethod(f) for name, f in methods.items()})()

        private = dict(privacy={"epsilon": 8, "delta": 1e-3, "clip": 1}, initial_parameters=[np.zeros(1)])
        for own, job, text in [
            (hooks(configure=lambda *_: None), private, "configure does not go with privacy"),
            (hooks(aggregate=lambda *_: None), private, "aggregate does not go with privacy"),
            (hooks(configure=lambda *_: [0]), {}, "want a dict from client numbers"),
            (hooks(configure=lambda *_: {}), {}, "chose 0 clients"),
            (hooks(configure=lambda *_: {10: {}}), {}, "client 10, which is not among"),
            (hooks(configure=lambda *_: {0: {"x": object()}}), {}, "want a finite number"),
            (hooks(configure=lambda _, clients: {n: {} for n in clients}), dict(federated={"fraction_train": 0.5}), "room for 5"),
            (hooks(aggregate=lambda _, arrays, results: arrays[:1]), {}, "aggregate returned 1 arrays"),
            (hooks(after_round=lambda *_: {"Stop": True}), {}, "want None or"),
        ]:
            with self.subTest(text), self.assertRaisesRegex(tributary.Invalid, text):
                self.simulate(own, **job)
        with self.assertRaisesRegex(TypeError, "the class WorstTwo"):
            self.simulate(WorstTwo)

    def test_a_misspelled_hook_is_pointed_out(self):
        own = type("Hooks", (), {"after_round": lambda *_: None, "configure_fit": lambda *_: None})()
        with self.assertLogs("tributary") as logs:
            self.simulate(own, federated={"clients": 2, "rounds": 1})
        self.assertIn("configure_fit, which tributary does not call", logs.output[0])


class Steering(unittest.TestCase):
    simulate, folder = Hooks.simulate, Hooks.folder

    def start_cluster(self, servers=1):
        self.cluster = Cluster(servers)
        self.addCleanup(self.cluster.close)
        environment = mock.patch.dict(os.environ, TRIBUTARY_NATS=self.cluster.nats)
        environment.start()
        self.addCleanup(environment.stop)

    def start(self, code):
        process = subprocess.Popen([sys.executable, "-c", f"import os, sys; sys.path.insert(0, {str(HERE)!r}); import tributary, test_hooks as t; {code}"])
        self.addCleanup(lambda: (process.kill(), process.wait()))
        return process

    def start_sites(self):
        return [self.start(f"tributary.run_client('j', t.Counting({n}), name='site-{n}', number={n}, reproducible=True)") for n in range(3)]

    def status(self):
        return json.loads(self.cluster.ps("status", "j", "--json") or "{}")

    def steer_until_killed(self, folder, **fields):
        """Starts the job and its sites, and returns the sites when the steering process has died in the question about round 3."""
        dying = self.start(f"h = t.WorstTwo({folder!r}); f = h.after_round; "
                           "h.after_round = lambda n, *a: os.kill(os.getpid(), 9) if n == 3 else f(n, *a); tributary.steer('j', h, wait=200)")
        tributary.submit("j", Counting(0), checkpoint={"every": 2}, **JOB, **fields)
        sites = self.start_sites()
        self.assertEqual(dying.wait(200), -9)
        return sites

    def assert_ends_as_simulated(self, sites, steered, arrays):
        simulated = self.folder()
        want = self.simulate(WorstTwo(simulated), **JOB)
        self.assertEqual([site.wait(200) for site in sites], [0, 0, 0])
        self.assertEqual((self.status()["state"], self.status()["step"]), ("finished", 6))
        self.assertIn(want.digest, self.cluster.ps("model", "j", "-o", self.cluster.path("j.safetensors")))
        np.testing.assert_array_equal(arrays[1], want.arrays[1])
        for name in os.listdir(simulated):
            self.assertEqual(pathlib.Path(steered, name).read_text(), pathlib.Path(simulated, name).read_text())

    def test_a_job_survives_its_steering_process_and_its_coordinator(self):
        self.start_cluster()
        folder = self.folder()
        sites = self.steer_until_killed(folder)
        until(lambda: "none is connected" in self.status().get("waiting_for", {}).get("text", ""))
        self.assertEqual(self.status()["step"], 3)
        self.cluster.kill("ps-1")
        self.cluster.serve("ps-1")
        self.assert_ends_as_simulated(sites, folder, tributary.steer("j", WorstTwo(folder)))

    def test_a_failover_repeats_no_question(self):
        class Killing(WorstTwo):
            def after_round(hooks, round, arrays, metrics):
                asked.append(round)
                if round == 3:  # This server has the coordinator and shard 0, which alone know the round's metrics.
                    self.assertEqual(self.status()["shards"][0]["node"], self.status()["coordinator"])
                    self.cluster.kill(self.status()["coordinator"])
                return super().after_round(round, arrays, metrics)

        self.start_cluster(2)
        asked, folder = [], self.folder()
        tributary.submit("j", Counting(0), replicas=2, **JOB)
        sites = self.start_sites()
        self.assert_ends_as_simulated(sites, folder, tributary.steer("j", Killing(folder)))
        self.assertEqual(asked, [1, 2, 3, 4, 5, 6])
        self.assertIn("failover", [d["kind"] for d in self.cluster.decisions("j")])

    def test_a_promoted_backup_has_the_metrics(self):
        self.start_cluster(2)
        folder = self.folder()
        sites = self.steer_until_killed(folder, replicas=2)
        self.cluster.kill(self.status()["coordinator"])
        self.assert_ends_as_simulated(sites, folder, tributary.steer("j", WorstTwo(folder)))

    def test_a_stopped_job_gives_no_final_parameters(self):
        self.start_cluster()
        folder = self.folder()
        sites = self.steer_until_killed(folder)
        self.assertIn("is stopped at step 3", self.cluster.ps("stop", "j"))
        self.assertEqual([site.wait(200) for site in sites], [1, 1, 1])
        with self.assertRaisesRegex(tributary.Stopped, "after tributary resume j, run steer again"):
            tributary.steer("j", WorstTwo(folder))
        self.cluster.ps("resume", "j")
        sites = self.start_sites()
        self.assert_ends_as_simulated(sites, folder, tributary.steer("j", WorstTwo(folder)))

    def test_lost_metrics_are_reported(self):
        class Stopping:
            def after_round(_, round, arrays, metrics):
                seen.append((round, [m for m in metrics.values() if "loss" in m]))
                return {"stop": True}

        self.start_cluster()
        seen, sites = [], self.steer_until_killed(self.folder())
        self.assertIn("is stopped at step 3", self.cluster.ps("stop", "j"))
        self.assertEqual([site.wait(200) for site in sites], [1, 1, 1])
        self.cluster.kill("ps-1")
        self.cluster.serve("ps-1")
        until(lambda: "resumes" in self.cluster.ps("resume", "j"))
        self.start_sites()
        with self.assertLogs("tributary") as logs:
            tributary.steer("j", Stopping())
        self.assertEqual(seen, [(3, [])])
        self.assertIn("no training metrics for round 3", "".join(logs.output))

    def test_submit_names_the_limit_of_running_sums(self):
        self.start_cluster()
        job = dict(initial_parameters=[np.zeros(100_000)], memory_budget="16MiB")
        with self.assertLogs("tributary") as logs:
            tributary.submit("j", Counting(0), federated={"clients": 100}, **job)
        self.assertIn("reject an update with an element above 1000: set federated.max_delta", logs.output[0])
        with mock.patch("logging.Logger.handle") as handle:
            tributary.submit("k", Counting(0), federated={"clients": 100, "max_delta": 1e6, "fraction_evaluate": 0}, **job)
        handle.assert_not_called()


if __name__ == "__main__":
    unittest.main()
