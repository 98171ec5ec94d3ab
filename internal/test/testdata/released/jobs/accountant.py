"""A private study whose accountant lacks the large orders, as in release 0.2.0. With PAUSE_AT it is interrupted in that round."""

import os
import sys
from typing import Any

import numpy as np

import tributary


class Client:
    def get_parameters(self, config: dict) -> list:
        return [np.zeros(2)]

    def fit(self, arrays: list, config: dict) -> tuple[list, int, dict]:
        print("round", config["server_round"], flush=True)
        if str(config["server_round"]) == os.environ.get("PAUSE_AT"):
            raise KeyboardInterrupt
        return [arrays[0] + 1], 1, {}


job: dict[str, Any] = {
    "federated": {"clients": 3, "rounds": 3},
    "privacy": {"epsilon": 0.13, "delta": 1e-5, "clip": 1, "large_orders": False},
}
print("result", tributary.simulate(lambda number: Client(), dir=sys.argv[1], resume=True, **job).digest)
