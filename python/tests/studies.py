"""Simulates one small job of each kind, and prints the digests as JSON: `studies.py JOB,… [PROCESSES [EXECUTOR]]`.

The clients use only elementwise arithmetic, which gives the same bits on every machine. This script also runs with
release 0.5.0, if it gets only the jobs.
"""

import concurrent.futures
import contextlib
import dataclasses
import json
import sys

import numpy as np

import tributary

TARGETS = (np.arange(24 * 5001).reshape(24, 5001) * 7919 % 1021).astype(np.float32) / 1024


@dataclasses.dataclass
class Visits:
    count: int = 0


class Client:
    def __init__(self, number):
        self.number = number

    def get_parameters(self, config):
        return [np.zeros(5001, np.float32), np.zeros((), np.int64)]

    def fit(self, parameters, config):
        visits = tributary.client_state().setdefault("visits", Visits())
        visits.count += 1
        rate = np.float32(config.get("rate", 1) / (1 + visits.count))
        trained = parameters[0] + rate * (TARGETS[self.number] - parameters[0])
        return [trained, parameters[1] + 1], 5 + self.number, {"loss": float(trained[1]), "visits": visits.count}

    def evaluate(self, parameters, config):
        return float(parameters[0][self.number]), 1 + tributary.client_state().get("visits", Visits()).count, {}


class Private(Client):
    """A private job has no integer arrays, and no state in its clients."""

    def get_parameters(self, config):
        return super().get_parameters(config)[:1]

    def fit(self, parameters, config):
        return [(parameters[0] + TARGETS[self.number]) / 2], 5 + self.number, {}

    def evaluate(self, parameters, config):
        return float(parameters[0][self.number]), 1, {}


class Hooks:
    def configure(self, round, clients):
        return {number: {"rate": 1 / round} for number in clients[round:]}

    def aggregate(self, round, arrays, results):
        mean = sum(x.arrays[0] * np.float32(x.metrics["visits"]) for x in results) / np.float32(len(results) * round)
        return [mean, results[0].arrays[1]]

    def after_round(self, round, arrays, metrics):
        return {"stop": round == 3}


ROUNDS = {"clients": 24, "rounds": 4, "fraction_train": 0.75, "fraction_evaluate": 0.5}
JOBS = {
    "FedAvg": dict(federated=ROUNDS),
    "FedYogi": dict(strategy="FedYogi", federated=ROUNDS),
    "FedBuff": dict(strategy="FedBuff", federated={**ROUNDS, "fraction_train": 0.375, "latency": {"median": "10s", "spread": 0.5}}),
    "FedMedian": dict(strategy="FedMedian", federated=ROUNDS),
    "privacy": dict(privacy={"clip": 1.0, "epsilon": 8, "delta": 1e-4}, federated={"clients": 24, "rounds": 4, "fraction_train": 0.75}),
    "hooks": dict(hooks=Hooks(), federated={**ROUNDS, "fraction_train": 1}),
    "nodes": dict(decentralized={"rule": "atc", "nodes": 18, "rounds": 4}, eval={"every": 2}),
}


@contextlib.contextmanager
def executor_of(kind):
    if kind == "dask":
        import distributed

        options = dict(n_workers=2, threads_per_worker=2, host="127.0.0.1", dashboard_address=None)
        with distributed.LocalCluster(**options) as cluster, distributed.Client(cluster) as client:
            yield client.get_executor()
    else:
        with getattr(concurrent.futures, kind)(2) as executor:
            yield executor


def main(names, processes=None, kind=None):
    with executor_of(kind) if kind else contextlib.nullcontext() as executor:
        options = {"processes": int(processes), "executor": executor} if processes else {}
        results = {name: tributary.simulate(Private if name == "privacy" else Client, **JOBS[name], **options) for name in names.split(",")}
    print(json.dumps({name: [x.digest[:12], x.rounds] for name, x in results.items()}))


if __name__ == "__main__":
    main(*sys.argv[1:])
