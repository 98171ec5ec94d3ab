"""The wheel, in an environment that has nothing of ours."""

import importlib.util
import os
import pathlib
import platform
import subprocess
import sys
import tempfile
import unittest
import unittest.mock
import zipfile

import tributary
from cluster import Cluster
from tributary.worker import program

ROOT = pathlib.Path(__file__).parents[2]


class Wheel(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="tributary-")
        self.addCleanup(folder.cleanup)
        self.dir = pathlib.Path(folder.name)

    def install(self):
        """A folder with the wheel alone, built from the program that is tested."""
        system = {"x86_64": "linux_amd64", "aarch64": "linux_arm64"}[platform.machine()]
        subprocess.run([sys.executable, ROOT / "python" / "wheel.py", program(), self.dir, system, "0.0.1"], check=True, stdout=subprocess.DEVNULL)
        (wheel,) = self.dir.glob("*.whl")
        self.assertLess(wheel.stat().st_size, 30e6)  # the worker takes 9 MB, the server 18
        site = self.dir / "site"
        if importlib.util.find_spec("pip"):
            subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--no-index", "--no-deps", "--root-user-action=ignore", "--target", site, wheel], check=True)
            return site
        with zipfile.ZipFile(wheel) as z:  # as pip does
            for f in z.infolist():
                os.chmod(z.extract(f, site), f.external_attr >> 16)
        return site

    def test_trains(self):
        cluster = Cluster()
        self.addCleanup(cluster.close)
        env = {"PATH": "/nowhere", "PYTHONPATH": str(self.install()), "TRIBUTARY_NATS": cluster.nats}
        run = subprocess.run([sys.executable, ROOT / "examples" / "numpy" / "digits.py"], env=env, cwd=self.dir, capture_output=True, text=True, timeout=100)
        self.assertRegex(run.stdout, "accuracy 0.[89]", run.stderr)

    def test_from_a_clone(self):
        """pip builds the package from the repository, or says what that needs."""
        if not importlib.util.find_spec("pip"):
            self.skipTest("pip is not installed")
        pip = [sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--no-build-isolation", "--root-user-action=ignore", "--target", self.dir / "site"]
        env = {**os.environ, "TRIBUTARY_WORKER": os.path.abspath(program())}
        subprocess.run([*pip, ROOT / "python"], env=env, check=True)
        self.assertTrue(os.access(self.dir / "site" / "tributary" / "bin" / "worker", os.X_OK))
        del env["TRIBUTARY_WORKER"]
        run = subprocess.run([*pip, ROOT / "python"], env={**env, "PATH": "/nowhere", "GO": ""}, capture_output=True, text=True)
        self.assertIn("the worker is written in Go, which is not installed here", run.stderr)

    def test_other_machine(self):
        """A program for another processor is named, and so is a missing one."""
        other = self.dir / "worker"
        other.write_bytes(b"\x7fELF" + bytes(100))
        other.chmod(0o755)
        for path, text in ((other, "is it the program for this machine"), (self.dir / "none", "cannot run")):
            with unittest.mock.patch.dict(os.environ, TRIBUTARY_WORKER=str(path)), self.assertRaisesRegex(tributary.TributaryError, text):
                tributary.join("x", {"w": [0.0]})
        with unittest.mock.patch("os.name", "nt"), self.assertRaisesRegex(tributary.TributaryError, "Windows is not supported"):
            program()


if __name__ == "__main__":
    unittest.main()
