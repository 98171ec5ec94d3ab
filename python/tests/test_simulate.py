"""tributary.simulate, with clients in numpy and in torch."""

import json
import logging
import os
import pathlib
import runpy
import subprocess
import tempfile
import threading
import unittest
import weakref
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import PS
from sites import Regression, batch_norm_client, nudge
from tributary._worker import program

ROOT = pathlib.Path(__file__).resolve().parents[2]
PS = os.path.abspath(PS)
SMALL = {"clients": 4, "rounds": 3, "fraction_evaluate": 0}


def changed(change):
    """Returns a make_client whose client 2 passes the result of fit in round 2 through `change`."""
    class Changed(Regression):
        def fit(self, parameters, config):
            result = super().fit(parameters, config)
            return change(*result) if (self.number, config["server_round"]) == (2, 2) else result
    return Changed


class InFolder(unittest.TestCase):
    """Runs each test in an empty working directory."""

    def setUp(self):
        environment = mock.patch.dict(os.environ, TRIBUTARY_WORKER=os.path.abspath(program()))
        environment.start()
        self.addCleanup(environment.stop)
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(folder.name)


class Simulate(InFolder):
    def test_fedavg_matches_a_numpy_loop(self):
        result = tributary.simulate(Regression, federated={"clients": 4, "rounds": 20, "fraction_evaluate": 1, "local": {"lr": 0.1}})
        arrays, clients = Regression(0).get_parameters({}), [Regression(i) for i in range(4)]
        sizes = [len(c.x) for c in clients]
        for _ in range(20):
            fits = [c.fit([np.copy(a) for a in arrays], {"lr": 0.1}) for c in clients]
            arrays = [np.average([fit[0][i] for fit in fits], axis=0, weights=sizes) for i in range(3)]
        for got, want in zip(result.arrays, arrays):
            np.testing.assert_allclose(got, want, atol=1e-5, rtol=0)
        self.assertEqual([(a.dtype, a.shape) for a in result.arrays], [(a.dtype, a.shape) for a in Regression(0).get_parameters({})])
        last, mean_number = result.rounds[-1], np.average(range(4), weights=sizes)
        self.assertEqual([c["examples"] for c in last["clients"]], sizes)
        self.assertAlmostEqual(last["loss"], np.average([fit[2]["loss"] for fit in fits], weights=sizes), 4)
        self.assertEqual(list(last["fit_metrics"]), ["number"])
        self.assertAlmostEqual(last["fit_metrics"]["number"], mean_number)
        self.assertAlmostEqual(last["client_accuracy"], mean_number / 4)
        self.assertAlmostEqual(last["client_loss"], np.average([c.evaluate(arrays, {})[0] for c in clients], weights=sizes), 4)

    def test_clients_are_made_when_invited_and_dropped(self):
        alive, calls = weakref.WeakSet(), []

        class Recording(Regression):
            def fit(self, parameters, config):
                calls.append((self.number, dict(config), threading.get_ident(), len(alive)))
                return super().fit(parameters, config)

        def make_client(number):
            client = Recording(number)
            alive.add(client)
            return client

        result = tributary.simulate(make_client, strategy="FedProx", federated={
            "clients": 10, "rounds": 3, "fraction_train": 0.3, "local": {"lr": 1, "mu": 0.5}, "config": {"epochs": 2, "decay": 1e-5, "mode": "x"}})
        self.assertEqual([(n, config["server_round"]) for n, config, _, _ in calls], [(c["client"], r["round"]) for r in result.rounds for c in r["clients"]])
        self.assertEqual({call[2:] for call in calls}, {(threading.get_ident(), 1)})
        self.assertEqual(len({call[1].pop("seed") for call in calls}), 9)
        self.assertEqual(repr(sorted(calls[0][1].items())),
                         repr([("decay", 1e-5), ("epochs", 2), ("lr", 1.0), ("mode", "x"), ("proximal_mu", 0.5), ("server_round", 1)]))

    def test_central_evaluation_and_folder(self):
        seen = []

        def evaluate(server_round, arrays):
            seen.append((server_round, arrays))
            return 2.0, {"f1": 0.25, "accuracy": server_round / 4}

        result = tributary.simulate(Regression, evaluate=evaluate, name="trial", federated=SMALL)
        self.assertEqual([r for r, _ in seen], [1, 2, 3])
        np.testing.assert_array_equal(seen[-1][1][0], result.arrays[0])
        self.assertFalse(np.array_equal(seen[0][1][0], result.arrays[0]))
        folder = pathlib.Path(result.dir)
        self.assertRegex(result.dir, r"^runs/trial-")
        for line, got in zip((folder / "rounds.jsonl").read_text().splitlines(), result.rounds):
            saved = json.loads(line)
            self.assertEqual({**saved, **saved["fit_metrics"], "f1": 0.25}, got)
        summary = json.loads((folder / "summary.json").read_text())
        self.assertEqual((summary["state"], summary["digest"]), ("finished", result.digest))
        self.assertEqual([(m["name"], m["value"]) for m in summary["measures"]], [("accuracy", 0.75), ("test_loss", 2), ("f1", 0.25)])
        again = tributary.simulate(Regression, model={"init": str(folder / "model.safetensors")}, federated=SMALL)
        self.assertEqual(again.digest, tributary.simulate(Regression, federated={**SMALL, "rounds": 6}).digest)
        refused = subprocess.run([PS, "simulate", folder / "job.yaml"], capture_output=True, text=True)
        self.assertIn("tributary.simulate", refused.stderr)

    def test_an_exception_is_raised_and_the_run_resumes(self):
        job = dict(strategy="FedAdam", federated=SMALL)
        with self.assertRaises(ZeroDivisionError), self.assertLogs("tributary", "ERROR") as logs:
            tributary.simulate(changed(lambda *_: 1 / 0), dir="run", **job)
        self.assertIn("fit of client 2 in round 2", logs.output[0])
        summary = json.loads(pathlib.Path("run/summary.json").read_text())
        self.assertEqual((summary["state"], summary["step"]), ("stopped", 1))
        with self.assertRaisesRegex(tributary.Invalid, "holds an earlier run"):
            tributary.simulate(Regression, dir="run", **job)
        resumed, whole = tributary.simulate(Regression, dir="run", resume=True, **job), tributary.simulate(Regression, **job)
        self.assertEqual((resumed.digest, resumed.rounds), (whole.digest, whole.rounds))
        stored = tributary.simulate(changed(lambda *_: 1 / 0), dir="run", resume=True, accept_result=True, **job)
        self.assertEqual((stored.digest, stored.rounds), (whole.digest, whole.rounds))

    def test_bad_answers(self):
        for change, message in (
            (lambda a, n, m: ([a[0], a[1] * np.nan, a[2]], n, m), "fit returned nan in array 1"),
            (lambda a, n, m: ([a[0] * 0 + 1e300, *a[1:]], n, m), "fit returned inf in array 0"),
            (lambda a, n, m: (a, n, {"loss": np.nan}), "fit returned a loss of nan"),
            (lambda a, n, m: (a, 0, m), "fit returned 0 as its number of examples"),
            (lambda a, n, m: (a, 10**7, m), "fit returned 10000000 examples, and federated.max_examples is 1048576"),
            (lambda a, n, m: ([a[0].T, *a[1:]], n, m), r"array 0 from fit has shape \(2, 3\), and in the job it has shape \(3, 2\)"),
            (lambda a, n, m: (a[:2], n, m), r"fit returned 2 arrays, and the job has 3; array 2 of shape \(\) is missing"),
            (lambda a, n, m: (a + a[:1], n, m), r"fit returned 4 arrays, and the job has 3; array 3 of shape \(3, 2\) is extra"),
            (lambda a, n, m: (["w", *a[1:]], n, m), "fit gave array 0 with dtype <U1"),
            (lambda a, n, m: (a, n), "fit must return .* and returned 2 values"),
        ):
            with self.subTest(message), self.assertRaisesRegex(tributary.Invalid, f"^client 2 in round 2: {message}[^\n]*$"):
                tributary.simulate(changed(change), federated=SMALL)

    def test_warnings(self):
        with self.assertLogs("tributary", "WARNING") as logs:
            result = tributary.simulate(changed(lambda a, n, m: ([a[0] + 1e4, *a[1:]], n, {f"m{i:02}": i for i in range(17)})),
                                        federated={**SMALL, "max_delta": 1000})
        self.assertRegex("\n".join(logs.output), "left out: m16\n.*client 2 in round 2: its update exceeds federated.max_delta")
        self.assertEqual(result.rounds[1]["clients"][2]["outcome"], "too large")
        self.assertEqual(list(result.rounds[1]["fit_metrics"]), ["number"])
        with self.assertRaisesRegex(tributary.Invalid, "array 2 from fit has integers that float32 cannot hold"):
            tributary.simulate(changed(lambda a, n, m: ([*a[:2], np.array(2**24 + 1)], n, m)), federated=SMALL, dir="rounded")
        with self.assertLogs("tributary", "WARNING"), self.assertRaisesRegex(tributary.TributaryError, r"no update.*too large: 2"):
            tributary.simulate(Regression, federated={"clients": 2, "rounds": 2, "max_delta": 1e-9}, dir="empty")

    def warnings(self, make_client, **job):
        with mock.patch.object(logging.getLogger("tributary"), "handle") as handle:
            result = tributary.simulate(make_client, federated=SMALL, dir=tempfile.mkdtemp(dir="."), **job)
        return result, [call.args[0].getMessage() for call in handle.call_args_list]

    def test_fractions_for_an_integer_array(self):
        with self.assertRaisesRegex(tributary.Invalid, "client 2 in round 2: array 2 from fit has fractions, which are rounded"):
            self.warnings(changed(lambda a, n, m: ([*a[:2], a[2] + 0.25], n, m)))
        self.assertEqual(self.warnings(changed(lambda a, n, m: ([*a[:2], a[2] + 1.0], n, m)))[1], [])

    def test_tables_of_other_shapes_are_not_summed(self):
        class Confused(Regression):
            def metrics(self):
                return {"confusion": np.eye(3 if self.number else 2), "counts": [1] * (self.number + 1)}

            def fit(self, parameters, config):
                return parameters, 1, self.metrics()

            def evaluate(self, parameters, config):
                return 0.0, 1, self.metrics()

        with mock.patch.dict(SMALL, fraction_evaluate=1):
            result, (warning,) = self.warnings(Confused)
        self.assertIn('"confusion" is not summed', warning)
        self.assertEqual([result.rounds[-1][sums] for sums in ("fit_sums", "client_sums")], [{"counts": [4, 3, 2, 1]}] * 2)

    def test_a_frozen_layer_changes(self):
        def client(frozen_first, change, dtype=torch.float32):
            torch.manual_seed(0)
            model = torch.nn.ModuleDict({"body": torch.nn.Linear(3, 3).to(dtype), "head": torch.nn.Linear(3, 1)})
            model.body.requires_grad_(not frozen_first)

            def train(model, config):
                change(model.body.requires_grad_(False))
                return nudge(model, config)
            return tributary.TorchClient(model, train)

        def fill(body):
            body.bias.data.fill_(7)

        with self.assertRaisesRegex(tributary.Invalid, r"\(body.bias\).* freeze layers inside train"):
            self.warnings(lambda _: client(True, fill))
        result, warnings = self.warnings(lambda _: client(False, fill))
        self.assertEqual(warnings, [])
        np.testing.assert_allclose(result.arrays[1], 7, atol=1e-6)
        self.assertEqual(self.warnings(lambda _: client(True, torch.nn.Module.half))[1], [])
        with self.assertRaisesRegex(tributary.Invalid, "here it is torch.bfloat16"):
            self.warnings(lambda number: client(True, id, torch.bfloat16 if number else torch.float32))

    def test_bad_jobs(self):
        for job, message in (
            *((dict(strategy=s), f"^strategy: {s} .*built-in models") for s in ("MimeLite", "MAML", "FOMAML")),
            (dict(federated={"clints": 3}), "^federated.clints: no such field"),
            (dict(optimizer={"hyper": {"lr": -1}}), "^optimizer.hyper.lr: "),
            (dict(federated={"local": {"epochs": 5}}), "^federated.local.epochs: .*federated.config"),
            (dict(federated={"config": {"device": torch.device("cpu")}}), "^federated.config.device: got device"),
            (dict(data={"name": "digits"}), "^data: "),
            (dict(initial_parameters=[]), "no initial parameters"),
        ):
            with self.subTest(message), self.assertRaisesRegex(tributary.Invalid, message):
                tributary.simulate(Regression, **job)
        self.assertFalse(os.path.exists("runs"))
        with self.assertRaisesRegex(TypeError, r"make_client\(0\) is a NoneType"):
            tributary.simulate(lambda number: None)
        with self.assertRaisesRegex(tributary.Invalid, "weights clients by their loss"):
            tributary.simulate(changed(lambda a, n, m: (a, n, {})), strategy="QFedAvg", federated=SMALL)

    def test_a_client_with_only_fit(self):
        class OnlyFit:
            def fit(self, parameters, config):
                return [parameters[0] + 1, parameters[1], ~parameters[2]], 1, {}

        initial = [np.ones(2, np.float16), np.ones((0, 3)), np.array([True, False])]
        result = tributary.simulate(lambda _: OnlyFit(), initial_parameters=initial, federated={**SMALL, "fraction_evaluate": 1})
        self.assertEqual(repr(result.arrays), repr([np.full(2, 4, np.float16), np.ones((0, 3)), np.array([False, True])]))
        self.assertNotIn("judges", result.rounds[-1])

    def test_torch_buffers_are_averaged_and_not_optimized(self):
        fits = []

        def make_client(number):
            client = batch_norm_client(number)
            fit = client.fit
            client.fit = lambda *args: fits.append(fit(*args)) or fits[-1]
            return client

        result = tributary.simulate(make_client, strategy="FedAdam", federated={"clients": 4, "rounds": 1, "config": {"batch": 8}})
        site = batch_norm_client(0)
        site.set_parameters(result.arrays)
        for index, (name, got) in enumerate(site.model.state_dict().items()):
            mean = np.average([fit[0][index] for fit in fits], axis=0, weights=[fit[1] for fit in fits])
            if "running" in name or "num_batches" in name:
                np.testing.assert_allclose(got, mean if "running" in name else np.rint(mean), rtol=1e-6, err_msg=name)
            elif "weight" in name:
                self.assertFalse(np.allclose(got, mean), name)
        self.assertIn(b'"1.running_var"', pathlib.Path(result.dir, "model.safetensors").read_bytes())

    def test_torch_is_seeded_by_the_config(self):
        site = tributary.TorchClient(torch.nn.Linear(1, 1), lambda model, config: {"examples": 1, "draw": torch.rand(1).item()})
        draws = [site.fit(site.get_parameters(), {"seed": seed})[2]["draw"] for seed in (1, 1, 2)]
        self.assertEqual(draws[0], draws[1])
        self.assertNotEqual(draws[0], draws[2])
        with self.assertRaisesRegex(tributary.Invalid, "train returned None: want a dict with examples"):
            tributary.simulate(lambda _: tributary.TorchClient(site.model, lambda model, config: None))

    def test_hostile_example(self):
        example = runpy.run_path(str(ROOT / "examples" / "federated" / "hostile.py"))
        self.assertLess(example["accuracy"](4, {"rule": "mean"}), 0.3)
        self.assertGreater(example["accuracy"](4, {"rule": "nnm", "hyper": {"f": 4}}), 0.85)


if __name__ == "__main__":
    unittest.main()
