"""Federated clients for the tests. `sites.py JOB FOLDER` runs four of them as processes, and saves their final arrays."""

import multiprocessing
import sys

import numpy as np

import tributary


class Regression:
    """Least squares by gradient descent, with the methods of Flower's NumPyClient. Clients differ in size and in their optimum."""

    def __init__(self, number):
        rng = np.random.default_rng(number)
        self.number, self.x = number, rng.normal(size=(10 + 7 * number, 3))
        self.y = self.x @ rng.normal(size=(3, 2)) + number

    def get_parameters(self, config):
        return [np.full((3, 2), 0.5), np.zeros(2, np.float32), np.array(7)]

    def fit(self, parameters, config):
        weight, bias, count = parameters
        for _ in range(3):
            error = self.x @ weight + bias - self.y
            weight -= config["lr"] * self.x.T @ error / len(error)  # in place, as many clients do
            bias -= config["lr"] * error.mean(0)
        return [weight, bias, count + 3], len(self.x), {"loss": (error**2).mean(), "number": self.number, "note": "text"}

    def evaluate(self, parameters, config):
        return ((self.x @ parameters[0] + parameters[1] - self.y) ** 2).mean(), len(self.x), {"accuracy": np.float32(self.number / 4)}


def nudge(model, config):
    """The least training that a TorchClient may do."""
    next(p for p in model.parameters() if p.requires_grad).data.add_(0.125)
    return {"examples": 1}


def batch_norm_client(number):
    """A TorchClient with batch normalization, dropout and shuffled batches."""
    import torch

    torch.set_num_threads(1)
    torch.manual_seed(number)
    x, y = torch.randn(24 + 8 * number, 4) + number, torch.randint(3, (24 + 8 * number,))
    model = torch.nn.Sequential(torch.nn.Linear(4, 8), torch.nn.BatchNorm1d(8), torch.nn.ReLU(), torch.nn.Dropout(0.2), torch.nn.Linear(8, 3))

    def train(model, config):
        optimizer = torch.optim.SGD(model.parameters(), config["lr"])
        for rows in torch.randperm(len(x)).split(config["batch"]):
            loss = torch.nn.functional.cross_entropy(model(x[rows]), y[rows])
            loss.backward()
            optimizer.step()
            optimizer.zero_grad()
        return {"examples": len(x), "loss": loss}

    def evaluate(model, config):
        scores = model(x)
        return {"examples": len(x), "loss": torch.nn.functional.cross_entropy(scores, y), "accuracy": (scores.argmax(1) == y).float().mean()}

    return tributary.TorchClient(model, train, evaluate)


def run_site(job, number, folder):
    np.savez(f"{folder}/site-{number}.npz", *tributary.run_client(job, batch_norm_client(number), name=f"site-{number}", number=number, reproducible=True))


if __name__ == "__main__":
    import torch

    torch.optim.SGD([torch.zeros(1)], 1)  # The four processes share the slow imports.
    sites = [multiprocessing.get_context("fork").Process(target=run_site, args=(sys.argv[1], number, sys.argv[2])) for number in range(4)]
    for site in sites:
        site.start()
    for site in sites:
        site.join()
    sys.exit(any(site.exitcode for site in sites))
