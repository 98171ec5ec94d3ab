"""The rows of bench_wide.py for the commands: tables, the built-in models, and simulations."""

from __future__ import annotations

import functools
import subprocess
from pathlib import Path
from typing import Any, Callable

import numpy as np
import pandas as pd
import pyarrow.parquet  # noqa: F401  (A peer's time leaves out its imports.)
import torch
import torch.nn.functional as F

import testbed
import tributary
from wide_models import mlp
from wide_trials import Input, Trial, command, prepared, row, timed

CLASSES = 5
HIDDEN = 128  # the width of the built-in MLP
Weights = list[np.ndarray]


def table(given: Input, rows: int, columns: int, form: str = "csv", kind: str = "numbers") -> Path:
    """Returns a file with a label that depends on the first columns."""
    path = given.folder / f"{kind}-{rows}-{columns}.{form}"

    def write() -> None:
        random = np.random.default_rng(rows + columns)
        values: Any = random.normal(size=(rows, columns)).round(4)
        label = np.digitize(values[:, :2].sum(1), np.linspace(-1, 1, CLASSES - 1))
        if kind == "words":
            values = np.char.add("town ", random.integers(60, size=values.shape).astype(str))
        if kind == "dates":
            values = random.integers(10**9, 17 * 10**8, values.shape).astype("datetime64[s]")
        frame = pd.concat(
            [pd.DataFrame(values).add_prefix("c"), pd.Series(label, name="label").map("k{}".format)], axis=1
        )
        if form == "jsonl":
            frame.to_json(path, orient="records", lines=True)
        else:
            getattr(frame, f"to_{form}")(path, index=False)

    return prepared(path, write)


def arrays(path: Path) -> tuple[np.ndarray, np.ndarray]:
    """Does what a script does before it trains: it reads, encodes words and labels, and standardizes numbers."""
    readers: dict[str, Callable] = {".csv": pd.read_csv, ".parquet": pd.read_parquet}
    frame = readers.get(path.suffix, functools.partial(pd.read_json, lines=True))(path)
    labels = pd.factorize(frame.pop("label"))[0]
    if path.name.startswith("words"):
        return pd.get_dummies(frame).to_numpy(np.float32), labels
    x = (frame.astype("int64") if path.name.startswith("dates") else frame).to_numpy(np.float32)
    return np.ascontiguousarray((x - x.mean(0)) / x.std(0)), labels


@row("parquet-dates", "Parquet, {} rows of dates", 20_000, "pandas", form="parquet", kind="dates", columns=5)
@row("parquet-wide", "Parquet, {} columns", 2000, "pandas", form="parquet", is_wide=True)
@row("parquet", "Parquet, {} rows", 50_000, "pandas", form="parquet")
@row("jsonl", "JSON Lines, {} rows", 20_000, "pandas", form="jsonl")
@row("csv-words", "CSV, {} rows of words", 20_000, "pandas", kind="words", columns=10)
@row("csv-wide", "CSV, {} columns", 2000, "pandas", is_wide=True)
@row("csv", "CSV, {} rows", 50_000, "pandas")
def reading(given: Input, columns: int = 20, is_wide: bool = False, **options: str) -> tuple[Trial, Trial]:
    rows, columns = (given.about(100), given.size) if is_wide else (given.size, given.about(columns))
    path = table(given, rows, columns, **options)
    return command("data", path), lambda: arrays(path)


@row("up-ranks", "`up`, {} ranks", 50, "torch", grows="ranks", steps=5, rows=20_000)
@row("up-width", "`up`, a layer of {} units", 800, "torch", grows="width", steps=50)
@row("up-rows", "`up`, {} rows", 50_000, "torch", grows="rows")
@row("up-steps", "`up`, {} steps", 200, "torch", grows="steps")
def up(given: Input, grows: str, **usual: int) -> tuple[Trial, Trial]:
    shape = {"rows": 2000, "steps": 600, "width": HIDDEN, "ranks": 4, **usual, grows: given.size}
    path, batch = table(given, shape["rows"], given.about(20)), given.about(32)

    def peer() -> None:
        x, y = map(torch.from_numpy, arrays(path))
        held_out = len(y) // 5
        model = mlp(x.shape[1], shape["width"], CLASSES)
        optimizer = torch.optim.AdamW(model.parameters(), fused=True)
        for step in range(1, shape["steps"] + 1):
            picks = torch.randint(held_out, len(y), (shape["ranks"] * batch,))
            optimizer.zero_grad()
            F.cross_entropy(model(x[picks]), y[picks]).backward()
            optimizer.step()
            if step % 50 == 0:
                with torch.no_grad():
                    for part, labels in zip(x[:held_out].split(1024), y[:held_out].split(1024)):
                        F.cross_entropy(model(part), labels)
            if step % 100 == 0:
                torch.save([model.state_dict(), optimizer.state_dict()], "checkpoint")

    fields = {"model__hidden": [shape["width"]], "batch": batch, "steps": shape["steps"], "ranks": shape["ranks"]}
    return command("up", "--data", path, **fields), peer


