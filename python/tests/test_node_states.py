"""What nodes remember between rounds: client_state() under run_nodes, large nodes, and the warning about lost optimizers."""

import collections
import json
import os
import pathlib
import pickle
import random
import signal
import threading
import time
import unittest

import numpy as np
import torch

import tributary
from cluster import Cluster, long, until
from listed import Machines
from own_nodes import LARGE, RING, digest, heavy_node, momentum_node
from test_creds import SecureCluster
from test_simulate import InFolder
from test_simulated_clients import bits, warnings
from tributary._base import plain_values


def decoded(data):
    def read_into(target, at):
        target[:] = np.frombuffer(data, np.uint8, len(target), at)

    return plain_values.decode(read_into, len(data))


def encoded(values):
    return b"".join(part.tobytes() for part in plain_values.encode(values))


def described(x):
    """Returns all that a computation can observe of a value."""
    if isinstance(x, torch.Tensor):
        return type(x), x.dtype, x.shape, x.requires_grad, x.is_leaf, x.is_contiguous(), repr(x.tolist())
    if isinstance(x, (np.ndarray, np.generic)):
        return type(x), x.dtype, x.shape, np.isfortran(x), x.tobytes(), x.flags.writeable
    if isinstance(x, dict):
        return type(x), [(described(k), described(v)) for k, v in x.items()], getattr(x, "_metadata", None)
    if isinstance(x, (list, tuple, collections.deque)):
        return type(x), list(map(described, x)), getattr(x, "maxlen", None)
    return type(x), repr(x)


class PlainValues(unittest.TestCase):
    def values(self):
        model = torch.nn.Sequential(torch.nn.Conv2d(2, 3, 2), torch.nn.BatchNorm2d(3)).to(memory_format=torch.channels_last)
        optimizer = torch.optim.AdamW(model.parameters())
        scheduler = torch.optim.lr_scheduler.MultiStepLR(optimizer, [2, 5])
        model(torch.ones(2, 2, 3, 3)).sum().backward()
        optimizer.step()
        grid = np.arange(12.0).reshape(3, 4)
        return {
            "torch": [model.state_dict(), optimizer.state_dict(), scheduler.state_dict(), torch.get_rng_state()[:9], torch.Size([2])],
            "tensors": [torch.ones(2, dtype=torch.bfloat16), torch.tensor(1j), torch.zeros(0, 3), torch.tensor([True]), model[0].bias],
            "arrays": [grid, grid.T, grid[::2, 1:].copy(), np.zeros((0, 2)), np.array(3, "i2"), np.array(["ab", "c"]), np.float16(2), np.bool_(1)],
            (1, "key"): [None, True, 2**70, -0.0, float("nan"), float("inf"), 1 - 2j, "ä\ud800", b"\0", b"", (), ["list"], {3}, frozenset("a")],
            7: [collections.deque([1], 4), np.random.default_rng(1).bit_generator.state, random.Random(1).getstate()[1][:3]],
        }

    def test_equal_to_a_pickle(self):
        values = self.values()
        self.assertEqual(described(decoded(encoded(values))), described(pickle.loads(pickle.dumps(values))))

    def test_an_object_that_occurs_twice_stays_one(self):
        x = np.zeros(2)
        got = decoded(encoded({"a": [x], "b": x}))
        self.assertIs(got["a"][0], got["b"])

    def test_unsupported_values_have_a_path(self):
        loop = []
        loop.append(loop)
        for value in threading.Lock(), np.array([None]), torch.eye(2).to_sparse(), collections.defaultdict(int), loop:
            with self.assertRaises(plain_values.Unsupported) as caught:
                encoded({"a": [0, {"b": value}]})
            self.assertTrue(caught.exception.path.startswith("['a'][1]['b']"), caught.exception.path)

    def test_damage_is_reported(self):
        data, draw = encoded(self.values()), random.Random(0)
        for _ in range(300):
            damaged = bytearray(data[: draw.choice([len(data), draw.randrange(len(data))])])
            if damaged:
                damaged[draw.randrange(min(len(damaged), 3000))] = draw.choice(b'09[]",O-')
            try:
                self.assertIsInstance(decoded(bytes(damaged)), dict)
            except plain_values.Malformed:
                pass
        for node in ["array", "|O", [1], "C"], ["array", "<f4", [1 << 50], "C"], ["tensor", "load", [1], [0], "cpu", False, False], ["eval", "1"]:
            text = json.dumps(["dict", [["x", node]], None]).encode()
            with self.assertRaises(plain_values.Malformed):
                decoded(plain_values.MARK + len(text).to_bytes(8, "little") + text + bytes(8))


