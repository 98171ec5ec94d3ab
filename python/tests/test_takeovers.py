"""One lost process does not end a run of `tributary run`, even if the script cannot serve the ranks of another."""

import importlib.util
import json
import re
import signal
import threading
import unittest

import listed
from cluster import long
from test_run import Launch

# What both scripts below do around their loops. The process with the rank `victim` is killed in each step of `kills`.
FAULTS = """
import hashlib, json, os, pathlib, signal, sys, time

PLAN = {"kills": [], "victim": 1, "settings": {}, "steps": 20, "stays_away": False, **json.loads(os.environ["PLAN"])}
ME = int(os.environ["TRIBUTARY_LOCAL_RANK"])

if PLAN["stays_away"] and "TRIBUTARY_RUN_RESTARTED" in os.environ:  # Otherwise it might be back before the takeover.
    while not os.path.exists("raised"):
        time.sleep(0.02)
    time.sleep(PLAN.get("start_takes", 0))

def maybe_die(rank, step):
    if rank == PLAN["victim"] and step in PLAN["kills"] and not os.path.exists(f"killed-{step}"):
        pathlib.Path(f"killed-{step}").touch()
        if "exit" in PLAN:
            sys.exit(PLAN["exit"])
        os.kill(os.getpid(), signal.SIGKILL)
"""

# A loop in numpy, which starts much faster than torch.
ONCE = FAULTS + """
import numpy as np
import tributary

name = {"worker": f"mine-{ME}"} if PLAN.get("named") else {}
s = tributary.join(None, {"w": np.ones(8)}, rule="adamw", lr=0.01, steps=PLAN["steps"], settings=PLAN["settings"], **name)
logged = set()
try:
    while True:
        work = s.pull()
        if work.step == PLAN.get("says"):
            print("at the step")
        for rank in work.ranks:
            maybe_die(rank, work.step)
            if PLAN.get("bug") in (work.step, "at once"):
                raise KeyError("a bug")
            if work.step in logged:
                pathlib.Path("raised").touch()
                raise ValueError(f"step {work.step} was logged before")
            logged.add(work.step)
            s.push(rank, {"w": work.params["w"] - np.random.default_rng([rank, work.step]).random(8)})
except tributary.Done:
    print("result", hashlib.sha256(s.final()["w"].tobytes()).hexdigest())
"""

# The loop of litgpt, which logs with Lightning's monitor after each step.
MONITORED = FAULTS + """
import torch
import tributary
from lightning_fabric import Fabric
from lightning_fabric.utilities.throughput import ThroughputMonitor

torch.manual_seed(0)
fabric = Fabric(accelerator="cpu", devices=1)
model = torch.nn.Linear(8, 4)
opt = tributary.wrap(model, torch.optim.AdamW(model.parameters(), lr=0.01), steps=PLAN["steps"], settings=PLAN["settings"])
optimizer = fabric.setup_optimizers(opt)
monitor = ThroughputMonitor(fabric, window_size=5)
for x in opt.loader(torch.randn(96, 8), batch_size=8, seed=0):
    maybe_die(*opt.unit)
    optimizer.zero_grad()
    fabric.backward(model(x).pow(2).mean())
    optimizer.step()
    try:
        monitor.update(time=time.perf_counter(), batches=opt.version, samples=8 * opt.version)
    except ValueError:
        pathlib.Path("raised").touch()
        raise
print("result", hashlib.sha256(model.weight.detach().numpy().tobytes()).hexdigest())
"""

PATIENCE = 300  # seconds; less than the ten minutes after which scripts stop declining ranks
WAIT = {"on_loss": "wait"}
REASON = "ran once for each rank"


