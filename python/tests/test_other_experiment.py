"""The result of a finished study goes only to the experiment that made it."""

import os
import tempfile
import unittest
from typing import Any

import numpy as np

import cluster  # noqa: F401  It finds the programs.
import tributary

STUDY = """
import time
RATE, BEGAN, DEVICE, calls = 0.1, time.time(), "cpu", 0
class Client:
    def get_parameters(self, config): return [np.zeros(1, np.float32)]
    def fit(self, arrays, config):
        global calls
        calls += BEGAN > 0 and len(DEVICE)
        assert config["server_round"] < 9
        return [arrays[0] + step()], 10, {}
def step(): return RATE * 1
def make_client(number): return Client()
class Scaled:
    def __init__(self, by): self.by = by
    def aggregate(self, round, arrays, results): return [results[0].arrays[0] * self.by]
class Other(Scaled): pass
"""


def script(old: str = "", new: str = "") -> dict:
    names = {"__name__": "__main__", "np": np}
    exec(STUDY.replace(old, new), names)
    return names


class OtherExperiment(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.dir = folder.name

    def study(self, names: dict, rounds: int = 2, **options: Any) -> float:
        job = {"clients": 2, "rounds": rounds}
        result = tributary.simulate(names["make_client"], dir=self.dir, resume=True, federated=job, **options)
        return round(result.arrays[0].item(), 4)

    def test_a_finished_study_refuses_a_difference(self) -> None:
        first = script()
        self.assertEqual(self.study(first), 0.2)
        for same in first, script(), script("def step():", '# Why.\ndef step():\n    "A text."\n   '), script("cpu", "cuda"):
            self.assertEqual(self.study(same), 0.2)
        for names, options, named in (
            (script("RATE * 1", "RATE * 2"), {}, "step"),
            (script("0.1", "0.9"), {}, "RATE"),
            (first, {"hooks": first["Scaled"](2)}, "no hooks"),
            (first, {"initial_parameters": [np.ones(1)]}, "initial_parameters"),
        ):
            with self.assertRaisesRegex(tributary.Invalid, f"another experiment.*{named}.*accept_result=True"):
                self.study(names, **options)
            self.assertEqual(self.study(names, accept_result=True, **options), 0.2)
        self.assertEqual(self.study(script("0.1", "0.9"), rounds=3), 1.1)
        self.assertEqual(self.study(script("0.1", "0.9"), rounds=3), 1.1)
        self.assertRaisesRegex(tributary.Invalid, "RATE", self.study, script(), rounds=3)
        os.remove(os.path.join(self.dir, "experiment.json"))  # as under release 0.10.0
        self.assertEqual(self.study(script(), rounds=3), 1.1)

    def test_a_result_is_fetched_without_hooks_and_initial_parameters(self) -> None:
        names = script()
        self.assertEqual(self.study(names, hooks=names["Scaled"](2), initial_parameters=[np.ones(1)]), 4.6)
        self.assertRaisesRegex(tributary.Invalid, r"\.by", self.study, names, hooks=names["Scaled"](3))
        self.assertEqual([self.study(names), self.study(names, hooks=names["Scaled"](2))], [4.6] * 2)

    def test_an_unfinished_study_takes_edited_code_but_no_other_hooks(self) -> None:
        broken, fixed = script("< 9", "< 2"), script()
        self.assertRaises(AssertionError, self.study, broken, hooks=broken["Scaled"](1))
        self.assertRaisesRegex(tributary.Invalid, "pass the same hooks=", self.study, fixed, hooks=fixed["Other"](1))
        self.assertEqual([self.study(fixed, hooks=fixed["Scaled"](1)) for _ in range(2)], [0.2] * 2)


if __name__ == "__main__":
    unittest.main()
