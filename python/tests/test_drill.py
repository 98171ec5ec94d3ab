"""`tributary run --drill` with the real launcher, in a process group, and under Trainer and Lightning. test_differential.py has many more loops."""

import importlib.util
import itertools
import json
import os
import pathlib
import re
import tempfile
import unittest
from unittest import mock

import torch

import tributary
from cluster import long
from gpus import GPUs
from test_differential import Run, State, weights
from test_epochs import Jobs, network, numbered
from test_run import Launch
from tributary._checks.training.takeover import REJOIN

HAS_FRAMEWORKS = all(importlib.util.find_spec(m) for m in ("transformers", "pytorch_lightning"))

# The loop's own count acts from step 4 on.
COUNTING = """
import sys, torch, tributary

model = torch.nn.Linear(2, 1)
opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), steps=9)
for i, x in enumerate(opt.loader(torch.eye(2), 1, seed=0)):
    opt.zero_grad()
    (model(x).sum() * (1 if opt.version < 4 else eval(sys.argv[1]))).backward()
    opt.step()
"""

# With each argument but "sound", the script goes wrong only while the leader is away, or when that returns.
TAKEOVER = """
import os, sys, torch, tributary

fault, model = sys.argv[1], torch.nn.Linear(2, 1)
other = fault == "refused" and os.path.exists("checkpoint")
opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), steps=36, ranks=3 if other else 2, allow=["shifting-index"])
for epoch, batches in opt.epochs(torch.ones(24, 2), 1, seed=0):
    for i, x in enumerate(batches):
        away = os.path.exists("runs/fit/cluster/drill/takeover")
        assert not (fault == "crash" and away and i >= batches.steps)
        opt.param_groups[0]["lr"] = 0.1 / (1 + (i if fault == "rate" and away else batches.step))
        opt.zero_grad()
        model(x).sum().backward()
        opt.step()
    if fault == "refused" and epoch == 1:
        open("checkpoint", "w").close()
"""


class Launcher(Launch):
    def test_difference_stops_the_run(self):
        self.script(COUNTING, start="")
        out = self.run_to_end("--drill", "6", "--max-restarts", "0", "fit.py", "i", code=1)
        self.assertIn("stopped at step 6 of 9, with a checkpoint", out)
        self.assertRegex(out.splitlines()[-1], "drill at step 6: .*another gradient.*opt.version.*store=")
        self.assertNotRegex(out, "Traceback|failed")

    @long
    def test_two_processes_before_and_after_mending(self):
        self.script(COUNTING, start="")
        out = self.run_to_end("-n", "2", "--drill", "2,6", "fit.py", "i", code=1)
        self.assertEqual([out.count(text) for text in ("computes the same", "another gradient", "stopped at step 6")], [1, 1, 1], out)
        self.assertRegex(self.run_to_end("--fresh", "--drill", "8", "fit.py", "opt.version"), "(?s)computes the same.*takeover is skipped")

    def drill_takeovers(self, *cases):
        self.script(TAKEOVER, start="")
        for fault, text in cases:
            with self.subTest(fault):
                out = self.run_to_end("-n", "2", "--fresh", "--max-restarts", "0", "--drill", "12", "fit.py", fault, code=int(fault != "sound"))
                self.assertRegex(out, "(?s)computes the same.*stays away until step 25")
                self.assertRegex(out.splitlines()[-1], text)
                self.assertEqual("has rejoined" in out, fault == "sound", out)

    def test_takeover_that_changes_the_rate(self):
        self.drill_takeovers(("rate", "had the learning rate.*batches.step"))

    @long
    def test_takeover(self):
        self.drill_takeovers(("sound", "finished after 36 steps"), ("crash", "not survive a takeover.*AssertionError"),
                             ("refused", "not survive a takeover.*JobDiffers"))

    def test_refused_process_is_named(self):
        self.script("train(steps=-1 if ME else 1)")
        self.assertIn("process 1 was refused", self.run_to_end("-n", "2", "--ranks", "1", "fit.py"))

    def test_script_that_is_not_drilled(self):
        self.script("train()")
        self.assertIn("--drill 3 has tested nothing", self.run_to_end("--drill", "3", "fit.py", code=1))


class Forked(Run):
    """A drill at step 3 of the function `case.script(job, index, first)`."""

    def train(self, index, first):
        self.record_warnings()
        os.environ["TRIBUTARY_NATS"] = self.case.cluster.nats
        self.case.script(self.job, index, first)


