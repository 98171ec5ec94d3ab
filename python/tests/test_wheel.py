"""The wheel, in an environment that has nothing of ours."""

import importlib.util
import os
import pathlib
import platform
import re
import subprocess
import sys
import sysconfig
import tempfile
import unittest
import unittest.mock
import zipfile

import tributary
from cluster import PS, Cluster, long
from tributary._worker import program

ROOT = pathlib.Path(__file__).parents[2]


class Wheel(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="tributary-")
        self.addCleanup(folder.cleanup)
        self.dir = pathlib.Path(folder.name)

    def build(self):
        """The wheel, built from the programs that are tested."""
        system = {"x86_64": "linux_amd64", "aarch64": "linux_arm64"}[platform.machine()]
        subprocess.run([sys.executable, ROOT / "python" / "tools" / "wheel.py", program(), self.dir, system, "0.0.1"], check=True, stdout=subprocess.DEVNULL)
        (wheel,) = self.dir.glob("*.whl")
        self.assertLess(wheel.stat().st_size, 50e6)  # the server takes twice as much as the worker
        return wheel

    def install(self):
        """A folder with the wheel alone."""
        wheel, site = self.build(), self.dir / "site"
        if importlib.util.find_spec("pip"):
            subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--no-index", "--no-deps", "--root-user-action=ignore", "--target", site, wheel], check=True)
            return site
        with zipfile.ZipFile(wheel) as z:  # as pip does
            for f in z.infolist():
                os.chmod(z.extract(f, site), f.external_attr >> 16)
        return site

    def test_trains_and_has_the_manual(self):
        site = self.install().resolve()
        cluster = Cluster()
        self.addCleanup(cluster.close)
        env = {"PATH": "/nowhere", "PYTHONPATH": str(site), "TRIBUTARY_NATS": cluster.nats}
        env.update({name: value for name, value in os.environ.items() if name == "XDG_STATE_HOME"})
        run = subprocess.run([sys.executable, ROOT / "examples" / "numpy" / "digits.py"], env=env, cwd=self.dir, capture_output=True, text=True, timeout=100)
        self.assertRegex(run.stdout, "accuracy 0.[89]", run.stderr)
        for command, page in ("--help", "pytorch.md"), ("fields", "reference/strategies.md"):
            text = subprocess.check_output([site / "tributary" / "bin" / "tributary", command], cwd=self.dir, text=True)
            paths = re.findall(r"[^\s(]+\.md", text)
            self.assertIn(str(site / "tributary" / "docs" / page), paths)
            self.assertEqual([path for path in paths if not (self.dir / path).is_file()], [])

    def shell(self):
        """Returns a function that runs commands in an empty folder and a fresh environment. That has this one's numpy and torch, and nothing of ours."""
        if not importlib.util.find_spec("pip"):
            self.skipTest("NOT RUN: pip is not installed")
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", "--system-site-packages", self.dir / "env"], check=True)
        # That flag does not reach the packages of a virtual environment.
        next(self.dir.glob("env/lib/*/site-packages")).joinpath("outer.pth").write_text(sysconfig.get_path("purelib"))
        (self.dir / "empty").mkdir()
        env = {k: v for k, v in os.environ.items() if not k.startswith(("TRIBUTARY_", "PYTHON"))}
        env.update(PIP_NO_INDEX="1", PIP_DISABLE_PIP_VERSION_CHECK="1")

        def run(commands):
            script = f'. ../env/bin/activate; pip() {{ python -m pip "$@"; }}; {commands}'
            done = subprocess.run(["bash", "-ec", script], env=env, cwd=self.dir / "empty", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900)
            self.assertEqual(done.returncode, 0, done.stdout)
            return done.stdout

        return run

    @long
    def test_two_commands_of_the_readme(self):
        run, readme = self.shell(), (ROOT / "README.md").read_text()
        commands = re.search(r"```shell\n(make wheel.*?)```", readme, re.S)[1]
        self.assertEqual(len(commands.splitlines()), 2)
        wheel = self.build()
        (self.dir / "empty" / "dist").mkdir()
        wheel.rename(self.dir / "empty" / "dist" / wheel.name)
        (self.dir / "empty" / "examples").symlink_to(ROOT.resolve() / "examples")
        out = run('make() { test "$*" = wheel; }\n' + commands)  # the page tests run the real make wheel
        self.assertEqual(len(re.findall(r"^\[[0-3]\] accuracy (?:0.9|1.0)", out, re.M)), 4, out)
        self.assertFalse((self.dir / "env" / "bin" / "ps").exists())
        versions = run("""python -c 'import importlib.metadata as m, tributary; print(m.version("tributary-ps"), tributary.__version__)'""")
        self.assertEqual(versions, "0.0.1 0.0.1\n")
        self.assertIn("see python -m tributary run --help", run("! python -m tributary run --no-such-flag"))

    @long
    def test_git_url(self):
        """pip compiles the last commit, and the result trains."""
        if not (ROOT / ".git").exists():
            self.skipTest("NOT RUN: this is not a git repository")
        run = self.shell()
        run(f"pip install 'git+{ROOT.resolve().as_uri()}#subdirectory=python'")
        commit = subprocess.run(["git", "rev-parse", "HEAD"], cwd=ROOT, capture_output=True, text=True, check=True).stdout
        self.assertRegex(run("tributary --version"), rf"^tributary \d[\d.]+, commit {commit[:12]}")
        self.assertRegex(run(f"tributary run '{ROOT.resolve()}/examples/numpy/digits.py'"), "accuracy 0.[89]")

    @long
    def test_source_archive(self):
        """The archive alone is enough for pip to build the package, with the metadata of pyproject.toml."""
        subprocess.run([sys.executable, "-c", "import sys, backend; backend.build_sdist(sys.argv[1])", self.dir], cwd=ROOT / "python" / "tools", check=True)
        run = self.shell()
        run("pip install ../tributary_ps-*.tar.gz")
        self.assertRegex(run("tributary --version"), rf"^tributary {tributary.__version__}\b")
        self.assertIn("site-packages/tributary/docs/README.md", run("tributary --help"))
        requires = run("""python -c 'import importlib.metadata as m; print(m.requires("tributary-ps"))'""")
        extras = ('torch>=2.15; extra == "torch"', 'cloudpickle>=2.0; extra == "processes"',
                  'transformers[torch]>=5.27; extra == "hf"', 'lightning>=2.5; extra == "lightning"', 'flwr>=1.47; extra == "flower"')
        dev = "tributary-ps[torch,processes,hf,lightning,flower] datasets pyarrow distributed trl peft pytest>=9 flake8 mypy ruff".split()
        self.assertEqual(requires.strip(), str(["numpy", *extras, *(f'{name}; extra == "dev"' for name in dev)]))

    @long
    def test_from_a_clone(self):
        """pip builds the package from the repository, or says what that needs."""
        if not importlib.util.find_spec("pip"):
            self.skipTest("pip is not installed")
        pip = [sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--no-build-isolation", "--root-user-action=ignore", "--target", self.dir / "site"]
        env = {**os.environ, "TRIBUTARY_WORKER": os.path.abspath(program()), "TRIBUTARY_PS": os.path.abspath(PS)}
        subprocess.run([*pip, ROOT / "python"], env=env, check=True)
        self.assertTrue(os.access(self.dir / "site" / "tributary" / "bin" / "worker", os.X_OK))
        self.assertTrue(os.access(self.dir / "site" / "tributary" / "bin" / "tributary", os.X_OK))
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
