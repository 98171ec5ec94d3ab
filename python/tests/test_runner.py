"""run.py itself, with a small module of tests."""

import os
import pathlib
import select
import subprocess
import sys
import tempfile
import unittest

# The first two tests meet at a named pipe, so they end only if they run at the same time.
MODULE = """
import pathlib, signal, unittest

class Waiting(unittest.TestCase):
    side_by_side = True

    def setUp(self):
        signal.alarm(240)

    def test_reads(self):
        self.assertEqual(pathlib.Path("pipe").read_text(), "hello")

    def test_writes(self):
        pathlib.Path("pipe").write_text("hello")

    def test_fails(self):
        self.fail("as intended")

    @unittest.skip("left out")
    def test_skipped(self):
        pass

class Plain(unittest.TestCase):
    def test_passes(self):
        pass

class Marked(unittest.TestCase):
    is_long = True

    def test_long(self):
        pass
"""
HANGING = """
import os, subprocess, unittest

class Hanging(unittest.TestCase):
    def test_hangs(self):
        subprocess.run(["sleep", "300"], pass_fds=[int(os.environ["LIFELINE"])])
"""


class Runner(unittest.TestCase):
    def test_only_long_keeps_marked_tests_and_failed_imports(self):
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            pathlib.Path(folder, "small.py").write_text(MODULE)
            command = [sys.executable, pathlib.Path(__file__).resolve().with_name("run.py"), "--only-long", "small", "absent"]
            run = subprocess.run(command, cwd=folder, env={**os.environ, "PYTHONPATH": folder}, text=True, capture_output=True)
        self.assertEqual(run.stderr, "FAIL: absent\n", run.stdout)
        self.assertIn("ok   small: 1 tests", run.stdout)
        self.assertIn("small.Marked.test_long", run.stdout)

    def test_hanging_test_fails_with_its_stack(self):
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            pathlib.Path(folder, "stuck.py").write_text(HANGING)
            command = [sys.executable, pathlib.Path(__file__).resolve().with_name("run.py"), "--timeout", "5", "stuck"]
            ours, theirs = os.pipe()
            self.addCleanup(os.close, ours)
            env = {**os.environ, "PYTHONPATH": folder, "LIFELINE": str(theirs)}
            run = subprocess.run(command, cwd=folder, env=env, pass_fds=[theirs], text=True, capture_output=True, timeout=240)
            os.close(theirs)
        self.assertEqual((run.returncode, run.stderr), (1, "FAIL: stuck\n"), run.stdout)
        self.assertIn("in test_hangs\n", run.stdout)
        self.assertIn("FAIL: stuck (a test took over 5 s", run.stdout)
        if sys.platform == "linux":
            self.assertTrue(select.select([ours], [], [], 60)[0], "the test's child is still running")

    def test_side_by_side(self):
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            pathlib.Path(folder, "small.py").write_text(MODULE)
            os.mkfifo(pathlib.Path(folder, "pipe"))
            command = [sys.executable, pathlib.Path(__file__).resolve().with_name("run.py"), "-j", "2", "small"]
            run = subprocess.run(command, cwd=folder, env={**os.environ, "PYTHONPATH": folder}, text=True, capture_output=True)
        self.assertEqual((run.returncode, run.stderr), (1, "FAIL: small.Waiting.test_fails\n"), run.stdout)
        for text in "ok   small.Waiting.test_reads", "ok   small.Waiting.test_writes", "small.Plain.test_passes", "1 skipped: left out":
            self.assertEqual(run.stdout.count(text), 1, run.stdout)