class Scripts(Jobs):
    def check(self, script, processes=1):
        """The script must pass as the job `…-sound`, and fail as `…-counting`."""
        self.folder, self.script = tempfile.mkdtemp(dir=self.cluster.dir.name), script
        sound, counting = (Forked(self, f"{script.__name__}-{kind}", drill=[3], processes=processes) for kind in ("sound", "counting"))
        self.assertEqual((sound.differs, sound.kills, len(list(sound.folder.glob("*.3.same")))), ("", processes, 1))
        self.assertIn("another gradient", counting.differs)
        return counting.differs

    def test_group(self):
        def group(job, index, first):
            torch.distributed.init_process_group("gloo", f"file://{self.folder}/{job}-{first}", rank=index, world_size=2)
            model, state = torch.nn.parallel.DistributedDataParallel(network()), State(epochs=0, steps=0)
            opt = self.wrap(model, job, steps=6, keep=None if "sound" in job else [])
            for _, batches in opt.epochs(numbered(24), 4, seed=0):
                for x, _ in batches:
                    self.turn(opt, model, x + state.epochs + state.steps)
                    state.steps += 1
                state.epochs += 1

        self.check(group, processes=2)

    @unittest.skipUnless(hasattr(torch._C, "TensorBase"), "NOT RUN: the simulated GPUs need torch 2.2")
    def test_rounding_of_a_device(self):
        def script(job, index, first):
            torch._C._set_deterministic_algorithms("deterministic" in job)
            with GPUs().installed():
                model = network().to(device)
                opt = self.wrap(model, job, steps=5)
                for x, _ in opt.loader(numbered(8), 4, seed=0):
                    opt.zero_grad()
                    (model(x.to(device)).sum() * (1 if first else factor)).backward()
                    opt.step()

        self.folder, self.script = tempfile.mkdtemp(dir=self.cluster.dir.name), script
        for job, device, factor, text in (("slight", "cuda", 1.005, "computes the same"), ("moderate", "cuda", 1.09, "differs by 9.0 %"),
                                          ("large", "cuda", 1.5, "another gradient"), ("deterministic", "cuda", 1.09, "another gradient"),
                                          ("host", "cpu", 1.005, "another gradient")):
            with self.subTest(job):
                run = Forked(self, job, drill=[3], processes=1)
                self.assertEqual(re.findall("computes the same|differs by .* %|another gradient", run.said + run.differs), [text])

    @unittest.skipUnless(HAS_FRAMEWORKS, "NOT RUN: transformers and pytorch_lightning are not installed")
    def test_frameworks(self):
        import lit
        import llama

        def trainer(job, *_):
            count = itertools.count(step=int("counting" in job))
            llama.Trainer(llama.llama(attention_dropout=0.1), llama.arguments(f"{self.folder}/{job}/out", max_steps=5), job=job, ranks=2,
                          train_dataset=llama.examples(), data_collator=lambda batch: llama.collate(batch[:1 + (next(count) > 3)])).train()

        def lightning(job, *_):
            count = itertools.count(step=int("counting" in job))
            module = lit.Module(dropout=0.2, at=lambda module: setattr(module.net[2], "p", 0.2 + next(count) / 100))
            tributary.lightning.adopt(lit.trainer(f"{self.folder}/{job}/out", max_epochs=2), job, ranks=2).fit(module)

        self.assertIn("another batch", self.check(trainer))
        self.check(lightning)

    @long
    @unittest.skipUnless(HAS_FRAMEWORKS, "NOT RUN: transformers and pytorch_lightning are not installed")
    def test_takeover_under_frameworks(self):
        """The leader stays away until the next epoch has begun, and the model keeps its bits."""
        import lit
        import llama

        def trainer(job):
            model = llama.llama(attention_dropout=0.1)
            optimizer = torch.optim.AdamW(model.parameters())
            cycle = torch.optim.lr_scheduler.OneCycleLR(optimizer, 0.01, total_steps=21)
            llama.Trainer(model, llama.arguments(f"{self.folder}/{job}/out", max_steps=20), job=job, ranks=2, optimizers=(optimizer, cycle),
                          train_dataset=llama.examples(), data_collator=llama.collate).train()
            return model

        def lightning(job):
            module = lit.Module(dropout=0.2)
            tributary.lightning.adopt(lit.trainer(f"{self.folder}/{job}/out", max_epochs=4), job, ranks=2).fit(module)
            return module

        def script(job, *_):
            pathlib.Path(self.folder, f"{job}.{os.getpid()}.weights").write_text(str(weights(train(job))))

        self.script = script
        for train, epoch, steps in (trainer, 8, 20), (lightning, 4, 16):
            self.folder = tempfile.mkdtemp(dir=self.cluster.dir.name)
            Forked(self, f"{train.__name__}-calm", processes=1)
            drilled = Forked(self, f"{train.__name__}-drilled", drill=[2])
            self.assertEqual(drilled.differs, "")
            killed, back = map(int, re.search(r"killed at step (\d+), and stays away until step (\d+)", drilled.said).groups())
            self.assertEqual(back, min(killed - killed % epoch + epoch + 1, steps - REJOIN))
            self.assertIn("has rejoined", drilled.said)
            self.assertEqual(len({file.read_text() for file in pathlib.Path(self.folder).glob("*.weights")}), 1)

    def test_drills_that_are_refused(self):
        model = network()
        opt = self.wrap(model, "resumed", steps=9)
        for x, _ in itertools.islice(opt.loader(numbered(8), 4, seed=0), 3):
            self.turn(opt, model, x)
        opt.close()
        cases = {"at step 0 of 3": lambda: self.wrap(model, "short", steps=3),
                 "at step 3 of 9.*--fresh": lambda: self.wrap(model, "resumed", steps=9),
                 "recompute=False": lambda: self.wrap(model, "own", recompute=False, steps=300),
                 "asynchronous": lambda: self.wrap(model, "async", settings={"staleness": -1}, steps=300),
                 "without a rank": lambda: self.wrap(model, "shrink", settings={"on_loss": "shrink"}, steps=300),
                 "DiLoCo": lambda: tributary.DiLoCo(model, torch.optim.SGD(model.parameters(), lr=1), "diloco", every=2, nats=self.cluster.nats, steps=300)}
        for text, join in cases.items():
            with mock.patch.dict(os.environ, TRIBUTARY_RUN_DRILL=json.dumps({"steps": [3], "folder": self.cluster.dir.name})):
                self.assertRaisesRegex(tributary.Invalid, text, join)
            join().close()


if __name__ == "__main__":
    unittest.main()
