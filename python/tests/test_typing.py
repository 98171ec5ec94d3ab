"""What a type checker sees of the installed wheel."""

import importlib.util
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest
import zipfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Reading these packages would take mypy most of a minute.
CONFIG = """
[mypy]
[mypy-torch.*,transformers.*,numpy.*]
follow_imports = skip
follow_imports_for_stubs = True
"""


@unittest.skipUnless(importlib.util.find_spec("mypy"), "NOT RUN: mypy is not installed")
class Typing(unittest.TestCase):
    def setUp(self):
        """Installs a wheel with empty programs, which a type checker does not need."""
        folder = tempfile.TemporaryDirectory(prefix="tributary-")
        self.addCleanup(folder.cleanup)
        self.dir = pathlib.Path(folder.name)
        program = self.dir / "program"
        program.touch()
        build = [sys.executable, ROOT / "python" / "tools" / "wheel.py", program, self.dir, "linux_amd64"]
        subprocess.run(build, env={"TRIBUTARY_PS": program}, check=True, stdout=subprocess.DEVNULL)
        with zipfile.ZipFile(next(self.dir.glob("*.whl"))) as wheel:
            wheel.extractall(self.dir / "site")

    def test_script_of_the_readme(self):
        script = re.search(r"```python\n(.*?)```", (ROOT / "README.md").read_text(), re.S)[1]
        scripts = {
            "right.py": script,
            "steps.py": script.replace("steps=300", 'steps="300"'),
            "typo.py": script.replace("tributary.wrap", "tributary.warp"),
        }
        for name, text in {**scripts, "mypy.ini": CONFIG}.items():
            (self.dir / name).write_text(text)
        command = [sys.executable, "-m", "mypy", *scripts]
        run = subprocess.run(command, cwd=self.dir, env={"PYTHONPATH": self.dir / "site"}, capture_output=True, text=True)
        errors = re.findall(r"^(\S+):\d+: error: .*\[(\S+)\]$", run.stdout, re.M)
        self.assertCountEqual(errors, [("steps.py", "arg-type"), ("typo.py", "attr-defined")], run.stdout + run.stderr)
