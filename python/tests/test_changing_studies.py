"""A study resumes with other sites, other limits and more rounds."""

import json
import pathlib
import random
import shutil
import socket
import subprocess
import unittest

import numpy as np
import torch

import released_study
import tributary
from cluster import HANG_SECONDS, PS, progress_in_log, until
from sites import Regression, nudge
from test_bulk import hooks
from test_run_server import Counter, Served, Stateless, in_thread
from test_simulate import InFolder
from test_simulated_clients import warnings as logged


def ps(*args):
    return subprocess.run([PS, *args], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=HANG_SECONDS).stdout


def study(make_client=Counter, rounds=4, dir="study", federated={}, **options):
    return tributary.simulate(make_client, dir=dir, resume=True, federated={"clients": 2, "rounds": rounds, **federated}, **options)


class Hospital(Counter):
    """Its results are multiples of 3, so the means of up to four sites are exact."""

    def fit(self, parameters, config):
        (trained,), examples, metrics = super().fit([0], config)
        return [parameters[0] / 2 + 3 * trained], examples, {"loss": 1, **metrics}

    def evaluate(self, parameters, config):
        return 1.0, 1, {}


class WithTLS(InFolder):
    NAMES = ["north", "south", "west", "east"]

    def start_broker_with_tls(self):
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        self.access = {"nats": f"tls://127.0.0.1:{port}", "wait": HANG_SECONDS}
        ps("keys", "keys", f"--address=127.0.0.1:{port}")
        for name in self.NAMES:
            ps("keys", "keys", "--add", name, "--job", "study")
        broker = subprocess.Popen([PS, "broker", f"--port={port}", "--keys=keys/broker", "--dir=broker", "--log-level=error"], stdout=subprocess.DEVNULL)
        self.addCleanup(broker.wait)
        self.addCleanup(broker.kill)


class Consortium(WithTLS):
    def site(self, name):
        client = Hospital(self.NAMES.index(name))
        return in_thread(tributary.run_client, "study", client, state="states", creds=f"keys/{name}.creds", replace=True, **self.access)

    def serve(self, sites, rounds, **options):
        federated = {"rounds": rounds, "fraction_evaluate": 1, "min_train_nodes": 3, "min_evaluate_nodes": 3}
        options.update(self.access, sites=self.NAMES[:sites], creds="keys/operator.creds", dir="study", resume=True, federated=federated)
        return tributary.run_server("study", Hospital(0), **options)

    def test_sites_withdraw_join_and_return(self):
        self.start_broker_with_tls()
        self.enterContext(self.assertLogs("tributary"))
        offered = {}

        def configure(round, clients):
            offered[round] = [self.NAMES[n] for n in clients]
            if round == 3 and 1 in clients or round == 5 and 3 not in clients:
                raise KeyboardInterrupt

        own = hooks(configure=configure)
        north, south, west = map(self.site, self.NAMES[:3])
        for absent in [], ["south"]:
            with self.assertRaises(KeyboardInterrupt):
                self.serve(3, 6, absent=absent, hooks=own)
        east = self.site("east")
        result = self.serve(4, 6, absent=["south"], hooks=own)
        for site in north, west, east:
            np.testing.assert_equal(site.result(HANG_SECONDS), result.arrays)
        self.assertFalse(south.done())
        self.assertRegex(ps("status", "./study"), r"finished, 6 of 6 .*\n.*north +last round 6\n.*south +last round 2, absent\n")

        sites = [south, *map(self.site, ["north", "west", "east"])]
        result = self.serve(4, 8, hooks=own)
        rounds = 2 * [self.NAMES[:3]] + 2 * [["north", "west"]] + 2 * [["north", "west", "east"]] + 2 * [self.NAMES]
        model, calls = np.zeros(2), dict.fromkeys(self.NAMES, 0)
        for names in rounds:
            calls.update({name: calls[name] + 1 for name in names})
            model = np.mean([model / 2 + 3 * calls[name] * (self.NAMES.index(name) + 1) for name in names], 0)
        for arrays in [result.arrays, *(site.result(HANG_SECONDS) for site in sites)]:
            np.testing.assert_array_equal(arrays[0], model)
        recorded = [json.loads(line) for line in pathlib.Path("study/rounds.jsonl").read_text().splitlines()]
        self.assertEqual([[c["site"] for c in r["clients"]] for r in recorded], rounds)
        self.assertEqual([r["evaluated_by"] for r in recorded], rounds)
        self.assertEqual(list(offered.values()), rounds)
        self.assertEqual(
            {r["round"]: r["amendments"] for r in recorded if "amendments" in r},
            {3: ["site south is absent"], 5: ["site east is new"], 7: ["federated.rounds from 6 to 8", "site south is back"]},
        )
        with self.assertRaisesRegex(tributary.Invalid, "list those that have withdrawn in absent="):
            self.serve(3, 9)


