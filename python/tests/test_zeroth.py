"""Training from losses alone."""

import unittest
from typing import Any

import torch

import tributary
from cluster import Cluster
from test_torch import flat, problem


class Zeroth(unittest.TestCase):
    cluster: Cluster

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = Cluster(servers=2)
        cls.addClassCleanup(cls.cluster.close)

    def join(self, model: torch.nn.Module, job: str, **options: Any) -> Any:
        opt = tributary.ZerothOrder(model, job, nats=self.cluster.nats, **options)
        self.addCleanup(opt.close)
        return opt

    def test_is_mezo(self) -> None:
        """The servers step along the direction that the closure saw, in a model longer than
        the pieces that it is written in."""
        model = torch.nn.Linear(300, 300)
        before, seen = flat(model), []

        def closure() -> float:
            seen.append(flat(model))
            return [3.0, 2.0][len(seen) - 1]

        loss = self.join(model, "mezo", lr=0.1, mu=0.25, steps=1, recompute=False).step(closure)
        z = (seen[0] - seen[1]) / 0.5
        self.assertEqual(float(loss), 2.5)
        self.assertTrue(torch.allclose(z.abs(), torch.ones(1)))
        self.assertTrue(torch.allclose(flat(model), before - 0.1 * (3 - 2) / 0.5 * z, atol=1e-6))

    def test_learns_as_with_dense_pushes(self) -> None:
        models = []
        for encoding in "seeds", "f32":
            data, model = problem()
            model = torch.nn.Sequential(torch.nn.BatchNorm1d(8), torch.nn.Dropout(0.1), model)
            opt = self.join(model, encoding, lr=0.1, directions=4, ranks=2, steps=80, settings={"encoding": encoding})
            for x, y in opt.loader(data, seed=0):
                opt.step(lambda: torch.nn.functional.cross_entropy(model(x), y))
            x, y = data[:]
            self.assertGreater(float((model.eval()(x).argmax(1) == y).float().mean()), 0.8)
            self.assertTrue(all(p.grad is None for p in model.parameters()))
            models.append(flat(model))
        self.assertTrue(torch.equal(*models))

    def test_mistakes(self) -> None:
        _, model = problem()
        before, opt = flat(model), self.join(model, "mistakes", steps=2, recompute=False)
        self.assertRaisesRegex(tributary.TributaryError, "needs a function", opt.step)
        self.assertRaisesRegex(tributary.TributaryError, "return the loss", opt.step, lambda: None)
        self.assertRaisesRegex(tributary.TributaryError, "needs a function", opt.step, torch.tensor(1.0))
        self.assertRaisesRegex(tributary.TributaryError, "leave backward", opt.step, lambda: model(torch.ones(1, 8)).sum().backward())
        self.assertTrue(torch.equal(flat(model), before))
        opt.step(lambda: 1.0)
        with self.assertRaisesRegex(tributary.JobDiffers, "\ndirections is"):
            self.join(model, "mistakes", steps=2, recompute=False, directions=2)
        opt = self.join(model, "flat", steps=9, recompute=False)
        with self.assertRaisesRegex(tributary.Refused, "run the model inside"):
            while True:
                opt.step(lambda: 1.0)
        self.assertEqual(opt.version, 4)
