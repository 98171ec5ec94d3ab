"""A simulation computes what the user's code says, or warns. Code that is right gets no warning."""

import collections
import concurrent.futures
import copy
import importlib.util
import json
import logging
import pathlib
import sys
import unittest
import warnings
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import HANG_SECONDS, Cluster, long
from sites import nudge
from test_bulk import hooks
from test_clients import in_thread
from test_simulate import InFolder
from test_simulated_clients import warnings as logged
from tributary._checks.federated import examiner, variables

JOB = {"clients": 3, "rounds": 3}
RING = {"rule": "atc", "nodes": 3, "rounds": 3}
X = torch.arange(24.0).reshape(8, 3).sin()


def said(make_client, **job):
    """Returns the warnings of a simulation."""
    with logged() as texts:
        tributary.simulate(make_client, **job if "decentralized" in job else {"federated": JOB, **job})
    return texts


def step(model, optimizer, target=1.0):
    optimizer.zero_grad()
    (model(X) - target).square().mean().backward()
    optimizer.step()


def sgd(model, momentum=0.0):
    return torch.optim.SGD(model.parameters(), 0.1, momentum)


class Plain:
    """A NumPyClient whose model is `w`. Subclasses add to its training in `more`."""

    def __init__(self, number):
        self.number, self.w = number, np.ones(4)

    def get_parameters(self, config):
        return [self.w]

    def more(self, config):
        pass

    def fit(self, parameters, config):
        self.w = (parameters[0] + self.number + 2) / 2
        metrics = self.more(config)
        return [self.w], 1, metrics or {}


def plain(more=Plain.more, **methods):
    return type("Client", (Plain,), {"more": more, **methods})


class Personal(Plain):
    def __init__(self, number):
        super().__init__(number)
        self.own = np.zeros(4)

    def more(self, config):
        self.own += self.w / 2


def torch_clients(build, evaluate=None):
    """`build(model)` runs in make_client, and returns the function that trains for a config."""

    def make_client(number):
        def train(model, config):
            return {"examples": 8, **(once(config) or {})}

        model = torch.nn.Sequential(torch.nn.Linear(3, 2), torch.nn.BatchNorm1d(2))
        once = build(model)
        return tributary.TorchClient(model, train, evaluate)

    return make_client


def stateless(model):
    return lambda config: step(model, sgd(model, 0.9))


def with_momentum(model):
    optimizer = sgd(model, 0.9)
    return lambda config: step(model, optimizer)


def with_teacher(model):
    teacher = copy.deepcopy(model)
    return lambda config: step(teacher, sgd(teacher), model(X).detach() + config["server_round"]) or step(model, sgd(model))


def with_last_model(model, keep=copy.deepcopy):
    last = {}
    return lambda config: step(model, sgd(model)) or last.update(model=keep(model))


def with_received_model(model):
    received = copy.deepcopy(model)
    return lambda config: received.load_state_dict(model.state_dict()) and step(model, sgd(model))


def with_schedule(model):
    schedule = torch.optim.lr_scheduler.ExponentialLR(sgd(model), 0.5)
    return lambda config: step(model, schedule.optimizer) or schedule.step()


class Case(InFolder):
    def assert_once(self, texts, pattern):
        self.assertEqual(len(texts), 1, texts)
        self.assertRegex(texts[0], pattern)


