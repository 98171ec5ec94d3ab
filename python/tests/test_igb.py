"""The second version of improvable gap balancing, examples/pytorch/igb.py."""

import math
import pathlib
import re
import runpy
import unittest

import torch

from cluster import long
from test_run import Launch

SCRIPT = str(pathlib.Path(__file__).resolve().parents[2] / "examples/pytorch/igb.py")
igb = runpy.run_path(SCRIPT)


class Formulas(unittest.TestCase):
    def test_weights_and_reward(self):
        torch.testing.assert_close(igb["task_weights"](torch.tensor([0.0, math.log(3)])), torch.tensor([0.5, 1.5]))
        before, now, base = torch.tensor([[4.0, 1.0], [3.0, 0.5], [10.0, 1.0]])
        self.assertAlmostEqual(igb["reward"](before, now, base).item(), 0.1)

    def test_the_controller_prefers_the_rewarded_task(self):
        torch.manual_seed(0)
        rng = torch.Generator().manual_seed(0)
        controller = igb["Controller"](epoch_steps=1)
        losses = torch.ones(128, 2)
        for _ in range(300):
            weights = igb["task_weights"](torch.randn(128, 2, generator=rng))
            controller.learn(torch.cat([losses, weights, 5 * weights[:, 1:], losses], 1), rng)
        self.assertGreater(controller.act(losses, rng)[0][:, 1].mean().item(), 1.5)


class Runs(Launch):
    @long
    def test_processes_do_not_matter(self):
        outputs = [self.run_to_end("-n", n, "--dir", f"run{n}", SCRIPT, "--epochs=6", "--epoch-steps=10") for n in "12"]
        digests = [re.findall(r"digest (\w+)", output) for output in outputs]
        self.assertEqual(digests[1], 2 * digests[0], outputs)
        self.assertNotIn("store=", "".join(outputs))
