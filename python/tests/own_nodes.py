"""Clients and a script for the tests of nodes that run the user's code."""

import functools
import hashlib
import os
import pathlib
import signal
import threading
import time

import numpy as np

import tributary
from cluster import until
from sites import Regression, batch_norm_client

RING = {"rule": "atc", "topology": "ring", "nodes": 5, "rounds": 40, "local": {"lr": 0.05}}
LARGE = {**RING, "topology": "one_peer", "nodes": 3}


def numpy_node(number, before=lambda number, server_round: None):
    class Noisy(Regression):
        def fit(self, parameters, config):
            before(number, config["server_round"])
            self.y += np.random.default_rng(config["seed"]).normal(size=self.y.shape)
            return super().fit(parameters, config)

    return Noisy(number)


def torch_node(number, before=lambda number, server_round: None):
    """A node with batch normalization and dropout, which takes one step on all its data."""
    inner = batch_norm_client(number)

    def train(model, config):
        before(number, config["server_round"])
        return inner._train(model, {**config, "batch": 1000})

    return tributary.TorchClient(inner.model, train, inner._evaluate)


def heavy_node(number, before=lambda number, server_round: None, size=300_000):
    """A node with momentum in client_state(), and with a buffer between its parameters."""
    class Heavy:
        def get_parameters(self, config):
            return [np.linspace(0, 1, size, dtype=np.float32), np.zeros(2, np.int64), np.ones(3, np.float32)]

        def fit(self, arrays, config):
            before(number, config["server_round"])
            x, count, bias = arrays
            velocity = tributary.client_state().setdefault("velocity", np.zeros_like(x))
            velocity *= np.float32(0.9)
            velocity += x - np.float32(number + config["seed"] % 5)
            return [x - np.float32(config["lr"]) * velocity, count + number, bias + number], 1, {}

    return Heavy()


@functools.cache
def shared_model():
    import torch

    model = torch.nn.Linear(3, 1)
    return model, torch.optim.SGD(model.parameters(), 0.05, momentum=0.9)


def momentum_node(number):
    """All nodes use one model and one optimizer, whose tensors each state aliases."""
    import torch

    model, optimizer = shared_model()
    for p in model.parameters():
        torch.nn.init.ones_(p)

    def train(model, config):
        state = tributary.client_state()
        optimizer.state.clear()
        if state:
            optimizer.load_state_dict(state["optimizer"])
        (model(torch.randn(8, 3)) - number).square().mean().backward()
        optimizer.step()
        state["optimizer"] = optimizer.state_dict()
        return {"examples": 8}

    return tributary.TorchClient(model, train)


def digest(arrays):
    return hashlib.sha256(b"".join(a.tobytes() for a in arrays)).hexdigest()


def train(make_node, events=(), **fields):
    """Runs the ring and prints its digest. Each event happens once, at its (node, round), and leaves a file of its name."""
    def before(*at):
        event = dict(events).get(at)
        if os.path.exists("slow") and not os.path.exists("continue"):
            time.sleep(10)  # It stands for a slow round.
        if event is None or os.path.exists(event):
            return
        pathlib.Path(event).touch()
        if event == "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        if event == "raise":
            raise ConnectionError("no data")
        if event == "hang":
            threading.Event().wait()
        if event == "pause":
            until(lambda: os.path.exists("continue"))

    print("result", digest(tributary.run_nodes(lambda number: make_node(number, before), **{"decentralized": RING, **fields})))
