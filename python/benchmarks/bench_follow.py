"""Measures delta weight sync with real processes, on Linux, after `make build`:

PYTHONPATH=python python3 python/benchmarks/bench_follow.py sizes tinyshakespeare.txt    # needs transformers and pyarrow
PYTHONPATH=python python3 python/benchmarks/bench_follow.py link failures cpu
"""

import contextlib
import copy
import importlib
import itertools
import os
import pathlib
import statistics
import sys
import threading
import time
from typing import Any, Callable, Iterator
from unittest import mock

import numpy as np
import torch

import tributary

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "python" / "tests"), str(ROOT / "examples" / "pytorch")]
Cluster, Proxy = importlib.import_module("cluster").Cluster, importlib.import_module("proxy").Proxy
PARAMETERS = 800_000


def sizes(path: str, steps: int = 30, skipped: int = 10) -> None:
    """Prints the size of the deltas of GRPO on a pretrained Llama, beside XOR with zstd. The first steps of AdamW are larger, and do not count."""
    example, zstd = importlib.import_module("lm_samplers"), importlib.import_module("pyarrow").Codec("zstd", 3)
    pretrained, text, grpo = example.llama(), example.Text(path), tributary.loss("grpo")
    example.pretrain(pretrained, text, 300)
    with contextlib.closing(Cluster()) as cluster:
        for i, lr in enumerate((1e-6, 3e-6, 1e-5, 3e-5, 3e-4)):
            model, sampler, rows = copy.deepcopy(pretrained), example.llama(), []
            opt = example.trainer(model, f"rate-{i}", lr, steps, nats=cluster.nats)
            with contextlib.closing(opt), tributary.follow(sampler, f"rate-{i}", nats=cluster.nats) as follower:
                while not opt.ended:
                    old = bits(sampler)
                    example.learn(opt, model, grpo, example.sample(sampler, text))
                    assert follower.update() and np.array_equal(now := bits(sampler), bits(model))
                    rows.append(
                        (np.count_nonzero(old ^ now), follower.bytes, len(zstd.compress((old ^ now).tobytes())))
                    )
            changed, ours, theirs = np.array(rows[skipped:], float).mean(0) / len(old)
            print(
                f"rate {lr:g}: {changed:.1%} change; {ours:.4f} bytes per parameter and step, "
                f"{ours / theirs:.2f} of XOR with zstd",
                flush=True,
            )


def bits(model: torch.nn.Module) -> np.ndarray:
    return torch.cat([p.detach().flatten() for p in model.parameters()]).to(torch.bfloat16).view(torch.int16).numpy()


@contextlib.contextmanager
def random_job(cluster: Any, name: str, n: int, lr: float, steps: int, **settings: Any) -> Iterator[Iterator[int]]:
    """Starts a job with AdamW, and gives an iterator that yields each step's number before it pushes a random gradient."""
    random = np.random.default_rng(0)
    noise = random.standard_normal(2 * n, np.float32)

    def train() -> Iterator[int]:
        with contextlib.suppress(tributary.Done):
            while True:
                work, at = session.pull(), random.integers(n)
                yield work.step
                session.push(work.ranks[0], {"w": noise[at : at + n]})

    with tributary.join(
        name,
        {"w": 0.02 * random.standard_normal(n, np.float32)},
        rule="adamw",
        lr=lr,
        steps=steps,
        nats=cluster.nats,
        settings={"checkpoint": {"every": 0}, **settings},
    ) as session:
        yield train()


def link(steps: int = 80, seconds: float = 0.15) -> None:
    """Counts the versions that a follower reaches on a link that needs 7 steps for the model in bfloat16."""
    jobs: dict[str, dict[str, Any]] = {"deltas": {"publish": True}, "shadow": {"optimizer": {"shadow": {"rate": 1}}}}
    for name, settings in jobs.items():
        versions: set[int] = set()

        def watch() -> None:
            with tributary.follow(None, name, nats=proxy.nats) as follower:
                while not follower.ended:
                    versions.add(follower.version)
                    time.sleep(0 if follower.update() else 0.01)
                versions.add(follower.version)

        with (
            contextlib.closing(Cluster()) as cluster,
            contextlib.closing(Proxy(cluster.nats, 2 * PARAMETERS / 7 / seconds)) as proxy,
        ):
            with (
                random_job(cluster, name, PARAMETERS, 3e-6, steps, **settings) as job,
                mock.patch.dict(os.environ, TRIBUTARY_DIRECT="off"),
            ):
                thread, began = threading.Thread(target=watch), time.monotonic()
                thread.start()
                for step in job:
                    time.sleep(max(0, began + (step + 1) * seconds - time.monotonic()))
                thread.join()
        print(f"{name}: {len(versions - {0})} of {steps} versions", flush=True)


def failures() -> None:
    """Counts the bytes that a follower receives after SIGKILL of one of two servers, in models."""
    for name, replicas in {"failover": 2, "rollback": 1}.items():
        with contextlib.closing(Cluster(2)) as cluster:
            with random_job(
                cluster, name, PARAMETERS, 3e-6, 40, publish=True, replicas=replicas, checkpoint={"every": 20}
            ) as job:
                received: list[int] = []
                with tributary.follow(None, name, nats=cluster.nats) as follower:
                    for step in job:
                        if follower.update():
                            received.append(follower.bytes)
                        if step == 30 and len(received) == 30:
                            cluster.kill("ps-2")
                            if replicas == 1:
                                cluster.serve("ps-2")
        after, usual = received[30:], statistics.median(received[20:30])
        print(
            f"{name}: {sum(n for n in after if n > 1.5 * usual) / (2 * PARAMETERS):.2f} models besides the usual "
            "deltas",
            flush=True,
        )


def cpu(n: int = 1 << 22, steps: int = 50, skipped: int = 20) -> None:
    """Compares a server's CPU time per step, with a follower of every step, with that of a job without publish. The runs are interleaved."""
    times: dict[tuple[float, bool], list[float]] = {(3e-6, False): [], (3e-6, True): [], (3e-4, True): []}
    for (lr, publish), runs in list(times.items()) * 5:
        with (
            contextlib.closing(Cluster()) as cluster,
            random_job(cluster, "cpu", n, lr, steps + 1, publish=publish) as job,
        ):
            follower, spent = tributary.follow(None, "cpu", nats=cluster.nats) if publish else None, []
            for _ in itertools.islice(job, steps + 1):  # The job does not reach its last checkpoint.
                if follower:
                    follower.update()
                spent.append(
                    sum(
                        int(f.read_text().split()[0])
                        for f in pathlib.Path(f"/proc/{cluster.processes['ps-1'].pid}/task").glob("*/schedstat")
                    )
                )
            if follower:
                follower.close()
            runs.append((spent[steps] - spent[skipped]) / (steps - skipped) / 1e6)
    for (lr, publish), runs in times.items():
        ratios = sorted(a / b for a, b in zip(runs, times[3e-6, False]))
        print(
            f"rate {lr:g}, publish {publish}: {statistics.median(runs):.1f} ms, "
            f"ratio {ratios[2]:.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})",
            flush=True,
        )


if __name__ == "__main__":
    torch.set_num_threads(1)
    parts: dict[str, Callable[[], None]] = {"link": link, "failures": failures, "cpu": cpu}
    if len(sys.argv) == 3 and sys.argv[1] == "sizes":
        sizes(sys.argv[2])
    elif sys.argv[1:] and parts.keys() >= set(sys.argv[1:]):
        for part in sys.argv[1:]:
            parts[part]()
    else:
        sys.exit(__doc__)
