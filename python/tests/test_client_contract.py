"""A client trains what its study says, or is refused. test_fine_tuning.py has the cases that need a trainer."""

import math
import random
import unittest

import numpy as np
import torch

import tributary
from site_processes import SitesCase
from sites import Regression
from test_simulated_clients import warnings
from tributary._federated.round_seeds import SecretSeed

SMALL = {"clients": 2, "rounds": 3, "fraction_evaluate": 0}
X = torch.linspace(-1, 1, 24).reshape(6, 4)


def linear(dtype=torch.float32):
    torch.manual_seed(0)
    return torch.nn.Linear(4, 2).to(dtype)


def steps(model, config, rate=None, term=lambda: 0, scale=1):
    optimizer = torch.optim.SGD(model.parameters(), config["lr"] if rate is None else rate)
    for _ in range(3):
        optimizer.zero_grad()
        (scale * (model(X.to(next(model.parameters()).dtype)) - 1).square().mean() + term()).backward()
        optimizer.step()
    return {"examples": len(X)}


def simulate(train, build=linear, proximal=False, **job):
    return tributary.simulate(lambda _: tributary.TorchClient(build(), train, proximal=proximal), **{"federated": SMALL, **job})


class Unchanged(SitesCase):
    def test_two_rounds_in_a_row_are_refused(self):
        def idle_in(*rounds):
            return lambda model, config: {"examples": 1} if config["server_round"] in rounds else steps(model, config)

        simulate(idle_in(1, 3))
        for more in {}, {"processes": 2}:
            with self.assertLogs("tributary"), self.assertRaisesRegex(tributary.Invalid, "in round 3: .*unchanged.*builds its own model"):
                simulate(idle_in(2, 3), **more)
        with self.assertLogs("tributary"), self.assertRaisesRegex(tributary.Invalid, "in round 2: .*builds its own model"):
            simulate(lambda _, config: steps(linear(), config))
        with self.assertLogs("tributary"), self.assertRaisesRegex(tributary.Invalid, "too small for the parameters' dtype"):
            simulate(lambda model, config: steps(model, config, rate=1e-6), lambda: linear(torch.bfloat16))

    def test_a_rate_or_a_gradient_of_zero_is_no_fault(self):
        want = linear().weight.detach().numpy()
        for options in {"rate": 0}, {"scale": 0}:
            np.testing.assert_array_equal(simulate(lambda *args: steps(*args, **options)).arrays[0], want)

    def test_a_site_ends_without_retries(self):
        def train(model, config):
            called.append(config["server_round"])
            return {"examples": 1}

        called, client, nats = [], tributary.TorchClient(linear(), train), self.cluster().nats
        tributary.submit("idle", client, nats=nats, federated={**SMALL, "clients": 1, "min_available_nodes": 1})
        with self.assertRaisesRegex(tributary.Invalid, "unchanged in two rounds"):
            tributary.run_client("idle", client, name="north", nats=nats, state="state")
        self.assertEqual(called, [1, 2])


class Rounding(SitesCase):
    def test_an_update_is_measured_from_the_loaded_weights(self):
        def shift(model, config, dtype=None):
            model.to(dtype).bias.data = torch.zeros(2, dtype=model.bias.dtype) + config["server_round"]
            return {"examples": 1}

        initial = [p.detach().numpy() for p in linear().parameters()]
        job = dict(strategy="FedAdam", initial_parameters=initial)
        for train, dtype in (shift, torch.bfloat16), (lambda *args: shift(*args, torch.bfloat16), torch.float32):
            result = simulate(train, lambda: linear(dtype), **job)
            np.testing.assert_array_equal(result.arrays[0], initial[0])
            self.assertTrue((result.arrays[1] > initial[1]).all())

    def test_float16_arrays_of_another_class(self):
        class Half:
            def get_parameters(self, config):
                return [np.ones(3, np.float16)]

            def fit(self, arrays, config):
                return [arrays[0] + np.float16(0.5 if config["server_round"] == 1 else 0)], 1, {}

        rate = {"optimizer": {"hyper": {"lr": 0.3333}}}  # The job's weights then lie between two values of float16.
        digests = {tributary.simulate(lambda _: Half(), federated={**SMALL, "rounds": n}, **rate).digest for n in (1, 3)}
        self.assertEqual(len(digests), 1)


class FedProx(SitesCase):
    JOB = dict(strategy="FedProx", federated={**SMALL, "local": {"mu": 2}})

    def test_a_client_that_ignores_the_term_is_refused(self):
        for run in lambda: simulate(steps, **self.JOB), lambda: tributary.simulate(Regression, **self.JOB):
            with self.assertLogs("tributary"), self.assertRaisesRegex(tributary.Invalid, "in round 1: .*proximal_mu.*proximal=True"):
                run()

    def test_the_added_term_is_that_of_the_paper_and_comes_once(self):
        def by_hand(model, config):
            received = [p.detach().clone() for p in model.parameters()]
            return steps(model, config, term=lambda: config["proximal_mu"] / 2 * sum((p - x).square().sum() for p, x in zip(model.parameters(), received)))

        want = simulate(by_hand, **self.JOB).arrays
        self.assertGreater(np.abs(want[1] - simulate(steps).arrays[1]).max(), 1e-3)
        for train in steps, by_hand:
            torch.testing.assert_close(simulate(train, proximal=True, **self.JOB).arrays, want, rtol=0, atol=1e-6)


