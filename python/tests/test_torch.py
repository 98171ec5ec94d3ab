"""PyTorch models beside plain torch on the same batches."""

import copy
import unittest

import torch

import tributary
from cluster import Cluster
from tributary._loop.batches import Batches

torch.set_num_threads(1)


def problem():
    """A data set with something to learn, and a model for it."""
    g = torch.Generator().manual_seed(1)
    x = torch.randn(512, 8, generator=g)
    y = (x @ torch.randn(8, 3, generator=g)).argmax(1)
    torch.manual_seed(2)
    model = torch.nn.Sequential(torch.nn.Linear(8, 16), torch.nn.Tanh(), torch.nn.Linear(16, 3))
    return torch.utils.data.TensorDataset(x, y), model


def train(nats, job, steps, ranks):
    data, model = problem()
    opt = tributary.Optimizer(model, job, rule="adamw", lr=3e-3, steps=steps, ranks=ranks, nats=nats)
    for x, y in opt.loader(data, batch_size=16, seed=0):
        loss = torch.nn.functional.cross_entropy(model(x), y)
        opt.zero_grad()
        loss.backward()
        opt.step(loss=loss)
    opt.close()
    return model


def flat(model):
    return torch.cat([p.detach().flatten() for p in model.parameters()])


class Torch(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(servers=2)

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    def test_as_torch(self):
        """AdamW on the servers is torch's on the same batches."""
        steps, ranks = 200, 2
        got = flat(train(self.cluster.nats, "as-torch", steps, ranks))
        data, model = problem()
        inner = torch.optim.AdamW(model.parameters(), lr=3e-3)
        batches = Batches(len(data), 16, 0)
        for step in range(steps):
            inner.zero_grad()
            for rank in range(ranks):
                x, y = data[batches[step * ranks + rank]]
                (torch.nn.functional.cross_entropy(model(x), y) / ranks).backward()
            inner.step()
        self.assertLess(float((got - flat(model)).abs().max()), 1e-3)

    def test_diloco(self):
        """Twenty rounds are Algorithm 1 in plain torch."""
        every, rounds, ranks = 4, 20, 2
        data, model = problem()
        inner = torch.optim.SGD(model.parameters(), lr=0.05)
        sync = tributary.DiLoCo(model, inner, "diloco", every=every, steps=rounds, ranks=ranks, nats=self.cluster.nats)
        schedule = torch.optim.lr_scheduler.StepLR(inner, 1000)
        for x, y in sync.loader(data, batch_size=16, seed=0):
            inner.zero_grad()
            torch.nn.functional.cross_entropy(model(x), y).backward()
            inner.step()
            schedule.step()
        sync.close()

        _, plain = problem()
        outer = torch.optim.SGD(plain.parameters(), lr=0.7, momentum=0.9, nesterov=True)
        batches = Batches(len(data), 16, 0)
        for t in range(rounds):
            deltas = []
            for rank in range(ranks):
                local = copy.deepcopy(plain)
                steps = torch.optim.SGD(local.parameters(), lr=0.05)
                for k in range(every):
                    x, y = data[batches[(t * every + k) * ranks + rank]]
                    steps.zero_grad()
                    torch.nn.functional.cross_entropy(local(x), y).backward()
                    steps.step()
                deltas.append([p.detach() - q.detach() for p, q in zip(plain.parameters(), local.parameters())])
            for p, *d in zip(plain.parameters(), *deltas):
                p.grad = sum(d) / ranks
            outer.step()
        self.assertLess(float((flat(model) - flat(plain)).abs().max()), 1e-5)

    def test_mistakes(self):
        _, model = problem()
        opt = tributary.Optimizer(model, "mistakes", steps=3, nats=self.cluster.nats)
        self.addCleanup(opt.close)
        with self.assertRaisesRegex(tributary.TributaryError, "backward"):
            opt.step()

    def test_loader_with_processes(self):
        data, model = problem()
        for method in ("fork", "spawn"):
            opt = tributary.Optimizer(model, f"loader-{method}", steps=5, ranks=1, nats=self.cluster.nats)
            n = 0
            for x, y in opt.loader(data, batch_size=16, num_workers=2, multiprocessing_context=method, seed=0):
                opt.zero_grad()
                torch.nn.functional.cross_entropy(model(x), y).backward()
                opt.step()
                n += 1
            opt.close()
            self.assertEqual(n, 5)


if __name__ == "__main__":
    unittest.main()
