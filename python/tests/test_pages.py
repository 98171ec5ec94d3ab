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
from tributary.worker import program

ROOT = pathlib.Path(__file__).parents[2]
HAS_TRAINER = all(importlib.util.find_spec(m) for m in ("transformers", "accelerate"))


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
        """Each block of docs/pytorch.md, with a model, data and files as its reader has them."""
        data, _ = problem()
        batches = iter(torch.utils.data.DataLoader(torch.utils.data.ConcatDataset([data] * 9), 16))
        names = {"dataset": data, "batches": batches, "loss_fn": torch.nn.functional.cross_entropy, "w0": np.ones(3), "gradient": lambda w, rank, step: w}
        blocks = re.findall(r"```python\n(.*?)```", (ROOT / "docs" / "pytorch.md").read_text(), re.S)
        self.assertGreater(len(blocks), 3)
        folder = os.getcwd()
        self.addCleanup(os.chdir, folder)
        with mock.patch.dict(os.environ, self.env):
            os.chdir(self.cluster.dir.name)
            for block in blocks:
                short = block.replace("600", "4").replace("every=500, steps=200, ranks=8", "every=2, steps=2")
                model = problem()[1]
                exec(short, {"torch": torch, "tributary": tributary, "model": model, **names})


if __name__ == "__main__":
    unittest.main()
