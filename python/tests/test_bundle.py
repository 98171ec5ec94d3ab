"""`tributary run --bundle` replaces gradient accumulation, and its result does not depend on the workers."""

import importlib.util
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

import torch

import accumulating
from cluster import PS, long

ARRAYS = """
import numpy as np, tributary
with tributary.join(None, {"w": np.zeros(50)}, rule="sgd", lr=0.1, steps=5) as job:
    try:
        while work := job.pull():
            for rank in work.ranks:
                noise = np.random.default_rng([rank, work.step]).normal(size=50)
                job.push(rank, {"w": work.params["w"] - noise}, examples=1 + rank)
    except tributary.Done:
        print("result", job.ranks, job.final()["w"].tobytes().hex())
"""


class Bundle(unittest.TestCase):
    def folder(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return pathlib.Path(folder.name)

    def launch(self, folder, flags, *script, succeeds=True):
        """Returns the output of `tributary run`."""
        command = [pathlib.Path(PS).resolve(), "run", "--python", sys.executable, *flags.split(), *script]
        run = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=900)
        self.assertEqual(run.returncode == 0, succeeds, run.stdout + run.stderr)
        return run.stdout + run.stderr

    def test_flag(self):
        folder = self.folder()
        (folder / "train.py").write_text(ARRAYS)
        whole = self.launch(folder, "-n 3 --bundle 4", "train.py")
        self.assertIn("a step has 12 batches", whole)
        result = re.search(r"result 12 \w+", whole)[0]
        self.assertIn("has finished", self.launch(folder, "-n 1 --accept-result", "train.py"), "the job keeps its bundles")
        self.assertIn("is 4 there and 5 here", self.launch(folder, "--bundle 5 --accept-result", "train.py", succeeds=False))
        self.assertIn(result, self.launch(folder, "--fresh -n 2 --ranks 12 --bundle 4", "train.py"), "divided")
        self.assertNotIn(result, self.launch(folder, "--fresh --ranks 12", "train.py"), "the flag had no effect")
        self.assertIn("does not divide", self.launch(folder, "--ranks 6 --bundle 4", "train.py", succeeds=False))

    def compare(self, kind, reference):
        """Checks a run in which a worker leaves and returns against a calm one and a model that accumulated."""
        calm, disturbed = self.folder(), self.folder()
        self.launch(calm, "--ranks 12 --bundle 4", accumulating.__file__, kind, "calm")
        self.launch(disturbed, "-n 3 --bundle 4", accumulating.__file__, kind, "leave")
        self.assertTrue((disturbed / "returned").exists())
        model = torch.load(disturbed / "model.pt")
        torch.testing.assert_close(model, torch.load(calm / "model.pt"), rtol=0, atol=0)
        torch.testing.assert_close(model, reference.state_dict(), rtol=0, atol=1e-5)

    @long
    def test_loop(self):
        reference = accumulating.Model()
        accumulating.accumulating_loop(reference)
        self.compare("loop", reference)

    @long
    @unittest.skipUnless(importlib.util.find_spec("transformers"), "needs transformers")
    def test_trainer(self):
        reference = accumulating.Model()
        accumulating.train_with_trainer(reference, str(self.folder()), accumulating.BATCHES)
        self.compare("trainer", reference)
