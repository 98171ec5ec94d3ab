"""A run that fails says so in its status, and shows its error once."""

import os
import re
import subprocess
import sys
import unittest

import torch

import tributary
from cluster import long
from test_external import WithJobs
from test_run import ROOT, Launch

# Each process is killed once, and the job ends when both serve a rank again. The one that the argument names then fails.
RESTARTED = """
import pathlib, time
from tributary._loop.ending import finish

def at(step):
    if not os.environ.get("TRIBUTARY_RUN_RESTARTED"):
        os.kill(os.getpid(), signal.SIGKILL)
    pathlib.Path(f"back-{ME}").touch()

s = tributary.join("fit", {"w": np.ones(8)}, rule="sgd", lr=0.1, steps=10**6, ranks=2)
try:
    while True:
        work = s.pull()
        at(work.step)
        if 0 in work.ranks and len(work.ranks) == 1 and len(list(pathlib.Path().glob("back-*"))) == 2:
            finish(s, work.step)
            continue
        for rank in work.ranks:
            s.push(rank, {"w": np.ones(8)})
        time.sleep(0.01)
except tributary.Done:
    s.final()
if s._leads == (sys.argv[1] == "leader"):
    open("no/such/folder", "w")
"""


class Status(Launch):
    def test_failed_save_after_a_restart(self):
        self.script(RESTARTED)
        out = self.run_to_end("-n", "2", "fit.py", "leader", code=1)
        self.assertRegex(out.splitlines()[-1], "failed after the job had ended.*FileNotFoundError")
        self.assertIn("FileNotFoundError", self.run_to_end("--fresh", "-n", "2", "fit.py", "other"))


class Output(Launch):
    def tutorial(self, damage):
        text = (ROOT / "examples/tutorial/train.py").read_text()
        self.assertIn("\ndataset = ", text)
        self.script(text.replace("\ndataset = ", f"\n{damage}\ndataset = "), start="")
        return self.run_to_end("-n", "2", "fit.py", code=1)

    def test_tutorial_with_a_nan(self):
        out = self.tutorial("inputs[1700, 3] = float('nan')")
        lines = [line for line in out.splitlines() if not re.search(r"\(for \d+ s\)$", line)]  # These depend on the load.
        self.assertLessEqual(len(lines), 25, out)
        self.assertEqual({os.path.basename(path) for path in re.findall(r'File "(.*)"', out)}, {"fit.py"}, out)
        self.assertRegex(lines[-1], 'job "fit" halted: .* NaN; .* the same command resumes it')
        self.assertNotRegex(out, "failed in every process|tributary resume continues")

    @long
    def test_tutorial_with_a_bad_label(self):
        out = self.tutorial("labels[1700] = 7")
        self.assertEqual((out.count("Traceback"), out.count("restart 3 of 3")), (1, 2), out)
        self.assertLessEqual(out.count("are reset"), 1, out)
        self.assertRegex(out.splitlines()[-1], "failed in every process.*IndexError: Target 7")

    def test_a_loader_process_does_not_join_the_job(self):
        script = """
            import torch, tributary
            if GUARD:
                model = torch.nn.Linear(1, 1)
                opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), steps=2)
                for x in opt.loader(torch.ones(4, 1), batch_size=2, seed=0, num_workers=1):
                    opt.zero_grad()
                    model(x).sum().backward()
                    opt.step()
        """
        self.script(script.replace("GUARD", "True"), start="")
        out = self.run_to_end("-n", "1", "--max-restarts", "0", "fit.py", code=1)
        self.script(script.replace("GUARD", re.search("would join the job again: .* under if (.*?):", out)[1]), start="")
        self.assertIn("finished after 2 steps", self.run_to_end("-n", "1", "fit.py"))

    def frames(self, statement, **variables):
        """Returns the files in the traceback of a script that has no launcher."""
        self.script(f"import tributary\ndef call():\n    {statement}\ncall()", start="")
        done = subprocess.run([sys.executable, "fit.py"], cwd=self.dir, env={**self.env, **variables}, capture_output=True, text=True)
        self.assertEqual(done.returncode, 1, done.stderr)
        return [os.path.basename(path) for path in re.findall(r'File "(.*)"', done.stderr)]

    def test_frames_of_the_package(self):
        for refused in "tributary.delete()", "tributary.local(ranks=0).__enter__()":
            self.assertEqual(self.frames(refused), ["fit.py"] * 2)
        self.assertIn("jobs.py", self.frames("tributary.delete()", TRIBUTARY_TRACEBACK="full"))
        self.assertIn("launch.py", self.frames("tributary.local(ranks='').__enter__()"))  # This error is no refusal.


class StepsWithinBackward(WithJobs):
    servers = 1

    def setUp(self):
        super().setUp()
        self.model = torch.nn.Linear(2, 1)
        self.opt = self.wrap(self.model, torch.optim.SGD(self.model.parameters(), lr=0.1))

    def backward(self):
        self.model(torch.ones(2)).sum().backward()

    def test_no_backward_pass(self):
        self.assertRaisesRegex(tributary.TributaryError, r"call loss.backward\(\) first", self.opt.step)

    def test_gradients_that_were_cleared(self):
        self.backward()
        self.model.zero_grad(set_to_none=True)
        self.assertRaisesRegex(tributary.TributaryError, r"cleared .* steps within backward\(\)", self.opt.step)

    @unittest.skipUnless(hasattr(torch.Tensor, "register_post_accumulate_grad_hook"), "this torch has no such hooks")
    def test_step_in_a_hook(self):
        for p in self.model.parameters():
            p.register_post_accumulate_grad_hook(lambda _: self.opt.step() or self.opt.zero_grad())
        self.assertRaisesRegex(tributary.Refused, r"runs within backward\(\).* remove the hooks", self.backward)


if __name__ == "__main__":
    unittest.main()
