"""Scripts that hang, and timeouts.step, with real processes."""

import importlib.util
import os
import pathlib
import signal
import subprocess
import sys
import unittest
from unittest import mock

import numpy as np

import listed
import test_run
import tributary
import tributary._worker
from cluster import Cluster, long, until
from proxy import Proxy

HANGING = pathlib.Path(__file__).with_name("hanging.py")
ONCE = """
import ctypes, time

def at(step):
    if step == 30 and ME == int(os.environ["TRIBUTARY_LOCAL_WORLD_SIZE"]) - 1 and not os.path.exists("hung"):
        print(os.getpid(), file=open("hung", "w"), flush=True)
        %s  # here

train(at)
"""
HOLD_GIL = "ctypes.PyDLL(None).sleep(3600)"
SLOW_BATCH = test_run.FIT.replace("s.push(", "time.sleep(10 * ((rank, work.step) == (0, 30))); s.push(")


def has_ended(pid):
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except OSError:
        return True


def needs(module):
    return unittest.skipUnless(importlib.util.find_spec(module), f"NOT RUN: {module} is not installed")


class Case(test_run.Launch):
    def assert_shows(self, out, script, mark):
        lines = (self.dir / script).read_text().splitlines()
        number = next(i for i, line in enumerate(lines, 1) if line.endswith(f"# {mark}"))
        self.assertIn(f'{script}", line {number} in', out)

    def recovers(self, *command, timeout="3s", calm=("--ranks", "2"), flags=()):
        """Runs a script that hangs once, compares its model with an undisturbed run's, and returns its output."""
        out = self.run_to_end("-n", "2", *flags, "--step-timeout", timeout, *command)
        self.assertIn("the limit of timeouts.step", out)
        until(lambda: has_ended(int((self.dir / "hung").read_text())))
        self.assertEqual(self.result(out), self.result(self.run_to_end("--fresh", *flags, *calm, *command)))
        return out


class UnderRun(Case):
    def test_native_code_holds_the_gil(self):
        self.script(ONCE % HOLD_GIL)
        self.assert_shows(self.recovers("fit.py", timeout="2s"), "fit.py", "here")

    @long
    def test_the_only_process_sleeps(self):
        self.script(ONCE % "time.sleep(3600)")
        out = self.run_to_end("--step-timeout", "2s", "fit.py")
        self.assert_shows(out, "fit.py", "here")
        self.assertIn("restart 1 of 3: rank 0 timed out in step 30", out)
        self.assertEqual(self.result(out), self.result(self.run_to_end("--fresh", "fit.py")))

    @long
    def test_sigstop(self):
        self.script(ONCE % "os.kill(os.getpid(), signal.SIGSTOP)")
        self.assertIn("stopped by a signal", self.recovers("fit.py"))

    @long
    def test_three_timeouts_end_the_run_and_the_flag_resumes_it(self):
        self.script("import time\ntrain()", start=SLOW_BATCH)
        out = self.run_to_end("-n", "4", "--max-restarts", "0", "--step-timeout", "2s", "fit.py", code=1)
        self.assertRegex(out, "rank 0 timed out 3 times in step 30: .* --step-timeout")
        self.assertIn("stopped at step 30 of 40, with a checkpoint", out)
        out = self.run_to_end("--step-timeout", "0s", "--ranks", "4", "fit.py")
        self.assertIn("changes timeouts.step", out)
        self.script("train()")
        self.assertEqual(self.result(out), self.result(self.run_to_end("--fresh", "--ranks", "4", "fit.py")))

    @long
    def test_the_time_after_the_job_is_free(self):
        self.script("import time\ntrain()\nwhile ME and not os.path.exists('seen'): time.sleep(0.05)")
        run = self.start("-n", "2", "--step-timeout", "2s", "fit.py")
        self.read_until(run, "waiting for process 1 to exit")
        (self.dir / "seen").touch()
        self.finish(run)

    @long
    def test_without_the_field_only_stacks_are_printed(self):
        self.script("""
            import ctypes, faulthandler
            if ME:
                sys.exit(3)
            os.environ["TRIBUTARY_LOCAL_WORLD_SIZE"] = "1"
            faulthandler.dump_traceback_later(80)
            train(lambda step: step == 30 and print("interrupted", ctypes.PyDLL(None).sleep(85)))  # here
        """)
        out = self.run_to_end("-n", "2", "--max-restarts", "0", "fit.py")
        ours, _, own = out.partition("Timeout (0:01:20)")
        self.assert_shows(ours, "fit.py", "here")
        self.assertEqual(ours.count("set timeouts.step"), 1, out)
        self.assertIn("interrupted 0", own)
        self.assertIn("1 of 2 processes train, without the failed process 1", out)

    @long
    def test_a_launcher_without_a_broker_ends(self):
        self.script("import time\ntrain(lambda step: print('step', step) or time.sleep(0.1), steps=9999)")
        self.env["TRIBUTARY_TOKEN"] = "shared"
        first = self.start("--ranks", "2", "--step-timeout", "8s", "--host", "127.0.0.1", "fit.py")
        address = self.read_until(first, r"on other machines: .*--nats (\S+)")[1]
        self.read_until(first, "step 1")
        second = self.start("--ranks", "2", "--nats", address, "fit.py")
        self.read_until(second, r"\] step")
        first.send_signal(signal.SIGSTOP)  # As after a loss of power, its connections stay open.
        out = self.finish(second, code=1)
        self.assertRegex(out, r"waiting for shard \d+: no answer .* server ps-1 at 127.0.0.1:\d+")
        self.assertIn(f"no broker has answered at {address} for 8s", out)


