"""The examples, and the Python of the pages, run as they stand; jobs are only shorter."""

import importlib.util
import os
import pathlib
import re
import subprocess
import sys
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import PYTHONPATH, Cluster, long
from test_torch import problem
from tributary._worker import program

ROOT = pathlib.Path(__file__).parents[2]
HAS_TRAINER = all(importlib.util.find_spec(m) for m in ("transformers", "accelerate"))

# Each block is named by its page and a part of its code. test_ported.py runs the complete scripts.
BLOCKS = [
    ("pytorch.md", "accumulate=4"),
    ("restarts.md", "store=ema"),
    ("optimizers.md", 'rule="sam"'),
    ("shadow.md", "opt.shadow()"),
    ("frameworks.md", "tributary.join"),
]


class Pages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.env = {**os.environ, "TRIBUTARY_NATS": cls.cluster.nats, "TRIBUTARY_WORKER": os.path.abspath(program()), "PYTHONPATH": PYTHONPATH}

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    def run_example(self, name):
        run = subprocess.run([sys.executable, ROOT / "examples" / "pytorch" / name], env=self.env, cwd=self.cluster.dir.name, capture_output=True, text=True)
        self.assertEqual(run.returncode, 0, run.stderr)
        return float(run.stdout.split()[-1])

    @long
    def test_digits(self):
        self.assertGreater(self.run_example("digits.py"), 0.9)

    @unittest.skipUnless(HAS_TRAINER, "NOT RUN: transformers and accelerate are not installed")
    @long
    def test_hugging_face(self):
        self.assertLess(self.run_example("trainer.py"), 0.1)
        self.assertLess(self.run_example("accelerated.py"), 1)

    def test_page(self):
        """Blocks of the guides that train, with a model, data and files as their reader has them."""
        data, _ = problem()
        loader = torch.utils.data.DataLoader(data, len(data) // 4)
        loss_fn = torch.nn.functional.cross_entropy
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.cluster.dir.name)
        for number, (page, mark) in enumerate(BLOCKS):
            (block,) = (b for b in re.findall(r"```python\n(.*?)```", (ROOT / "docs" / page).read_text(), re.S) if mark in b)
            model = problem()[1]
            names = {"torch": torch, "tributary": tributary, "model": model, "adamw": torch.optim.AdamW(model.parameters()), "steps": 4,
                     "dataset": data, "loader": loader, "loss_fn": loss_fn, "validate": lambda model: 1.0,
                     "w0": np.ones(3), "gradient": lambda w, rank, step: w}

            def train_step(x, y):
                model.zero_grad()
                loss_fn(model(x), y).backward()
                names["opt"].step()

            names["train_step"] = train_step
            with self.subTest(page=page, block=mark), mock.patch.dict(os.environ, self.env, TRIBUTARY_JOB=f"block-{number}"):
                exec(block.replace("600", "4"), names)
                self.assertTrue(names["opt"].ended if "opt" in names else (names["w"] < 1).all())


if __name__ == "__main__":
    unittest.main()
