"""Arguments as people write them for torch, and the defaults of launchers."""

import copy
import os
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import Cluster

torch.set_num_threads(1)


def network():
    torch.manual_seed(0)
    return torch.nn.Sequential(torch.nn.Linear(8, 4), torch.nn.Linear(4, 1))


def dataset(n=64):
    x = torch.randn(n, 8, generator=torch.Generator().manual_seed(1))
    return torch.utils.data.TensorDataset(x, x.sum(1, keepdim=True))


def backward(model, x, y):
    loss = (model(x) - y).pow(2).mean()
    loss.backward()
    return loss


class WithCluster(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def optimizer(self, model, job=None, **options):
        opt = tributary.Optimizer(model, job, nats=self.cluster.nats, **options)
        self.addCleanup(opt.close)
        return opt

    def assert_close(self, model, twin):
        for p, q in zip(model.parameters(), twin.parameters()):
            torch.testing.assert_close(p, q, rtol=0, atol=1e-5)


class Arguments(WithCluster):
    def test_clip_bounds_the_aggregated_gradient(self):
        model, twin = network(), network()
        opt = self.optimizer(model, "clip", rule="sgd", lr=0.1, steps=8, ranks=2, clip=0.5)
        plain = torch.optim.SGD(twin.parameters(), lr=0.1)
        for x, y in opt.loader(dataset(), batch_size=8, seed=0):
            backward(twin, x, y)
            if opt.unit[0] == 1:
                for p in twin.parameters():
                    p.grad /= 2
                self.assertGreater(torch.nn.utils.clip_grad_norm_(twin.parameters(), 0.5), 0.5)
                plain.step()
                plain.zero_grad()
            opt.zero_grad()
            backward(model, x, y)
            opt.step()
        self.assert_close(model, twin)
        with self.assertRaisesRegex(ValueError, "clip=-1: want"):
            self.optimizer(network(), "negative", clip=-1)

    def test_clip_stays_a_hyper_parameter_of_normalized_gd(self):
        with tributary.join("ngd", {"w": np.zeros(1)}, nats=self.cluster.nats, rule="normalized_gd", lr=1.0, clip=4.0, steps=2) as s:
            s.push(s.pull().ranks[0], {"w": np.full(1, 8.0)})
            self.assertEqual(s.pull().params["w"], -4)

    def test_groups_of_a_torch_optimizer(self):
        def configure(m):
            m[1].bias.requires_grad_(False)
            groups = [{"params": [p for p in m.parameters() if p.dim() == d], "weight_decay": decay} for d, decay in ((2, 0.5), (1, 0.0))]
            return torch.optim.AdamW(groups, lr=0.01, betas=(0.9, 0.95), foreach=False)

        model = network()
        twin = copy.deepcopy(model)
        opt, plain = self.optimizer(model, "groups", steps=10, param_groups=configure(model).param_groups, fused=True), configure(twin)
        for x, y in opt.loader(dataset(), batch_size=16, seed=0):
            for m, o in (model, opt), (twin, plain):
                o.zero_grad()
                backward(m, x, y)
                o.step()
        self.assert_close(model, twin)

    def test_scalars_of_numpy_and_torch(self):
        model = network()
        opt = self.optimizer(model, "scalars", lr=torch.tensor(0.25), betas=(np.float32(0.5), torch.tensor(0.75)), steps=np.int64(3), ranks=np.int32(2),
                             clip=np.float32(1), param_groups=[{"params": model[1].parameters(), "lr": np.float32(0.5)}],
                             settings={"chunk": np.int64(1024)})
        self.assertEqual(([g["lr"] for g in opt.param_groups], opt.steps, opt.ranks), ([0.25, 0.5], 3, 2))

    def test_record(self):
        model = network()
        opt = self.optimizer(model, "recorded", steps=3)
        with mock.patch.object(opt.session, "push", wraps=opt.session.push) as push:
            for (x, y), recorded, given in zip(opt.loader(dataset(), seed=0), (torch.tensor(7.0, requires_grad=True), None, 1), (None, None, 2)):
                backward(model, x, y)
                opt.record(loss=recorded)
                opt.step(loss=given)
        self.assertEqual([c.kwargs["loss"] for c in push.call_args_list], [7, None, 2])

    def test_defaults_of_launchers(self):
        with self.assertRaisesRegex(ValueError, "no name.*TRIBUTARY_JOB"):
            self.optimizer(network())
        with mock.patch.dict(os.environ, TRIBUTARY_JOB="launched", TRIBUTARY_RANKS="3", WORLD_SIZE="2"):
            opt = self.optimizer(network(), steps=300)
            self.assertEqual((opt.job, opt.ranks), ("launched", 3))
            self.assertEqual(self.optimizer(network(), "own", ranks=1, steps=300).ranks, 1)
        with mock.patch.dict(os.environ, WORLD_SIZE="2"):
            self.assertEqual(self.optimizer(network(), "world", steps=300).ranks, 2)
            self.assertEqual(self.optimizer(network(), "launched").ranks, 3)  # a job that exists keeps its ranks
            with self.assertRaisesRegex(tributary.JobDiffers, "ranks"):
                self.optimizer(network(), "launched", ranks=2)


if __name__ == "__main__":
    unittest.main()
