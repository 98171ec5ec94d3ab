"""SCAFFOLD, FedDyn and FedNova give the simulation's model at real sites, with an unchanged PyTorch loop."""

import multiprocessing
import os
import pickle
import signal
import unittest

import torch

import tributary
from cluster import HANG_SECONDS, Cluster
from drifting import clients
from sites import Regression
from test_clients import ClusterCase, federated
from test_corrections import STRATEGIES
from tributary._federated.round_seeds import SecretSeed

FORK = multiprocessing.get_context("fork")  # Sites are processes, because torch has one list of hooks for all threads.


def run_site(job, number, nats, file, dies_in=None, reproducible=True):
    def train(model, config):
        if config["server_round"] == dies_in:
            os.kill(os.getpid(), signal.SIGKILL)
        seeds.append(type(config["seed"]))
        return client._train(model, config)

    seeds = []
    client = clients()(number)
    site = dict(name=f"site-{number}", number=number, replace=True, reproducible=reproducible, nats=nats)
    arrays = tributary.run_client(job, tributary.TorchClient(client.model, train), **site)
    with open(file, "wb") as out:
        pickle.dump((arrays, seeds), out)


class Sites(ClusterCase):
    @classmethod
    def setUpClass(cls):
        cls.addClassCleanup(torch.set_num_threads, torch.get_num_threads())
        torch.set_num_threads(1)
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def start(self, job, number, **options):
        site = FORK.Process(target=run_site, args=(job, number, self.cluster.nats, self.cluster.path(f"{job}-{number}")), kwargs=options)
        site.start()
        self.addCleanup(site.kill)
        return site

    def result(self, site, job, number):
        site.join(HANG_SECONDS)
        with open(self.cluster.path(f"{job}-{number}"), "rb") as file:
            return pickle.load(file)

    def test_sites_end_with_the_model_of_the_simulation_although_one_is_killed(self):
        for strategy in STRATEGIES:
            name, job = strategy.lower(), dict(strategy=strategy, federated=federated(2, 4))
            want = tributary.simulate(clients(), dir=self.cluster.path("run-" + name), **job).arrays
            tributary.submit(name, clients()(0), nats=self.cluster.nats, **job)
            first = self.start(name, 0)
            if strategy == "SCAFFOLD":
                self.start(name, 1, dies_in=3).join(HANG_SECONDS)
            for number, site in enumerate((first, self.start(name, 1))):
                self.assert_same(self.result(site, name, number)[0], want)

    def test_seeds_stay_secret(self):
        tributary.submit("secret", clients()(0), nats=self.cluster.nats, strategy="FedDyn", federated=federated(1, 1))
        self.assertEqual(self.result(self.start("secret", 0, reproducible=False), "secret", 0)[1], [SecretSeed])

    def test_a_site_that_cannot_correct_its_steps_takes_no_number(self):
        nats = self.cluster.nats
        tributary.submit("strict", clients()(0), nats=nats, strategy="SCAFFOLD", federated=federated(1, 1))
        with self.assertRaisesRegex(tributary.Invalid, "a Regression does not show its model"):
            tributary.run_client("strict", Regression(0), name="refused", nats=nats)
        self.assertNotIn("refused", str(self.cluster.decisions("strict")))


if __name__ == "__main__":
    unittest.main()
