"""The client of study.py and topologies.py: a small network on handwritten digits, of which each client sees few classes."""

import pathlib

import numpy as np
import torch

import tributary

CLIENTS = 8
TRAIN = 1437  # The remaining images are the test set.

table = np.loadtxt(pathlib.Path(__file__).parents[1] / "data/digits.csv.gz", np.float32, delimiter=",")
images = torch.from_numpy(table[:, :-1] / 16)
labels = torch.from_numpy(table[:, -1]).long()
pieces = labels[:TRAIN].argsort(stable=True).tensor_split(2 * CLIENTS)


def score(model: torch.nn.Module, config: dict) -> dict:
    """Evaluates a model on the test set."""
    with torch.no_grad():
        logits = model(images[TRAIN:])
    loss = torch.nn.functional.cross_entropy(logits, labels[TRAIN:])
    return {"examples": len(logits), "loss": loss, "accuracy": (logits.argmax(1) == labels[TRAIN:]).float().mean()}


def make_client(number: int) -> tributary.TorchClient:
    """Returns a client that takes five steps of SGD in each round."""
    rows = torch.cat(pieces[number::CLIENTS])

    def train(model: torch.nn.Module, config: dict) -> dict:
        optimizer = torch.optim.SGD(model.parameters(), config["lr"])
        for batch in rows[torch.randint(len(rows), (5, 16))]:  # TorchClient has seeded torch for this round.
            optimizer.zero_grad()
            loss = torch.nn.functional.cross_entropy(model(images[batch]), labels[batch])
            loss.backward()
            optimizer.step()
        return {"examples": len(rows), "loss": loss}

    model = torch.nn.Sequential(torch.nn.Linear(64, 32), torch.nn.ReLU(), torch.nn.Linear(32, 10))
    return tributary.TorchClient(model, train, score)


def evaluate(server_round: int, arrays: list[np.ndarray]) -> tuple[float, dict]:
    """Returns the test loss and accuracy of a job's model."""
    loss, _, metrics = make_client(0).evaluate(arrays, {})
    return loss, metrics
