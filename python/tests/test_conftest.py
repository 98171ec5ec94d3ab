"""conftest.py, with small modules of tests."""

import importlib.util
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

from cluster import HANG_SECONDS, HERE

# This test passes only as the first of its kind in a process.
MODULE = """
import os, unittest

class Small(unittest.TestCase):
    def test_is_alone(self):
        self.assertEqual(os.environ.setdefault("FIRST_MODULE", __name__), __name__)
"""
FAILING = """
    def test_fails(self):
        with self.subTest(case=1):
            self.fail("as intended")

    def test_skipped(self):
        self.skipTest("left out")
"""
EXITING = """
    def test_leaves(self):
        os._exit(0)
"""


@unittest.skipUnless(importlib.util.find_spec("pytest"), "needs pytest")
class Pytest(unittest.TestCase):
    def test_each_module_has_a_process_and_no_failure_is_lost(self):
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            shutil.copy(HERE / "conftest.py", folder)
            pathlib.Path(folder, "test_first.py").write_text(MODULE + FAILING)
            pathlib.Path(folder, "test_second.py").write_text(MODULE + EXITING)
            env = {**os.environ, "PYTHONPATH": str(HERE), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
            command = [sys.executable, "-m", "pytest", "-rA"]
            run = subprocess.run(command, cwd=folder, env=env, text=True, capture_output=True, timeout=HANG_SECONDS)
        self.assertEqual(run.returncode, 1, run.stdout + run.stderr)
        for text in (
            "PASSED test_first.py::Small::test_is_alone",
            "PASSED test_second.py::Small::test_is_alone",
            "AssertionError: as intended",
            "left out",
            "FAILED test_second.py::Small::test_leaves",
        ):
            self.assertIn(text, run.stdout)
