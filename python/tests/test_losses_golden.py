"""The golden files of the losses, through tributary.loss.

The Go tests turn the files into batches and compare the results with the files, within their tolerances. Here they run and record each batch
with its result, which Python must then reproduce.
"""

import collections
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

import torch

import tributary
from cluster import long
from test_losses import supported

ROOT = pathlib.Path(__file__).parents[2]
PACKAGES = ["./objective", "./objective/rl", "./internal/research/prefer", "./internal/research/graph", "./internal/research/decide"]
# cloning and sft have no golden file. Those of t_ppo and vc_ppo hold only advantages, those of colide a whole solver, and those of ROAD other networks.
WITHOUT_CALLS = {"cloning", "colide", "road", "road_features", "sft", "t_ppo", "vc_ppo"}
# Some files have batches with one class, or with groups of one, which have no gradient and which Python refuses.
DEGENERATE = re.compile(r"^(comp_sum|active_passive): logits is \d+×1|^(grpo|dr_grpo|ctr_welfare|neural_ndcg): every \w+ has only one row")


def matrix(column, key):
    return torch.tensor([float(x) for x in column[key]], dtype=torch.float64).reshape(column["Rows"], column["Cols"])


def replay(call):
    """Returns pairs of what Python computes and what the Go test has checked."""
    shape, moment, recorded = call["Batch"]["Shape"], call["Moment"], call["Columns"]
    hyper = {k: v for k, v in call["Batch"]["Hyper"].items() if v is not None and (k != "features" or call["Name"] == "sy_con")}
    loss = tributary.loss(call["Name"], classes=shape["Outputs"] or 2, inputs=shape["Inputs"] or 1, continuous=shape["Continuous"], **hyper).eval()
    columns = {k: matrix(c, "Data").requires_grad_() for k, c in recorded.items() if k in loss._accepted}
    update, updates = moment["Stage"]["Update"], moment["Stage"]["Updates"]
    numbers = {"labels": call["Batch"]["Labels"], "episode_steps": shape["Steps"] or None, "group_size": shape["Group"], "epoch": moment["Epoch"],
               "progress": moment["Progress"], "last": moment["Last"], "seed": moment["Own"], "probe": moment["Stage"]["Probe"],
               "update": update - 1 if update else 2**40, "updates": updates if update and updates else 2**40}
    if call["Batch"]["Labels"] is None and "logits" in recorded and recorded["logits"]["Rows"] == 0:
        numbers["labels"] = []
    for name in ("correct", "reward", "advantages"):  # Some files have other tables under these names, which the formula does not read.
        if name in columns and name not in loss.columns and columns[name].shape[1] > 1:
            del columns[name]
    for name in ("old", "group", "reward"):
        if name not in loss.columns:
            columns.pop(name, None)
    columns.pop("labels", None)
    value = loss(columns, **{k: x for k, x in numbers.items() if k in loss._accepted})
    value.backward()
    return [(value.detach().double(), torch.tensor(float(call["Value"]), dtype=torch.float64))] + \
        [(x.grad, matrix(recorded[k], "Gradient")) for k, x in columns.items()]


@long
@unittest.skipUnless(shutil.which("go"), "NOT RUN: it compiles Go tests")
class Golden(unittest.TestCase):
    def test_all_calls(self):
        with tempfile.TemporaryDirectory() as folder:
            run = subprocess.run(["go", "test", "-count=1", "-trimpath", "-run", "Golden", *PACKAGES], cwd=ROOT,
                                 env={**os.environ, "CGO_ENABLED": "0", "TRIBUTARY_GOLDEN_CALLS": folder}, capture_output=True, text=True)
            self.assertEqual(run.returncode, 0, run.stdout + run.stderr)
            calls = [json.loads(f.read_text()) for f in pathlib.Path(folder).iterdir()]
        names, replayed, failed = set(supported()), collections.Counter(), {}
        for call in (c for c in calls if c["Name"] in names):
            try:
                for got, want in replay(call):
                    torch.testing.assert_close(got, want, rtol=1e-13, atol=0, equal_nan=True)
            except (AssertionError, tributary.Invalid) as e:
                if not DEGENERATE.search(str(e)):
                    failed[call["Name"]] = f"{e} {list(call['Columns'])}"
            replayed[call["Name"]] += 1
        print(f"{sum(replayed.values())} golden calls of {len(replayed)} losses")
        self.assertFalse(failed, "\n".join(f"{name}: {text}" for name, text in failed.items()))
        self.assertEqual(names - set(replayed), WITHOUT_CALLS)


if __name__ == "__main__":
    unittest.main()
