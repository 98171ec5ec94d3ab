"""A study continues without dead and late sites, records each site's results, and gives its model to commands."""

import json
import pathlib
import shutil
import subprocess
import sys
import threading
import unittest

import numpy as np

import deadline_study
import released_sites
import tributary
from cluster import HANG_SECONDS, progress_in_log, until
from deadline_study import SITES
from sites import Regression
from test_changing_studies import WithTLS, ps, study
from test_run_server import NAMES, Counter, Served, Stateless, in_thread
from test_simulate import InFolder
from test_simulated_clients import warnings as logged


def recorded_sites():
    rounds = map(json.loads, pathlib.Path("study/rounds.jsonl").read_text().splitlines())
    return [[c["site"] for c in one["clients"] if c["outcome"] == "counted"] for one in rounds]


def fed_yogi(rounds):
    """Yields the model and each site's number of counted calls after each round, which is a list of sites."""
    model, m, v, calls = np.zeros(3), 0, 1e-6, [0] * 4
    for names in rounds:
        numbers = [SITES.index(name) for name in names]
        calls = [count + (n in numbers) for n, count in enumerate(calls)]
        delta = np.average([deadline_study.trained(model, n, calls[n]) for n in numbers], 0, [1 + n for n in numbers]) - model
        m = 0.9 * m + 0.1 * delta
        v = v - 0.01 * delta**2 * np.sign(v - delta**2)
        model = model + 0.1 * m / (np.sqrt(v) + 1e-3)
        yield model, calls


class Unattended(WithTLS):
    def start(self, role):
        process = subprocess.Popen([sys.executable, deadline_study.__file__, role, self.access["nats"]])
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def test_sites_die_lag_and_return(self):
        self.start_broker_with_tls()
        sites = {name: self.start(name) for name in SITES}
        script = self.start("script")
        until(lambda: pathlib.Path("west is late").exists() or script.poll() is not None)
        sites["south"] = self.start("south")
        self.assertEqual(script.wait(HANG_SECONDS), -9)
        before = recorded_sites()
        self.assertEqual(before[1:], 2 * [["north", "west", "east"]] + 2 * [["north", "south", "east"]])
        saved = json.loads(ps("model", "./study", "--json"))["step"]

        with logged():
            result = deadline_study.serve(self.access["nats"], quorum=4)
        rounds = recorded_sites()
        self.assertEqual(rounds, before[:saved] + (6 - saved) * [SITES])
        self.assertEqual(pathlib.Path("aggregated").read_text(), repr(rounds))
        models, calls = zip((np.zeros(3), None), *fed_yogi(rounds))
        np.testing.assert_allclose(result.arrays[0], models[-1], rtol=1e-5)
        np.testing.assert_allclose(np.frombuffer(pathlib.Path("study.safetensors").read_bytes()[-12:], "<f4"), models[saved], rtol=1e-5)
        self.assertEqual([x["site"] for x in result.evaluations if x["round"] == 6], SITES)
        for x in result.evaluations:
            self.assertEqual((x["examples"], x["calls"]), (10 + x["client"], calls[x["round"]][x["client"]]))
        for name, site in sites.items():
            self.assertEqual(site.wait(HANG_SECONDS), 0)
            np.testing.assert_array_equal(np.load(f"{name}.npy"), result.arrays[0])


class AtSites(Served):
    def test_commands_while_the_quorum_is_missing(self):
        class Slow(Counter):
            def fit(self, parameters, config):
                released.wait(HANG_SECONDS)
                return super().fit(parameters, config)

        released, folder = threading.Event(), self.folder / "run"
        with self.assertLogs("tributary") as logs, progress_in_log():
            server = in_thread(self.serve, Counter(0), 1, closing={"deadline": "10ms", "quorum": 2})
            sites = self.sites(Counter(0), Slow(1))
            until(lambda: any('"south", which is working' in text and "without the quorum of 2" in text for text in logs.output))
            self.assertRegex(ps("status", folder), r'(?s)site "south", which is working.*smaller quorum')
            self.assertIn("at step 0 saved", ps("model", folder, "-o", self.folder / "model"))
            self.assertIn("press Ctrl-C there", ps("stop", folder))
            self.assertIn("end its script with Ctrl-C, copy", ps("backup", folder))
            self.assertIn("the run's folder in place of the name", ps("stop", self.job, "--nats", self.cluster.nats))
            released.set()
            self.finish(sites, server.result(HANG_SECONDS))

    def test_study_of_release_0_8_gets_a_deadline(self):
        shutil.unpack_archive(released_sites.ARCHIVE, self.folder)
        self.assertIn("at step 2 saved", ps("model", self.folder / "study", "-o", self.folder / "model"))
        job = {"closing": {"deadline": "10ms", "quorum": 1}, "timeouts": {"worker": "2s"}, "on_bad": "halt"}
        with logged():
            result = released_sites.run(self.folder, self.cluster.nats, ["north"], **job)
        self.assertEqual([self.outcomes(result, round)[1][0] for round in (1, 2, 3, 4)], 2 * ["counted"] + 2 * ["too late"])
        np.testing.assert_array_equal(result.arrays[0], 1.5 * (1 + 2) + 3 + 4)

    def test_zero_rounds(self):
        sites = self.sites(Regression(0), Regression(1))
        result = self.serve(Regression(0), 0, sites=[*NAMES, "west"], absent=["west"])
        self.finish(sites, result)
        self.assertEqual(result.evaluations, [{**evaluation_of(n, 0, result.arrays), "site": NAMES[n]} for n in (0, 1)])
        with self.assertRaisesRegex(tributary.Invalid, "got 0, want 1 or more on a cluster"):
            tributary.submit(self.job, Regression(0), federated={"rounds": 0}, nats=self.cluster.nats)


