"""Decentralized jobs whose nodes are the user's clients, in a simulation and in real processes."""

import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import LONG, Cluster, long, until
from listed import Machines
from own_nodes import RING, digest, numpy_node, torch_node
from sites import Regression
from test_creds import SecureCluster
from test_run import PROGRAMS
from test_simulate import ROOT, InFolder, changed
from test_simulated_clients import Personal, bits, killed_simulation, warnings

RULES = {
    "dsgd": {"local": {"lr": 0.5}, "power": 0.75, "k0": 10, "mix": 0.5, "mix_power": 0.25},
    "dsgd_annealed": {"local": {"lr": 0.5}, "power": 1, "k0": 10, "mix": 0.5, "mix_power": 0.25, "noise": 0},
    "dpsgd": {},
    "atc": {},
    "gradient_tracking": {},
}


def smooth_model():
    torch.default_generator.manual_seed(0)
    return torch.nn.Sequential(torch.nn.Linear(4, 8), torch.nn.BatchNorm1d(8), torch.nn.Tanh(), torch.nn.Linear(8, 3))


def batch_loss(model, node, k):
    x = torch.randn(16, 4, generator=torch.Generator().manual_seed(100 * k + node)) + node / 2
    return torch.nn.functional.cross_entropy(model(x), x[:, :3].argmax(1))


def plain_ring(rule, nodes, rounds, local, power=0, k0=0, mix=0, mix_power=0, **_):
    """Returns the models of a ring that plain PyTorch has trained, with the rules in the form of matrices."""
    models = [smooth_model() for _ in range(nodes)]
    flat, eye = torch.nn.utils.parameters_to_vector, torch.eye(nodes)
    laplacian = 2 * eye - eye.roll(1, 0) - eye.roll(-1, 0)
    x = torch.stack([flat(m.parameters()).detach() for m in models])
    y = last = torch.zeros_like(x)
    for k in range(1, rounds + 1):
        g = torch.stack([flat(torch.autograd.grad(batch_loss(m, i, k), list(m.parameters()))) for i, m in enumerate(models)])
        w = eye - laplacian * (mix / (k + k0) ** mix_power if mix else 1 / 3)
        lr = local["lr"] / (k + k0) ** power
        y, last = w @ y + g - last, g
        x = w @ (x - lr * g) if rule == "atc" else w @ x - lr * (y if rule == "gradient_tracking" else g)
        for row, model in zip(x, models):
            torch.nn.utils.vector_to_parameters(row.clone(), model.parameters())
    return models


class Simulated(InFolder):
    def test_every_rule_equals_plain_pytorch_at_every_node(self):
        final = {}

        def make_node(node):
            def train(model, config):
                batch_loss(model, node, config["server_round"]).backward()
                torch.optim.SGD(model.parameters(), config["lr"]).step()
                return {"examples": 1 + 100 * node}

            def evaluate(model, config):
                final[node] = model.state_dict()
                return {"examples": 1, "loss": 1, "accuracy": 0.5 + abs(node - 2) / 8}

            return tributary.TorchClient(smooth_model(), train, evaluate)

        for rule, settings in RULES.items():
            ring = {**RING, "rule": rule, "rounds": 30, **settings}
            result = tributary.simulate(make_node, decentralized=ring, evaluate=lambda _, arrays: final.update(mean=arrays))
            models = plain_ring(**ring)
            for name, mean in zip(final[0], result.arrays):
                want = np.stack([model.state_dict()[name] for model in models])
                np.testing.assert_allclose(np.stack([final[i][name] for i in range(5)]), want, atol=2e-5, rtol=0, err_msg=f"{rule} {name}")
                np.testing.assert_allclose(mean, want.mean(0), atol=2e-5, rtol=0)
            x = torch.stack([torch.nn.utils.parameters_to_vector(model.parameters()) for model in models])
            self.assertAlmostEqual(result.rounds[-1]["consensus_distance"], (x - x.mean(0)).norm().item() / 5**0.5, 4)
            self.assertEqual((result.rounds[-1]["worst_accuracy"], bits(final["mean"])), (0.5, bits(result.arrays)))

    def test_noise_spares_the_buffers(self):
        for rule in "dsgd", "dsgd_annealed":
            result = tributary.simulate(Regression, decentralized={**RING, "rule": rule, "rounds": 3, "noise": 50})
            self.assertEqual(result.arrays[2], 7 + 3 * 3)

    def test_sigkill_and_resume(self):
        for make_node, rule in (numpy_node, "atc"), (torch_node, "gradient_tracking"):
            job = dict(decentralized={**RING, "rule": rule, "rounds": 8})
            calm = tributary.simulate(make_node, **job)
            killed_simulation(make_node, 3, 6, **job)
            with warnings():
                resumed = tributary.simulate(make_node, dir="run", resume=True, **job)
            self.assertEqual((resumed.digest, resumed.rounds), (calm.digest, calm.rounds))
            shutil.rmtree("run")

    def test_bad_jobs(self):
        hooks = mock.Mock(spec=["after_round"])
        cases = {name: {name: value} for name, value in dict(hooks=hooks, strategy="FedAvg", federated={}, privacy={"epsilon": 1}).items()}
        cases["decentralized.partition"] = {"decentralized": {"partition": "iid"}}
        cases["decentralized"] = {"decentralized": "ring"}
        for name in "batch", "epochs", "surrogate", "adapt_steps", "second_order":
            cases[f"decentralized.local.{name}"] = {"decentralized": {"local": {name: 1}}}
        for field, job in cases.items():
            for run in tributary.simulate, tributary.run_nodes:
                with self.subTest(field), self.assertRaisesRegex(tributary.Invalid, f"^{field}: "):
                    run(Regression, **{"name": "bad", "decentralized": RING, **job})
        for field in "dir", "resume", "processes", "executor":
            with self.assertRaisesRegex(tributary.Invalid, f"^{field}: "):
                tributary.run_nodes(Regression, decentralized=RING, **{field: "x"})
        self.assertFalse(os.path.exists("runs"))

    def test_memory_budget(self):
        for rule, enough in ("atc", 6), ("gradient_tracking", 12):
            job = dict(initial_parameters=[np.zeros(1 << 18)], decentralized={"rule": rule, "nodes": 2, "rounds": 1}, dir=rule)
            with self.assertRaisesRegex(tributary.Invalid, "^memory_budget: "):
                tributary.simulate(Personal, memory_budget=f"{enough - 1}MiB", **job)
            tributary.simulate(Personal, memory_budget=f"{enough}MiB", **job)

    def test_bad_answers_name_the_node_and_the_round(self):
        for change, message in (lambda x: x * np.nan, "nan"), (np.transpose, "shape"):
            with self.assertRaisesRegex(tributary.Invalid, f"^node 2 in round 2: .*{message}"):
                tributary.simulate(changed(lambda a, n, m: ([change(a[0]), *a[1:]], n, m)), decentralized=RING)