class Plans(Launch):
    side_by_side = True
    text = ONCE

    def setUp(self):
        super().setUp()
        self.script("", start=self.text)

    def launch(self, processes, *flags, **plan):
        self.env["PLAN"] = json.dumps(plan)
        launcher = self.start("-n", str(processes), *flags, "fit.py")
        limit = threading.Timer(PATIENCE, launcher.kill)  # A run that hangs fails with its output.
        limit.start()
        self.addCleanup(limit.cancel)
        return launcher

    def train(self, processes, *flags, code=0, **plan):
        for mark in (*self.dir.glob("killed-*"), *self.dir.glob("raised")):
            mark.unlink()
        return self.finish(self.launch(processes, "--fresh", *flags, **plan), code)

    def survives(self, processes, *flags, **plan):
        """Returns the output of a run with kills, after comparing its result with a calm run's result."""
        calm = self.train(processes, *flags, steps=plan.get("steps", 20))
        out = self.train(processes, "--max-restarts", str(len(plan["kills"])), *flags, **plan)
        self.assertEqual(self.result(out), self.result(calm))
        counted = re.findall(r"restart \d+ of \d+: (.*)", out)
        self.assertEqual(counted, ["signal: killed"] * len(plan["kills"]), out)
        return out

    def survives_a_takeover(self, processes, *flags, exception="was logged before", **plan):
        out = self.survives(processes, *flags, **{"kills": [10], "stays_away": True, **plan})
        self.assertEqual(out.count(REASON), 1, out)
        self.assertRegex(out, rf"process \d failed with .*ValueError: .*{exception}.*: it served \d ranks instead of 1, .* costs no restart")


class Shares(Plans):
    def test_two_processes(self):
        self.survives_a_takeover(2)

    @long
    def test_three_processes_and_further_kills(self):
        for victim in 0, 2:
            self.survives_a_takeover(3, victim=victim, kills=[5, 15, 25], steps=30)

    @long
    def test_machines(self):
        for processes in 2, 3:
            self.survives_a_takeover(processes, "--machines", "1")

    @long
    def test_process_of_another_launcher(self):
        calm = self.result(self.train(2))
        plan = {"kills": [10], "stays_away": True, "settings": {"workers": 2}}
        host = self.launch(1, "--fresh", "--host", "127.0.0.1", "--ranks", "2", **plan)
        command = self.read_until(host, r"on other machines: .*tributary run -n 1 (.*) fit.py")[1].split()
        outs = self.finish(self.launch(1, *command, **plan)), self.finish(host)
        self.assertEqual([self.result(out) for out in outs], [calm] * 2)
        self.assertEqual(re.findall(r"restart \d+ of \d+: (.*)", "".join(outs)), ["signal: killed"])

    @long
    def test_nobody_waits_for_a_process_that_is_gone(self):
        out = self.train(2, "--max-restarts", "0", code=1, kills=[10])
        self.assertRegex(out, f"{REASON}.* pass settings=")
        self.assertIn("the script failed in every process", out)

    @long
    def test_bug_is_counted(self):
        """A restarted process may have both ranks when it meets the bug again."""
        out = self.train(2, "--max-restarts", "2", code=1, bug=10)
        self.assertEqual((out.count("] KeyError: 'a bug'"), out.count(REASON)), (6, 0), out)


