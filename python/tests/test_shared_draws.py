"""The drawn scripts of test_differential.py give their results through a shared worker too."""

import json
import os
import pathlib
import subprocess
import sys
import unittest
from unittest import mock

import idioms
import test_differential
import test_two_jobs
import tributary
from cluster import PS, long

# The launcher's own scripts only pass their environment on. The drawn scripts are forked, and take their places.
PLACEHOLDER = """
import json, os, signal
print(json.dumps({name: os.environ[name] for name in ("TRIBUTARY_RUN_WORKER", "TRIBUTARY_RUN_MACHINES")}))
signal.pause()
"""


def share_worker(case):
    """Makes the processes that a test forks share the worker of a launcher, which it returns."""
    script = pathlib.Path(case.cluster.path("placeholder.py"))
    script.write_text(PLACEHOLDER)
    command = [PS, "run", "-n", str(idioms.RANKS), "--machines", "1", "--nats", case.cluster.nats, "--python", sys.executable, script]
    launcher = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env={**os.environ, "TMPDIR": case.cluster.dir.name})
    case.addCleanup(launcher.communicate)
    case.addCleanup(launcher.terminate)
    environment = mock.patch.dict(os.environ, json.loads(launcher.stdout.readline().partition(" ")[2]))
    environment.start()
    case.addCleanup(environment.stop)
    return launcher


@long
class LostLauncher(test_two_jobs.Jobs):
    def test_script_outlives_its_launcher(self):
        for step in range(2):
            launcher = share_worker(self)
            os.environ["TRIBUTARY_LOCAL_RANK"] = "0"
            with tributary.join("outlives", {"w": [0.0]}, steps=5, ranks=2, nats=self.cluster.nats, settings={"workers": 1}) as job:
                work = job.pull()
                self.assertEqual(work.step, step)
                for rank in work.ranks:
                    job.push(rank, work.params)
                job.pull()
                launcher.kill()
                launcher.wait()
                self.assertRaisesRegex(tributary.errors.Lost, "which holds this machine's worker, has ended", job.pull)


@long
class SharedDeadlock(test_two_jobs.Jobs):
    """The first of the two jobs has a shared worker, whose heartbeats must name the process that it waits for."""

    def process(self, out_of_phase, results):
        os.environ["TRIBUTARY_LOCAL_RANK"] = str(int(out_of_phase))
        test_two_jobs.TwoJobs.process(self, out_of_phase, results)

    def test_deadlock(self):
        share_worker(self)
        test_two_jobs.siblings.__init__()
        test_two_jobs.TwoJobs.test_deadlock(self)


@long
class SharedDraws(test_differential.Differential):
    def setUp(self):
        super().setUp()
        share_worker(self)

    def tearDown(self):
        shared = ["-run-" in file.read_text() for file in pathlib.Path(self.cluster.dir.name).glob("*/*/decisions.jsonl")]
        self.assertGreaterEqual(2 * sum(shared), max(1, len(shared)), "only a draw's second job, which has no bundles, may have other workers")


if __name__ == "__main__":
    unittest.main()
