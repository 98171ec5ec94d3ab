"""The script of the stored runs with the user's own clients: `own.py simulate FOLDER`, or `own.py nodes`.

With PAUSE_AT, the simulation raises in that round, and the nodes wait in it until they are ended.
"""

import hashlib
import os
import signal
import sys

import numpy as np

import tributary


class Client:
    def __init__(self, number):
        self.target = np.arange(16) * (number + 1) % 7 / 8

    def get_parameters(self, config):
        return [np.ones(16, np.float32), np.array(0)]

    def fit(self, parameters, config):
        print("round", config["server_round"], flush=True)
        if str(config["server_round"]) == os.environ.get("PAUSE_AT"):
            self.pause()
        weight, count = parameters
        return [weight - config["lr"] * self.direction(weight - self.target), count + 1], 10, {"loss": 1.0}


class Node(Client):
    def pause(self):
        signal.pause()

    def direction(self, gradient):
        return gradient


class ClientWithMomentum(Client):
    def pause(self):
        raise KeyboardInterrupt

    def direction(self, gradient):
        state = tributary.client_state()
        state["momentum"] = 0.5 * state.get("momentum", 0) + gradient
        return state["momentum"]


if sys.argv[1] == "simulate":
    study = {"clients": 4, "fraction_train": 0.75, "rounds": 12, "local": {"lr": 0.05}}
    arrays = tributary.simulate(ClientWithMomentum, federated=study, dir=sys.argv[2], resume=True).arrays
else:
    ring = {"rule": "atc", "topology": "ring", "nodes": 4, "rounds": 40, "local": {"lr": 0.05}}
    arrays = tributary.run_nodes(Node, decentralized=ring)
print("result", hashlib.sha256(b"".join(array.tobytes() for array in arrays)).hexdigest())
