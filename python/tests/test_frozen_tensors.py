"""Frozen weights may be any kind of tensor."""

import contextlib
import itertools
import logging
import unittest

import torch

import tributary
from cluster import Cluster
from tensor_kinds import DENSE, KINDS, Adapted, Flattened, codes
from tributary._checks.checksums import checksum_of_whole
from tributary._core.model import digest, tensors_of

JOBS = (f"frozen-{i}" for i in itertools.count())
X = torch.randn(8, 8, generator=torch.Generator().manual_seed(0))


def sgd(model):
    return torch.optim.SGD(model.adapter.parameters(), lr=0.1)


def descend(model, optimizer, batches):
    for x in batches:
        optimizer.zero_grad()
        model(x).square().mean().backward()
        optimizer.step()
    return {"examples": 1}


class FrozenTensors(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def wrap(self, model, **options):
        return contextlib.closing(tributary.wrap(model, sgd(model), next(JOBS), steps=2, ranks=2, nats=self.cluster.nats, **options))

    def with_wrap(self, model, **options):
        with self.wrap(model, **options) as opt:
            descend(model, opt, opt.loader(X, 2, seed=0))
            with torch.autocast("cpu"), self.assertLogs("tributary") as logs:
                logging.getLogger("tributary").warning("")  # assertLogs needs one record.
                opt.map(model, [X, X])
            self.assertNotIn("inspected", "".join(logs.output))
        model.adapter.reset_parameters()
        tributary.load(opt.job, model, nats=self.cluster.nats)

    def in_workers(self, model):
        self.with_wrap(model, rule="external")

    def with_diloco(self, model):
        with contextlib.closing(tributary.DiLoCo(model, sgd(model), next(JOBS), every=2, steps=1, ranks=1, nats=self.cluster.nats)) as sync:
            descend(model, sync.inner, sync.loader(X, 2, seed=0))

    def as_client(self, model):
        client = tributary.TorchClient(model, lambda model, _: descend(model, sgd(model), [X]))
        self.assertLessEqual(set(client._frozen_digests()), {"base.weight"})
        self.assertEqual(len(client.fit(client.get_parameters(), {})[0]), 2)

    def assert_as_with_dense_weights(self, train, kinds):
        want = Adapted(DENSE)
        train(want)
        for name, as_buffer in itertools.product(kinds, (False, True)):
            with self.subTest(train.__name__, kind=name, as_buffer=as_buffer):
                model = Adapted(KINDS[name], as_buffer)
                train(model)
                torch.testing.assert_close(model.adapter.state_dict(), want.adapter.state_dict(), rtol=0, atol=0)

    def test_every_kind_trains(self):
        self.assert_as_with_dense_weights(self.with_wrap, KINDS)
        self.assert_as_with_dense_weights(self.as_client, KINDS)

    def test_other_optimizers(self):
        for train in self.in_workers, self.with_diloco:
            self.assert_as_with_dense_weights(train, ["wrapper"])

    def test_digests_tell_other_values_apart(self):
        for name, (make, _) in KINDS.items():
            for of in lambda t: digest({"w": t}), lambda t: int(checksum_of_whole(t)):
                first, same, other = (of(make(codes(seed))) for seed in (0, 0, 1))
                self.assertEqual((first == same, first == other), (True, False), name)
        self.assertNotEqual(*(digest({"w": Flattened(codes(0), torch.full((8, 1), scale))}) for scale in (1.0, 2.0)))
        self.assertTrue(digest({"offloaded": torch.empty(2, device="meta")}))

    def test_digests_are_those_of_release_0_9_0(self):
        self.assertEqual(digest({"b": torch.arange(5000.0), "a": torch.arange(-8, 8, dtype=torch.int8)}), "693915f3120c")

    @unittest.skipUnless("float8" in KINDS, "NOT RUN: this torch has no float8")
    def test_float8_buffers(self):
        model = Adapted(KINDS["float8"], as_buffer=True)
        model.base.register_buffer("scale", torch.rand(8))
        model.adapter.register_buffer("of_stored_jobs", torch.ones(2).to(torch.float8_e5m2))
        self.assertEqual(set(tensors_of(model)[3]), {"base.weight"})
        with self.wrap(model) as opt, self.assertRaisesRegex(tributary.Refused, "does not store what the loop writes to the buffer base.weight"):
            self.assertEqual(set(opt.session.gradient(0)), {"adapter.weight", "adapter.bias", "adapter.of_stored_jobs"})
            model.base.weight.copy_(X)
            descend(model, opt, opt.loader(X, 2, seed=0))

    def test_frozen_parameter_that_the_loop_changes(self):
        def train(change, **options):
            model = torch.nn.Sequential(torch.nn.Linear(8, 8).requires_grad_(False))
            model.adapter = torch.nn.Linear(8, 1)
            with self.wrap(model, **options) as opt:
                for x in opt.loader(X, 2, seed=0):
                    change(model[0].weight)
                    model(x).sum().backward()
                    opt.step()

        self.assertRaisesRegex(tributary.Refused, "changes 0.weight, .* store=", train, lambda w: w.mul_(0.99))
        train(lambda w: w.mul_(0.99), allow="frozen-changes")
        train(lambda w: w.add_(0.1).sub_(0.1))


if __name__ == "__main__":
    unittest.main()