class Waiting(Plans):
    def test_restarted_process_keeps_its_name(self):
        self.assertNotIn(REASON, self.survives(2, kills=[10], settings=WAIT))

    @long
    def test_three_processes(self):
        self.assertNotIn(REASON, self.survives(3, kills=[5, 15], victim=0, settings=WAIT))

    @long
    def test_machines(self):
        """Both scripts end, and so does the worker that they share."""
        self.survives_a_takeover(2, "--machines", "1", settings=WAIT)

    @long
    def test_list_of_machines(self):
        flags = "--machines", "localhost", "--port", str(listed.Machines.free_ports(self))
        self.survives_a_takeover(2, *flags, settings=WAIT)
        out = self.train(1, "--max-restarts", "0", *flags, code=1, kills=[10], victim=0, settings=WAIT)
        self.assertIn("keeps rank 0 for process 0, which has failed for good", out)

    @long
    def test_name_lasts_through_ctrl_c(self):
        plan = {"settings": WAIT, "steps": 10**6, "says": 5}
        first = self.launch(2, **plan)
        self.read_until(first, "at the step")
        first.send_signal(signal.SIGINT)
        step = int(re.search(r"stopped at step (\d+)", self.finish(first, 130))[1])
        out = self.finish(self.launch(1, **plan), 1)
        self.assertIn("keeps rank 1 for process 1, which -n 1 does not start", out)
        self.assertIn(f"finished after {step + 10} steps", self.finish(self.launch(2, settings=WAIT, steps=step + 10)))

    @long
    def test_joining_launcher_keeps_its_name(self):
        self.env["TMPDIR"] = str(self.dir)
        plan = {"settings": {**WAIT, "workers": 2}, "steps": 10**6}
        host = self.launch(1, "--host", "127.0.0.1", "--ranks", "2", **plan)
        command = ["--job", "fit", "--ranks", "2", "--creds", self.read_until(host, r"the jobs: .* --creds (\S+)")[1]]
        guest = self.launch(1, *command, says=5, **plan)
        self.read_until(guest, "at the step")
        guest.send_signal(signal.SIGINT)
        self.finish(guest, 130)
        out = self.finish(self.launch(1, "--max-restarts", "0", *command, bug="at once", **plan), 1)
        self.assertRegex(out, r"keeps rank \d for process 0, which has failed for good: .*a bug")
        self.assertIn("stopped at step", self.finish(host))

    @long
    def test_job_stops_without_the_process(self):
        for flags, plan, text in ((["--max-restarts", "0"], {}, "failed for good: signal: killed"),
                                  (["--max-restarts", "0"], {"named": True}, "failed for good: signal: killed"),
                                  ([], {"exit": 0}, "exited before the job's end")):
            out = self.train(2, *flags, code=1, kills=[10], settings=WAIT, **plan)
            self.assertRegex(out, rf"on_loss: wait, and keeps rank 1 for process \d, which has {text}")
            self.assertIn("stopped at step 10 of 20", out)


@long
class SeveralMachines(listed.Machines):
    def train(self, processes, restarts=1, **plan):
        """Returns the output of all launchers."""
        for mark in (*self.home(0).glob("killed-*"), *self.home(0).glob("raised")):
            mark.unlink()
        self.env["PLAN"] = json.dumps(plan)
        launchers = self.launch_all("--fresh", "-n", str(processes), "--max-restarts", str(restarts))
        self.ends(launchers, 0)
        return "".join(launcher.output for launcher in launchers)

    def survives(self, machines, processes, *plans):
        self.prepare(machines, shared=True)
        self.script("", start=ONCE)
        calm = self.result(self.train(processes))
        for plan in plans:
            out = self.train(processes, kills=[10], **plan)
            self.assertEqual(self.result(out), calm)
            self.assertEqual(re.findall(r"restart \d+ of \d+: (.*)", out), ["signal: killed"], out)
            if plan.get("stays_away"):
                self.assertIn(REASON, out)

    def test_another_machine_gets_the_rank(self):
        self.survives(3, 1, {"stays_away": True}, {"settings": WAIT})

    def test_slow_restarts_swap_no_ranks(self):
        """With replicas, a new worker computes a pushed rank again, so each swap would end another script."""
        self.prepare(3, shared=True)
        self.script("", start=ONCE)
        calm = self.result(self.train(1))
        out = self.train(1, restarts=2, victim=0, kills=[5, 15], stays_away=True, start_takes=4)
        self.assertEqual(self.result(out), calm)
        self.assertEqual(re.findall(r"restart \d+ of \d+: (.*)", out), ["signal: killed"] * 2, out)

    def test_two_processes_on_each(self):
        self.survives(2, 2, {"stays_away": True, "victim": 3}, {"stays_away": True, "settings": WAIT})


@long
@unittest.skipUnless(importlib.util.find_spec("lightning_fabric"), "needs Lightning")
class ThroughputMonitor(Plans):
    text = MONITORED

    def test_takeover(self):
        self.survives_a_takeover(2, exception="Expected the value to increase")

    def test_drill_fails(self):
        out = self.train(2, "--drill", "3", code=1)
        self.assertRegex(out, f"does not survive a takeover: .*Expected the value to increase.*{REASON}")


if __name__ == "__main__":
    unittest.main()
