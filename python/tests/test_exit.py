"""A process that exits right after a collective of its site."""

import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).parents[2]

# Gloo's threads get the processor only while the main thread sleeps, so they drop a collective's tensors late.
SCRIPT = """
import os, pathlib, sys, torch
from tributary._core.site import Site

for i, last in enumerate([lambda: site.any(True), lambda: site.all(1), lambda: site.first(int)]):
    if os.fork() == 0:
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
        torch.distributed.init_process_group("gloo", f"file://{sys.argv[1]}/{i}", rank=0, world_size=1)
        for task in pathlib.Path("/proc/self/task").iterdir():
            if "runloop" in (task / "comm").read_text():
                os.sched_setscheduler(int(task.name), os.SCHED_IDLE, os.sched_param(0))
        sys.setswitchinterval(10)
        site = Site(torch.distributed.group.WORLD, torch.device("cpu"))
        last()
        sys.exit()
    print(os.wait()[1], flush=True)
"""


class Exit(unittest.TestCase):
    @unittest.skipUnless(sys.platform == "linux", "NOT RUN: it needs Linux's scheduler")
    def test_exit_after_a_collective_does_not_abort(self):
        env = {**os.environ, "PYTHONPATH": str(ROOT / "python"), "GLOO_SOCKET_IFNAME": "lo", "OMP_NUM_THREADS": "1"}
        with tempfile.TemporaryDirectory() as folder:
            run = subprocess.run([sys.executable, "-c", SCRIPT, folder], env=env, capture_output=True, text=True)
        self.assertEqual(run.stdout.split(), ["0", "0", "0"], run.stderr)


if __name__ == "__main__":
    unittest.main()
