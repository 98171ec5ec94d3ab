"""A run on one machine continues from its checkpoint, whatever has become of its store."""

import os
import pathlib
import random
import shutil
import subprocess
import sys
import unittest
from typing import Callable

from cluster import long
from test_run import PROGRAMS, Launch

# It stops the run at the step in the variable UNTIL.
SCRIPT = """
def at(step):
    print("computing", step)
    if step == int(os.environ["UNTIL"]):
        sys.exit(0)

train(at, steps=40)
"""
PRIVATE_JOB = """
name: fit
data: {name: digits}
federated: {clients: 4, rounds: 5000}
privacy: {epsilon: 8, delta: 1e-4, clip: 1}
"""
PRIVATE_SCRIPT = """#!/bin/sh
unset TRIBUTARY_RANKS
"$TRIBUTARY_PS" status fit >/dev/null 2>&1 || "$TRIBUTARY_PS" submit job.yaml
"$TRIBUTARY_WORKER" run --job fit &
until "$TRIBUTARY_PS" status fit --json | grep -q '"checkpoint":[1-9]'; do sleep 0.3; done
"$TRIBUTARY_PS" stop fit
"""


def cut_to(fraction: float) -> Callable[[pathlib.Path], None]:
    return lambda path: os.truncate(path, int(path.stat().st_size * fraction))


def zero(path: pathlib.Path) -> None:
    path.write_bytes(bytes(path.stat().st_size))


DAMAGES = {"emptied": cut_to(0), "halved": cut_to(0.5), "shortened": cut_to(0.9), "zeroed": zero, "deleted": os.remove}


class LostStore(Launch):
    side_by_side = True
    flags: tuple[str, ...] = ()

    def run_until(self, step: int, code: int = 0) -> str:
        self.env["UNTIL"] = str(step)
        return self.run_to_end("--max-restarts", "0", *self.flags, "fit.py", code=code)

    def stopped_run(self) -> pathlib.Path:
        """Stops a run at step 30, and returns the folder of its store."""
        self.script(SCRIPT)
        self.run_until(20)
        self.assertIn("stopped at step 30", self.run_until(30))
        return next(self.dir.glob("runs/fit/cluster/broker*"))

    def continues(self) -> str:
        """Checks that the run continues at step 30, and returns its result."""
        out = self.run_until(-1)
        self.assertEqual(out.partition("computing ")[2].split()[0], "30", out)
        return self.result(out)

    def test_a_missing_store(self) -> None:
        shutil.rmtree(self.stopped_run())
        self.continues()

    def test_checkpoints_without_a_record_are_not_given_up(self) -> None:
        store = self.stopped_run()
        shutil.rmtree(store)
        for path in (store.parent / "ps-1/fit").iterdir():
            if path.is_file() and path.suffix != ".db":
                path.unlink()
        self.assertIn("has checkpoints, but no record", self.run_until(-1, code=1))
        self.assertIn("computing 0", self.run_to_end("--fresh", "fit.py"))

    def test_a_private_job_needs_its_spent_rounds_after_each_loss(self) -> None:
        (self.dir / "job.yaml").write_text(PRIVATE_JOB)
        (self.dir / "fit").write_text(PRIVATE_SCRIPT)
        (self.dir / "fit").chmod(0o755)
        self.run_to_end("fit")
        resume = [PROGRAMS["TRIBUTARY_PS"], "resume", "runs/fit", "--spent-rounds"]
        for spent in 1000, 2000:
            shutil.rmtree(self.dir / "runs/fit/cluster/broker")
            self.assertRegex(self.run_to_end("fit", code=1), "tributary resume runs/fit --spent-rounds N")
            for rounds, code, text in (0, 1, "already count [1-9]"), (spent, 0, f"has {spent} rounds charged"):
                subprocess.run([*resume, str(rounds)], cwd=self.dir, env=self.env, capture_output=True, check=True)
                self.assertRegex(self.run_to_end("fit", code=code), text)

    @long
    def test_each_file_is_damaged_in_turn(self) -> None:
        self.damage_each_file()

    @long
    @unittest.skipUnless(sys.platform == "linux", "only Linux has many loopback addresses")
    def test_each_file_of_a_listed_machine_is_damaged_in_turn(self) -> None:
        host = f"127.{random.SystemRandom().randrange(1, 255)}.0.1"
        self.flags = ("--machines", host, "--host", host)
        self.damage_each_file()

    def damage_each_file(self) -> None:
        store, runs, intact = self.stopped_run(), self.dir / "runs", self.dir / "intact"
        files = [path for path in sorted(store.rglob("*")) if path.is_file()]
        self.assertIn("meta.inf", [path.name for path in files])
        shutil.copytree(runs, intact)
        want = self.continues()
        for path in files:
            for name, damage in DAMAGES.items():
                with self.subTest(file=str(path.relative_to(store)), damage=name):
                    shutil.rmtree(runs)
                    shutil.copytree(intact, runs)
                    damage(path)
                    self.assertEqual(self.continues(), want)