class LostOptimizers(InFolder):
    def said(self, new_optimizer, shared=False, steps=1, before=lambda optimizer: None, after=lambda optimizer: None):
        def new_pair():
            model = torch.nn.Linear(2, 1)
            torch.nn.init.ones_(model.weight), torch.nn.init.ones_(model.bias)
            return model, new_optimizer(model.parameters())

        def make_node(node):
            model, optimizer = first if shared else new_pair()

            def train(model, config):
                before(optimizer)
                for _ in range(steps):
                    optimizer.zero_grad()
                    model(torch.full([2], node + 1.0)).square().backward()
                    optimizer.step()
                after(optimizer)
                return {"examples": 1}

            return tributary.TorchClient(model, train)

        first = new_pair()
        try:
            with warnings():
                return [], tributary.simulate(make_node, decentralized={**RING, "nodes": 2, "rounds": 4}).digest
        except tributary.Invalid as e:
            return [str(e)], None

    def test_refusals(self):
        def momentum(parameters):
            return torch.optim.SGD(parameters, 0.01, momentum=0.9)

        def load(optimizer):
            optimizer.state.clear()
            if tributary.client_state():
                optimizer.load_state_dict(tributary.client_state()["optimizer"])

        def save(optimizer):
            tributary.client_state()["optimizer"] = optimizer.state_dict()

        plain, adagrad = lambda x: torch.optim.SGD(x, 0.01), torch.optim.Adagrad
        digests = []
        for want, new_optimizer, options in (
            (None, plain, {}),
            ("SGD starts empty .*client_state", momentum, {}),
            (None, momentum, dict(before=load, after=save)),
            (None, momentum, dict(before=load, after=save, shared=True)),
            ("SGD serves several nodes.*client_state", momentum, dict(shared=True)),
            ("Adagrad starts empty", adagrad, {}),
            (None, plain, dict(shared=True)),
            (None, momentum, dict(steps=3)),
        ):
            with self.subTest(want=want, options=list(options)):
                said, result = self.said(new_optimizer, **options)
                digests.append(result)
                self.assertEqual(len(said), int(want is not None), said)
                self.assertRegex("".join(said), want or "^$")
        self.assertEqual(digests[2], digests[3])
        self.assertNotEqual(digests[0], digests[2])


class OnCluster(InFolder):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def run_nodes(self, job, make_node, **options):
        return tributary.run_nodes(make_node, job=job, nats=self.cluster.nats, **{"decentralized": RING, **options})

    def test_momentum_of_a_shared_model_resumes(self):
        self.run_nodes("momentum", momentum_node, decentralized={**RING, "rounds": 10})
        longer = {**RING, "rounds": 20}
        with warnings():
            got = self.run_nodes("momentum", momentum_node, decentralized=longer)
        self.assertEqual(bits(got), bits(tributary.simulate(momentum_node, decentralized=longer).arrays))

    def test_bad_states(self):
        def keeping(value):
            return lambda n: heavy_node(n, lambda node, _: node == 2 and tributary.client_state().update(x=[value]), size=3)

        with self.assertRaisesRegex(tributary.Invalid, r"^node 2 in round 1: client_state\(\)\['x'\]\[0\] is a lock, "):
            self.run_nodes("lock", keeping(threading.Lock()))
        with self.assertRaisesRegex(tributary.Invalid, r"node 2 in round 1: .*client_state\(\).*memory_budget"):
            self.run_nodes("big", keeping(np.zeros(1 << 20)), memory_budget="32MiB")

    def test_intervals_of_large_nodes(self):
        def run(job, rounds, **options):
            evaluated = []
            job_fields = dict(decentralized={**LARGE, "nodes": 2, "rounds": rounds}, checkpoint={"keep": 2}, **options)
            with warnings() as said:
                self.run_nodes(job, heavy_node, evaluate=lambda r, _: evaluated.append(r), **job_fields)
            return evaluated, "".join(said)

        self.assertEqual(run("long", 60), ([60], ""))
        self.assertEqual(run("long", 90)[0][-1], 90)
        self.assertRegex(run("short", 4, eval={"every": 2})[1], "for steps of 4 rounds, start a new job with .*eval.every=4")