@row("predict", "`predict`, {} rows", 50_000, "pandas, torch")
def predict(given: Input) -> tuple[Trial, Trial]:
    columns = given.about(20)
    path, run = table(given, given.size, columns), given.folder / f"run-{columns}"
    prepared(run, command("up", "--data", table(given, 2000, columns), "--dir", run, steps=50))

    @torch.no_grad()
    def peer() -> None:
        model = mlp(columns, HIDDEN, CLASSES)
        best = torch.cat([model(x).softmax(1) for x in torch.from_numpy(arrays(path)[0]).split(1024)]).max(1)
        pd.DataFrame({"class": best.indices, "probability": best.values}).to_csv("out.csv", float_format="%.4g")

    return command("predict", run, path), peer


class Study:
    """The built-in MLP and its data in numpy, divided among some clients."""

    def __init__(self, path: Path, clients: int) -> None:
        x, y = arrays(path)
        held_out = len(y) // 5
        self._held_out = np.array_split(x[:held_out], held_out // 1024 + 1)
        self.parts = list(zip(np.array_split(x[held_out:], clients), np.array_split(y[held_out:], clients)))
        self.random = np.random.default_rng(0)
        shapes = (x.shape[1], HIDDEN), HIDDEN, (HIDDEN, CLASSES), CLASSES
        self.first: Weights = [self.random.normal(0, 0.1, shape).astype(np.float32) for shape in shapes]

    def evaluate(self, w: Weights) -> None:
        for x in self._held_out:
            np.exp(np.maximum(x @ w[0] + w[1], 0) @ w[2] + w[3]).sum(1)

    @staticmethod
    def stepped(w: Weights, x: np.ndarray, y: np.ndarray) -> Weights:
        """Returns the weights after a step of SGD."""
        hidden = np.maximum(x @ w[0] + w[1], 0)
        error = np.exp(hidden @ w[2] + w[3])
        error /= error.sum(1, keepdims=True)
        error[np.arange(len(y)), y] -= 1
        error *= 0.05 / len(y)
        back = error @ w[2].T * (hidden > 0)
        return [w[0] - x.T @ back, w[1] - back.sum(0), w[2] - hidden.T @ error, w[3] - error.sum(0)]


@row("up-clients", "`up`, FedYogi, {} clients", 100, "`simulate`", on_servers=True)
@row("simulate-clients", "`simulate`, FedYogi, {} clients", 100, "numpy", on_servers=False)
def federated(given: Input, on_servers: bool) -> tuple[Trial, Trial]:
    path, rounds = table(given, given.about(20) * given.size, given.about(20)), 5

    def peer() -> None:
        study = Study(path, given.size)
        w, moments = study.first, [np.zeros((2, *x.shape), np.float32) for x in study.first]
        for _ in range(rounds):
            results = []
            for x, y in study.parts:
                batches = [(x[i : i + 10], y[i : i + 10]) for i in range(0, len(y), 10)]
                results.append(functools.reduce(lambda local, batch: study.stepped(local, *batch), batches, w))
            for own, trained, (m, v) in zip(w, zip(*results), moments):
                change = np.mean(trained, 0) - own
                m += 0.1 * (change - m)
                v -= 0.01 * change**2 * np.sign(v - change**2)
                own += 0.01 * m / (np.sqrt(v) + 1e-3)
            study.evaluate(w)

    fields = {"strategy": "FedYogi", "federated__clients": given.size, "federated__rounds": rounds}
    simulation = command("simulate", "--data", path, **fields)
    return (command("up", "--data", path, **fields), simulation) if on_servers else (simulation, peer)


@row("simulate-dsgd", "`simulate`, D-SGD, {} nodes", 50, "numpy")
def dsgd(given: Input) -> tuple[Trial, Trial]:
    path, rounds = table(given, given.about(20_000), given.about(20)), 50

    def peer() -> None:
        study = Study(path, given.size)
        nodes = [study.first] * given.size
        for number in range(1, rounds + 1):
            before, nodes = nodes, []
            for i, (x, y) in enumerate(study.parts):
                picks = study.random.integers(len(y), size=16)
                around = zip(
                    study.stepped(before[i], x[picks], y[picks]), before[i], before[i - 1], before[i + 1 - given.size]
                )
                nodes.append([new + (left + right - 2 * own) / 3 for new, own, left, right in around])
            if number % 10 == 0:
                for w in [[np.mean(x, 0) for x in zip(*nodes)], *nodes]:
                    study.evaluate(w)

    fields = {"decentralized__rule": "dsgd", "decentralized__nodes": given.size, "decentralized__rounds": rounds}
    return command("simulate", "--data", path, **fields), peer


@row("jobs", "`jobs`, {} ended jobs", 18, "`status` of one")
def jobs(given: Input) -> tuple[Trial, Trial]:
    def after_jobs(count: int, *words: str) -> None:
        with tributary.local():
            for number in range(count):
                with tributary.join(f"job-{number}", {"w": np.zeros(4, np.float32)}, rule="sgd", steps=1) as session:
                    session.push(0, session.pull().params)
            with timed():
                subprocess.run([testbed.PS, *words], check=True)

    return lambda: after_jobs(given.size, "jobs"), lambda: after_jobs(1, "status", "job-0")
