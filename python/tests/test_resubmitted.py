"""Processes that outlive their job end with an error when another job takes its name."""
import unittest

import torch

import tributary
from cluster import Cluster


def gradient(model):
    model(torch.ones(2, 4)).sum().backward()


class Resubmitted(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)

    def check(self, join):
        """join returns a model and its optimizer."""
        model, old = join()
        gradient(model)
        old.step()
        self.assertIn("is deleted", self.cluster.ps("delete", "job", "--force", "--yes"))
        self.cluster.ps("submit", "--set", "name=job", "--set", "servers=1")
        with self.assertRaisesRegex(tributary.JobDiffers, "was deleted and submitted again"):
            for _ in range(100):
                gradient(model)
                old.step()

    def test_optimizer(self):
        def join():
            model = torch.nn.Linear(4, 2)
            opt = tributary.Optimizer(model, "job", nats=self.cluster.nats, rule="sgd", lr=0.1, steps=1000, recompute=False)
            self.addCleanup(opt.close)
            return model, opt
        self.check(join)

    def test_learner(self):
        def join():
            model = torch.nn.Linear(4, 2)
            inner = torch.optim.SGD(model.parameters(), lr=0.1)
            learner = tributary.DiLoCo(model, inner, "job", nats=self.cluster.nats, every=2, fragments=1, overlap=0, steps=1000)
            self.addCleanup(learner.close)
            return model, inner
        self.check(join)
