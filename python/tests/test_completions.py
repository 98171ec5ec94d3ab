"""Without `tributary run`, a new launch does not take the result of a completed one, and a late process does."""

import gc
import os
import pathlib
import subprocess
import sys
import time
import unittest
import weakref
from unittest import mock

import torch

import tributary
from cluster import PYTHONPATH
from test_epochs import Jobs, network, numbered, warnings
from tributary._base import exits as of_exits
from tributary._launch import completions

REFUSAL = "has finished in an earlier launch, so nothing would be trained"
SRUN = {"SLURM_JOB_ID": "7", "SLURM_STEP_ID": "0"}
TORCHRUN = {"TORCHELASTIC_RUN_ID": "none", "MASTER_PORT": "29500", "GROUP_RANK": "1"}

CHILDREN = """
import multiprocessing, sys
import numpy as np

def child(steps):
    import tributary
    session = tributary.join(f"child-{steps}", {"w": np.ones(2)}, rule="sgd", lr=0.1, steps=steps, ranks=1)
    from tributary._launch import completions
    completions.note_leader(sys.argv[0], steps, 1)
    if steps == 1:
        raise OSError("the model is not saved")
    sys.exit(steps == 2)  # torch.multiprocessing.spawn turns an exception into that.

if __name__ == "__main__":
    for steps, method in enumerate(["fork", "spawn", "forkserver"], 1):
        process = multiprocessing.get_context(method).Process(target=child, args=[steps])
        process.start()
        process.join()
        print(int(process.exitcode), flush=True)
"""


class Completions(Jobs):
    def setUp(self):
        patch = mock.patch.dict(completions._led, clear=True)
        patch.start()
        self.addCleanup(patch.stop)

    def launch(self, job, environment, steps=2, exits=True, late=False):
        """Runs a script as if its process had just begun, or with `late` before all others. Returns whether it leads."""
        began = 0.0 if late else time.time()
        with mock.patch.dict(os.environ, environment), mock.patch.object(completions, "_began", lambda: began), warnings():
            model = network()
            opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), job, steps=steps, ranks=2, nats=self.cluster.nats)
            for x, _ in opt.loader(numbered(16), 2, seed=0):
                self.turn(opt, model, x)
            if exits:
                completions._record(list(completions._led))
            completions._led.clear()
            return opt.leads

    def test_srun(self):
        self.launch("srun", SRUN, exits=False)
        self.assertTrue(self.launch("srun", {**SRUN, "SLURM_STEP_ID": "1"}))  # It repeats the save that the first has missed.
        self.launch("srun", {**SRUN, "SLURM_STEP_ID": "1"})
        later = {**SRUN, "SLURM_JOB_ID": "8"}
        self.launch("srun", later, late=True)
        self.assertRaisesRegex(tributary.Invalid, REFUSAL, self.launch, "srun", later)
        self.launch("srun", {**later, "TRIBUTARY_ACCEPT_RESULT": "1"})
        self.launch("srun", later, steps=3)

    def test_torchrun(self):
        self.launch("torchrun", TORCHRUN)
        self.assertFalse(self.launch("torchrun", {**TORCHRUN, "GROUP_RANK": "0", "TORCHELASTIC_RESTART_COUNT": "1"}))
        self.assertRaisesRegex(tributary.Invalid, REFUSAL, self.launch, "torchrun", TORCHRUN)

    def test_a_process_that_is_started_by_hand_may_be_late(self):
        for _ in range(2):
            self.launch("several", {})

    def test_one_process_that_is_started_by_hand(self):
        script = ("import sys, torch, tributary\nmodel = torch.nn.Linear(1, 1)\n"
                  "opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), 'alone', steps=1, nats=sys.argv[1])\n"
                  "for x in opt.loader(torch.ones(2, 1), 1): model(x).sum().backward(); opt.step()")
        subprocess.run([sys.executable, "-c", script, self.cluster.nats], check=True, capture_output=True, env={**os.environ, "PYTHONPATH": PYTHONPATH})
        model = torch.nn.Linear(1, 1)
        with mock.patch.object(sys, "argv", ["-c", self.cluster.nats]), warnings():
            opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), "alone", steps=1, nats=self.cluster.nats)
            self.assertTrue(opt.ended)  # This process is older than that record.
            opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), "alone", steps=1, nats=self.cluster.nats)
            with mock.patch.object(completions, "_began", time.time):
                self.assertRaisesRegex(tributary.Invalid, REFUSAL, lambda: opt.ended)

    def test_a_child_of_multiprocessing_that_fails_has_not_completed(self):
        script = self.cluster.path("children.py")
        pathlib.Path(script).write_text(CHILDREN)
        env = {**os.environ, "PYTHONPATH": PYTHONPATH, "TRIBUTARY_NATS": self.cluster.nats}
        done = subprocess.run([sys.executable, script], capture_output=True, text=True, env=env)
        self.assertEqual(done.stdout.split(), ["1", "1", "0"], done.stderr)
        self.assertEqual([steps for steps in (1, 2, 3) if completions.completion_of(script, steps)], [3])

    def test_watching_the_exit_keeps_no_object_of_the_caller(self):
        """An optimizer that a script drops has to give up its ranks at once, and not with the next collection."""
        def caller():
            model = network()
            of_exits.watch()
            return weakref.ref(model)

        gc.disable()
        self.addCleanup(gc.enable)
        self.assertIsNone(caller()())

    def test_blocks_of_local(self):
        def block():
            with tributary.local(self.cluster.path("run")), warnings():
                model = network()
                opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), steps=2)
                for x, _ in opt.loader(numbered(16), 2, seed=0):
                    self.turn(opt, model, x)

        block()
        self.assertRaisesRegex(tributary.Invalid, REFUSAL, block)


if __name__ == "__main__":
    unittest.main()