class Waits(Served):
    def test_status_names_the_awaited_site(self):
        class Misshapen(Counter):
            def fit(self, parameters, config):
                return super().fit(parameters, config) if config["server_round"] == 1 else ([np.full(777, 777.0)], 1, {})

        with self.assertLogs("tributary") as logs, progress_in_log():
            north, south = self.sites(Counter(0), Misshapen(1))
            server = in_thread(self.serve, Counter(0), 2)
            self.assertIn("(777,)", str(south.exception(HANG_SECONDS)))
            wait = 'site "south", which has ended with the cause "the result of fit has the wrong shapes or types", in round 2'
            until(lambda: any(wait in text and 'absent=["south"]' in text for text in logs.output), HANG_SECONDS)
            self.assertRegex(ps("status", self.folder / "run"), wait + r", for \d+ ")
            self.assertEqual(json.loads(ps("status", self.folder / "run", "--json"))["waiting_for"]["names"], ["south"])
            self.assertIn("with the run's folder in place of the name", ps("status", self.job, "--nats", self.cluster.nats))
            self.finish([north, self.site("south", Counter(1))], server.result(HANG_SECONDS))
        self.assertNotIn("777", "".join(logs.output))

    def test_second_site_joins(self):
        self.finish(self.sites(Counter(0)), self.serve(Counter(0), 1, sites=["north"]))
        with logged():
            self.finish(self.sites(Counter(0), Counter(1)), self.serve(Counter(0), 2, resume=True))


