"""What rules need from a script besides gradients: the loss, and whether a gradient only probes."""

import contextlib
import logging
import tempfile
import unittest

import numpy as np
import torch

import tributary
from cluster import Cluster

torch.set_num_threads(1)


@contextlib.contextmanager
def warnings_of_missing_loss():
    lines = []
    handler = logging.Handler()
    handler.emit = lambda record: "needs the loss" in record.getMessage() and lines.append(record.getMessage())
    logging.getLogger("tributary").addHandler(handler)
    try:
        yield lines
    finally:
        logging.getLogger("tributary").removeHandler(handler)


class OnCluster(unittest.TestCase):
    jobs = 0

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def job(self):
        OnCluster.jobs += 1
        return f"job{OnCluster.jobs}"


class MissingLoss(OnCluster):
    def pushed(self, options_of, aggregate="mean", **job):
        """Returns the warnings of a job of two ranks. options_of returns the options of a rank's push."""
        settings = {"aggregate": {"rule": aggregate}, "workers": 1}
        with warnings_of_missing_loss() as lines, contextlib.suppress(tributary.Done):
            session = tributary.join(self.job(), {"w": np.ones(2)}, steps=3, ranks=2, nats=self.cluster.nats, settings=settings, **job)
            self.addCleanup(session.close)
            while work := session.pull():
                for rank in work.ranks:
                    session.push(rank, {"w": np.ones(2)}, **options_of(rank))
        return lines

    def test_numpy(self):
        self.assertRegex("\n".join(self.pushed(lambda rank: {}, rule="momo")), r"^[^\n]*momo[^\n]*loss=loss[^\n]*$")
        self.assertEqual(len(self.pushed(lambda rank: {}, "group_dro")), 1)
        self.assertEqual(self.pushed(lambda rank: {}), [])
        self.assertEqual(self.pushed(lambda rank: {"loss": 0.0}, rule="momo"), [])
        self.assertEqual(self.pushed(lambda rank: {"null": True} if rank else {"loss": 1.0}, rule="momo"), [])

    def test_only_the_ranks_whose_loss_is_read(self):
        self.assertEqual(self.pushed(lambda rank: {} if rank else {"loss": 1.0}, "paretoda"), [])
        self.assertEqual(len(self.pushed(lambda rank: {"loss": 1.0} if rank else {}, "paretoda")), 1)

    def test_torch(self):
        for gives_loss in (False, True):
            model = torch.nn.Linear(2, 1)
            with warnings_of_missing_loss() as lines:
                opt = tributary.Optimizer(model, self.job(), rule="momo", steps=3, nats=self.cluster.nats)
                while not opt.ended:
                    opt.zero_grad()
                    loss = model(torch.ones(2)).square().sum()
                    loss.backward()
                    opt.step(loss=loss if gives_loss else None)
                opt.close()
            self.assertEqual(len(lines), 0 if gives_loss else 1)

    def test_diloco(self):
        for gives_loss in (False, True):
            for options in ({"rule": "momo"}, {"fragments": 1, "ranks": 1, "settings": {"aggregate": {"rule": "spectral_risk"}}}):
                model = torch.nn.Linear(2, 1)
                inner = torch.optim.SGD(model.parameters(), lr=0.01)
                with warnings_of_missing_loss() as lines:
                    sync = tributary.DiLoCo(model, inner, self.job(), every=2, steps=2, nats=self.cluster.nats, **options)
                    for x in sync.loader(torch.ones(8, 2), seed=0, **{"global_batch" if "fragments" in options else "batch_size": 2}):
                        inner.zero_grad()
                        loss = model(x).square().mean()
                        loss.backward()
                        sync.record(loss=loss if gives_loss else None)
                        inner.step()
                    sync.close()
                self.assertEqual(len(lines), 0 if gives_loss else 1, options)

    def test_federated_clients(self):
        class Client:
            def __init__(self, metrics):
                self.metrics = metrics

            def get_parameters(self, config):
                return [np.ones(2, np.float32)]

            def fit(self, parameters, config):
                return [parameters[0] / 2], 1, self.metrics

        for rule, metrics, count in (("agnostic", {}, 1), ("agnostic", {"loss": 0.0}, 0), ("mean", {}, 0)):
            with warnings_of_missing_loss() as lines, tempfile.TemporaryDirectory() as folder:
                study = {"clients": 2, "rounds": 2}
                tributary.simulate(lambda number: Client(metrics), federated=study, aggregate={"rule": rule}, dir=folder)
            self.assertEqual(len(lines), count, rule)


class Adapting(torch.nn.Module):
    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.fc1 = torch.nn.Linear(3, 8)
        self.fc2 = torch.nn.Linear(8, 2)
        self.loss = tributary.loss("cdan", classes=2, inputs=8, reversal_steps=1, trade_off=5)

    def forward(self, step, **columns):
        x = torch.randn(16, 3, generator=torch.Generator().manual_seed(step))
        features = self.fc1(x).tanh()
        logits = self.fc2(features)
        return self.loss(logits[:8], (x[:8, 0] > 0).long(), target_domain=logits[8:], features=features, update=step, updates=4, **columns)


class Probes(OnCluster):
    def weights(self, probes=None, **rule):
        """Trains with the given values of probe in the closure's calls of each step, or without any."""
        model = Adapting()
        opt = tributary.Optimizer(model, self.job(), lr=0.3, steps=4, nats=self.cluster.nats, **rule)
        while not opt.ended:
            step = opt.unit[1]
            values = iter(probes or ())
            opt.step(lambda: self.backward(opt, model(step, probe=next(values, None))))
        opt.close()
        return model.fc1.weight.tolist()

    @staticmethod
    def backward(opt, loss):
        opt.zero_grad()
        loss.backward()
        return loss

    def test_sam_probes_in_its_first_phase(self):
        default = self.weights(rule="sam", rho=0.5)
        self.assertEqual(default, self.weights((True, False), rule="sam", rho=0.5))
        self.assertNotEqual(default, self.weights((False, False), rule="sam", rho=0.5))

    def test_other_rules_do_not_probe(self):
        for rule in ({"rule": "extragradient"}, {"rule": "sam", "sync_perturbation": False}):
            self.assertEqual(self.weights(**rule), self.weights((False, False), **rule))
