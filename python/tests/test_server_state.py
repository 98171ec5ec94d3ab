"""Hooks keep their state in server_state(), and a resumed run warns of what it cannot restore."""

import contextlib
import pathlib
import pickle
import random
import threading

import numpy as np
import torch

import tributary
from test_simulate import SMALL, InFolder
from test_simulated_clients import interrupt, killed_simulation, warnings

ALPHA = 0.5
ROUNDS = {"clients": 4, "rounds": 8}


class FedDynClient:
    def __init__(self, number, before=lambda number, server_round: None):
        self.number, self.before = number, before

    def get_parameters(self, config):
        return [np.zeros(1, np.float32)]

    def fit(self, parameters, config):
        self.before(self.number, config["server_round"])
        state, x, curvature = tributary.client_state(), parameters[0], 1 + self.number
        trained = (curvature * self.number + state.get("h", 0) + ALPHA * x) / (curvature + ALPHA)
        state["h"] = state.get("h", 0) - ALPHA * (trained - x)
        return [trained], 1, {}


class FedDynServer:
    def __init__(self, state=tributary.server_state, step=lambda: None):
        self.state, self.step = state, step

    def note(self, *event):
        self.state().setdefault("events", []).append(event)
        self.step()

    def configure(self, round, clients):
        self.note("configure", round)

    def aggregate(self, round, arrays, results):
        state, mean = self.state(), np.mean([x.arrays[0] for x in results], 0)
        state["h"] = state.get("h", 0) - ALPHA * (mean - arrays[0])
        self.note("aggregate", round)
        return [mean - state["h"] / ALPHA]


class WithAfterRound(FedDynServer):
    def after_round(self, round, arrays, metrics):
        self.note("after_round", round)


def stored(folder):
    file, = pathlib.Path(folder, "server").iterdir()
    return pickle.loads(file.read_bytes())


def stops_in(last):
    return lambda number: FedDynClient(number, lambda _, server_round: server_round == last and interrupt())


class ServerState(InFolder):
    def test_it_equals_a_dict_after_an_interruption_at_any_call(self):
        def simulate(server, **options):
            return tributary.simulate(lambda n: FedDynClient(n, lambda *_: server.step()), hooks=server, federated={"clients": 2, "rounds": 3},
                                      evaluate=lambda round, _: server.note("evaluate", round), **options)

        for kind, per_round in (FedDynServer, 5), (WithAfterRound, 6):
            state = {}
            want = simulate(kind(lambda: state))
            for calls in range(per_round, 2 * per_round):
                left, folder = iter(range(calls)), f"{kind.__name__}-{calls}"
                with self.assertRaises(KeyboardInterrupt):
                    simulate(kind(step=lambda: next(left, None) is None and interrupt()), dir=folder)
                with warnings() as said:
                    got = simulate(kind(), dir=folder, resume=True)
                self.assertEqual((got.digest, stored(folder), said), (want.digest, state, []))

    def test_sigkill(self):
        want = tributary.simulate(FedDynClient, hooks=WithAfterRound(), federated=ROUNDS)
        killed_simulation(FedDynClient, 3, 6, hooks=WithAfterRound(), federated=ROUNDS)
        got = tributary.simulate(FedDynClient, hooks=WithAfterRound(), federated=ROUNDS, dir="run", resume=True)
        self.assertEqual((got.digest, stored("run")), (want.digest, stored(want.dir)))

    def test_nodes_have_it_in_evaluate(self):
        job = dict(decentralized={"rule": "atc", "nodes": 3, "rounds": 4}, eval={"every": 1}, dir="run", resume=True,
                   evaluate=lambda round, _: tributary.server_state().setdefault("rounds", []).append(round))
        self.assertRaises(KeyboardInterrupt, tributary.simulate, stops_in(3), **job)
        tributary.simulate(FedDynClient, **job)
        self.assertEqual(stored("run"), {"rounds": [1, 2, 3, 4]})

    def test_hooks_that_resume_without_it_get_a_warning(self):
        job = dict(hooks=FedDynServer(dict), federated=ROUNDS, dir="run", resume=True)
        with warnings() as said:
            self.assertRaises(KeyboardInterrupt, tributary.simulate, stops_in(5), **job)
            self.assertEqual(said, [])
            tributary.simulate(FedDynClient, **job)
        self.assertEqual(["after round 4, and what its hooks have kept in variables is not restored" in text for text in said], [True])

    def test_mistakes(self):
        self.assertRaisesRegex(tributary.Invalid, "only available inside the hooks", tributary.server_state)
        with self.assertRaisesRegex(tributary.Invalid, "^client 0 in round 1: server_state.. is only available"), warnings():
            tributary.simulate(lambda n: FedDynClient(n, lambda *_: tributary.server_state()), federated=SMALL)
        with self.assertRaisesRegex(tributary.Invalid, r"^round 1: server_state\(\)\['lock'\] cannot be pickled"):
            tributary.simulate(FedDynClient, evaluate=lambda *_: tributary.server_state().update(lock=threading.Lock()), federated=SMALL)
        job = dict(hooks=FedDynServer(), federated=ROUNDS, dir="run", resume=True)
        self.assertRaises(KeyboardInterrupt, tributary.simulate, stops_in(3), **job)
        file, = pathlib.Path("run/server").iterdir()
        file.write_bytes(file.read_bytes()[:-1])
        with self.assertRaisesRegex(tributary.Invalid, r"^round 3: the file of server_state\(\), .* is damaged"):
            tributary.simulate(FedDynClient, **job)


class DrawingClients(InFolder):
    def test_a_resumed_run_repeats_their_draws(self):
        def before(number, server_round):
            drawn.setdefault((number, server_round), set()).add((random.random(), np.random.rand(), torch.rand(1).item()))
            if server_round == last:
                interrupt()

        drawn = {}
        for last in 2, None:
            with contextlib.suppress(KeyboardInterrupt), warnings():
                tributary.simulate(lambda n: FedDynClient(n, before), federated=SMALL, dir="run", resume=True)
        self.assertEqual({len(draws) for draws in drawn.values()}, {1})
        self.assertEqual(len(set().union(*drawn.values())), len(drawn))