class Seeds(SitesCase):
    def test_any_simulated_client_has_one_split_and_new_draws(self):
        class Splitting(Regression):
            def __init__(self, number):
                super().__init__(number)
                self.split = random.random(), np.random.rand(), torch.rand(1).item()

            def fit(self, parameters, config):
                splits.add(self.split)
                draws.append((random.random(), np.random.rand(), torch.rand(1).item()))
                return super().fit(parameters, config)

        splits, draws = set(), []
        for _ in range(2):
            tributary.simulate(Splitting, federated=SMALL)
        self.assertEqual((len(splits), len(set(draws)), draws[:6]), (2, 6, draws[6:]))

    def fit(self, draw, seed):
        client = tributary.TorchClient(linear(), lambda *_: {"examples": 1, "drawn": draw()})
        return client.fit(client.get_parameters(), {"seed": seed})[2]["drawn"]

    def test_the_users_own_seed_keeps_its_meaning_but_replaces_no_secret(self):
        for name, seed, draw in ("torch", torch.manual_seed, torch.rand), ("numpy.random", lambda x: np.random.seed(x), np.random.rand), \
                                ("random", lambda x: random.seed(x), lambda _: [random.random()]):
            def seeded():
                seed(3)
                return float(draw(1)[0])

            self.assertEqual(self.fit(seeded, 1), seeded())
            with self.assertRaisesRegex(tributary.Invalid, f"secret seed of {name},.*reproducible=True"):
                self.fit(seeded, SecretSeed())

    def test_a_seed_that_is_undone_replaces_nothing(self):
        def restoring():
            state = np.random.get_state()
            with torch.random.fork_rng():
                torch.manual_seed(3)
                np.random.seed(3)
            np.random.set_state(state)
            random.seed()
            return np.random.rand()

        originals = np.random.seed, random.seed
        self.assertNotEqual(self.fit(restoring, SecretSeed(1)), self.fit(restoring, SecretSeed(1)))
        self.assertEqual((np.random.seed, random.seed), originals)


class Layers(SitesCase):
    def test_training_a_frozen_layer_is_refused(self):
        def build():
            torch.manual_seed(0)
            return torch.nn.Sequential(torch.nn.Linear(4, 2), torch.nn.Linear(2, 40_000).requires_grad_(False))

        def one_value(model, config):
            with torch.no_grad():
                model[1].weight[1, 0] += config["server_round"] == 2
            return steps(model, config)

        def through_data(model, config):
            model[1].weight.data.mul_(2)
            return steps(model, config)

        shared = build()
        for train, model in (lambda model, config: steps(model.requires_grad_(True), config), build), (one_value, lambda: shared), (through_data, build):
            with self.assertLogs("tributary"), self.assertRaisesRegex(tributary.Invalid, r"frozen when the TorchClient was made \(1.weight"):
                simulate(train, model)

    def test_a_layer_that_train_wraps_is_named(self):
        def wrap(model, config):
            model[0] = torch.nn.Sequential(model[0])
            return {"examples": 1}

        with self.assertLogs("tributary"), self.assertRaisesRegex(tributary.Invalid, "no longer has 0.weight.*before you make the client"):
            simulate(wrap, lambda: torch.nn.Sequential(linear()))


class Metrics(SitesCase):
    def test_nested_missing_and_not_finite(self):
        class Reporting(Regression):
            def evaluate(self, parameters, config):
                return 1.0, 1, {"f1": {"cats": self.number, "counts": [1, 2]}, "auc": 0.75 if self.number else math.nan}

        with warnings() as said:
            last = tributary.simulate(Reporting, evaluate=lambda *_: {"top": {"five": 0.5}}, federated={**SMALL, "fraction_evaluate": 1}).rounds[-1]
        self.assertEqual((last["f1.cats"], last["top.five"], last["client_sums"], last["auc"]), (0.5, 0.5, {"f1.counts": [2, 4]}, 0.75))
        self.assertEqual(last["partial_sums"], [{"method": "evaluate", "name": "auc", "sites": 1, "counted": 2}])
        self.assertNotIn("client_accuracy", last)
        self.assertEqual(len(said), 2, said)
        self.assertRegex("\n".join(said), "(?s)'auc' is nan.*the mean of \"auc\" from evaluate has only 1 of 2")


if __name__ == "__main__":
    unittest.main()
