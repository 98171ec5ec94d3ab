"""The study of docs/sites.md with its own server code: three hospitals fit one linear model.

    python own_server.py simulate      # all hospitals in this process
    python own_server.py server        # the server of real sites; started again, it resumes
    python own_server.py site north    # at one hospital; the others are south and west

The method is SCAFFOLD (Karimireddy et al., arXiv:1910.06378), written out to show arrays that travel in both directions.
"""

import sys
import time
from typing import Any

import numpy as np

import tributary

SITES = ["north", "south", "west"]
JOB: dict = {"federated": {"clients": 3, "rounds": 40, "local": {"lr": 0.01}}}
FEATURES, STEPS = 20, 10


class Hospital:
    """A client with made-up records, whose distribution differs between the hospitals."""

    def __init__(self, number: int, delay: float = 0) -> None:
        rng = np.random.default_rng(number)
        self.x = rng.normal(0.3 * number, 1, (200, FEATURES))
        self.y = self.x @ np.linspace(-1, 1, FEATURES) + rng.normal(0.2 * number, 0.1, 200)
        self.delay = delay  # It stands for a longer training, so that there is time to kill a process.

    def get_parameters(self, config: dict) -> list[np.ndarray]:
        return [np.zeros(FEATURES, np.float32)]

    def fit(self, parameters: list[np.ndarray], config: dict) -> tuple[list[np.ndarray], int, dict]:
        time.sleep(self.delay)
        state = tributary.client_state()
        own = state.get("control", np.zeros(FEATURES))
        weights = parameters[0].astype(float)
        batches = np.random.default_rng(config["seed"]).permutation(len(self.y)).reshape(STEPS, -1)
        gradients = []
        for rows in batches:
            gradients.append(self.x[rows].T @ (self.x[rows] @ weights - self.y[rows]) / len(rows))
            weights -= config["lr"] * (gradients[-1] - own + config["control"])
        state["control"] = np.mean(gradients, 0)
        loss = np.mean((self.x @ weights - self.y) ** 2)
        return [weights], len(self.y), {"loss": loss, "change": state["control"] - own}


class Server:
    def configure(self, round: int, clients: list[int]) -> dict:
        control = tributary.server_state().setdefault("control", np.zeros(FEATURES))
        return {number: {"control": tributary.Bulk(control)} for number in clients}

    def aggregate(self, round: int, arrays: list[np.ndarray], results: list[Any]) -> list[np.ndarray]:
        tributary.server_state()["control"] += sum(r.metrics["change"] for r in results) / len(SITES)
        return [np.mean([r.arrays[0] for r in results], 0)]


def simulate() -> tributary.SimulationResult:
    return tributary.simulate(Hospital, hooks=Server(), **JOB)


def serve() -> tributary.SimulationResult:
    return tributary.run_server("hospitals", Hospital(0), sites=SITES, hooks=Server(), dir="study", resume=True, **JOB)


def site(name: str) -> None:
    client = Hospital(SITES.index(name), delay=0.1)
    tributary.run_client("hospitals", client, name=name, state="states", replace=True, reproducible=True)


if __name__ == "__main__":
    if sys.argv[1:] in (["simulate"], ["server"]):
        result = simulate() if sys.argv[1] == "simulate" else serve()
        print(f"loss {result.rounds[0]['loss']:.3f} -> {result.rounds[-1]['loss']:.3f}\ndigest {result.digest}")
    elif sys.argv[1:] in (["site", name] for name in SITES):
        site(sys.argv[2])
    else:
        sys.exit(__doc__)
