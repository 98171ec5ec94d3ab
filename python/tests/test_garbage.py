"""Models in reference cycles do not pile up in a simulation."""

import gc
import importlib.util
import unittest
import weakref

import torch

import tributary
from cluster import long
from sites import nudge
from test_simulate import InFolder


class Cycles(InFolder):
    def most_alive(self, new_model, new_client):
        alive, counts = weakref.WeakSet(), []

        def make_client(number):
            model = new_model()
            alive.add(model)
            counts.append(len(alive))
            return new_client(model)

        gc.disable()
        self.addCleanup(gc.enable)
        tributary.simulate(make_client, federated={"clients": 4, "rounds": 2})
        self.assertEqual(len(alive), 0)
        return max(counts)

    def test_a_client_that_trains_with_its_own_method(self):
        class Client(tributary.TorchClient):
            def __init__(self, model):
                super().__init__(model, self.train)

            def train(self, model, config):
                return nudge(model, config)

        gc.freeze()  # A script's own frozen objects stay frozen.
        frozen = gc.get_freeze_count()
        self.assertEqual(self.most_alive(lambda: torch.nn.Linear(2, 2), Client), 1)
        self.assertGreater(gc.get_freeze_count(), frozen / 2)
        gc.unfreeze()
        self.assertEqual(self.most_alive(lambda: torch.nn.Linear(2, 2), Client), 1)
        self.assertEqual(gc.get_freeze_count(), 0)

    @long
    @unittest.skipUnless(importlib.util.find_spec("pytorch_lightning"), "NOT RUN: this Python lacks Lightning")
    def test_lightning(self):
        import pytorch_lightning as pl

        class Model(pl.LightningModule):
            def __init__(self):
                super().__init__()
                self.layer = torch.nn.Linear(2, 2)

            def training_step(self, batch, index):
                return self.layer(batch).square().mean()

            def configure_optimizers(self):
                return torch.optim.SGD(self.parameters(), 0.1)

        def train(model, config):
            pl.Trainer(max_epochs=1, accelerator="cpu", barebones=True).fit(model, torch.utils.data.DataLoader(torch.ones(2, 2)))
            return {"examples": 2}

        self.assertEqual(self.most_alive(Model, lambda model: tributary.TorchClient(model, train)), 1)
