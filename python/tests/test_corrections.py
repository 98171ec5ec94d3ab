"""SCAFFOLD, FedDyn and FedNova work with an unchanged PyTorch loop, and FedProx notices a loop that ignores it."""

import concurrent.futures
import contextlib
import copy
import functools
import importlib
import importlib.util
import logging
import unittest
import warnings

import numpy as np
import torch
from torch.nn.functional import cross_entropy

import tributary
from cluster import long
from drifting import CLIENTS, clients, from_the_paper, lightning_loop, plain_loop, sgd
from sites import Regression
from test_simulate import InFolder
from test_simulated_clients import warnings as logged
from tributary._checks.federated.watched_config import WatchedConfig

STRATEGIES = ("SCAFFOLD", "FedDyn", "FedNova")
MOMENTUM = dict(aggregate={"hyper": {"momentum": 0.9}})


def simulate(strategy, make_client=clients(), rounds=4, **more):
    federated = {"clients": CLIENTS, "rounds": rounds, "fraction_train": 0.75, "fraction_evaluate": 0}
    return tributary.simulate(make_client, strategy=strategy, federated=federated, **more)


class Corrections(InFolder):
    def assert_follows_paper(self, strategy, make_client, momentum=0):
        result = simulate(strategy, make_client, **(MOMENTUM if momentum else {}))
        state = from_the_paper(strategy, [[c["client"] for c in r["clients"]] for r in result.rounds], momentum)
        for got, (name, want) in zip(result.arrays, state.items()):
            if want.is_floating_point():
                np.testing.assert_allclose(got, want, rtol=0, atol=1e-5, err_msg=f"{strategy}: {name}")

    def test_a_plain_loop_follows_the_papers(self):
        for strategy in STRATEGIES:
            self.assert_follows_paper(strategy, clients())
        self.assert_follows_paper("FedNova", clients(make_optimizer=functools.partial(sgd, momentum=0.9)), 0.9)

    @long
    @unittest.skipUnless(importlib.util.find_spec("pytorch_lightning"), "it needs Lightning")
    def test_lightning_follows_the_papers(self):
        importlib.import_module("pytorch_lightning")
        logging.getLogger("pytorch_lightning").setLevel(logging.ERROR)
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            for strategy in STRATEGIES:
                self.assert_follows_paper(strategy, clients(lightning_loop))

    def test_other_ways_to_step(self):
        def closures(model, data, optimizer):
            for i, (x, y) in enumerate(data):
                def closure():
                    optimizer.zero_grad()
                    cross_entropy(model(x), y).backward()

                optimizer.step(closure) if i % 2 else optimizer.step(closure=closure)

        def after_an_exception(model, data, optimizer):
            with contextlib.suppress(ZeroDivisionError):
                optimizer.step(lambda: 1 / 0)
            plain_loop(model, data, optimizer)

        def beside_another_model(model, data, optimizer):
            other = copy.deepcopy(model)
            sgd(other.parameters()).step()
            self.assertEqual([p.grad for p in other.parameters()], [None] * 6)
            plain_loop(model, data, optimizer)

        def maximizing(model, data, optimizer):
            optimizer.param_groups[0]["maximize"] = True
            for x, y in data:
                optimizer.zero_grad()
                (-cross_entropy(model(x), y)).backward()
                optimizer.step()

        class Outer(torch.optim.Optimizer):
            def __init__(self, parameters):
                self.inner = sgd(parameters)
                super().__init__(self.inner.param_groups, {})

            def step(self, closure=None):
                return self.inner.step(closure)

        for make_client in (*map(clients, (closures, after_an_exception, beside_another_model, maximizing)),
                            clients(plain_loop, Outer), clients(closures, Outer)):
            for strategy in "SCAFFOLD", "FedDyn":
                self.assert_follows_paper(strategy, make_client)

    def test_a_fused_optimizer_under_grad_scaler(self):
        def scaled(model, data, optimizer):
            scaler = torch.amp.GradScaler("cpu")
            scaler.scale(sum(p.sum() for p in model.parameters()) * torch.inf).backward()  # This step is skipped.
            scaler.step(optimizer)
            scaler.update()
            for i, (x, y) in enumerate(data):
                optimizer.zero_grad()
                scaler.scale(cross_entropy(model(x), y)).backward()
                if i % 2:
                    scaler.unscale_(optimizer)
                scaler.step(optimizer)
                scaler.update()

        for strategy in STRATEGIES:
            self.assert_follows_paper(strategy, clients(scaled, functools.partial(sgd, fused=True)))

    def test_a_parameter_without_a_gradient_gets_the_shift(self):
        def make_client(number):
            def train(model, config):
                optimizer = torch.optim.SGD(model.parameters(), 1.0)
                if number == 0:
                    model.weight.sum().backward()
                optimizer.step()
                return {"examples": 1}

            return tributary.TorchClient(torch.nn.Linear(1, 1, bias=False), train)

        # The mean gradient is 1/2. From round 2 on, both clients follow it, one of them by its shift alone.
        result = tributary.simulate(make_client, strategy="SCAFFOLD", initial_parameters=[np.zeros((1, 1))], federated={"clients": 2, "rounds": 3})
        self.assertEqual(result.arrays[0].item(), -1.5)

    def test_scaffold_finds_the_common_minimum_with_momentum(self):
        draws = np.random.default_rng(0)
        curvature, centre = draws.uniform(0.5, 3, (6, 4)), draws.normal(size=(6, 4))

        def make_client(n):
            def train(model, config):
                optimizer = torch.optim.SGD(model.parameters(), lr=0.01, momentum=0.9)
                for _ in range(10):
                    optimizer.zero_grad()
                    (torch.tensor(curvature[n]) * (model.weight - torch.tensor(centre[n])) ** 2 / 2).sum().backward()
                    optimizer.step()
                return {"examples": 10 + n}

            return tributary.TorchClient(torch.nn.Linear(4, 1, bias=False), train)

        result = tributary.simulate(make_client, strategy="SCAFFOLD", initial_parameters=[np.zeros((1, 4))],
                                    federated={"clients": 6, "rounds": 40, "fraction_train": 0.5})
        np.testing.assert_allclose(result.arrays[0][0], (curvature * centre).sum(0) / curvature.sum(0), rtol=0, atol=0.05)

    def test_one_digest_after_a_resume_and_with_an_executor(self):
        def interrupt(round, arrays):
            if round == 3:
                raise KeyboardInterrupt

        for strategy in STRATEGIES:
            want = simulate(strategy).digest
            with self.assertRaises(KeyboardInterrupt):
                simulate(strategy, dir=strategy, evaluate=interrupt)
            with logged():
                self.assertEqual(simulate(strategy, dir=strategy, resume=True).digest, want)
            with concurrent.futures.ThreadPoolExecutor(2) as executor, logged() as said:
                self.assertEqual(simulate(strategy, executor=executor, processes=2).digest, want)
            self.assertEqual(said, [])

    @long
    def test_one_digest_for_any_number_of_processes(self):
        for strategy in STRATEGIES:
            with logged() as said:
                digests = {simulate(strategy, processes=n).digest for n in (None, 1, 3)}
            self.assertEqual((len(digests), said), (1, []), strategy)

    def test_refusals(self):
        def on_a_copy(model, data, optimizer):
            other = copy.deepcopy(model)
            plain_loop(other, data, sgd(other.parameters()))

        def unequal(model, data, optimizer):
            plain_loop(model, data, optimizer)
            sgd(model[0].parameters()).step()

        def sparse(model, data, optimizer):
            model[0].weight.grad = torch.ones(6, 4).to_sparse()
            optimizer.step()

        def searching(model, data, _):
            torch.optim.LBFGS(model.parameters(), line_search_fn="strong_wolfe").step(lambda: 0.0)

        for strategy, make_client, text in (
            *((s, clients(on_a_copy), f"{s} works on the steps of a torch optimizer, and train took none") for s in STRATEGIES),
            ("SCAFFOLD", Regression, "a Regression does not show its model"),
            ("SCAFFOLD", clients(sparse), "0.weight has a sparse one"),
            ("FedDyn", clients(searching), "line_search_fn=None"),
            ("FedNova", clients(unequal), "one number of steps"),
            ("FedNova", clients(make_optimizer=torch.optim.Adam), "train uses Adam"),
            ("FedNova", clients(make_optimizer=functools.partial(sgd, momentum=0.9)), "momentum 0.9, and aggregate.hyper.momentum is 0"),
            ("FedNova", clients(make_optimizer=functools.partial(sgd, momentum=0.9, nesterov=True)), "leave out nesterov"),
        ):
            with self.subTest(text), self.assertLogs("tributary"), self.assertRaisesRegex(tributary.Invalid, f"^client . in round 1: .*{text}"):
                simulate(strategy, make_client)
        with self.assertRaisesRegex(tributary.Invalid, "^optimizer.hyper.option: .*further passes"):
            simulate("SCAFFOLD", optimizer={"hyper": {"option": 1}})


class WithoutCorrections(InFolder):
    def test_fedprox_accepts_a_client_that_reads_its_coefficient(self):
        class Reading(Regression):
            def fit(self, parameters, config):
                assert config["proximal_mu"] == 0.01
                return super().fit(parameters, config)

        with logged() as said:
            simulate("FedProx", Reading)
        self.assertEqual(said, [])

    def test_what_counts_as_a_read(self):
        reads = (dict, copy.deepcopy, lambda c: c.copy(), lambda c: {**c}, lambda c: c | {}, lambda c: c.items(),
                 lambda c: c.get("proximal_mu", 0), lambda c: c.pop("proximal_mu"))
        for number, use in enumerate((*reads, sorted, lambda c: c["lr"], lambda c: c.get("seed"))):
            config = WatchedConfig(lr=1, proximal_mu=2)
            use(config)
            self.assertEqual(config.was_read, number < len(reads), number)

    def test_yaml_writes_the_config_as_a_dict(self):
        try:
            import yaml
        except ImportError:
            self.skipTest("needs PyYAML")
        for dump in (yaml.safe_dump, yaml.dump):
            self.assertEqual(dump(WatchedConfig(proximal_mu=2)), "proximal_mu: 2\n")


if __name__ == "__main__":
    unittest.main()
