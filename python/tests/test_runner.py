"""run.py itself, with a small module of tests."""

import os
import pathlib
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
import threading, unittest

class Hanging(unittest.TestCase):
    def test_hangs(self):
        threading.Event().wait()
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
            pathlib.Path(folder, "hanging.py").write_text(HANGING)
            command = [sys.executable, pathlib.Path(__file__).resolve().with_name("run.py"), "--timeout", "2", "hanging"]
            run = subprocess.run(command, cwd=folder, env={**os.environ, "PYTHONPATH": folder}, text=True, capture_output=True, timeout=240)
        self.assertEqual((run.returncode, run.stderr), (1, "FAIL: hanging\n"), run.stdout)
        self.assertIn('hanging.py", line', run.stdout)
        self.assertIn("FAIL: hanging (a test took over 2 s", run.stdout)

    def test_side_by_side(self):
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            pathlib.Path(folder, "small.py").write_text(MODULE)
            os.mkfifo(pathlib.Path(folder, "pipe"))
            command = [sys.executable, pathlib.Path(__file__).resolve().with_name("run.py"), "-j", "2", "small"]
            run = subprocess.run(command, cwd=folder, env={**os.environ, "PYTHONPATH": folder}, text=True, capture_output=True)
        self.assertEqual((run.returncode, run.stderr), (1, "FAIL: small.Waiting.test_fails\n"), run.stdout)
        for text in "ok   small.Waiting.test_reads", "ok   small.Waiting.test_writes", "small.Plain.test_passes", "1 skipped: left out":
            self.assertEqual(run.stdout.count(text), 1, run.stdout)
