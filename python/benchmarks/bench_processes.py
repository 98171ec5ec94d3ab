"""Measures `tributary.simulate(processes=…)` with clients that only sleep, for docs/simulations.md.

It prints the median time of a round, from the third round on: the first starts the processes, and the second repeats a
call. The baseline is a `ProcessPoolExecutor` that sleeps as often, and moves no parameters. `make bench-processes` runs
this file.
"""

import argparse
import concurrent.futures
import statistics
import tempfile
import time

import numpy as np

import tributary


class SleepingClient:
    """A client that waits in place of training, as it would for a GPU."""

    def __init__(self, size: int, seconds: float) -> None:
        self.size = size
        self.seconds = seconds

    def get_parameters(self, config: dict) -> list[np.ndarray]:
        return [np.zeros(self.size, np.float32)]

    def fit(self, parameters: list[np.ndarray], config: dict) -> tuple[list[np.ndarray], int, dict]:
        time.sleep(self.seconds)
        parameters[0] += np.float32(0.01)
        return parameters, 1, {}


def simulated_rounds(args: argparse.Namespace, executor: concurrent.futures.Executor | None) -> list[float]:
    """Returns the seconds of each round."""
    ends = [time.perf_counter()]
    with tempfile.TemporaryDirectory() as folder:
        tributary.simulate(
            lambda number: SleepingClient(args.parameters, args.sleep),
            evaluate=lambda *_: ends.append(time.perf_counter()),
            processes=args.processes,
            executor=executor,
            dir=folder,
            federated={"clients": args.clients, "rounds": args.rounds},
        )
    return np.diff(ends).tolist()


def plain_rounds(args: argparse.Namespace, executor: concurrent.futures.Executor) -> list[float]:
    """Returns the seconds of each round of the baseline."""
    ends = [time.perf_counter()]
    for _ in range(args.rounds):
        list(executor.map(time.sleep, [args.sleep] * args.clients))
        ends.append(time.perf_counter())
    return np.diff(ends).tolist()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--clients", type=int, default=64)
    parser.add_argument("--processes", type=int, default=8)
    parser.add_argument("--sleep", type=float, default=0.25, help="the seconds of each call")
    parser.add_argument("--parameters", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=7, help="at least 3")
    parser.add_argument("--executor", action="store_true", help="pass a ProcessPoolExecutor as executor=")
    args = parser.parse_args()
    with concurrent.futures.ProcessPoolExecutor(args.processes) as executor:
        plain = plain_rounds(args, executor)
        began = time.process_time()
        simulated = simulated_rounds(args, executor if args.executor else None)
        per_call = (time.process_time() - began) / (args.clients * args.rounds)
    print(
        f"{args.clients} clients with {args.parameters} parameters sleep {args.sleep} s in {args.processes} processes: "
        f"a round takes {statistics.median(simulated[2:]):.2f} s (at most {max(simulated[2:]):.2f}), "
        f"and {statistics.median(plain[2:]):.2f} s in a plain pool; the first two rounds take {simulated[0]:.2f} and "
        f"{simulated[1]:.2f} s; the script uses {1000 * per_call:.1f} ms of CPU time per call"
    )


if __name__ == "__main__":
    main()