@long
class OnListedMachines(listed.Machines):
    def test_timeouts_on_all_machines_count_together(self):
        self.prepare(4, shared=True)
        self.script("import time\ntrain()", start=SLOW_BATCH)
        launchers = self.launch_all("--step-timeout", "3s", "--max-restarts", "0")
        self.ends(launchers, 1)
        for launcher in launchers:
            self.says(launcher, "rank 0 timed out 3 times in step 30")

    def test_timeouts_of_unlisted_machines_count_together(self):
        self.prepare(2, shared=True)
        self.script("""
            import time
            s = tributary.join(None, {"w": np.ones(8)}, steps=9999, ranks=3)
            if os.environ["MACHINE"] != "9":
                s.close()
                print("submitted")
                time.sleep(3600)
            for turn in range(9999):
                work = s.pull()
                turn == 1 and print("warm")
                for rank in work.ranks:
                    time.sleep(3600 if rank == 0 and os.path.exists("hang") else 0.05)
                    s.push(rank, work.params)
        """)
        launchers = [self.launch(i, "-n", str(i), "--step-timeout", "5s") for i in range(2)]
        self.says(launchers[1], "submitted")
        others = [self.unlisted("--creds", "runs/fit/keys/workers.creds", "--max-restarts", "0") for _ in range(3)]
        for other in others:
            self.says(other, "warm")
        (self.home(0) / "hang").touch()
        self.ends(launchers, 1)
        for launcher in launchers:
            self.says(launcher, "rank 0 timed out 3 times")


@long
class WithTorch(Case):
    def check(self, kind, **options):
        self.assert_shows(self.recovers(str(HANGING), kind, timeout="8s", **options), HANGING, kind)

    def test_loader(self):
        self.check("loader")

    def test_backward(self):
        self.check("backward")

    def test_backward_with_a_shared_worker(self):
        self.check("backward", flags=("--machines", "1"), calm=("--bundle", "2"))

    def test_group(self):
        self.check("group", calm=("-n", "2"))

    @needs("transformers")
    def test_trainer(self):
        self.check("trainer")

    @needs("pytorch_lightning")
    def test_lightning(self):
        self.check("lightning")