class OnCluster(InFolder):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def run_nodes(self, job, make_node=numpy_node, **options):
        return tributary.run_nodes(make_node, job=job, nats=self.cluster.nats, **{"decentralized": RING, **options})

    def test_every_rule_equals_the_simulation(self):
        for rule in RULES if LONG else ["gradient_tracking"]:
            job = dict(decentralized={**RING, "rule": rule, "rounds": 4}, eval={"every": 2}, seed=3)
            got, want = [], []
            arrays = self.run_nodes(rule, torch_node, evaluate=lambda r, x: got.append((r, digest(x))), **job)
            result = tributary.simulate(torch_node, evaluate=lambda r, x: want.append((r, digest(x))), **job)
            self.assertEqual((bits(arrays), got), (bits(result.arrays), want), rule)

    def test_a_finished_job(self):
        first = self.run_nodes("twice")
        with warnings() as said:
            self.assertEqual(bits(self.run_nodes("twice")), bits(first))
        self.assertIn("has finished without this call", "".join(said))
        with mock.patch.dict(os.environ, TRIBUTARY_RUN="own"), self.assertRaisesRegex(tributary.Invalid, "already finished job 'twice'"):
            self.run_nodes("twice")
        with self.assertRaisesRegex(tributary.JobDiffers, "decentralized.topology"):
            self.run_nodes("twice", decentralized={**RING, "topology": "star"})
        longer = {**RING, "rounds": 50}
        with warnings() as said:
            self.assertEqual(bits(self.run_nodes("twice", decentralized=longer)), bits(tributary.simulate(numpy_node, decentralized=longer).arrays))
        self.assertIn("continues it in round 41", "".join(said))

    def test_other_workers_are_sent_to_run_nodes(self):
        nats, model = self.cluster.nats, torch.nn.Linear(1, 1)
        for options in {"decentralized": RING}, {"settings": {"decentralized": RING}}:
            with self.assertRaisesRegex(tributary.Invalid, "^decentralized: .*run_nodes"):
                tributary.join("new", {"w": np.ones(2)}, nats=nats, **options)
            with self.assertRaisesRegex(tributary.Invalid, "^decentralized: .*run_nodes"):
                tributary.wrap(model, torch.optim.SGD(model.parameters(), 0.1), job="new", steps=3, nats=nats, **options)
        tributary.submit("waits", Personal(0), decentralized=RING, nats=nats)
        with self.assertRaisesRegex(tributary.Invalid, "is decentralized: .*run_nodes"):
            tributary.join("waits", {"0": np.ones(2)}, nats=nats)
        with self.assertRaisesRegex(tributary.TributaryError, "run_nodes"):
            tributary.run_client("waits", Personal(0), name="a", nats=nats)
        built_in = subprocess.run([PROGRAMS["TRIBUTARY_WORKER"], "run", "--job", "waits", "--nats", nats], capture_output=True, text=True)
        self.assertIn("tributary.run_nodes", built_in.stderr)
        until(lambda: "tributary.run_nodes" in self.cluster.ps("status", "waits"), 30)
        self.run_nodes("waits", lambda n: Personal(n, state=dict))


