"""Every row of docs/research/papers.md that promises PyTorch changes a torch model."""

import json
import os
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

import torch
from torch.nn import functional

import tributary
from cluster import PS, Cluster, long
from test_closures import DATA, flat, network
from test_losses import example
from tributary._worker import program

PAGE = pathlib.Path(__file__).parents[2] / "docs" / "research" / "papers.md"
LOSSES = ("loss", "preferences", "reinforcement learning")
# The settings for a torch model, where the command on the page is for a built-in problem or starts a script.
SETTINGS = {
    "Optimistic mirror descent, exp-concave": {"optimizer.rule": "optimistic", "optimizer.hyper.mode": "exp_concave", "optimizer.project": "ball"},
    "SDAT": {"objective": "cdan", "optimizer.rule": "sam"},
    "Replay with projection": {"aggregate.rule": "a_gem", "aggregate.hyper.replay": 0.5, "ranks": 3},
    "Jacobian descent by instance": {"aggregate.rule": "upgrad", "ranks": 16},
    "AceCoder": {"objective": "bradley_terry"},
    "APO": {"objective": "dpo", "optimizer.shadow": {"rate": 1, "every": 2, "extrapolate": 0.3, "reference": True}},
    "FedBuff": {"strategy": "FedBuff"},
    "DP-FedAvg": {"privacy": {"epsilon": 2, "delta": 1e-4, "clip": 1}},
}
# These rows need more than settings. The named file trains them.
ELSEWHERE = {"DiLoCo": "test_learners.py"}


def rows(*kinds):
    """Returns the name and the settings of each row of these kinds that promises PyTorch."""
    found = []
    for line in PAGE.read_text().splitlines():
        cells = [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
        if len(cells) != 6 or not cells[5].startswith("PyTorch"):
            continue
        kind = "federated" if "TorchClient" in cells[5] else cells[1]  # Such a rule takes no gradients.
        if kind in kinds or not kinds:
            name, words = re.sub(r"\[`?|`?\]\(.*", "", cells[0]), shlex.split(cells[3].strip("`"))
            settings = dict(after.split("=", 1) for word, after in zip(words, words[1:]) if word == "--set")
            settings = {key: json.loads(x) if re.fullmatch(r"[-\d.]+|true", x) else x for key, x in settings.items()}
            if kind == "optimizer" and cells[0].startswith("[`"):
                settings = {"optimizer.rule": name}
            elif kind == "aggregation" and cells[0].startswith("[`"):
                settings = {"aggregate.rule": name, "ranks": settings.get("ranks", 3)}
            found.append((name, SETTINGS.get(name, settings)))
    return [row for row in found if row[0] not in ELSEWHERE]


def nested(settings):
    out = {}
    for key, x in settings.items():
        *path, last = key.split(".")
        section = out
        for part in path:
            section = section.setdefault(part, {})
        section[last] = x
    return out


def client(number):
    def train(model, config):
        loss = functional.cross_entropy(model(DATA[number::4][0]), DATA[number::4][1])
        model.zero_grad()
        loss.backward()
        torch.optim.SGD(model.parameters(), 0.1).step()
        return {"examples": 12, "loss": loss}

    return tributary.TorchClient(network(), train, proximal=True)


class Rows(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    def train(self, cluster, name, settings, make=tributary.Optimizer):
        model, settings = network(), dict(settings)
        before = flat(model.parameters())
        options = {"rule": settings.pop("optimizer.rule", "sgd"), "ranks": settings.pop("ranks", 1)}
        if options["rule"] == "cgo":
            options["param_groups"] = [{"params": model[0].parameters(), "maximize": True}, {"params": model[-1].parameters()}]
        job = re.sub(r"\W+", "-", name.lower())
        opt = make(model, job, nats=cluster.nats, steps=6, settings=nested(settings), **options)
        try:
            for x, y in opt.loader(DATA, 8):
                def closure():
                    opt.zero_grad()
                    logits = model(x)
                    loss = functional.cross_entropy(logits, y)
                    if options["rule"] == "dot":
                        return loss, logits.square().mean()
                    if make is tributary.Optimizer:
                        loss.backward()
                    return loss
                opt.step(closure)
        finally:
            opt.close()
        after = flat(model.parameters())
        self.assertTrue(after.isfinite().all() and not torch.equal(after, before))

    def test_all_kinds_are_tested(self):
        self.assertEqual(len(rows()), len(rows("optimizer", "aggregation", "zeroth order", "federated", "search", *LOSSES)))
        self.assertGreater(len(rows()), 200)

    @long
    def test_losses(self):
        for name, settings in rows(*LOSSES):
            with self.subTest(name):
                torch.manual_seed(0)
                hyper = {key.rpartition(".")[2]: x for key, x in settings.items() if key.startswith("objective.hyper.")} if name[0].isupper() else {}
                loss = tributary.loss(settings.get("objective", name), classes=2, inputs=3, **hyper).double()
                batch = example(loss)
                loss(batch).backward()
                self.assertEqual(any(x.grad.any() for x in (batch[loss.columns[0]], *loss.parameters())), name != "madl")

    @long
    def test_rules(self):
        cluster = Cluster()
        self.addCleanup(cluster.close)
        others = [(name, {k: x for k, x in settings.items() if k.startswith(("optimizer.", "staleness"))})
                  for name, settings in rows(*LOSSES) if name[0].isupper()]
        for number, (name, settings) in enumerate(rows("optimizer", "aggregation") + others):
            with self.subTest(name):
                self.train(cluster, f"{name}-{number}", settings)

    def test_zeroth_order(self):
        cluster = Cluster()
        self.addCleanup(cluster.close)
        for name, _ in rows("zeroth order"):
            with self.subTest(name):
                self.train(cluster, name, {} if name == "directions" else {"estimate": name}, tributary.ZerothOrder)

    @long
    def test_federated(self):
        for number, (name, settings) in enumerate(rows("federated")):
            with self.subTest(name), mock.patch.dict(os.environ, TRIBUTARY_WORKER=os.path.abspath(program())):
                result = tributary.simulate(client, dir=f"{self.folder}/{number}", federated={"clients": 4, "rounds": 2}, **settings)
                self.assertEqual(len(result.rounds), 2)
                self.assertTrue((result.arrays[0] != next(network().parameters()).detach().numpy()).any())

    @long
    def test_searches(self):
        for name, _ in rows("search"):
            with self.subTest(name):
                subprocess.run([PS, "tune", "--by", name, "--over", "lr=0.1..1", "--trials", "8", "--set", "servers=1", "--dir", f"{self.folder}/{name}",
                                "--", sys.executable, "-Sc", "print('loss={lr}')"], check=True, capture_output=True)
                self.assertIn("lr", json.loads(pathlib.Path(self.folder, name, "best.json").read_text()))


if __name__ == "__main__":
    unittest.main()
