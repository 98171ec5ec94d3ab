"""Simulated clients have their own random numbers and state, and a study of many runs resumes."""

import contextlib
import logging
import multiprocessing
import os
import pathlib
import pickle
import random
import signal
import subprocess
import sys
import threading
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
import tributary._worker
from cluster import Cluster, long, until
from sites import Regression, batch_norm_client, nudge
from test_simulate import ROOT, SMALL, InFolder
from tributary._federated import client_calls

FORK = multiprocessing.get_context("fork")


@contextlib.contextmanager
def warnings():
    """Yields the list of the package's warnings within the block."""
    said = []
    handler = logging.Handler(logging.WARNING)
    handler.emit = lambda record: said.append(record.getMessage())
    with mock.patch.object(logging.getLogger("tributary"), "handlers", [handler]):
        yield said


def bits(arrays):
    return [(a.dtype, a.shape, a.tobytes()) for a in arrays]


def draws():
    return torch.rand(1).item(), np.random.rand(), random.random()


def seed(value):
    torch.manual_seed(value)
    np.random.seed(value)
    random.seed(value)


def idle_client(number):
    return tributary.TorchClient(torch.nn.Linear(2, 1), nudge)


def interrupt(*_):
    raise KeyboardInterrupt


def killed_simulation(make_client, saved, kill, **job):
    """Runs a simulation in the folder `run`, and kills it and its Go worker in round `kill`.

    The run was last saved before round `saved`, or later. `make_client(number, before)` calls `before(number, round)`.
    """
    def kill_both(*at):
        if at == (2, kill):
            for worker in list(tributary._worker._live):
                if worker.socket:
                    worker.process.kill()
                    worker.process.wait()
            os.kill(os.getpid(), signal.SIGKILL)

    def run():
        for before in (lambda *at: at == (1, saved) and interrupt()), kill_both:
            with contextlib.suppress(KeyboardInterrupt), warnings():
                tributary.simulate(lambda number: make_client(number, before), dir="run", resume=True, **job)

    process = FORK.Process(target=run)
    process.start()
    process.join()
    assert process.exitcode == -signal.SIGKILL, process.exitcode


class RandomNumbers(InFolder):
    def test_a_client_draws_the_same_whenever_it_is_made(self):
        def drawn(job_seed):
            made = []
            tributary.simulate(lambda n: made.append((n, *draws())) or idle_client(n), seed=job_seed,
                               federated={**SMALL, "fraction_evaluate": 1})
            return set(made[1:])

        first, other = drawn(1), drawn(2)
        self.assertEqual((len(first), drawn(1)), (4, first))
        self.assertEqual([len(set(column)) for column in zip(*first, *other)], [4, 8, 8, 8])

    def test_the_script_continues_after_the_first_client(self):
        seed(5)
        initial = idle_client(0).get_parameters()
        want = draws()
        seed(5)
        self.assertEqual(bits(tributary.simulate(idle_client, federated=SMALL).arrays[1:]), bits(initial[1:]))
        self.assertEqual(draws(), want)
        seed(5)
        with self.assertRaises(KeyboardInterrupt):
            tributary.simulate(idle_client, evaluate=interrupt, federated=SMALL)
        self.assertEqual((draws(), torch.initial_seed()), (want, 5))

    def test_generators_of_gpus(self):
        gpus, made = (torch.Generator().manual_seed(1), torch.Generator().manual_seed(2)), []
        states = []

        def make_client(number):
            made.append((number, *(torch.rand(1, generator=g).item() for g in gpus)))
            states.append([g.get_state().tolist() for g in gpus])
            return idle_client(number)

        with mock.patch.multiple(torch.cuda, default_generators=gpus, manual_seed_all=lambda x: [g.manual_seed(x) for g in gpus]):
            tributary.simulate(make_client, federated=SMALL)
        self.assertEqual((len(set(made[1:])), len({x for _, _, x in made[1:]})), (4, 4))
        self.assertTrue([g.get_state().tolist() for g in gpus] == states[0])

    def test_unseeded_code_draws_anew_in_each_round(self):
        seen = []
        tributary.simulate(idle_client, evaluate=lambda *_: seen.append(draws()), federated={**SMALL, "fraction_evaluate": 1})
        self.assertEqual(len(set(seen)), 3)


