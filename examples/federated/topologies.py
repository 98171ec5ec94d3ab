"""Trains one client with FedAvg, and without a server on two topologies: `python3 examples/federated/topologies.py`.

`tributary run -n 2 examples/federated/topologies.py --processes` trains the ring in two processes, with the same result.
"""

import sys
from typing import Any

import torch
from digit_clients import CLIENTS, evaluate, make_client

import tributary

TRAINING = {"rounds": 60, "local": {"lr": 0.1}}


def network(topology: str) -> dict:
    """Returns the section decentralized. The client takes several local steps, which needs the rule atc."""
    return {"rule": "atc", "topology": topology, "nodes": CLIENTS, **TRAINING}


def compare(name: str, **job: Any) -> None:
    """Simulates a job, and prints its test accuracy."""
    torch.manual_seed(1)
    last = tributary.simulate(make_client, evaluate=evaluate, name=name, **job).rounds[-1]
    worst = f", of the worst node {last['worst_accuracy']:.3f}" if "worst_accuracy" in last else ""
    print(f"{name:11} accuracy {last['accuracy']:.3f}{worst}", flush=True)


if __name__ == "__main__":
    if sys.argv[1:] == ["--processes"]:
        torch.manual_seed(1)
        arrays = tributary.run_nodes(make_client, decentralized=network("ring"), evaluate=evaluate)
        print(f"{'ring':11} accuracy {evaluate(0, arrays)[1]['accuracy']:.3f}")
    else:
        compare("fedavg", federated={"clients": CLIENTS, **TRAINING})
        for topology in ("ring", "exponential"):
            compare(topology, decentralized=network(topology))
