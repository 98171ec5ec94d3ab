"""Measures the checks of `tributary.simulate` for clients with a ResNet-18 and a data set of 1 GB.

It prints the CPU time of all searches of variables in one run, and by how much the peak memory grew during them. The
clients run in a thread of this process, so that the searches of a client's process and of the script both count.
"""

import concurrent.futures
import resource
import tempfile
import time
import types
from typing import Any
from unittest import mock

import torch
from bench_round import resnet18

import tributary
from tributary._checks.federated.variables import Variables

CLIENTS = 10
IMAGES = torch.ones(81_400, 3, 32, 32)  # 1 GB


def make_client(number: int) -> tributary.TorchClient:
    part = IMAGES[number::CLIENTS]
    examples = list(part)  # A data set may also be a long list of small tensors.

    def train(model: torch.nn.Module, config: dict) -> dict:
        with torch.no_grad():
            for p in model.parameters():
                p.add_(part[0, 0, 0, 0] * 1e-3)
        return {"examples": len(examples)}

    return tributary.TorchClient(resnet18(), train)


def peak_megabytes() -> float:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1e3


def main() -> None:
    search = Variables.__init__
    costs: list[tuple[float, float]] = []

    def measured(*args: Any, **options: Any) -> None:
        began, peak = time.thread_time(), peak_megabytes()
        search(*args, **options)
        costs.append((time.thread_time() - began, peak_megabytes() - peak))

    with concurrent.futures.ThreadPoolExecutor(1) as thread, tempfile.TemporaryDirectory() as folder:
        with mock.patch.object(Variables, "__init__", measured):
            tributary.simulate(
                make_client,
                evaluate=lambda *_: None,
                executor=types.SimpleNamespace(submit=thread.submit),
                processes=1,
                dir=folder,
                federated={"clients": 3, "rounds": 4},
            )
    seconds, megabytes = map(sum, zip(*costs))
    print(f"{len(costs)} searches took {seconds:.2f} s of CPU, and raised the peak memory by {megabytes:.0f} MB")


if __name__ == "__main__":
    main()