def evaluation_of(number, round, arrays):
    loss, examples, metrics = Regression(number).evaluate(arrays, {})
    return {"round": round, "client": number, "examples": examples, "loss": loss, **metrics}


class Simulated(InFolder):
    PRIVACY = {"epsilon": 8, "delta": 1e-3, "clip": 1, "noise": 2}

    def setUp(self):
        super().setUp()
        self.said = self.enterContext(logged())

    def test_results_by_client(self):
        class Telling(Stateless):
            def evaluate(self, parameters, config):
                return 1.0, 1, {"round": 7, "list": [1, 2]}

        models, job = {}, {"federated": {"fraction_evaluate": 1}, "eval": {"every": 2}}
        result = study(Regression, evaluate=models.__setitem__, **job)
        self.assertEqual(result.evaluations, [evaluation_of(n, round, models[round]) for round in (2, 4) for n in (0, 1)])
        self.assertEqual(study(Regression, **job).evaluations, result.evaluations)
        self.assertEqual(study(Telling, dir="names", **job).evaluations[0], {"round": 2, "client": 0, "examples": 1, "loss": 1, "client_round": 7})
        self.assertEqual(study(Telling, dir="private", privacy=self.PRIVACY, **job).evaluations, [])

    def test_zero_rounds(self):
        initial = Regression(0).get_parameters({})
        wanted = [evaluation_of(n, 0, initial) for n in range(3)]
        for strategy in "FedYogi", "Reptile":
            self.said.clear()
            job = {"strategy": strategy, "federated": {"clients": 3}}
            for is_killed in False, True, False:
                result = study(Regression, 0, strategy, **job)
                np.testing.assert_equal((result.arrays, result.evaluations, self.said), (initial, wanted, []))
                if is_killed:
                    pathlib.Path(strategy, "summary.json").unlink()
            longer = study(Regression, 2, strategy, **job)
            self.assertEqual(([x["round"] for x in longer.rounds], longer.digest), ([0, 1, 2], study(Regression, 2, strategy + "2", **job).digest))
        self.assertEqual(tributary.simulate(Regression, decentralized={"nodes": 3, "rounds": 0}).evaluations, wanted)
        central = study(Regression, 0, federated={"fraction_evaluate": 0}, evaluate=lambda round, _: {"dice": round + 5})
        self.assertEqual((central.evaluations, central.rounds[0]["dice"]), ([], 5))
        with self.assertRaisesRegex(tributary.TributaryError, "give the clients a method evaluate"):
            study(Counter, 0, "idle")

    def test_commands_on_a_stopped_study(self):
        for name, section, fields, job in (
            ("averaged", "federated", {"clients": 2}, {"optimizer": {"rule": "schedule_free_sgd"}}),
            ("private", "federated", {"clients": 2}, {"privacy": self.PRIVACY}),
            ("nodes", "decentralized", {"nodes": 3}, {}),
        ):
            def run(folder, rounds, fails_in=()):
                client = Stateless if "privacy" in job else Counter
                return tributary.simulate(lambda n: client(n, fails_in), dir=folder, resume=True, **job, **{section: {**fields, "rounds": rounds}})

            with self.assertRaises(OSError):
                run(name, 4, fails_in=[3])
            self.assertRegex(ps("model", f"./{name}", "-o", "got"), f"at step 2 saved in .*\ndigest {run(name + '-short', 2).digest}")
            self.assertEqual(pathlib.Path("got").read_bytes(), pathlib.Path(name, "model.safetensors").read_bytes())
        self.assertRegex(ps("stop", "./nodes"), "is stopped at round 2 of 4.*resume=True")
        self.assertIn("resume=True", ps("resume", "./nodes"))
        self.assertIn("leave out --state", ps("model", "./nodes", "--state"))
        self.assertIn("copy ./nodes;", ps("backup", "./nodes"))
        shutil.copytree("nodes", "copy")
        self.assertEqual(run("copy", 4).digest, run("calm", 4).digest)
        pathlib.Path("copy/run.state").unlink()
        self.assertIn(run("calm", 4).digest, ps("model", "./copy"))


if __name__ == "__main__":
    unittest.main()