class OnACluster(Case):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(1, "--direct=off")
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self):
        super().setUp()
        self.job = self._testMethodName[:40]
        variables = {"NATS": self.cluster.nats, "JOB": self.job, "STEP_TIMEOUT": "2s", "RANKS": "1"}
        self.env.update({"TRIBUTARY_" + name: value for name, value in variables.items()})

    def python(self, text, code, launcher=()):
        self.script(text, start=test_run.FIT.replace('int(os.environ["TRIBUTARY_LOCAL_RANK"])', "0"))
        command = [sys.executable, *launcher, "fit.py"]
        done = subprocess.run(command, cwd=self.dir, env=self.env, text=True, capture_output=True)
        self.assertEqual(done.returncode, code, done.stderr)
        return done.stderr

    def test_the_field_is_no_difference(self):
        def join(**timeouts):
            settings = {"timeouts": timeouts} if timeouts else {}
            return tributary.join(self.job, {"w": np.zeros(2)}, steps=300, nats=self.cluster.nats, settings=settings)

        with join(step="1h", worker="1m") as first:
            first.pull()
            join().close()
            join(worker="1m").close()
            with self.assertLogs("tributary") as logs:
                join(step="2h").close()
                with mock.patch.dict(os.environ, TRIBUTARY_STEP_TIMEOUT="0s"):
                    join(step="2h").close()
        self.assertRegex("".join(logs.output), "1h0m0s .* this process has 2h0m0s.* this process has 0s")

    @long
    def test_a_script_fails_and_status_says_why(self):
        out = self.python("""
            import subprocess
            train(lambda step: step == 30 and subprocess.run(["sleep", "3600"]))  # here
        """, code=1)  # The output ends only when the child has been killed too.
        self.assert_shows(out, "fit.py", "here")
        self.assertRegex(self.cluster.ps("status", self.job), r"worker \S+ gave up .* step 30 .* timeouts.step")

    @long
    def test_the_script_keeps_all_signals(self):
        out = self.python(f"""
            import ctypes, time
            def at(step):
                for number in range(signal.SIGRTMIN, signal.SIGRTMAX + 1):
                    signal.signal(number, signal.SIG_DFL)
                step == 30 and {HOLD_GIL}
            train(at)
        """, code=-signal.SIGKILL)
        self.assertIn("shows no stacks", out)

    @long
    def test_a_wait_in_another_job_does_not_count(self):
        self.python("""
            late = {"workers": 2, "timeouts": {"start": "6s"}}
            train(lambda step: step == 30 and tributary.join("late", {"w": np.ones(2)}, steps=300, ranks=2, settings=late).pull())
        """, code=0)

    @long
    def test_a_slow_transfer_does_not_count(self):
        proxy = Proxy(self.cluster.nats, rate=100_000)  # A gradient takes 6.4 s.
        self.addCleanup(proxy.close)
        settings = {"timeouts": {"step": "2s", "worker": "1m"}}
        tributary.join(self.job, {"w": np.ones(160_000)}, nats=self.cluster.nats, steps=2, settings=settings).close()
        self.env["TRIBUTARY_NATS"] = proxy.nats
        self.python("""
            with tributary.join(None, {"w": np.ones(160_000)}, steps=2) as s:
                for step in range(2):
                    assert s.push(0, s.pull().params)
                s.flush()
        """, code=0)

    @long
    def test_a_suspended_machine_does_not_count(self):
        self.python("""
            def at(step):
                both = " ".join(f"{w.process.pid} {w.pid}" for w in tributary._worker._live)
                step == 30 and os.system(f"kill -STOP {both}; sleep 6; kill -CONT {both}; sleep 0.2")
            train(at)
        """, code=0)

    @long
    def test_torchrun_restarts_the_script(self):
        out = self.python("""
            import time
            train(lambda step: step == 30 and os.environ["TORCHELASTIC_RESTART_COUNT"] == "0" and time.sleep(3600))  # here
        """, code=0, launcher=["-m", "torch.distributed.run", "--max_restarts=1", "--master_addr=127.0.0.1",
                               "--master_port=0", "--redirects=1", "--tee=1"])
        self.assert_shows(out, "fit.py", "here")
        self.assertIn("resuming at step 30", out)

    @long
    def test_a_learner_fails(self):
        out = self.python("""
            import time, torch
            model = torch.nn.Linear(64, 64)
            opt = tributary.DiLoCo(model, torch.optim.SGD(model.parameters(), lr=0.1), every=4, fragments=2, steps=99)
            for step in range(99):
                model(torch.ones(64)).sum().backward()
                opt.inner.step()
                step == 5 and time.sleep(3600)  # here
        """, code=1)
        self.assert_shows(out, "fit.py", "here")

    @long
    def test_a_site_fails(self):
        out = self.python("""
            import time
            class Client:
                rounds = 0
                def get_parameters(self, config):
                    return [np.zeros(2, np.float32)]
                def fit(self, parameters, config):
                    self.rounds += 1
                    self.rounds == 2 and time.sleep(3600)  # here
                    return parameters, 1, {}
            job = os.environ["TRIBUTARY_JOB"]
            least = {f"min_{kind}_nodes": 1 for kind in ("available", "train", "evaluate")}
            tributary.submit(job, Client(), federated={"clients": 1, "rounds": 3, **least})
            del os.environ["TRIBUTARY_STEP_TIMEOUT"]
            tributary.run_client(job, Client(), name="a")
        """, code=1)
        self.assert_shows(out, "fit.py", "here")
        self.assertIn("worker a gave up", self.cluster.ps("status", self.job))
