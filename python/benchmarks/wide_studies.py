"""The rows of bench_wide.py for trainers and for federated studies in Python."""

from __future__ import annotations

import copy
from typing import Any, Callable

import numpy as np
import pytorch_lightning as lightning
import torch
import torch.nn.functional as F
import transformers
from torch.utils.data import DataLoader

import tributary
import tributary.hf
import tributary.lightning
from wide_loops import in_job
from wide_models import INPUTS, examples, mlp
from wide_trials import Input, Steps, Trial, row

ROUNDS = 3


class Classifier(lightning.LightningModule):
    """Suits both trainers, and calls `tick` for each batch."""

    def __init__(self, width: int, tick: Callable[[], None] = lambda: None) -> None:
        super().__init__()
        self.net = mlp(INPUTS, width, 2)
        self._tick = tick

    def forward(self, x: torch.Tensor, labels: torch.Tensor) -> dict:
        self._tick()
        return {"loss": F.cross_entropy(self.net(x), labels)}

    def training_step(self, batch: Any, _: int) -> torch.Tensor:
        return self(*batch)["loss"]

    def configure_optimizers(self) -> torch.optim.Optimizer:
        return torch.optim.AdamW(self.parameters())


def hf_trainer(cls: type, model: Classifier, count: int, steps: int) -> Any:
    args = transformers.TrainingArguments("out", max_steps=steps, use_cpu=True, disable_tqdm=True, save_strategy="no")
    columns: dict[str, Any] = dict(zip(("x", "labels"), examples(count).tensors))
    return cls(model, args, train_dataset=torch.utils.data.StackDataset(**columns))


@row("trainer", "a step of `Trainer`, {} examples", 100_000, "alone")
def trainer(given: Input) -> tuple[Trial, Trial]:
    width, tick = given.about(32), Steps(30, 200)

    def train(cls: type) -> None:
        hf_trainer(cls, Classifier(width, tick), given.size, tick.length).train()

    return in_job(lambda _: train(tributary.hf.Trainer)), lambda: train(transformers.Trainer)


@row("lightning", "a step of Lightning, {} examples", 100_000, "alone")
def adopted(given: Input) -> tuple[Trial, Trial]:
    width, tick = given.about(32), Steps(30, 200)

    def train(adopt: Callable) -> None:
        quiet: dict[str, Any] = {"logger": False, "enable_checkpointing": False, "enable_progress_bar": False}
        own = lightning.Trainer(max_steps=tick.length, devices=1, **quiet)
        adopt(own)
        own.fit(Classifier(width, tick), DataLoader(examples(given.size), 8, shuffle=True))

    return in_job(lambda _: train(tributary.lightning.adopt)), lambda: train(lambda _: None)


def averaging(model: torch.nn.Module, train: Callable[[], object], clients: int) -> None:
    """Runs FedAvg in a plain loop."""
    state = copy.deepcopy(model.state_dict())
    for _ in range(ROUNDS):
        total = {name: torch.zeros_like(x) for name, x in state.items()}
        for _ in range(clients):
            model.load_state_dict(state)
            train()
            for name, x in model.state_dict().items():
                total[name] += x
        state = {name: x / clients for name, x in total.items()}


@row("study-large", "`simulate` in Python, {} parameters", 1_000_000, "a loop", grows="parameters")
@row("study", "`simulate` in Python, {} clients", 50, "a loop", grows="clients")
def study(given: Input, grows: str) -> tuple[Trial, Trial]:
    shape = {"clients": 10, "parameters": given.about(1000), grows: given.size}
    width, data = round(shape["parameters"] ** 0.5), examples(given.about(20))

    def train(model: torch.nn.Module, _: object = None) -> dict:
        optimizer = torch.optim.SGD(model.parameters(), 0.01)
        for x, y in zip(*(t.split(10) for t in data.tensors)):
            optimizer.zero_grad()
            F.cross_entropy(model(x), y).backward()
            optimizer.step()
        return {"examples": len(data)}

    def ours() -> None:
        model, federated = mlp(INPUTS, width, width, 2), {"clients": shape["clients"], "rounds": ROUNDS}
        tributary.simulate(lambda _: tributary.TorchClient(model, train), federated=federated)

    def peer() -> None:
        model = mlp(INPUTS, width, width, 2)
        averaging(model, lambda: train(model), shape["clients"])

    return ours, peer


@row("fine-tuning", "`hf.client`, rounds of {} steps", 20, "a loop")
def fine_tuning(given: Input) -> tuple[Trial, Trial]:
    width, clients = given.about(32), 2

    def build() -> Any:
        return hf_trainer(transformers.Trainer, Classifier(width), 1000, given.size)

    def ours() -> None:
        tributary.simulate(lambda _: tributary.hf.client(build()), federated={"clients": clients, "rounds": ROUNDS})

    def peer() -> None:
        own = build()
        averaging(own.model, own.train, clients)

    return ours, peer


@row("krum", "Krum, {} clients", 20, "numpy", rule="krum")
@row("median", "the median of {} clients", 20, "numpy", rule="median")
def robust(given: Input, rule: str) -> tuple[Trial, Trial]:
    updates = np.random.default_rng(0).normal(0, 0.01, (given.size, given.about(200_000))).astype(np.float32)

    class Client:
        def __init__(self, number: int) -> None:
            self._update = updates[number]

        def get_parameters(self, config: dict) -> list:
            return [np.zeros_like(self._update)]

        def fit(self, arrays: list, config: dict) -> tuple:
            return [arrays[0] + self._update], 1, {}

    def peer() -> None:
        w = np.zeros_like(updates[0])
        for _ in range(ROUNDS):
            results = np.stack([w + update for update in updates])
            if rule == "median":
                w = np.median(results, 0)
            else:
                products = results @ results.T
                distances = products.diagonal() + products.diagonal()[:, None] - 2 * products
                w = results[np.sort(distances)[:, 1:-2].sum(1).argmin()]

    federated = {"clients": given.size, "rounds": ROUNDS}
    return lambda: tributary.simulate(Client, aggregate={"rule": rule}, federated=federated), peer
