"""The wheel and its extras in a plain virtual environment, with the newest releases that pip finds.

The test downloads torch with CUDA's libraries, about 3 GB. `make long-python-pypi` runs it.
"""

import os
import pathlib
import platform
import re
import subprocess
import sys
import tempfile
import unittest

from cluster import long
from tributary._worker import program

ROOT = pathlib.Path(__file__).resolve().parents[2]

# These lines surround the example of docs/frameworks.md, and are what its reader has.
BEFORE_LIGHTNING = """
import lightning, torch, tributary.lightning

class Line(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.line = torch.nn.Linear(4, 1)

    def training_step(self, x):
        return (self.line(x) - x.sum(1, keepdim=True)).square().mean()

    def validation_step(self, x):
        self.log("val_loss", self.training_step(x))

    def configure_optimizers(self):
        return torch.optim.AdamW(self.parameters(), lr=0.05)

torch.manual_seed(0)
model, x = Line(), torch.randn(64, 4)
train_loader, val_loader = torch.utils.data.DataLoader(x, 8, shuffle=True), torch.utils.data.DataLoader(x, 64)
"""
AFTER_LIGHTNING = 'print(f"\\nfinal loss {model.training_step(x):.3f}")'


def block(page, language, mark):
    """Returns the page's block of code that contains mark."""
    (code,) = (b for b in re.findall(rf"```{language}\n(.*?)```", (ROOT / page).read_text(), re.S) if mark in b)
    return code


@long
class PyPI(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="tributary-")
        self.addCleanup(folder.cleanup)
        self.dir = pathlib.Path(folder.name)
        for name in "examples", "dataset":
            (self.dir / name).symlink_to(ROOT / name)
        system = {"x86_64": "linux_amd64", "aarch64": "linux_arm64"}[platform.machine()]
        subprocess.run([sys.executable, ROOT / "python" / "tools" / "wheel.py", program(), self.dir / "dist", system], check=True)
        subprocess.run([sys.executable, "-m", "venv", self.dir / "env"], check=True)

    def shell(self, commands):
        """Runs commands in the environment, which sees nothing of the clone's package, and returns their output."""
        env = {k: v for k, v in os.environ.items() if not k.startswith(("TRIBUTARY_", "PYTHON"))}
        env.update(HF_HUB_OFFLINE="1", HF_HUB_DISABLE_TELEMETRY="1")
        done = subprocess.run(["bash", "-ec", f". env/bin/activate; {commands}"], env=env, cwd=self.dir,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.assertEqual(done.returncode, 0, done.stdout[-5000:])
        return done.stdout

    def install(self, extra):
        self.shell(f'pip install -q --no-compile "$(echo dist/*.whl)[{extra}]"; pip check')

    def test_each_extra_runs_its_guide(self):
        """Each extra is used before the next one is installed, which could supply what it lacks."""
        self.shell("pip install -q --no-compile dist/*.whl")
        with self.subTest("no extra"):
            self.assertRegex(self.shell("tributary run examples/numpy/digits.py"), "accuracy 0.[89]")

        self.install("processes")
        with self.subTest("processes"):
            self.shell("python -c 'import cloudpickle'")

        self.install("torch")
        with self.subTest("README.md"):
            (self.dir / "train.py").write_text(block("README.md", "python", "tributary.wrap"))
            quickstart = block("README.md", "shell", "make wheel").replace("make wheel && ", "")
            for commands, copies in (quickstart, 4), ("tributary run -n 2 train.py", 2):
                out = self.shell(commands)
                self.assertEqual(len(re.findall(r"^\[\d\] accuracy (?:0\.9|1\.0)", out, re.M)), copies, out)

        self.install("lightning")
        with self.subTest("lightning"):
            example = block("docs/frameworks.md", "python", "tributary.lightning.adopt(trainer)")
            (self.dir / "lit.py").write_text(BEFORE_LIGHTNING + example + AFTER_LIGHTNING)
            self.assertRegex(self.shell("tributary run -n 2 lit.py"), r"final loss 0\.0")
            self.shell("python -c 'import pytorch_lightning; from lightning import Fabric'")

        self.install("hf")
        for script in "trainer.py", "accelerated.py":
            with self.subTest(script):
                self.assertRegex(self.shell(f"tributary run -n 2 examples/pytorch/{script}"), r"(?m)^\[0\] loss 0\.")
        print(self.shell("pip freeze | grep -E '^(torch|transformers|accelerate|lightning|numpy)=='"))


if __name__ == "__main__":
    unittest.main()
