"""Measures federated Python clients: `make bench-clients`.

broker:   CPU time per round and peak memory of the broker and the server, for 4 clients that do not train and 10 M parameters,
          all through the broker. The baseline is 4 workers of `tributary.join` with `recompute=False`. It needs Linux.
simulate: the time of `tributary.simulate` with 100 clients and an MLP of 200,000 parameters. The baseline is a Python loop
          that makes the same clients and the same `fit` calls.
"""

import argparse
import concurrent.futures
import logging
import os
import pathlib
import statistics
import tempfile
import time
from typing import Any, Callable

import numpy as np

import tributary
from cluster import Cluster  # type: ignore[attr-defined]  # mypy finds the Go package of that name

WORKERS, WARM_UP = 4, 2  # WARM_UP rounds are not timed


def cpu_seconds(cluster: Cluster) -> float:
    stats = [
        pathlib.Path(f"/proc/{p.pid}/stat").read_text().rpartition(")")[2].split() for p in cluster.processes.values()
    ]
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def peak_megabytes(cluster: Cluster) -> float:
    return (
        sum(
            int(pathlib.Path(f"/proc/{p.pid}/status").read_text().split("VmHWM:")[1].split()[0])
            for p in cluster.processes.values()
        )
        * 1024
        / 1e6
    )


class IdleClient:
    """A client that adds a constant in place of training, and reports each round."""

    def __init__(self, size: int, on_round: Callable[[int], None]) -> None:
        self.size, self.on_round = size, on_round

    def get_parameters(self, config: dict) -> list[np.ndarray]:
        return [np.zeros(self.size, np.float32)]

    def fit(self, parameters: list[np.ndarray], config: dict) -> tuple[list[np.ndarray], int, dict]:
        self.on_round(config["server_round"] - 1)
        return [parameters[0] + np.float32(0.01)], 1, {}


def through_broker(federated: bool, size: int, rounds: int) -> tuple[float, float]:
    """Returns the CPU seconds per round and the peak megabytes. Neither kind of job saves a checkpoint in the timed rounds."""
    cluster, steps = Cluster(), WARM_UP + rounds + 1
    readings: dict[int, tuple[float, float]] = {}

    def on_round(step: int) -> None:
        if step in (WARM_UP, WARM_UP + rounds) and step not in readings:
            readings[step] = cpu_seconds(cluster), peak_megabytes(cluster)

    def client(number: int) -> None:
        tributary.run_client("bench", IdleClient(size, on_round), name=f"site-{number}", nats=cluster.nats)

    def worker(_: int) -> None:
        gradient = {"w": np.full(size, 0.01, np.float32)}
        with tributary.join(
            "bench",
            {"w": np.zeros(size, np.float32)},
            rule="sgd",
            lr=1.0,
            steps=steps,
            ranks=WORKERS,
            recompute=False,
            nats=cluster.nats,
            settings={"workers": WORKERS, "checkpoint": {"every": 1000}, "timeouts": {"worker": "1m"}},
        ) as session:
            try:
                while True:
                    work = session.pull()
                    on_round(work.step)
                    for rank in work.ranks:
                        session.push(rank, gradient)
            except tributary.Done:
                pass

    try:
        if federated:
            tributary.submit(
                "bench",
                IdleClient(size, on_round),
                nats=cluster.nats,
                checkpoint={"every": 1000},
                federated={"clients": WORKERS, "min_available_nodes": WORKERS, "rounds": steps},
            )
        with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
            list(pool.map(client if federated else worker, range(WORKERS)))
    finally:
        cluster.close()
    return (readings[WARM_UP + rounds][0] - readings[WARM_UP][0]) / rounds, readings[WARM_UP + rounds][1]


def bench_broker(turns: int, size: int, rounds: int) -> None:
    os.environ["TRIBUTARY_DIRECT"] = "off"
    logging.getLogger("tributary").setLevel(logging.ERROR)  # Workers would warn that their gradients are equal.
    results = [(through_broker(True, size, rounds), through_broker(False, size, rounds)) for _ in range(turns)]
    for i, (what, unit) in enumerate((("CPU time per round", "s"), ("peak memory", "MB"))):
        clients, workers = (statistics.median(turn[kind][i] for turn in results) for kind in (0, 1))
        print(
            f"{what} of broker and server: run_client {clients:.3g} {unit}, join {workers:.3g} {unit}, "
            f"ratio {clients / workers:.2f}"
        )


def bench_simulate(turns: int, rounds: int, examples: int, batch: int) -> None:
    import torch

    clients = 100
    torch.set_num_threads(1)
    x, y = torch.randn(clients, examples, 784), torch.randint(10, (clients, examples))
    model = torch.nn.Sequential(
        torch.nn.Linear(784, 200), torch.nn.ReLU(), torch.nn.Linear(200, 200), torch.nn.ReLU(), torch.nn.Linear(200, 10)
    )

    def make_client(number: int) -> Any:
        def train(model: torch.nn.Module, config: dict) -> dict:
            optimizer = torch.optim.SGD(model.parameters(), config["lr"])
            for rows in torch.randperm(examples).split(batch):
                loss = torch.nn.functional.cross_entropy(model(x[number, rows]), y[number, rows])
                optimizer.zero_grad()
                loss.backward()
                optimizer.step()
            return {"examples": examples, "loss": loss.item()}

        return tributary.TorchClient(model, train)

    initial = make_client(0).get_parameters()

    def loop() -> None:  # It does not even average.
        for i in range(rounds * clients):
            make_client(i % clients).fit(initial, {"lr": 0.05, "seed": i})

    def simulate() -> None:
        with tempfile.TemporaryDirectory() as folder:
            tributary.simulate(
                make_client, initial_parameters=initial, dir=folder, federated={"clients": clients, "rounds": rounds}
            )

    def seconds(run: Callable[[], None]) -> float:
        began = time.perf_counter()
        run()
        return time.perf_counter() - began

    make_client(0).fit(initial, {"lr": 0.05})  # The first optimizer imports much of torch.
    times = [(seconds(simulate), seconds(loop)) for _ in range(turns)]
    simulated, plain = (statistics.median(turn[i] for turn in times) for i in (0, 1))
    print(
        f"{rounds} rounds of {clients} clients with {examples} examples in batches of {batch}, "
        f"{sum(a.size for a in initial)} parameters: "
        f"simulate {simulated:.2f} s, plain loop {plain:.2f} s, ratio {simulated / plain:.2f}"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("figure", choices=("broker", "simulate"))
    parser.add_argument("--turns", type=int, default=3, help="interleaved runs of each side; the median is printed")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--parameters", type=int, default=10_000_000, help="for broker")
    parser.add_argument("--examples", type=int, default=600, help="of a client, for simulate")
    parser.add_argument("--batch", type=int, default=50, help="for simulate")
    args = parser.parse_args()
    if args.figure == "broker":
        bench_broker(args.turns, args.parameters, args.rounds)
    else:
        bench_simulate(args.turns, args.rounds, args.examples, args.batch)


if __name__ == "__main__":
    main()
