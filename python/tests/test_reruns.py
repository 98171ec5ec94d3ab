"""What a launch does with the job of an earlier one: a finished job is no cache, and the length is the user's."""

import os
import re
import subprocess
import unittest

import numpy as np

import tributary
from cluster import PS, long
from listed import Machines
from test_arguments import WithCluster
from test_run import Launch

# The result is the number in the file "target". It uses numpy, which starts much faster than torch.
FILE = """
import os, sys
import numpy as np
import tributary

def train(job=None, steps=2, **options):
    target, did = float(open("target").read()), "loaded"
    try:
        with tributary.join(job, {"w": np.zeros(1)}, rule="sgd", lr=1, steps=steps, **options) as s:
            while True:
                work = s.pull()
                if str(work.step) == os.environ.get("STOP_AT"):
                    sys.exit()
                for rank in work.ranks:
                    s.push(rank, {"w": work.params["w"] - target})
                did = "trained"
    except tributary.Done:
        print(did)

if os.path.exists("steps"):
    train.__defaults__ = None, int(open("steps").read())
"""

LOOP = """
import os, sys, torch, tributary

def main(last=None, code=0):
    model = torch.nn.Linear(1, 1)
    opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), steps=200)
    for x, in opt.loader(torch.utils.data.TensorDataset(torch.arange(8.0)[:, None] / 8), 2):
        if opt.leads and opt.version == last and not os.path.exists("failed"):
            if code:
                open("failed", "w").close()
            return code
        opt.zero_grad()
        model(x).square().mean().backward()
        opt.step()
    print("end", opt.version)

sys.exit(main(*map(int, sys.argv[1:] or open("plan").read().split())))
"""


class WithTarget(Launch):
    def setUp(self):
        super().setUp()
        self.env = {k: v for k, v in self.env.items() if not re.match("SLURM|KUBERNETES", k)}
        self.write("target", 1)
        self.script("train()", start=FILE)

    def write(self, name, value):
        (self.dir / name).write_text(str(value))

    def ps(self, *args):
        return subprocess.run([os.path.abspath(PS), *args], cwd=self.dir, env=self.env, check=True, capture_output=True, text=True).stdout

    def weight(self, path):
        self.ps("model", path, "-o", "w.safetensors")
        return np.frombuffer((self.dir / "w.safetensors").read_bytes()[-4:], np.float32).item()


class Completed(WithTarget):
    side_by_side = True

    def test_same_command_trains_again(self):
        self.script("print('seed', np.random.rand())\ntrain()", start=FILE)
        first = self.run_to_end("-n", "2", "fit.py")
        for n in 1, 2:
            self.write("target", n + 1)
            out = self.run_to_end("-n", "2", "fit.py")
            self.assertIn(f"starts over; the earlier run is now in runs/fit/earlier-{n}", out)
            self.assertNotRegex(out, "loaded|failed|warning|Traceback")
            self.assertNotEqual(re.findall("seed .*", out)[-1], re.findall("seed .*", first)[-1])
        self.assertEqual([self.weight(f"runs/fit{x}") for x in ("/earlier-1", "/earlier-2", "")], [1, 2, 3])

    def test_other_model_trains_again(self):
        self.run_to_end("fit.py")
        self.script("train()", start=FILE.replace("zeros(1)", "zeros(2)"))
        self.assertRegex(self.run_to_end("fit.py"), r"starts over[\s\S]*trained")
        self.assertRegex(self.run_to_end("fit.py", "--log-dir", "other"), r"starts over[\s\S]*trained")

    def test_more_steps_continue_and_the_result_can_be_accepted(self):
        self.script("train()\ntrain()", start=FILE)  # The second call comes to the job as a restarted process does.
        self.run_to_end("fit.py")
        self.assertIn("loaded", self.run_to_end("--accept-result", "fit.py"))
        self.write("steps", 4)
        out = self.run_to_end("fit.py")
        self.assertRegex(out, r"continues from step 2[\s\S]*trained[\s\S]*loaded")
        self.assertNotIn("starts over;", out)
        self.assertIn("the earlier run is now in", self.run_to_end("fit.py"))

    def test_launch_without_its_save_or_its_last_job_has_not_completed(self):
        self.script("train('a')\nif os.path.exists('full'): raise OSError\ntrain('b', 4)", start=FILE)
        self.write("full", "")
        self.run_to_end("fit.py", code=1)
        (self.dir / "full").unlink()
        self.env["STOP_AT"] = "3"
        self.assertRegex(self.run_to_end("fit.py"), r'loaded[\s\S]*"b" stopped at step 3')
        del self.env["STOP_AT"]
        self.assertRegex(self.run_to_end("fit.py"), r"loaded[\s\S]*trained")
        self.assertEqual(self.run_to_end("fit.py").count("trained"), 2)

    def test_another_script_may_read_the_model(self):
        self.run_to_end("fit.py")
        self.write("read.py", FILE + "train()")
        for _ in range(2):
            self.assertIn("loaded", self.run_to_end("--job", "fit", "read.py"))
        self.assertIn("trained", self.run_to_end("fit.py"))

    def test_refusals(self):
        self.run_to_end("fit.py")
        self.env["SLURM_JOB_ID"] = "7"
        out = self.run_to_end("fit.py", code=1)
        self.assertRegex(out, "finished in an earlier launch.*SLURM_JOB_ID.*more steps.*--job NAME.*--fresh.*--accept-result")
        self.assertNotIn("restart", out)
        del self.env["SLURM_JOB_ID"]
        self.assertIn("several machines", self.run_to_end("--host", "127.0.0.1", "fit.py", code=1))
        self.run_to_end("--job", "other", "--dir", "runs/fit", "fit.py")
        self.assertIn('also has job "other"', self.run_to_end("fit.py", code=1))
        self.assertEqual(self.weight("runs/fit/fit"), 1)

    def test_list_refuses_unless_it_runs_until_finished(self):
        command = "--machines", "127.0.0.1", "--port", str(Machines.free_ports(self))
        self.run_to_end(*command, "fit.py")
        self.assertIn("several machines", self.run_to_end(*command, "fit.py", code=1))
        self.assertIn("loaded", self.run_to_end(*command, "--until-finished", "fit.py"))

    def test_stopped_job_refuses_other_arguments(self):
        self.write("steps", 4)
        self.env["STOP_AT"] = "2"
        self.run_to_end("fit.py", "--fold", "1")
        out = self.run_to_end("fit.py", "--fold", "2", code=1)
        self.assertRegex(out, "made 2 steps with other arguments.*--job NAME.*--fresh.*--accept-result.*--fold 1 .* --fold 2")
        self.run_to_end("fit.py", "--fold", "1", "--log-dir", "elsewhere")
        self.run_to_end("--accept-result", "fit.py", "--fold", "2")
        self.write("steps", 6)
        self.env["STOP_AT"] = "3"
        self.assertIn("stopped at step 3 of 6", self.run_to_end("fit.py", "--fold", "3"))
        self.run_to_end("fit.py", "--fold", "4", code=1)