class Launched(Machines):
    def nodes_script(self, events, size, rounds=12, **fields):
        self.job = dict(decentralized={**LARGE, "rounds": rounds}, checkpoint={"every": 4}, eval={"every": 0}, memory_budget="4GiB")
        self.job.update(fields)
        self.size = size
        start = f"import sys\nsys.path.append({str(pathlib.Path(__file__).parent)!r})\nfrom own_nodes import *\n"
        self.script(f"os.chdir({str(self.dir)!r})\ntrain(lambda n, before: heavy_node(n, before, {size}), {events}, **{self.job})", start=start)

    def assert_simulated(self, out):
        if os.environ.get("SHOW"):
            print(out)
        want = tributary.simulate(lambda n: heavy_node(n, size=self.size), dir=self.dir / "simulated", **self.job)
        self.assertEqual(self.result(out), digest(want.arrays))

    def test_large_nodes_survive_a_kill(self):
        self.nodes_script({(1, 7): "kill"}, 300_000)
        self.assert_simulated(self.run_to_end("-n", "2", "fit.py"))
        self.assertTrue((self.dir / "kill").exists())

    @long
    def test_small_nodes_survive_a_kill(self):
        self.nodes_script({(1, 7): "kill"}, 100)
        self.assert_simulated(self.run_to_end("-n", "2", "fit.py"))

    @long
    def test_a_sites_credentials(self):
        cluster = SecureCluster()
        self.addCleanup(cluster.close)
        self.nodes_script({(1, 7): "kill"}, 4 << 20)
        with warnings():
            tributary.submit("fit", heavy_node(0, size=self.size), workers=2, creds=cluster.creds("operator"), **self.job)
        self.assert_simulated(self.run_to_end("-n", "2", "--creds", cluster.creds("pool"), "fit.py"))

    @long
    def test_a_lost_machine(self):
        self.prepare(3)
        self.nodes_script({(0, 7): "pause"}, 4 << 20)
        launchers = self.launch_all("-n", "1")
        self.wait_for("the pause", (self.dir / "pause").exists)
        self.wait_for_status(0, "copies", lambda s: s["checkpoint"] == 4 and all(len(x.get("holders", ())) > 1 for x in s["shards"]))
        launchers.pop().lose_power()
        (self.dir / "continue").touch()
        self.ends(launchers, 0)
        self.assert_simulated("".join(launcher.output for launcher in launchers))

    @long
    def test_ctrl_c_does_not_wait_for_the_step(self):
        self.nodes_script({(0, 2): "slow"}, 300_000, rounds=50, checkpoint={})
        run = self.start("-n", "2", "fit.py")
        until((self.dir / "slow").exists)
        began = time.monotonic()
        run.send_signal(signal.SIGINT)
        stopped = self.finish(run, 128 + signal.SIGINT)
        self.assertLess(time.monotonic() - began, 60)  # The step would take eight minutes.
        (self.dir / "continue").touch()
        self.assert_simulated(stopped + self.run_to_end("-n", "2", "fit.py"))


if __name__ == "__main__":
    unittest.main()
