"""A run ends when its last save has succeeded. cmd/internal/launcher/launch has further cases in virtual time."""

import importlib.util
import os
import re
import shlex
import signal
import unittest

from cluster import long
from listed import Machines

# The first leader stays in its save until the file `go` exists.
SAVE = """
import os, pathlib, sys, time
ROOT, ME = pathlib.Path(__file__).parent, os.environ["MACHINE"]

def save(value):
    if not (ROOT / "leader").is_symlink():
        (ROOT / "leader").symlink_to(f"{ME} {os.getpid()}")
        while not (ROOT / "go").exists():
            time.sleep(0.05)
    with open(ROOT / "saved", "a") as file:
        print(value, file=file)
"""
# This stands for a trainer or an own loop, and needs no torch.
PLAIN = """
import numpy as np
import tributary
from tributary._launch import job_queries, last_leader

if sys.argv[1] == "trainer":
    last_leader.LastLead("fit").allow_repeat()
name = {"worker": "0-guest"} if ME == "8" else {}  # It sorts first, and so gets rank 0.
trained = False
try:
    s = tributary.join(None, {"w": np.zeros(4096)}, rule="sgd", lr=1, steps=5, settings={"chunk": 256}, **name)
    while work := s.pull():
        trained = True
        for rank in work.ranks:
            s.push(rank, {"w": -np.ones(4096)})
except tributary.Done:  # As in the trainers, it may come from joining a finished job.
    steps = round(s.final()["w"].mean()) if trained else job_queries.describe("fit", {}).steps
if s._leads if trained else last_leader.LastLead("fit").take():
    last_leader.LastLead("fit").keep()
    save(steps)
"""
TRAINER = """
import torch, transformers
from tributary.hf import Trainer

class Network(torch.nn.Linear):
    def forward(self, x):
        return {"loss": super().forward(x).square().mean()}

args = transformers.TrainingArguments("out", use_cpu=True, max_steps=5, report_to=[])
trainer = Trainer(Network(4, 2), args, train_dataset=[{"x": x} for x in torch.ones(64, 4)])
trainer.train()
if trainer.is_world_process_zero():
    save(trainer.state.global_step)
"""
LIGHTNING = """
import pytorch_lightning as pl, torch
import tributary.lightning

class Network(pl.LightningModule):
    def __init__(self):
        super().__init__()
        self.layer = torch.nn.Linear(4, 2)

    def training_step(self, x):
        return self.layer(x).square().mean()

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), lr=0.1)

trainer = tributary.lightning.adopt(pl.Trainer(accelerator="cpu", max_steps=5))
trainer.fit(Network(), torch.utils.data.DataLoader(torch.ones(64, 4), 4))
if trainer.is_global_zero:
    save(trainer.global_step)
"""
HAS_FRAMEWORKS = all(map(importlib.util.find_spec, ("accelerate", "pytorch_lightning", "transformers")))


class LastSave(Machines):
    def write(self, kind, script=PLAIN):
        self.prepare(3)
        self.arguments = [kind]
        self.script(script, start=SAVE)

    def leader(self):
        """Waits for the first save, and returns its launcher and the id of its process."""
        self.wait_for("the save", (self.dir / "leader").is_symlink)
        machine, pid = map(int, os.readlink(self.dir / "leader").split())
        return self.latest[machine], pid

    def assert_saved_once(self):
        self.assertEqual((self.dir / "saved").read_text(), "5\n", self.outputs())

    def assert_exports(self, launcher, machine):
        self.ends([launcher], 1)
        self.assertFalse((self.dir / "saved").exists())
        command = re.search(r"with: \S+ (model .*)", launcher.output)[1]
        self.assertIn("step 5", self.command(machine, *shlex.split(command)), self.outputs())
        self.assertTrue((self.home(machine) / "fit.safetensors").exists())

    def test_a_killed_trainer_runs_once_more(self):
        self.write("trainer")
        run = self.unlisted("-n", "2")
        os.kill(self.leader()[1], signal.SIGKILL)
        self.ends([run], 0)
        self.assert_saved_once()

    def test_a_killed_loop_names_the_export(self):
        self.write("loop")
        run = self.unlisted("-n", "2")
        os.kill(self.leader()[1], signal.SIGKILL)
        self.assert_exports(run, 0)

    def test_a_notice_on_one_machine(self):
        self.write("loop")
        run = self.unlisted("--notice", "1h")
        self.leader()
        self.says(run, "the job has ended; waiting for")  # The launcher now knows of the leader.
        run.terminate()
        self.says(run, "waiting for its leader to save")
        (self.dir / "go").touch()
        self.ends([run], 128 + signal.SIGTERM)
        self.assert_saved_once()

    def leading_guest(self, kind):
        self.write(kind)
        host = self.unlisted("--machines", "2", "--host", "127.0.0.1")
        self.says(host, "on other machines")
        creds = self.folder(0) / "keys/workers.creds"
        guest = self._start(8, self.home(1), "--machines", "2", "--notice", "0s", "--creds", str(creds))
        self.assertIs(self.leader()[0], guest)
        return host, guest

    def test_the_host_saves_for_a_guest(self):
        host, guest = self.leading_guest("trainer")
        self.says(host, "waiting for the last save")
        guest.terminate()
        self.ends([host], 0)
        self.assert_saved_once()

    def test_a_guest_names_the_export(self):
        host, guest = self.leading_guest("loop")
        self.says(host, "waiting for the last save")
        os.kill(self.leader()[1], signal.SIGKILL)
        self.ends([host], 1)
        self.assert_exports(guest, 0)

    def lose_leading_machine(self, kind, script=PLAIN):
        self.write(kind, script)
        launchers = [self.launch(0), self.launch(1), self.launch(2, "-n", "0")]
        lost, _ = self.leader()
        self.says(launchers[1] if lost is launchers[0] else launchers[0], "waiting for the last save")
        lost.lose_power()
        return [launcher for launcher in launchers if launcher is not lost]

    @long
    def test_a_loop_loses_its_machine(self):
        others = self.lose_leading_machine("loop")
        self.ends(others, 1)
        self.assert_exports(others[-1], 2)

    @long
    @unittest.skipUnless(HAS_FRAMEWORKS, "NOT RUN: transformers is not installed")
    def test_trainer_loses_its_machine(self):
        self.ends(self.lose_leading_machine("trainer", TRAINER), 0)
        self.assert_saved_once()

    @long
    @unittest.skipUnless(HAS_FRAMEWORKS, "NOT RUN: pytorch_lightning is not installed")
    def test_lightning_loses_its_machine(self):
        self.ends(self.lose_leading_machine("trainer", LIGHTNING), 0)
        self.assert_saved_once()
