"""Speed, traffic and digest of eight workers, of which one dies half-way, with more ranks and with bundles.

    python python/benchmarks/bench_bundles.py

A step has the same compute, a sleep, in all rows. Speed and traffic are relative to eight ranks on eight workers.
Traffic is TCP in both directions.
"""

from __future__ import annotations

import hashlib
import json
import os
import statistics
import time

import testbed
import torch
import tributary
from testbed import PS, Testbed

WORKERS, PARAMETERS, STEPS = 8, 250_000, 24
COMPUTE = 1.0  # seconds of one worker in one step
ROWS = [(8, 1, True), (32, 1, True), (32, 4, True), (32, 4, False)]  # ranks, bundle, and whether a worker dies


def work(bed: Testbed, index: int, ranks: int, bundle: int, dies: bool) -> None:
    """Trains. Worker 0 saves the time and the traffic at the start of each step, and the model's digest."""
    model = torch.nn.ParameterList([torch.full((PARAMETERS,), 0.01)])
    noise = torch.randn(PARAMETERS + STEPS * ranks, generator=torch.Generator().manual_seed(0))
    adam = torch.optim.AdamW(model.parameters(), eps=1)
    settings = {"workers": WORKERS, "bundle": bundle}
    optimizer = tributary.wrap(model, adam, "job", steps=STEPS, ranks=ranks, settings=settings)
    marks: dict[int, tuple[float, int]] = {}
    while not optimizer.ended:
        rank, step = optimizer.unit
        began = time.monotonic()
        marks.setdefault(step, (began, testbed.traffic("lo")[0]))
        if dies and step == STEPS // 2:
            os._exit(1)
        model[0].grad = model[0].detach() + noise[step * ranks + rank :][:PARAMETERS]
        time.sleep(max(0, began + COMPUTE * WORKERS / ranks - time.monotonic()))
        optimizer.step()
    if index == 0:
        digest = hashlib.sha256(model[0].detach().numpy()).hexdigest()[:12]
        (bed.folder / "result").write_text(json.dumps([list(marks.values()), digest]))
    optimizer.close()


def per_step(marks: list[list[float]]) -> list[float]:
    """Returns the median seconds and bytes between consecutive marks."""
    return [statistics.median(b - a for a, b in zip(column, column[1:])) for column in zip(*marks)]


def main() -> None:
    testbed.isolate()
    torch.optim.SGD([torch.zeros(1)], lr=1)  # imports what every forked worker needs
    base: list[float] = []
    for ranks, bundle, dies in ROWS:
        with Testbed() as bed:
            bed.env.update(TRIBUTARY_NATS="nats://127.0.0.1:4222", TRIBUTARY_DIRECT="tcp")
            bed.start(PS, "serve", "--embed", "--dir", "ps")
            workers = [bed.fork(work, bed, i, ranks, bundle, dies and i == 1) for i in range(WORKERS)]
            workers[0].join(300)
            marks, digest = json.loads((bed.folder / "result").read_text())
        before, after = per_step(marks[2 : STEPS // 2]), per_step(marks[STEPS // 2 + 2 :])
        base = base or before
        print(
            f"ranks={ranks:<3}bundle={bundle}: speed {base[0] / before[0]:.2f}, traffic {before[1] / base[1]:.2f}; "
            f"then with {WORKERS - dies} workers: speed {base[0] / after[0]:.2f}, traffic {after[1] / base[1]:.2f}; "
            f"digest {digest}"
        )


if __name__ == "__main__":
    main()