class Resumed(InFolder):
    def setUp(self):
        super().setUp()
        self.said = self.enterContext(logged())

    def assert_said(self, pattern):
        self.assertRegex("\n".join(self.said), pattern)
        self.said.clear()

    def test_raised_limit(self):
        with self.assertRaisesRegex(tributary.TributaryError, "round 3: .* beyond federated.max_delta"):
            study(federated={"max_delta": 5}, on_bad="halt")
        result = study(federated={"max_delta": 50}, timeouts={"worker": "2m"})
        self.assert_said("from round 3 on: federated.max_delta from 5 to 50, on_bad from .*, timeouts.worker from")
        self.assertEqual(result.digest, study(dir="calm").digest)
        study(federated={"max_delta": 6})
        self.assert_said("has finished, and its result lacks these changes: federated.max_delta is 50 there and 6 here;")

    def test_more_rounds(self):
        late = {"clients": 6, "fraction_train": 0.4, "latency": {"median": "1s", "spread": 1}}
        for name, section, fields, job in (
            ("adam", "federated", {"clients": 2}, {"strategy": "FedAdam"}),
            ("late", "federated", late, {"strategy": "FedBuff"}),
            ("nodes", "decentralized", {"nodes": 3, "rule": "gradient_tracking"}, {"eval": {"every": 1}}),
        ):
            _, longer, calm = (
                tributary.simulate(Regression, dir=name + dir, resume=True, **job, **{section: {**fields, "rounds": rounds}})
                for dir, rounds in (("", 2), ("", 5), ("-calm", 5))
            )
            self.assertEqual(longer.rounds[2].pop("amendments"), [f"{section}.rounds from 2 to 5"])
            self.assertEqual((longer.digest, longer.rounds), (calm.digest, calm.rounds))
        for rounds in 2, 4:
            study(rounds=rounds, strategy="Reptile")
        self.assert_said("follows its schedule over the new number of rounds")

    def test_privacy_budget_limits_the_rounds(self):
        budget = {"epsilon": 8, "delta": 1e-3, "clip": 1}
        study(Stateless, rounds=2, dir="spread", privacy=budget)
        with self.assertRaisesRegex(tributary.Invalid, "spreads the privacy budget"):
            study(Stateless, rounds=3, dir="spread", privacy=budget)
        budget["noise"] = 1
        study(Stateless, rounds=1, privacy=budget)
        longer, calm = study(Stateless, rounds=50, privacy=budget), study(Stateless, rounds=50, dir="calm", privacy=budget)
        self.assertEqual((longer.digest, longer.rounds[-1]["privacy"]), (calm.digest, calm.rounds[-1]["privacy"]))
        with self.assertRaisesRegex(tributary.Invalid, "privacy budget ends after round"):
            study(Stateless, rounds=60, privacy=budget)

    def test_other_hooks(self):
        class Other:
            def after_round(self, *_):
                pass

        own = hooks(configure=lambda *_: None)
        for rounds in 1, 2:
            study(rounds=rounds, hooks=own)
        self.assertNotIn("although", "".join(self.said))
        study(rounds=3)
        self.assert_said(r"it had the hooks \w+ \(configure\), and this script has no hooks")
        study(rounds=4, hooks=Other())
        self.assert_said(r"it had no hooks, and this script has the hooks Other \(after_round\)")

    def test_seed_from_configure(self):
        study(hooks=hooks(configure=lambda *_: {0: {"seed": 1}}))
        self.assertEqual(sum('config["seed"]' in text and "another key" in text for text in self.said), 1)

    def test_result_of_aggregate_is_exact(self):
        job = {"rounds": 1, "initial_parameters": [np.float32([1e8, 1])], "hooks": hooks(aggregate=lambda *_: [np.float32([0.207, 3])])}
        np.testing.assert_array_equal(study(**job).arrays[0], np.float32([0.207, 3]))
        for name, optimizer in {"rate": {"hyper": {"lr": 0.5}}, "decay": {"hyper": {"weight_decay": 1}}, "clip": {"clip": {"value": 1}}}.items():
            self.assertEqual(study(dir=name, optimizer=optimizer, **job).arrays[0][1], 2)

    def test_hooks_draw_from_the_scripts_generators(self):
        class Seeding(Counter):
            def fit(self, parameters, config):
                seed(config["seed"])
                return super().fit(parameters, config)

        model = torch.nn.Linear(1, 1)
        for name, make_client in ("numpy", Seeding), ("torch", lambda _: tributary.TorchClient(model, nudge)):
            drawn = []
            for rounds in 2, 4:
                seed(7)
                study(make_client, rounds, name, evaluate=lambda *_: drawn.append(draw()), hooks=hooks(configure=lambda *_: drawn.append(draw())))
            seed(7)
            self.assertEqual(drawn, [draw() for _ in range(8)], name)

    def test_studies_of_release_0_7(self):
        shutil.unpack_archive(released_study.ARCHIVE)
        finished = released_study.run("finished")
        self.assertNotEqual(finished.arrays[0][0], np.float32(0.207))
        before = np.frombuffer(pathlib.Path("stopped/model.safetensors").read_bytes()[-8:], np.float32)
        random.seed(5)
        with self.assertLogs("tributary") as logs:
            corrected = released_study.run("stopped")
            self.assertEqual(len(released_study.run("stopped", rounds=5).rounds), 5)
        self.assertEqual(sum("today's rules from round 3 on" in line for line in logs.output), 1, logs.output)
        self.assertRegex(ps("status", "stopped"), "numerics +version 7 since round 2")
        # The model is exactly the aggregate, and rounds 3 and 4 have drawn from the script's generator.
        script = random.Random(5)
        self.assertEqual(corrected.arrays[0][0], np.float32(0.207))
        self.assertEqual(corrected.arrays[0][1], before[1] + script.randrange(1000) + script.randrange(1000))
        self.assertNotIn("numerics", ps("status", "finished"))
        with self.assertRaisesRegex(tributary.Invalid, "cannot get more rounds, because it has finished under release 0.7.0"):
            released_study.run("finished", rounds=5)
        further = study(dir="further", rounds=1, model={"init": "finished/model.safetensors"})
        np.testing.assert_array_equal(further.arrays[0], finished.arrays[0] + np.float32(1.5))


def seed(value):
    random.seed(value)
    np.random.seed(value)
    torch.manual_seed(value)


def draw():
    return random.gauss(0, 1), np.random.normal(), torch.rand(1).item()


if __name__ == "__main__":
    unittest.main()