class SharedModel(InFolder):
    def simulate(self, model_of, **options):
        """Returns the final weight, to which each round adds 1.5."""
        def make_client(number):
            def train(model, config):
                model.weight.data += 2 * number - 1.5
                return {"examples": 10}
            return tributary.TorchClient(model_of(number), train)

        return tributary.simulate(make_client, federated={"clients": 4, "rounds": 4}, **options).arrays[0].item()

    def refuses(self, model_of):
        self.assertRaisesRegex(tributary.Invalid, "an earlier run has left.*initial_parameters=", self.simulate, model_of, dir="refused")
        self.assertFalse(os.path.exists("refused"))

    def new_model(self, number=0):
        return torch.nn.Embedding.from_pretrained(torch.zeros(1, 1), freeze=False)

    def test_it_ends_with_the_result_and_the_next_run_is_refused(self):
        self.assertEqual([self.simulate(self.new_model) for _ in range(2)], [6] * 2)
        model = self.new_model()
        self.assertEqual((self.simulate(lambda _: model, dir="run"), model.weight.item()), (6, 6))
        self.refuses(lambda _: model)
        self.assertEqual((self.simulate(lambda _: model, dir="run", resume=True), model.weight.item()), (6, 6))
        self.assertEqual(self.simulate(lambda _: model, initial_parameters=[np.ones((1, 1))]), 7)
        model.weight.data.zero_()
        with self.assertRaises(KeyboardInterrupt):
            self.simulate(lambda _: model, evaluate=interrupt)
        self.refuses(lambda _: model)

    def test_personal_models_keep_their_weights(self):
        models = [self.new_model() for _ in range(4)]
        self.simulate(models.__getitem__)
        self.assertEqual([model.weight.item() for model in models], [3, 5, 7, 9])
        self.refuses(models.__getitem__)

    def test_a_numpy_client_with_a_global_model(self):
        class Global:
            arrays = [np.full(3, 0.25)]

            def get_parameters(self, config):
                return Global.arrays

            def fit(self, parameters, config):
                Global.arrays = [parameters[0] + 1]
                return Global.arrays, 1, {}

        tributary.simulate(lambda _: Global(), federated=SMALL)
        self.assertRaisesRegex(tributary.Invalid, "an earlier run has left", tributary.simulate, lambda _: Global(), federated=SMALL)


class Personal:
    """Learns its number as the sum of a shared and a personal value."""

    def __init__(self, number, before=lambda number, server_round: None, state=None):
        self.number, self.before, self.state = number, before, state or tributary.client_state

    def get_parameters(self, config):
        return [np.zeros(2, np.float32)]

    def fit(self, parameters, config):
        state = self.state()
        error = self.number + 1 - parameters[0] - state.get("own", 0)
        state["own"] = state.get("own", 0) + 0.2 * error
        self.before(self.number, config["server_round"])
        return [parameters[0] + 0.2 * error], 10, {}

    def evaluate(self, parameters, config):
        return float(np.sum(self.state().get("own", 0))), 1, {}


def fedbn_client(number, before=lambda number, server_round: None):
    """A client whose batch normalization stays local. `before` runs when the state has already changed."""
    inner = batch_norm_client(number)

    def train(model, config):
        state = tributary.client_state()
        if state:
            model[1].load_state_dict(state["norm"])
        metrics = inner._train(model, {**config, "batch": 8})
        state["norm"] = model[1].state_dict()
        before(number, config["server_round"])
        return metrics

    return tributary.TorchClient(inner.model, train)


