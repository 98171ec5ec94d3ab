"""Drawn scripts of test_differential.py under the real launcher, without a seed and with a random split.

The leader is killed in each launch. The second launch has the same command and other data, and must train again.
"""

import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

import torch

import idioms
from cluster import HANG_SECONDS, PS, SOAK, long
from test_differential import Case, Run, findings_of, seeds_in


class Unseeded(Case):
    """The number of launches so far shifts its data."""

    def __init__(self, seed, folder):
        super().__init__(seed, None, folder)
        self.names = {**self.names, "seeding": "seeded", "launches": "one"}
        self.launch = len(list(pathlib.Path(folder).glob("launch-*"))) - 1
        self.data.tensors[0].add_(self.launch)
        self.has_random_order = True
        self.run_seed = None

    def script(self, side):
        start = "data = torch.utils.data.random_split(data, [len(data)], torch.Generator().manual_seed(random.getrandbits(32)))[0]"
        return super().script(side).replace("torch.manual_seed(0)", start if side == "job" else f"torch.manual_seed({self.run_seed})", 1)


class Files(Run):
    """One launch, whose processes the launcher starts."""

    def __init__(self, case):
        self.case, self.job, self.launch, self.processes = case, None, case.launch, idioms.RANKS
        self.kill = (0,), *case.draw_kill()[1:]
        self.folder = pathlib.Path(case.folder, f"launch-{case.launch}")


@long
class Launched(unittest.TestCase):
    def check(self, seed, folder):
        for launch in range(2):
            pathlib.Path(folder, f"launch-{launch}").mkdir()
            command = [PS, "run", "-n", str(idioms.RANKS), "--python", sys.executable, os.path.abspath(__file__), str(seed)]
            result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=HANG_SECONDS)
            self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
            case = Unseeded(seed, folder)
            run = Files(case)
            self.assertTrue(run.read("died"))
            # The processes that find the earlier run finished have its seed, and take no batch.
            (case.run_seed,) = {int(file.with_suffix(".seed").read_text()) for file in run.folder.glob("*.batch")}
            case.compare(run)

    def test_draws(self):
        for seed in seeds_in(os.environ.get("TRIBUTARY_DRAWS") or ("0:30" if SOAK else "1")):
            names = idioms.draw(seed)
            if not findings_of(names) and names["optimizer"] != "two jobs":
                with self.subTest(seed=seed, **names), tempfile.TemporaryDirectory(prefix="tributary-") as folder:
                    self.check(seed, folder)


if __name__ == "__main__":
    if "TRIBUTARY_RUN" not in os.environ:
        unittest.main()
    files = Files(Unseeded(int(sys.argv[1]), os.getcwd()))
    files.write("seed", torch.initial_seed())
    files.train(int(os.environ["TRIBUTARY_LOCAL_RANK"]), first="TRIBUTARY_RUN_RESTARTED" not in os.environ)
