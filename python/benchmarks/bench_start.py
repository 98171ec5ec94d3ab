"""Measures the time from the command to the first step in every process: `tributary run -n 2` against torchrun with DDP.

Both train the same small model. The runs are interleaved, each in an empty folder, after one run of each that is not counted.
"""

import argparse
import pathlib
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time

PROCESSES = 2

SCRIPT = """
import itertools, sys, torch

data = torch.utils.data.TensorDataset(torch.randn(1024, 256), torch.randn(1024, 1))
model = torch.nn.Sequential(torch.nn.Linear(256, 256), torch.nn.ReLU(), torch.nn.Linear(256, 1))
optimizer = torch.optim.AdamW(model.parameters())
if sys.argv[1] == "ddp":
    torch.distributed.init_process_group("gloo")
    model = torch.nn.parallel.DistributedDataParallel(model)
    batches = itertools.islice(torch.utils.data.DataLoader(data, 32, sampler=torch.utils.data.DistributedSampler(data)), 1)
else:
    import tributary
    optimizer = tributary.wrap(model, optimizer, steps=1_000_000)
    batches = optimizer.loader(data, 32)
for i, (x, y) in enumerate(batches):
    optimizer.zero_grad()
    torch.nn.functional.mse_loss(model(x), y).backward()
    optimizer.step()
    if i == 0:
        print("first step\\n", end="", flush=True)
"""


def tributary_command() -> list[str]:
    return ["-m", "tributary", "run", "-n", str(PROCESSES), "train.py", "tributary"]


def torchrun_command() -> list[str]:
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        port = s.getsockname()[1]
    return [
        "-m",
        "torch.distributed.run",
        f"--nproc_per_node={PROCESSES}",
        "--master_addr=127.0.0.1",
        f"--master_port={port}",
        "train.py",
        "ddp",
    ]


def seconds_to_first_step(arguments: list[str]) -> float:
    """Runs Python with the arguments until every process has made a step."""
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "train.py").write_text(SCRIPT)
        begin, output = time.perf_counter(), ""
        with subprocess.Popen(
            [sys.executable, *arguments], cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as launcher:
            for line in launcher.stdout or ():
                output += line
                if output.count("first step\n") == PROCESSES:
                    took = time.perf_counter() - begin
                    launcher.send_signal(signal.SIGINT)
                    launcher.communicate()
                    return took
    sys.exit(f"{' '.join(arguments)} made no step:\n{output}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=5, help="runs of each launcher that are counted")
    turns = [
        (seconds_to_first_step(tributary_command()), seconds_to_first_step(torchrun_command()))
        for _ in range(parser.parse_args().turns + 1)
    ]
    medians = []
    for name, times in zip(("tributary run", "torchrun with DDP"), zip(*turns[1:])):
        medians.append(statistics.median(times))
        print(f"{name:18} {medians[-1]:.2f} s (median of {len(times)}, {min(times):.2f} to {max(times):.2f})")
    print(f"{'ratio':18} {medians[0] / medians[1]:.2f}")


if __name__ == "__main__":
    main()