class State(InFolder):
    def test_it_equals_a_dict_and_survives_every_interruption(self):
        sampled = {"clients": 6, "rounds": 6, "fraction_train": 0.5, "fraction_evaluate": 1}
        for name, job in {
            "sampled": dict(strategy="FedAdam", federated=sampled),
            "late": dict(federated={**sampled, "invite": 2, "latency": {"median": "10s", "spread": 0.5}}, closing={"late": "count", "max_lag": 5}),
            "nodes": dict(decentralized={"rule": "gradient_tracking", "nodes": 4, "rounds": 6}, eval={"every": 2}),
        }.items():
            states = {}
            want = tributary.simulate(lambda n: Personal(n, state=lambda: states.setdefault(n, {})), **job)
            result, interruptions = None, 0
            while result is None:
                left = iter(range(7))
                interruptions += 1
                with contextlib.suppress(KeyboardInterrupt), warnings() as said:
                    result = tributary.simulate(lambda n: Personal(n, lambda *_: next(left, None) is None and interrupt()), dir=name, resume=True, **job)
                self.assertEqual(said, [])
            self.assertGreater(interruptions, 2)
            self.assertEqual((result.digest, result.rounds), (want.digest, want.rounds), name)
            kept = [(int(f.parent.name), repr(pickle.loads(f.read_bytes()))) for f in pathlib.Path(name).glob("clients/*/*")]
            self.assertCountEqual(kept, [(n, repr(state)) for n, state in states.items() if state])

    def test_mistakes(self):
        with self.assertRaisesRegex(tributary.Invalid, "no current client"):
            tributary.client_state()

        def add_lock(*at):
            if at == (2, 2):
                tributary.client_state()["lock"] = threading.Lock()

        with self.assertRaisesRegex(tributary.Invalid, r"^client 2 in round 2: client_state\(\)\['lock'\] cannot be pickled"):
            tributary.simulate(lambda n: Personal(n, add_lock), dir="run", federated=SMALL)
        file, = pathlib.Path("run/clients/3").iterdir()
        whole = file.read_bytes()
        for damaged in b"", whole[:-1], whole.replace(b"own", b"owl"):
            file.write_bytes(damaged)
            with self.assertRaisesRegex(tributary.Invalid, "^client 3 in round 2: the file .* is damaged"), warnings():
                tributary.simulate(Personal, dir="run", resume=True, federated=SMALL)
        file.write_bytes(whole)
        self.assertEqual(tributary.simulate(Personal, dir="run", resume=True, federated=SMALL).digest,
                         tributary.simulate(Personal, federated=SMALL).digest)
        with self.assertRaisesRegex(tributary.Invalid, "^state=.*want a folder"):
            tributary.run_client("job", Personal(0), name="a", state="run/job.yaml")

    def test_a_resumed_run_without_states_warns_once(self):
        with self.assertRaises(KeyboardInterrupt):
            tributary.simulate(lambda n: Personal(n, lambda _, r: r == 2 and interrupt(), dict), dir="run", federated=SMALL)
        with warnings() as said:
            tributary.simulate(lambda n: Personal(n, state=dict), dir="run", resume=True, federated=SMALL)
        self.assertEqual(["state in the script's variables is not restored" in text for text in said], [True])

    def test_fedbn_has_one_result_everywhere(self):
        job = dict(federated={"clients": 3, "min_available_nodes": 3, "rounds": 9}, closing={"quorum": 3})
        calm = tributary.simulate(fedbn_client, **job)
        killed_simulation(fedbn_client, 3, 6, **job)
        self.assertEqual(tributary.simulate(fedbn_client, dir="run", resume=True, **job).digest, calm.digest)

        cluster = Cluster()
        self.addCleanup(cluster.close)
        tributary.submit("fedbn", fedbn_client(0), nats=cluster.nats, checkpoint={"every": 2, "keep": 2}, **job)
        reached, restarted = FORK.Event(), FORK.Event()

        def disturb(*at):
            with open("fits", "a") as fits:
                fits.write(f"{at}\n")
            if pathlib.Path("fits").read_text().count(str(at)) > 1:
                return
            if at == (1, 2):
                raise ConnectionError
            if at == (0, 4):
                sys.exit(3)
            if at == (2, 8):
                reached.set()
                restarted.wait()

        def run_site(number):
            with warnings():
                arrays = tributary.run_client("fedbn", fedbn_client(number, disturb), name=f"site-{number}", number=number, replace=True,
                                              reproducible=True, state=None if number else "state", nats=cluster.nats)
            assert bits(arrays) == bits(calm.arrays)

        def start(number):
            site = FORK.Process(target=run_site, args=(number,))
            site.start()
            self.addCleanup(site.kill)
            return site

        sites = [start(number) for number in range(3)]
        until(lambda: sites[0].exitcode == 3)
        sites[0] = start(0)
        until(reached.is_set)
        cluster.kill("ps-1")
        cluster.serve("ps-1")
        restarted.set()
        until(lambda: None not in [site.exitcode for site in sites])
        self.assertEqual([site.exitcode for site in sites], [0] * 3)
        self.assertGreater(pathlib.Path("fits").read_text().count("(1, 7)"), 1)
        self.assertFalse(list(pathlib.Path("state").rglob("round-1.*")))
        self.assertTrue(list(pathlib.Path("state").rglob("round-9.*")))