class StateOnTheClient(Case):
    def test_installed_project_is_the_users_code(self):
        class Installed(Plain):
            __module__ = "study"

            def fit(self, parameters, config):
                self.velocity = parameters[0] + 7
                return [parameters[0] + 1], 1, {}

        study = type(sys)("study")
        study.__file__ = "/env/site-packages/study.py"
        sys.modules["study"] = study
        self.addCleanup(sys.modules.pop, "study")
        self.assertIn("self.velocity", "".join(said(lambda number: Installed(number))))

    def test_state_that_a_site_would_keep_is_named(self):
        def lazily(self, config):
            self.variate = getattr(self, "variate", 0) + self.w / 3

        for make_client, name in (
            (torch_clients(with_momentum), "the state of the optimizer SGD"),
            (torch_clients(with_teacher), "teacher.0.weight"),
            (torch_clients(with_schedule), "schedule"),
            (torch_clients(with_last_model), r"last\['model'\].0.weight"),
            (plain(lambda self, config: setattr(self, "late", np.full(4, config["server_round"] // 3 / 7))), "self.late"),
            (Personal, "self.own"),
            (plain(lazily), "self.variate"),
        ):
            with self.subTest(name):
                self.assert_once(said(make_client), f"^fit of client 0 changes {name}, .* real site.*client_state")
        self.assert_once(said(Personal, decentralized=RING), "^fit of node 0 changes self.own, .*client_state")

    def test_clients_that_lose_nothing_get_no_warning(self):
        class Careful(Personal):
            def more(self, config):
                self.own = tributary.client_state()["own"] = tributary.client_state().get("own", self.own) + self.w

        def bookkeeping(self, config):
            self.calls = getattr(self, "calls", 0) + config["server_round"]
            self.loss, self.features, self.batch = self.w.sum(), np.full(4, 0.5), np.random.rand(5, 2)

        def loading(model):
            def once(config):
                for batch in loader:
                    step(model, optimizer)
                unused(X).mul(config["server_round"]).sum().backward()

            loader = torch.utils.data.DataLoader(X, 4, shuffle=True, generator=torch.Generator())
            optimizer, unused = sgd(model), torch.nn.Linear(3, 2)
            return once

        def from_a_file(model):
            def once(config):
                if pathlib.Path("optimizer").exists():
                    optimizer.load_state_dict(torch.load("optimizer"))
                step(model, optimizer)
                torch.save(optimizer.state_dict(), "optimizer")

            optimizer = sgd(model, 0.9)
            return once

        class Flat:
            def __init__(self, number):
                self.model = torch.nn.Linear(3, 2)

            def get_parameters(self, config):
                return [torch.nn.utils.parameters_to_vector(self.model.parameters()).detach().numpy()]

            def fit(self, parameters, config):
                torch.nn.utils.vector_to_parameters(torch.tensor(parameters[0]), self.model.parameters())
                step(self.model, sgd(self.model))
                return self.get_parameters({}), 1, {}

        kept = [[make(n) for n in range(3)].__getitem__ for make in (Personal, torch_clients(with_momentum))]
        builds = stateless, loading, from_a_file, with_received_model, lambda model: with_last_model(model, torch.nn.Module.state_dict)
        for index, make_client in enumerate((Careful, plain(bookkeeping), Flat, *kept, *map(torch_clients, builds))):
            with self.subTest(index):
                self.assertEqual(said(make_client), [])

    @long
    @unittest.skipUnless(importlib.util.find_spec("pytorch_lightning"), "it needs Lightning")
    def test_a_trainer_on_the_client_gets_no_warning(self):
        import pytorch_lightning as pl

        class Module(pl.LightningModule):
            def __init__(self, model):
                super().__init__()
                self.model = model

            def training_step(self, batch):
                self.log("loss", loss := (self.model(batch) - 1).square().mean())
                return loss

            def configure_optimizers(self):
                return sgd(self, 0.9)

        def build(model):
            module = Module(model)
            quiet = dict(logger=False, enable_checkpointing=False, enable_progress_bar=False, enable_model_summary=False)
            trainer = pl.Trainer(accelerator="cpu", max_epochs=1, **quiet)
            return lambda config: trainer.fit(module, torch.utils.data.DataLoader(X, 4))

        logging.getLogger("pytorch_lightning").setLevel(logging.ERROR)
        with warnings.catch_warnings(), concurrent.futures.ThreadPoolExecutor(1) as executor:
            warnings.simplefilter("ignore")
            self.assertEqual(said(torch_clients(build), executor=executor), [])

    def test_eight_calls_are_examined_and_no_attribute_is_computed(self):
        class Guarded(Plain):
            data = property(lambda _: self.fail("a check has called a property"))

        with mock.patch.object(examiner, "Exchanged", wraps=variables.Exchanged) as examined:
            self.assertEqual(said(Guarded, federated={"clients": 5, "rounds": 5}), [])
        self.assertEqual(examined.call_count, 8)


@unittest.skipUnless(importlib.util.find_spec("cloudpickle"), "NOT RUN: executor= needs cloudpickle")
class SharedVariables(Case):
    def said(self, make_client, **job):
        with concurrent.futures.ThreadPoolExecutor(1) as executor:
            return said(make_client, executor=executor, processes=1, **job)

    def test_a_shared_model_is_ignored_and_its_optimizer_is_not(self):
        def sharing(new_optimizer):
            model = torch.nn.Linear(3, 2)
            optimizer = new_optimizer(model)
            return lambda number: tributary.TorchClient(model, lambda *_: step(model, optimizer, number) or {"examples": 1})

        self.assertEqual(self.said(sharing(sgd)), [])
        self.assert_once(self.said(sharing(lambda model: sgd(model, 0.9))), "the variable optimizer.state.*momentum_buffer.* on executor=")

    def test_slots_and_attributes_of_functions(self):
        class Tally:
            __slots__ = ("calls",)

        def root():
            return tally

        tally = Tally()
        tally.calls, root.calls = 1, 2
        self.assertLessEqual({"tally.calls", "root.calls"}, {place.path for place in variables.Variables(root, "").found})

    def test_counters_and_last_models(self):
        def count(self, config):
            self.epochs = getattr(self, "epochs", 0) + 1

        def kept(make_client):
            clients = [make_client(number) for number in range(3)]
            return self.said(lambda number: clients[number])

        self.assert_once(kept(plain(count)), r"fit has changed the variable clients\[0\].epochs,")
        self.assert_once(kept(plain(lambda self, config: setattr(self, "last", self.w.copy()) or self.last is None)), r"clients\[1\].last,")
        self.assertEqual(kept(plain(lambda self, config: count(self, tributary.client_state()))), [])
        self.assertEqual(kept(torch_clients(stateless)), [])  # Batch normalization counts in a buffer.

    def test_personal_models_of_nodes(self):
        own = [np.zeros(4) for _ in range(3)]
        make_client = plain(lambda self, config: own[self.number].__iadd__(self.w / 3) is None)
        self.assert_once(self.said(make_client, decentralized=RING), r"^node 1 in round 1: fit has changed the variable own\[1\]")


class Tiny(Plain):
    def fit(self, parameters, config):
        return [np.full(4, 1e-15)], 1, {}

    def get_parameters(self, config):
        return [np.zeros(4)]


class Idle(Plain):
    def fit(self, parameters, config):
        arrays, _, metrics = super().fit(parameters, config)
        return arrays, int(self.number != 2), metrics


def reading(key):
    return plain(evaluate=lambda self, parameters, config: (config.get(key, 0.0), 1, {}))


CONFIGURE = hooks(configure=lambda round, clients: {0: {"offset": 1.0, "server_round": round}, 1: {"offset": 2.0}})
FIT_ONLY = r"^evaluate reads config\['offset'\], .* configure, .* only for fit: .*client_state"
TINY = "^100 % of the values in array 0 of client 0 are below .* federated.max_delta .* federated.max_examples .* scale"
UNUSED = "^the clients' evaluate is never called.*fraction_evaluate"


class OtherDifferences(Case):
    def test_tiny_values(self):
        self.assert_once(said(Tiny), TINY)
        self.assertEqual(said(Tiny, federated={**JOB, "max_delta": 1e-3, "max_examples": 10}), [])
        self.assert_once(said(Tiny, hooks=hooks(aggregate=lambda *_: None)), TINY)
        self.assertEqual(said(Tiny, hooks=hooks(aggregate=lambda round, arrays, results: results[0].arrays)), [])

    def test_keys_that_only_fit_gets(self):
        job = dict(hooks=CONFIGURE, federated={**JOB, "fraction_evaluate": 1, "config": {"offset": 0.0}})
        for make_client in reading("offset"), torch_clients(stateless, lambda model, config: {"examples": 1, "loss": config["offset"]}):
            self.assert_once(said(make_client, **job), FIT_ONLY)
        for make_client in reading("server_round"), reading("seed"), plain(evaluate=lambda self, _, config: (len(dict(config)), 1, {})):
            self.assertEqual(said(make_client, **job), [])
        job["hooks"] = hooks(configure=lambda round, clients: {0: {"mask": tributary.Bulk(X)}})
        with logged() as texts, self.assertRaises(KeyError):
            tributary.simulate(plain(evaluate=lambda self, _, config: config["mask"]), **job)
        self.assertIn("evaluate reads config['mask']", texts[0])

    def test_aggregate_gets_copies_of_the_arrays_in_metrics(self):
        def metrics(number):
            array[:] = number
            tensor.data.fill_(number)
            return {"array": array, "nested": [collections.OrderedDict(x=(tensor,))], "other": other, "large": np.zeros(10_000)}

        def aggregate(round, arrays, results):
            got = [(r.metrics["array"][0], r.metrics["nested"][0]["x"][0], r.metrics["other"]) for r in results]
            self.assertEqual([(a, t[0].item(), t.requires_grad, o) for a, t, o in got], [(n, n, False, other) for n in range(3)])
            rounds.append(round)

        def make_client(number):
            return tributary.TorchClient(torch.nn.Linear(1, 1), lambda *_: {"examples": 1, **metrics(number)})

        array, tensor, other, rounds = np.zeros(2), torch.zeros(2, requires_grad=True), object(), []
        for make_client in make_client, plain(lambda self, config: metrics(self.number)):
            self.assertEqual(said(make_client, hooks=hooks(aggregate=aggregate)), [])
        self.assertEqual(rounds, [1, 2, 3] * 2)

    def test_repeated_warnings_come_once(self):
        self.assert_once(said(plain(lambda *_: {"ragged": [[1], [1, 2]]})), "^the metric 'ragged' is left out")
        fractions = hooks(aggregate=lambda round, arrays, results: [x + 0.25 for x in arrays])
        idle = plain(fit=lambda self, parameters, config: (parameters, 1, {}))
        self.assert_once(said(idle, hooks=fractions, initial_parameters=[np.zeros(2, int)] * 5), "^array 0 from aggregate has fractions.* 5 arrays$")

    def test_an_evaluation_that_nothing_calls(self):
        for make_client in reading("lr"), torch_clients(stateless, lambda *_: {"examples": 1, "loss": 1}):
            self.assert_once(said(make_client), UNUSED)
        for job in {"evaluate": lambda *_: 1}, {"federated": {**JOB, "fraction_evaluate": 0}}, {"decentralized": RING}:
            self.assertEqual(said(reading("lr"), **job), [])

    def test_a_client_without_examples_is_left_out_on_request(self):
        def idle_torch(number):
            return tributary.TorchClient(torch.nn.Linear(1, 1), lambda *args: {**nudge(*args), "examples": int(number != 2)})

        for make_client in Idle, idle_torch:
            with self.assertRaisesRegex(tributary.Invalid, "^client 2 in round 1: fit returned 0 as its number"):
                said(make_client)
            with logged() as texts:
                result = tributary.simulate(make_client, federated=JOB, on_bad="null")
            self.assert_once(texts, "^client 2 in round 1: fit returned 0 .* left out")
            self.assertEqual([(c["outcome"], c.get("reason")) for c in result.rounds[-1]["clients"]], [("counted", None)] * 2 + [("failed", "no examples")])

    def test_the_run_records_its_hooks(self):
        result = tributary.simulate(Plain, federated=JOB, hooks=CONFIGURE)
        self.assertEqual(json.loads(pathlib.Path(result.dir, "hooks.json").read_text()), {"class": "Hooks", "methods": ["configure"]})


class OnACluster(Case):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def run_sites(self, name, make_client, count, own_hooks=None, **more):
        """Returns the final arrays and all warnings, apart from those about waiting."""
        nats = self.cluster.nats
        with logged() as texts:
            tributary.submit(name, make_client(0), nats=nats, federated={"clients": count, "min_available_nodes": count, "rounds": 3, **more})
            runs = [in_thread(tributary.run_client, name, make_client(n), name=f"site-{n}", number=n, nats=nats) for n in range(count)]
            runs += [in_thread(tributary.steer, name, own_hooks, nats=nats)] if own_hooks else []
            arrays = [run.result(HANG_SECONDS) for run in runs][0]
        return arrays, [text for text in texts if not text.endswith(" s)")]

    def test_sites_get_the_warnings(self):
        self.assert_once(self.run_sites("tiny", Tiny, 1)[1], TINY[1:])
        self.assert_once(self.run_sites("unused", reading("lr"), 1)[1], UNUSED)
        configure = hooks(configure=lambda round, clients: {0: {"offset": 1.0}})
        self.assert_once(self.run_sites("steered", reading("offset"), 1, configure, steered=True, fraction_evaluate=1)[1], FIT_ONLY)

    def test_an_idle_site_gives_the_model_of_the_simulation(self):
        with logged():
            want = tributary.simulate(Idle, on_bad="null", federated=JOB).arrays
        np.testing.assert_array_equal(self.run_sites("idle", Idle, 3)[0], want)

    def test_nodes_say_that_they_do_not_evaluate(self):
        with logged() as texts:
            tributary.run_nodes(reading("lr"), job="nodes", decentralized=RING, nats=self.cluster.nats)
        self.assert_once([text for text in texts if "evaluate" in text], "^run_nodes never calls the clients' evaluate")


if __name__ == "__main__":
    unittest.main()
