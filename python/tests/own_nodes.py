"""Clients and a script for the tests of nodes that run the user's code."""

import hashlib
import os
import pathlib
import signal
import threading

import numpy as np

import tributary
from cluster import until
from sites import Regression, batch_norm_client

RING = {"rule": "atc", "topology": "ring", "nodes": 5, "rounds": 40, "local": {"lr": 0.05}}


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


def digest(arrays):
    return hashlib.sha256(b"".join(a.tobytes() for a in arrays)).hexdigest()


def train(make_node, events=(), **fields):
    """Runs the ring and prints its digest. Each event happens once, at its (node, round), and leaves a file of its name."""
    def before(*at):
        event = dict(events).get(at)
        if event is None or os.path.exists(event):
            return
        pathlib.Path(event).touch()
        if event == "kill":
            os.kill(os.getpid(), signal.SIGKILL)
        if event == "raise":
            raise ConnectionError("no data")
        if event == "hang":
            threading.Event().wait()
        until(lambda: os.path.exists("continue"))

    print("result", digest(tributary.run_nodes(lambda number: make_node(number, before), **{"decentralized": RING, **fields})))
