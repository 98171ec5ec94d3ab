"""Simulates hostile federated clients against two aggregation rules: `python3 examples/federated/hostile.py`.

Twenty clients train softmax regression on their own handwritten digits. Four of them return the opposite of their update,
ten times as long. That ruins the mean, while nearest-neighbour mixing before a median (nnm) withstands it.
"""

import pathlib

import numpy as np

import tributary

CLIENTS, HOSTILE = 20, 4

table = np.loadtxt(pathlib.Path(__file__).parents[1] / "data/digits.csv.gz", np.float32, delimiter=",")
images, labels = table[:, :-1] / 16, table[:, -1].astype(int)
parts, test = np.array_split(np.arange(1437), CLIENTS), slice(1437, None)


class HonestClient:
    """A client with the methods of Flower's NumPyClient."""

    def __init__(self, number: int) -> None:
        self.x, self.y = images[parts[number]], labels[parts[number]]

    def get_parameters(self, config: dict) -> list[np.ndarray]:
        return [np.zeros((64, 10), np.float32), np.zeros(10, np.float32)]

    def fit(self, parameters: list[np.ndarray], config: dict) -> tuple[list[np.ndarray], int, dict]:
        weight, bias = parameters
        rows = np.arange(len(self.y))
        for _ in range(config["local_steps"]):
            scores = self.x @ weight + bias
            scores -= scores.max(1, keepdims=True)
            log_p = scores - np.log(np.exp(scores).sum(1, keepdims=True))
            error = np.exp(log_p)
            error[rows, self.y] -= 1
            weight, bias = weight - config["lr"] * self.x.T @ error / len(rows), bias - config["lr"] * error.mean(0)
        return [weight, bias], len(rows), {"loss": -log_p[rows, self.y].mean()}


class HostileClient(HonestClient):
    """A client that reverses and amplifies its update."""

    def fit(self, parameters: list[np.ndarray], config: dict) -> tuple[list[np.ndarray], int, dict]:
        trained, examples, metrics = super().fit(parameters, config)
        return [old - 10 * (new - old) for old, new in zip(parameters, trained)], examples, metrics


def evaluate(server_round: int, arrays: list[np.ndarray]) -> dict:
    return {"accuracy": ((images[test] @ arrays[0] + arrays[1]).argmax(1) == labels[test]).mean()}


def accuracy(hostile: int, aggregate: dict) -> float:
    """Returns the test accuracy after a run with the given number of hostile clients."""
    result = tributary.simulate(lambda number: (HostileClient if number < hostile else HonestClient)(number), evaluate=evaluate,
                                name=f"{aggregate['rule']}-{hostile}-hostile", aggregate=aggregate,
                                federated={"clients": CLIENTS, "rounds": 20, "local": {"lr": 1}, "config": {"local_steps": 5}})
    return result.rounds[-1].get("accuracy", 0.0)


if __name__ == "__main__":
    rules: list[dict] = [{"rule": "mean"}, {"rule": "nnm", "hyper": {"f": HOSTILE}}]
    for rule in rules:
        print(f"{rule['rule']:4}: accuracy {accuracy(0, rule):.3f} without hostile clients, {accuracy(HOSTILE, rule):.3f} with {HOSTILE}")
