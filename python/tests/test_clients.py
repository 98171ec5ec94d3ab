"""tributary.submit and tributary.run_client, with a real broker and server."""

import concurrent.futures
import json
import math
import os
import pathlib
import random
import re
import signal
import subprocess
import sys
import threading
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
import tributary._worker
from cluster import Cluster, until
from sites import Regression, batch_norm_client, nudge
from test_creds import SecureCluster

HERE = pathlib.Path(__file__).resolve().parent


def federated(clients, rounds, **more):
    """Every round waits for all clients, as in a simulation."""
    return {"clients": clients, "min_available_nodes": clients, "rounds": rounds, "fraction_evaluate": 0, **more}


def in_thread(function, *args, **options):
    """Returns a future. The thread is a daemon, so that a test that fails does not hang."""
    future = concurrent.futures.Future()

    def run():
        try:
            future.set_result(function(*args, **options))
        except BaseException as e:
            future.set_exception(e)

    threading.Thread(target=run, daemon=True).start()
    return future


class ClusterCase(unittest.TestCase):
    def simulate(self, make_client, **job):
        return tributary.simulate(make_client, dir=self.cluster.path(self.id()), **job)

    def assert_same(self, got, want):
        self.assertEqual([(a.dtype, a.shape, a.tobytes()) for a in got], [(a.dtype, a.shape, a.tobytes()) for a in want])