class Left(WithTarget):
    side_by_side = True

    def test_job_stops_where_its_leader_ends(self):
        self.script(LOOP, start="")
        self.write("plan", "5")
        out = self.run_to_end("-n", "2", "fit.py")
        step = int(re.search(r'stopped at step (\d+) of 200, with a checkpoint; the same command resumes it\n$', out)[1])
        self.assertNotIn("end", re.findall(r"\] (\w+)", out))
        self.write("plan", step)
        self.assertRegex(self.run_to_end("fit.py", code=1), f"without a step of job \"fit\", which is unfinished at step {step}.*keep=")
        self.write("plan", "20 3")
        self.assertRegex(self.run_to_end("fit.py"), r"restart 1 of 3[\s\S]*end 200")

    def test_job_without_a_step_does_not_replace_the_weights(self):
        self.script(LOOP, start="")
        self.write("plan", "0")
        self.run_to_end("fit.py", code=1)
        self.script(LOOP.replace("    opt = ", "    torch.nn.init.ones_(model.weight)\n    opt = "), start="")
        self.write("plan", "2")
        self.assertIn("other-start", self.run_to_end("fit.py", code=1))
        self.run_to_end("--fresh", "fit.py")


class LeftOnList(Machines):
    @long
    def test_all_launchers_end_and_the_same_command_continues(self):
        self.prepare(2, shared=True)
        self.script(LOOP, start="")
        for plan, text in ("5", "stopped at step"), ("-1", "finished after 200 steps"):
            (self.home(0) / "plan").write_text(plan)
            launchers = self.launch_all("--until-finished")
            self.ends(launchers, 0)
            for launcher in launchers:
                self.says(launcher, text)


class OnCluster(WithCluster, WithTarget):
    def launch(self, *args, code=0, where="."):
        (self.dir / where).mkdir(exist_ok=True)
        home = self.dir
        try:
            self.dir = home / where
            self.write("target", 1)
            return self.run_to_end("--nats", self.cluster.nats, *args, str(home / "fit.py"), code=code)
        finally:
            self.dir = home

    def test_new_launch_is_refused_and_a_late_machine_is_not(self):
        part = "--job", "shared", "--ranks", "2"
        self.script("train(settings={'workers': 1})", start=FILE)
        self.launch(*part)
        self.assertIn("finished in an earlier launch", self.launch(*part, code=1))
        self.assertIn("loaded", self.launch(*part, where="late"))
        self.assertIn("finished in an earlier launch", self.launch("--job", "shared", "-n", "2", where="new", code=1))

    def test_same_command_continues_a_job_that_its_leader_has_left(self):
        self.script(LOOP, start="")
        self.write("plan", "5")
        self.assertRegex(self.launch("--job", "left"), r"stopped at step 5 of 200.*\n$")
        self.write("plan", "-1")
        self.assertIn("end 200", self.launch("--job", "left"))

    def test_new_job_needs_its_length(self):
        def join(**length):
            return tributary.join("length", {"w": np.zeros(1)}, nats=self.cluster.nats, **length)

        with self.assertRaisesRegex(tributary.Invalid, "has no length.*steps="):
            join()
        join(steps=7).close()
        with join() as session:
            self.assertEqual(session.steps, 7)


if __name__ == "__main__":
    unittest.main()
