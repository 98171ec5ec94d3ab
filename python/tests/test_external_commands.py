"""An operator's commands on jobs whose optimizer runs in the workers."""

import contextlib
import pathlib
import subprocess
import tarfile
import tempfile
import unittest

import numpy as np

import tributary
from cluster import PS, until
from own_optimizers import LARS
from test_external import WithFaults, expected, nothing


def lars(model):
    return [LARS(model.parameters())]


class Commands(WithFaults):
    servers = 1

    def command(self, verb, *args, fails=False):
        """Runs a command on the job, and returns what it prints."""
        line = [PS, verb, self.job, *map(str, args), "--nats", self.cluster.nats]
        done = subprocess.run(line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
        self.assertEqual(done.returncode != 0, fails, done.stdout)
        return done.stdout

    def finish(self, make=lars, **options):
        weights = self.run_job(make, before_step=nothing, **options)
        until(lambda: "finished" in self.command("status"))
        return weights

    def test_model_with_state_is_refused(self):
        self.finish(steps=2)
        folder = pathlib.Path(self.enter(tempfile.TemporaryDirectory()))
        self.assertIn("save all state with", self.command("model", "--state", "-o", folder / "model", fails=True))
        self.command("backup", "-o", folder / "backup")
        with tarfile.open(folder / "backup") as backup:
            parts = [backup.extractfile(name).read() for name in backup.getnames() if name.endswith(".db")]
        self.assertTrue(any(b"velocity" in part for part in parts))

    def test_end_before_a_step_that_has_begun(self):
        self.die_in_second_phase(2, 0)
        self.command("stop")
        self.assertIn("want 3 or more", self.command("resume", "--set", "steps=2", fails=True))
        self.command("resume", "--set", "steps=3")
        self.assertEqual(self.run_job(), expected(steps=3))

    def run_sam(self, steps, until=None):
        """Trains with the servers' rule of two phases, up to a step and a phase."""
        options = {"rule": "sam", "lr": 0.1, "steps": steps, "settings": {"checkpoint": {"every": 2}}}
        with tributary.join(self.job, {"w": np.ones(8)}, nats=self.cluster.nats, **options) as session:
            with contextlib.suppress(tributary.Done):
                while ((work := session.pull()).step, work.phase) != until:
                    session.push(0, {"w": work.params["w"]})

    def test_end_before_a_step_of_sam_that_has_begun(self):
        self.run_sam(steps=6, until=(3, 1))
        self.command("stop")
        for more in (), ("--from", 3), ("--from", 1):
            self.assertIn("want 4 or more", self.command("resume", "--set", "steps=3", *more, fails=True))
        self.command("resume", "--set", "steps=3", "--from", 2)
        self.run_sam(steps=3)
        until(lambda: "finished, step 3 of 3" in self.command("status"))

    def test_rate_that_the_script_sets(self):
        first = self.finish(steps=2)
        for setting in "optimizer.hyper.lr=0", "optimizer.schedule.kind=cosine":
            self.assertIn("in the script", self.command("resume", "--set", "steps=3", "--set", setting, fails=True))
        self.assertIn("3 steps in place of 2\n", self.command("resume", "--set", "steps=3"))
        self.assertEqual(self.finish(lambda model: [LARS(model.parameters(), lr=0.0)], steps=3), first)

    def test_rate_of_the_jobs_schedule(self):
        options = {"steps": 2, "settings": {"optimizer": {"schedule": {"kind": "constant"}}}}
        first = self.finish(**options)
        self.assertIn("0 instead of 0.5", self.command("resume", "--set", "steps=3", "--set", "optimizer.hyper.lr=0"))
        self.assertEqual(self.finish(**options), first)


if __name__ == "__main__":
    unittest.main()