class Launched(Machines):
    def nodes_script(self, text):
        self.script(text, start=f"import sys\nsys.path.append({str(pathlib.Path(__file__).parent)!r})\nfrom own_nodes import *\n")

    def assert_simulated(self, out, make_node):
        if os.environ.get("SHOW"):
            print(out)
        want = tributary.simulate(make_node, decentralized=RING, dir=self.dir / make_node.__name__, resume=True)
        self.assertEqual(self.result(out), digest(want.arrays))

    def survives_failures(self, make_node):
        cluster = Cluster()
        self.addCleanup(cluster.close)
        self.nodes_script(f"train({make_node.__name__}, {{(1, 4): 'raise', (3, 15): 'kill', (2, 36): 'pause'}}, checkpoint={{'every': 20}})")
        run = self.start("-n", "2", "--nats", cluster.nats, "fit.py")
        until(lambda: (self.dir / "pause").exists() or run.poll() is not None)
        cluster.kill("ps-1")
        cluster.serve("ps-1")
        (self.dir / "continue").touch()
        out = self.finish(run)
        self.assert_simulated(out, make_node)
        self.assertIn("fit of node 1 in round 4 raised", out)
        self.assertIn("rolled back", out)

    def test_numpy_nodes_survive_failures(self):
        self.survives_failures(numpy_node)

    @long
    def test_torch_nodes_survive_failures(self):
        self.survives_failures(torch_node)

    @long
    def test_a_hang_and_ctrl_c(self):
        self.nodes_script("train(numpy_node, {(1, 14): 'hang'})")
        out = self.run_to_end("-n", "2", "--step-timeout", "3s", "fit.py")
        self.assert_simulated(out, numpy_node)
        self.assertRegex(out, "since round 13, this process has held its nodes")
        self.nodes_script("train(numpy_node, {(1, 14): 'pause'})")
        run = self.start("-n", "2", "--fresh", "fit.py")
        until((self.dir / "pause").exists)
        run.send_signal(signal.SIGINT)
        stopped = self.finish(run, 128 + signal.SIGINT)
        self.assertNotIn("] result", stopped)
        self.assert_simulated(stopped + self.run_to_end("-n", "3", "fit.py"), numpy_node)
        self.assertIn("other arguments", self.run_to_end("fit.py", "--lr", "3", code=1))

    @long
    def test_the_launcher_chooses_the_folder(self):
        self.nodes_script("train(numpy_node, dir='mine')")
        self.assertIn("tributary run --dir", self.run_to_end("--max-restarts", "0", "fit.py", code=1))
        self.nodes_script("train(numpy_node)")
        self.assert_simulated(self.run_to_end("--dir", "mine", "fit.py"), numpy_node)
        self.assertTrue((self.dir / "mine").is_dir())

    @long
    def test_the_launcher_starts_the_processes(self):
        self.nodes_script("train(numpy_node, processes=2)")
        self.assertIn("tributary run -n", self.run_to_end("--max-restarts", "0", "fit.py", code=1))
        self.nodes_script("train(numpy_node)")
        self.assert_simulated(self.run_to_end("-n", "2", "fit.py"), numpy_node)

    def test_drill(self):
        self.nodes_script("train(numpy_node)")
        out = self.run_to_end("-n", "2", "--drill", "15", "fit.py")
        self.assert_simulated(out, numpy_node)
        self.assertIn("in the same way", out)
        self.nodes_script("import functools\ntrain(functools.cache(numpy_node))")  # Each call adds noise to a node's labels.
        self.assertIn("trains node 0 differently", self.run_to_end("--fresh", "--drill", "15", "fit.py", code=1))

    @long
    def test_a_workers_credentials(self):
        cluster = SecureCluster()
        self.addCleanup(cluster.close)
        tributary.submit("fit", numpy_node(0), decentralized=RING, workers=2, creds=cluster.creds("operator"))
        self.nodes_script("train(numpy_node, evaluate=lambda *_: 1)")
        for _ in range(2):
            self.assert_simulated(self.run_to_end("-n", "2", "--creds", cluster.creds("pool"), "fit.py"), numpy_node)

    def on_machines(self, make_node, *flags):
        self.prepare(2)
        self.nodes_script(f"train({make_node.__name__})")
        launchers = self.launch_all(*flags)
        self.ends(launchers, 0)
        out = "".join(launcher.output for launcher in launchers)
        self.assert_simulated(out, make_node)
        self.assertNotIn("gradients", out)

    @long
    def test_numpy_nodes_on_machines(self):
        self.on_machines(numpy_node, "-n", "2")

    @long
    def test_torch_nodes_on_machines(self):
        self.on_machines(torch_node)

    @long
    def test_example(self):
        example = str(ROOT / "examples/federated/topologies.py")
        out = subprocess.check_output([sys.executable, example], cwd=self.dir, env=self.env, text=True)
        ring, exponential = map(float, re.findall(r"worst node (\S+)", out))
        self.assertLess(ring, exponential)
        self.assertIn(re.search(r"ring +accuracy [\d.]+", out)[0], self.run_to_end("-n", "2", example, "--processes"))


if __name__ == "__main__":
    unittest.main()
