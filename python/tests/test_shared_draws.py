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
from cluster import PS, long

# The launcher's own scripts only pass their environment on. The drawn scripts are forked, and take their places.
PLACEHOLDER = """
import json, os, signal
print(json.dumps({name: os.environ[name] for name in ("TRIBUTARY_RUN_WORKER", "TRIBUTARY_RUN_MACHINES")}))
signal.pause()
"""


@long
class SharedDraws(test_differential.Differential):
    def setUp(self):
        super().setUp()
        script = pathlib.Path(self.cluster.path("placeholder.py"))
        script.write_text(PLACEHOLDER)
        command = [PS, "run", "-n", str(idioms.RANKS), "--machines", "1", "--nats", self.cluster.nats, "--python", sys.executable, script]
        launcher = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self.addCleanup(launcher.communicate)
        self.addCleanup(launcher.terminate)
        environment = mock.patch.dict(os.environ, json.loads(launcher.stdout.readline().partition(" ")[2]))
        environment.start()
        self.addCleanup(environment.stop)

    def tearDown(self):
        workers = {m["worker"] for d in self.cluster.decisions("*") for m in d.get("ranks") or () if m.get("worker")}
        self.assertTrue(workers and all("-run-" in name for name in workers), f"not the launcher's workers: {workers}")


if __name__ == "__main__":
    unittest.main()