class Study(InFolder):
    def test_an_interrupted_evaluation_is_repeated(self):
        for name, job in ("federated", SMALL), ("decentralized", {"rule": "atc", "nodes": 3, "rounds": 3}):
            job = {name: job, "eval": {"every": 1}}
            for at in 2, 3:
                with self.assertRaises(KeyboardInterrupt):
                    tributary.simulate(Personal, evaluate=lambda r, _: interrupt() if r == at else r, dir=name, resume=True, **job)
            result = tributary.simulate(Personal, evaluate=lambda r, _: r, dir=name, resume=True, **job)
            self.assertEqual([r["test_loss"] for r in result.rounds], [1, 2, 3])
            self.assertEqual(result.digest, tributary.simulate(Personal, **job).digest)

    def test_a_finished_run_returns_its_result(self):
        job = dict(dir="run", resume=True, strategy="FedYogi", federated={**SMALL, "config": {"x": 1.0, "y": 2**60 + 1}})
        first = tributary.simulate(Regression, **job)
        with mock.patch.object(client_calls.Calls, "invoke", interrupt):
            again = tributary.simulate(Regression, **job)
        self.assertEqual((bits(again.arrays), again.rounds, again.digest), (bits(first.arrays), first.rounds, first.digest))
        model = pathlib.Path("run/model.safetensors")
        model.write_bytes(model.read_bytes()[:-1] + b"\x01")
        with self.assertRaisesRegex(tributary.Invalid, "result in run is damaged"):
            tributary.simulate(Regression, **job)
        model.unlink()
        with warnings():
            self.assertEqual(tributary.simulate(Regression, **job).digest, first.digest)  # The final state has the model.
        model.unlink()
        pathlib.Path("run/run.state").unlink()
        with self.assertRaisesRegex(tributary.Invalid, "neither its result nor run.state"):
            tributary.simulate(Regression, **job)

    def test_other_settings_are_named(self):
        for evaluate in interrupt, None:
            with contextlib.suppress(KeyboardInterrupt):
                tributary.simulate(Regression, evaluate=evaluate, dir="run", resume=True, federated=SMALL)
            with self.assertRaisesRegex(tributary.Invalid, "other settings: federated.local.lr is 0.05 there and 0.5 here, seed is 1 there and 2 here;"):
                tributary.simulate(Regression, dir="run", resume=True, seed=2, federated={**SMALL, "local": {"lr": 0.5}})
            with self.assertRaisesRegex(tributary.Invalid, r"tensor 0 has shape \[3 2\] there"):
                tributary.simulate(Personal, dir="run", resume=True, federated=SMALL)

    def test_ten_thousand_clients(self):
        result = tributary.simulate(Personal, federated={"clients": 10000, "rounds": 2, "fraction_train": 0.001})
        self.assertGreater(max(c["client"] for r in result.rounds for c in r["clients"]), 4096)

    @long
    def test_the_example_continues_after_ctrl_c(self):
        command = [sys.executable, ROOT / "examples/federated/study.py"]
        os.mkdir("calm")
        calm = subprocess.check_output(command, cwd="calm", text=True)
        self.assertRegex(calm, r"^(\w+ +accuracy 0\.\d+ ± 0\.\d+\n){3,4}$")
        self.assertIn("SCAFFOLD", calm)
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True,
                              preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)) as study:
            rounds = pathlib.Path("runs/study/FedAvgM-2/rounds.jsonl")
            until(lambda: rounds.exists() and rounds.stat().st_size)
            study.send_signal(signal.SIGINT)
            self.assertIn("the same command continues", study.stderr.read())
        self.assertEqual(subprocess.check_output(command, text=True), calm)


if __name__ == "__main__":
    unittest.main()