class Clients(ClusterCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)
        environment = mock.patch.dict(os.environ, TRIBUTARY_NATS=cls.cluster.nats)
        environment.start()
        cls.addClassCleanup(environment.stop)

    def start(self, job, client, number):
        return in_thread(tributary.run_client, job, client, name=f"site-{number}", number=number)

    def test_four_processes_equal_the_simulation(self):
        job = dict(strategy="FedAdam", federated=federated(4, 4, fraction_train=0.75, fraction_evaluate=1, config={"batch": 8}))
        self.addCleanup(torch.set_num_threads, torch.get_num_threads())
        simulated = self.simulate(batch_norm_client, **job)
        self.assertTrue(tributary.submit("norm", batch_norm_client(0), **job))
        subprocess.run([sys.executable, HERE / "sites.py", "norm", self.cluster.dir.name], check=True, timeout=200)
        for number in range(4):
            with np.load(self.cluster.path(f"site-{number}.npz")) as arrays:
                self.assert_same(arrays.values(), simulated.arrays)
        model = self.cluster.path("norm.safetensors")
        self.assertIn(simulated.digest, self.cluster.ps("model", "norm", "-o", model))
        self.assertEqual(pathlib.Path(model).read_bytes(), pathlib.Path(simulated.dir, "model.safetensors").read_bytes())

    def test_a_sites_noise_is_secret(self):
        def noisy():
            def train(model, config):
                seeds.append(config["seed"])
                model.weight.data.copy_(torch.tensor([torch.randn(()), np.random.randn(), random.random()]))
                torch.manual_seed(torch.initial_seed())
                guessed.append(float(torch.randn(())))
                return {"examples": 1}

            return tributary.TorchClient(torch.nn.Linear(3, 1, bias=False), train)

        seeds, guessed, job = [], [], dict(federated=federated(1, 1), initial_parameters=[np.zeros((1, 3), np.float32)])
        public = self.simulate(lambda _: noisy(), **job).arrays[0]
        site = in_thread(tributary.run_client, "noisy", noisy(), name="early", wait=math.inf)
        tributary.submit("noisy", noisy(), **job)
        secret = site.result(100)[0]
        self.assertTrue((secret != public).all() and seeds[0] != seeds[1])
        self.assertEqual(guessed[0], public[0, 0])
        self.assertNotEqual(guessed[1], secret[0, 0])  # A seed of 32 bits could be searched.

    def test_rounds_continue_without_a_failing_client(self):
        class Adding:
            def __init__(self, amount):
                self.amount = amount

            def fit(self, parameters, config):
                mistake = config["server_round"] if self.amount == 3 else 0
                if mistake == 1:
                    raise KeyError("patient 4711")
                return [parameters[0] + (np.nan if mistake == 2 else self.amount)], 0 if mistake == 3 else 1, {}

        tributary.submit("failing", Adding(0), initial_parameters=[np.zeros(2)], federated=federated(2, 4))
        with self.assertLogs("tributary", "WARNING") as logs:
            for site in [self.start("failing", Adding(amount), number) for number, amount in enumerate((1, 3))]:
                self.assert_same(site.result(100), [np.full(2, 1 + 1 + 1 + 2, np.float32)])
        self.assertRegex("\n".join(logs.output), r"(?s)round 1.*Traceback.*patient 4711.*round 2.*nan in array 0.*round 3.*0 as its number of examples")
        self.assertEqual(sum("gets no result" in line for line in logs.output), 3)
        files = [f for f in pathlib.Path(self.cluster.dir.name).rglob("*") if f.is_file()]
        self.assertEqual([f for f in files if f.suffix == ".jsonl" and b"patient" in f.read_bytes()], [])

    def test_rounds_without_updates_halt_until_the_site_is_replaced(self):
        class Broken(Regression):
            def fit(self, parameters, config):
                raise FileNotFoundError("patients.csv")

        tributary.submit("empty", Regression(0), federated=federated(1, 9))
        with self.assertLogs("tributary", "ERROR"), self.assertRaisesRegex(tributary.Halted, "3 rounds in a row .*raised FileNotFoundError: 1"):
            tributary.run_client("empty", Broken(0), name="broken")
        self.assertIn("0 of 1 sites took part; 3 updates failed", self.cluster.ps("status", "empty"))
        self.cluster.ps("remove", "empty", "broken")
        self.cluster.ps("resume", "empty")
        with self.assertRaisesRegex(tributary.TributaryError, "an operator has removed broken"):
            tributary.run_client("empty", Regression(0), name="broken")
        self.assertEqual(tributary.run_client("empty", Regression(0), name="new")[2], 7 + 9 * 3)
        with self.assertLogs("tributary", "WARNING") as logs:
            tributary.run_client("empty", Regression(0), name="late")
        self.assertRegex("\n".join(logs.output), "ended before this site registered.*1 of 1 sites took part")

    def test_fewer_sites_and_later_hooks(self):
        class Leaving(Regression):
            def fit(self, parameters, config):
                return super().fit(parameters, config) if config["server_round"] == 1 else ([], 1, {})

        class Hooks:
            def after_round(self, round, arrays, metrics):
                seen.append((round, list(metrics)))

        seen = []
        tributary.submit("fewer", Regression(0), federated=federated(2, 3))
        with self.assertRaisesRegex(tributary.Invalid, "--set federated.steered=true"):
            tributary.steer("fewer", Hooks())
        staying, leaving = self.start("fewer", Regression(0), 0), self.start("fewer", Leaving(1), 1)
        self.assertIsInstance(leaving.exception(100), tributary.Invalid)
        self.cluster.ps("remove", "fewer", "site-1")
        until(lambda: "--set federated.min_available_nodes=1" in self.cluster.ps("status", "fewer"))
        self.cluster.ps("stop", "fewer")
        self.assertIsInstance(staying.exception(100), tributary.Stopped)
        self.cluster.ps("resume", "fewer", "--set", "federated.min_available_nodes=1", "--set", "federated.steered=true")
        steering = in_thread(tributary.steer, "fewer", Hooks())
        self.assertEqual((self.start("fewer", Regression(0), 0).result(100)[2], steering.result(100)[2]), (7 + 3 * 3, 7 + 3 * 3))
        self.assertEqual(seen, [(2, [0]), (3, [0])])

    def test_large_values_and_exact_configs(self):
        class Prices:
            def fit(_, parameters, config):
                self.assertEqual(json.dumps({key: config[key] for key in settings}), json.dumps(settings))
                return [np.array([250000, 0.25]) * (1 + _.number)], 1, {}

        def client(number):
            return type("Numbered", (Prices,), {"number": number})()

        settings = {"float": 1.0, "int": 1, "big": 2**70 + 1, "list": [2.0, 3, 1e20, 0.5], "nested": {"x": -0.0}}
        job = dict(federated=federated(2, 1, config=settings), initial_parameters=[np.zeros(2, np.float32)])
        tributary.submit("prices", client(0), **job)
        for site in [self.start("prices", client(number), number) for number in range(2)]:
            self.assert_same(site.result(100), [np.float32([375000, 0.375])])
        result = self.simulate(client, **job)
        self.assert_same(result.arrays, [np.float32([375000, 0.375])])
        self.assertIn("float: 1.0", pathlib.Path(result.dir, "job.yaml").read_text())

    def test_other_layers_are_refused(self):
        def client(seed, name="head"):
            torch.manual_seed(seed)
            model = torch.nn.ModuleDict({"base": torch.nn.Linear(2, 2).requires_grad_(False), name: torch.nn.Linear(2, 2)})
            return tributary.TorchClient(model, lambda *_: {"examples": 1})

        tributary.submit("layers", client(0), federated=federated(1, 1))
        for i, (other, text) in enumerate([(client(1), "frozen parameter base.bias of .* has other values"), (client(0, "tail"), "has tail.weight where")]):
            with self.assertRaisesRegex(tributary.Invalid, text):
                tributary.run_client("layers", other, name="other")
            with self.assertRaisesRegex(tributary.Invalid, text):
                tributary.simulate(lambda number: other if number else client(0), dir=self.cluster.path(f"layers-{i}"))
        tributary.run_client("layers", client(0), name="same")

    def test_refusals(self):
        class Transposed(Regression):
            def get_parameters(self, config):
                return [a.T for a in super().get_parameters(config)]

        class Forgetful(Regression):
            def fit(self, parameters, config):
                return parameters[:1], 1, {}

        job = dict(federated=federated(2, 2))
        self.assertTrue(tributary.submit("strict", Regression(0), **job))
        with self.assertLogs("tributary", "WARNING"):
            self.assertFalse(tributary.submit("strict", Regression(0), **job))
        with self.assertRaisesRegex(tributary.JobDiffers, "\nfederated.clients is 2 there and 3 here"):
            tributary.submit("strict", Regression(0), federated=federated(3, 2))
        with self.assertLogs("tributary", "WARNING") as logs:
            tributary.submit("strict", Regression(0), federated=federated(2, 3))
        self.assertIn("federated.rounds from 2 to 3", logs.output[0])
        with self.assertRaisesRegex(tributary.Invalid, "^strategy: SCAFFOLD .*TorchClient"):
            tributary.submit("other", Regression(0), strategy="SCAFFOLD")
        with self.assertRaisesRegex(tributary.Invalid, "name="):
            tributary.run_client("strict", Regression(0))
        with self.assertRaisesRegex(tributary.Invalid, r"array 0 from get_parameters has shape \(2, 3\), and in job 'strict' it has shape \(3, 2\)"):
            tributary.run_client("strict", Transposed(0), name="takes-no-number")
        first = self.start("strict", Regression(0), 0)
        until(lambda: "site-0" in str(self.cluster.decisions("strict")))
        with self.assertRaisesRegex(tributary.TributaryError, "client 0 is registered as site-0"):
            tributary.run_client("strict", Regression(0), name="second", number=0)
        with self.assertRaisesRegex(tributary.Invalid, "fit returned 1 arrays, and the job has 3"):
            tributary.run_client("strict", Forgetful(1), name="site-1")
        with self.assertRaisesRegex(tributary.TributaryError, "all 2 clients"):
            tributary.run_client("strict", Regression(2), name="third")
        final = self.start("strict", Regression(1), 1).result(100)
        self.assert_same(first.result(100), final)
        self.assert_same(tributary.run_client("strict", Regression(0), name="site-0"), final)  # after the end

    def test_ctrl_c_ends_a_waiting_client(self):
        tributary.submit("waiting", Regression(0), federated=federated(2, 2))
        closed, close = [], tributary._worker.Worker.close

        def interrupt():
            until(lambda: "alone" in str(self.cluster.decisions("waiting")))
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        in_thread(interrupt)
        with mock.patch.object(tributary._worker.Worker, "close", lambda w: (close(w), closed.append(w.process.returncode))):
            with self.assertRaises(KeyboardInterrupt):
                tributary.run_client("waiting", Regression(0), name="alone")
        self.assertEqual(closed, [0])  # The Go worker left the job, and was not killed.

    def test_replace_and_stop(self):
        class Stopping(Regression):
            def fit(inner, parameters, config):
                if config["server_round"] == 1:
                    in_thread(self.cluster.ps, "stop", "replaced")
                return super().fit(parameters, config)

        tributary.submit("replaced", Regression(0), federated=federated(2, 10**6))
        old = self.start("replaced", Regression(0), 0)
        until(lambda: "site-0" in str(self.cluster.decisions("replaced")))
        new = in_thread(tributary.run_client, "replaced", Stopping(0), name="site-0", replace=True)
        self.assertIsInstance(old.exception(100), tributary.TributaryError)
        for site in self.start("replaced", Regression(1), 1), new:
            self.assertRaisesRegex(tributary.Stopped, "was stopped before its last round", site.result, 100)

    def test_page(self):
        """The Python blocks of the pages on federated jobs and nodes, with the data and the functions that a reader has."""
        pages = "".join((HERE.parents[1] / "docs" / page).read_text() for page in ("simulations.md", "flower-porting.md", "decentralised.md"))
        text = "\0".join(re.findall(r"```python\n([^`]*(?:steer|load_data|run_nodes)\([^`]*)```", pages))
        text = re.sub(r'"rounds": \d+', '"rounds": 2', text).replace("processes=8", "processes=1")
        text = re.sub(r', creds="[^"]*"', "", text).replace("tributary.simulate(make_client,", "simulate(make_client,")
        names = {"tributary": tributary, "Net": lambda: torch.nn.Linear(2, 2), "job": {"federated": federated(1, 2, config={"local-epochs": 1})},
                 "load_data": lambda number: mock.Mock(dataset=range(5)), "train_fn": lambda model, *_: nudge(model, {}) and 0.5}
        hooks, clients, nodes = text.split("\0")
        exec(clients, names)
        self.assertEqual([r["loss"] for r in self.simulate(names["make_client"], **names["job"]).rounds], [0.5, 0.5])
        tributary.submit("sites", names["make_client"](0), federated=federated(1, 2, steered=True, config={"local-epochs": 1}))
        site = self.start("sites", names["make_client"](0), 0)
        exec(hooks, {**names, "simulate": lambda *args, **job: tributary.simulate(*args, dir=self.cluster.path("hooks"), **job)})
        site.result(100)
        names.update(make_client=Regression, simulate=lambda *args, **job: tributary.simulate(*args, dir=self.cluster.path("ring"), **job))
        with mock.patch.dict(os.environ, TRIBUTARY_JOB="ring"):
            exec(nodes, names)
        self.assert_same(names["arrays"], names["result"].arrays)


class Credentials(ClusterCase):
    def test_sites_need_only_a_workers_file(self):
        self.cluster = SecureCluster()
        self.addCleanup(self.cluster.close)
        creds, job = self.cluster.creds, dict(strategy="FedYogi", federated=federated(2, 3, fraction_evaluate=1))
        with self.assertRaisesRegex(tributary.Invalid, "tributary.submit"):
            tributary.submit("secure", Regression(0), creds=creds("site"), **job)
        tributary.submit("secure", Regression(0), creds=creds("operator"), **job)
        with self.assertRaisesRegex(tributary.Invalid, "site"):
            tributary.run_client("secure", Regression(0), name="impostor", creds=creds("site"))
        sites = [in_thread(tributary.run_client, "secure", Regression(0), number=0, creds=creds("site")),
                 in_thread(tributary.run_client, "secure", Regression(1), number=1, name="pool-1", creds=creds("pool"))]
        simulated = self.simulate(Regression, **job)
        for site in sites:
            self.assert_same(site.result(100), simulated.arrays)


if __name__ == "__main__":
    unittest.main()
