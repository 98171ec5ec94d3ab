"""`tributary run` and `tributary.local`, with real processes."""

import fcntl
import os
import pathlib
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import textwrap
import unittest
import urllib.request
from unittest import mock

import numpy as np

import tributary
from cluster import PS, PYTHONPATH, until
from tributary._worker import program

ROOT = pathlib.Path(__file__).parents[2]
PROGRAMS = {"TRIBUTARY_PS": os.path.abspath(PS), "TRIBUTARY_WORKER": os.path.abspath(program())}

# A job in numpy, which starts much faster than torch. A test appends its own at(step), and the call of train.
FIT = """
import hashlib, os, signal, sys
import numpy as np
import tributary

ME = int(os.environ["TRIBUTARY_LOCAL_RANK"])

def train(at=lambda step: None, steps=40):
    s = tributary.join(os.environ["TRIBUTARY_JOB"], {"w": np.ones(8)}, rule="adamw", lr=0.01, steps=steps, ranks=int(os.environ["TRIBUTARY_RANKS"]))
    try:
        while True:
            work = s.pull()
            at(work.step)
            for rank in work.ranks:
                s.push(rank, {"w": work.params["w"] - np.random.default_rng([rank, work.step]).random(8)})
    except tributary.Done:
        print("result", hashlib.sha256(s.final()["w"].tobytes()).hexdigest())
"""


def is_unlocked(path):
    """Reports whether all processes that have locked a file have ended."""
    with open(path) as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
    return True


class Launch(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="tributary-")
        self.addCleanup(folder.cleanup)
        self.dir = pathlib.Path(folder.name)
        inherited = {k: v for k, v in os.environ.items() if not k.startswith("TRIBUTARY_")}
        self.env = {**inherited, **PROGRAMS, "PYTHONPATH": PYTHONPATH, "OMP_NUM_THREADS": "1"}

    def script(self, text, start=FIT):
        (self.dir / "fit.py").write_text(start + textwrap.dedent(text))

    def start(self, *args):
        p = subprocess.Popen([sys.executable, "-m", "tributary", "run", *args], env=self.env, cwd=self.dir, text=True,
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.addCleanup(p.__exit__, None, None, None)
        self.addCleanup(p.kill)
        return p

    def read_until(self, p, pattern):
        seen = ""
        for line in p.stdout:
            seen += line
            if found := re.search(pattern, line):
                return found
        self.fail(f"no {pattern!r} in:\n{seen}")

    def finish(self, p, code=0):
        out = p.stdout.read()
        self.assertEqual(p.wait(), code, out)
        return out

    def run_to_end(self, *args, code=0):
        return self.finish(self.start(*args), code)

    def result(self, out):
        """The digest of the final parameters, which all processes agree on."""
        found = set(re.findall(r"^\[\d+\] result (\w+)$", out, re.M))
        self.assertEqual(len(found), 1, out)
        return found.pop()


class Run(Launch):
    def test_arguments_and_variables(self):
        self.script("""
            import os, sys
            print(sys.argv[1:], *(os.environ["TRIBUTARY_" + k] for k in ("JOB", "RANKS", "LOCAL_RANK")), os.environ["OMP_NUM_THREADS"])
            print("distributed:", [k for k in ("RANK", "LOCAL_RANK", "WORLD_SIZE", "MASTER_ADDR") if k in os.environ], end="")
        """, start="")
        del self.env["OMP_NUM_THREADS"]
        self.env["GOMAXPROCS"] = "6"
        out = self.run_to_end("-n", "2", "fit.py", "--fresh", "-n", "a b")
        for i in range(2):
            self.assertIn(f"[{i}] ['--fresh', '-n', 'a b'] fit 2 {i} 3\n", out)
            self.assertIn(f"[{i}] distributed: []\n", out)

    def test_scripts_of_an_inner_launcher_end(self):
        """As under torchrun, the script has a session of its own. Either launcher is killed."""
        self.script("""
            import fcntl, os, signal, subprocess, sys
            lock = open("lock", "w")
            fcntl.flock(lock, fcntl.LOCK_EX)
            subprocess.Popen(["sleep", "300"], stdout=lock, stderr=lock, start_new_session=True)
            os.kill(os.getpid() if sys.argv[1] == "inner" else os.getppid(), signal.SIGKILL)
            signal.pause()
        """, start=f"#!{sys.executable}")
        (self.dir / "fit.py").rename(self.dir / "inner").chmod(0o755)
        self.env["TMPDIR"] = str(self.dir)
        for victim, code in ("inner", 1), ("outer", -signal.SIGKILL):
            self.run_to_end("--max-restarts", "0", "inner", victim, code=code)
            until(lambda: is_unlocked(self.dir / "lock"), 120)

    def test_finished_job_and_fresh(self):
        self.script("train()")
        first = self.run_to_end("fit.py")
        self.assertIn('job "fit" finished after 40 steps', first)
        self.script("tributary.join('fit', {'w': np.ones(8)}).pull()")  # Done is not caught, as with Optimizer
        again = self.run_to_end("-n", "2", "--ranks", "1", "--accept-result", "fit.py").splitlines()
        self.assertEqual(len(again), 2, again)  # after the line that every run begins with
        self.assertRegex(again[1], "--fresh starts over")
        self.script("train()")
        self.assertEqual(self.result(self.run_to_end("--fresh", "fit.py")), self.result(first))

    def test_other_arguments(self):
        self.script("train(lambda step: step == int(sys.argv[-1]) and sys.exit())")
        self.assertIn("stopped at step 3", self.run_to_end("fit.py", "--data=a", "--hf_token", "first", "--quit", "3"))
        out = self.run_to_end("--accept-result", "fit.py", "--hf_token", "second", "--data", "a", "--quit", "99")
        self.assertIn("continues with other arguments: it had --quit 3 where this run has --quit 99\n", out)
        self.assertNotIn("other arguments", self.run_to_end("fit.py", "--data", "a", "--hf_token=third", "--quit", "99"))
        other = "fit.py", "--data", "b", "--hf_token=third", "--quit", "99"
        out = self.run_to_end(*other, code=1)
        self.assertRegex(out.splitlines()[-1], "--job NAME .* --fresh .* --accept-result .*it had --data a where this run has --data b")
        self.assertNotIn("restart", out)
        self.run_to_end("--accept-result", *other)
        self.assertIn('"second" finished', self.run_to_end("--job", "second", *other))
        self.assertNotIn("other arguments", self.run_to_end("--fresh", *other))

    def test_script_that_joins_no_job(self):
        self.script("if sys.argv[1:]: train()")
        self.assertNotIn("joined a job", self.run_to_end("-n", "2", "fit.py", "train"))
        self.assertIn("none of the 2 processes joined a job", self.run_to_end("-n", "2", "fit.py"))
        self.assertNotIn("joined a job", self.run_to_end("fit.py"))

    def test_changed_script_is_told_about_fresh(self):
        self.script("train(lambda step: step == 3 and sys.exit())")
        self.run_to_end("fit.py")
        self.script("train()", start=FIT.replace("ones(8)", "ones(9)"))
        self.assertRegex(self.run_to_end("fit.py", code=1).splitlines()[-1], "JobDiffers.*--fresh deletes the job in runs/fit")

    def test_invalid_arguments_are_not_tried_again(self):
        self.script("train()", start=FIT.replace("adamw", "no-such-rule"))
        self.assertEqual(self.run_to_end("fit.py", code=1).count("Traceback"), 1)

    def test_backups_are_refused_on_its_one_server(self):
        self.script('tributary.join("j", {"w": np.ones(8)}, rule="sgd", lr=0.1, steps=3, replicas=2)')
        self.assertIn("Invalid: backups need two servers, and tributary run starts one", self.finish(self.start("-n", "1", "fit.py"), 1))

    def test_killed_process_is_restarted_with_the_same_result(self):
        self.script("""
            import hashlib, os, signal, sys
            import torch, tributary

            torch.manual_seed(0)
            data = torch.utils.data.TensorDataset(torch.randn(256, 4), torch.randn(256, 1))
            model = torch.nn.Sequential(torch.nn.Linear(4, 8), torch.nn.Dropout(0.2), torch.nn.Linear(8, 1))
            opt = tributary.Optimizer(model, "fit", rule="adamw", lr=0.01, steps=30, ranks=2)
            for x, y in opt.loader(data, batch_size=8, seed=0):
                if opt.unit == (1, 12) and "kill" in sys.argv and not os.path.exists("killed"):
                    open("killed", "w").close()
                    os.kill(os.getpid(), signal.SIGKILL)
                opt.zero_grad(); ((model(x) - y) ** 2).mean().backward(); opt.step()
            print("result", hashlib.sha256(b"".join(p.detach().numpy().tobytes() for p in model.parameters())).hexdigest())
        """, start="")
        killed = self.run_to_end("fit.py", "kill")  # with one process, only its restart can finish the job
        self.assertIn("process 0 failed, restart 1 of 3: signal: killed", killed)
        self.assertRegex(killed, r"resuming at step 12 of 30 with its parameters\n")  # with no advice to start over
        self.assertEqual(self.result(killed), self.result(self.run_to_end("-n", "2", "--fresh", "fit.py")))

    def test_fails_if_all_processes_fail(self):
        self.script("raise ValueError('no data')", start="")
        out = self.run_to_end("-n", "2", "--max-restarts", "1", "fit.py", code=1)
        self.assertEqual(len(re.findall(r"^\[[01]\] Traceback", out, re.M)), 1, out)
        self.assertEqual(len(re.findall(r"^\[[01]\] ValueError: no data \(same traceback as", out, re.M)), 3, out)
        self.assertRegex(out.splitlines()[-1], "failed in every process.*ValueError: no data")

    def test_others_take_over_from_a_process_that_fails(self):
        self.script("""
            import time

            def at(step):
                if ME == 1:
                    sys.exit(3)
                while not os.path.exists("go"):
                    time.sleep(0.01)

            train(at)
        """)
        p = self.start("-n", "2", "--max-restarts", "0", "fit.py")
        self.read_until(p, "process 1 failed and is not restarted")
        (self.dir / "go").touch()
        self.assertIn("finished after 40 steps", self.finish(p))

    def test_failure_after_training_is_not_hidden_by_a_restart(self):
        self.script("train()\nopen('no/such/folder', 'w')")
        out = self.run_to_end("fit.py", code=1)
        self.assertNotIn("restart", out)
        self.assertIn("FileNotFoundError", out.splitlines()[-1])

    def test_ctrl_c_stops_and_the_same_command_resumes(self):
        self.script("""
            def at(step):
                if step >= 5 and os.path.exists("hold"):
                    print("at work")
                    __import__("time").sleep(0.05)  # the job lasts until the test stops it
            train(at, steps=600)
        """)
        (self.dir / "hold").touch()
        p = self.start("-n", "2", "fit.py")
        self.read_until(p, "at work")
        p.send_signal(signal.SIGINT)
        out = self.finish(p, 130)
        self.assertNotRegex(out, "result|Traceback")  # the code after the loop has not run
        step = int(re.search(r'job "fit" stopped at step (\d+) of 600', out)[1])
        self.assertGreater(step, 4)
        (self.dir / "hold").unlink()
        resumed = self.run_to_end("-n", "2", "fit.py")
        self.assertIn(f'resuming job "fit" from its checkpoint at step {step} of 600', resumed)
        self.assertIn("with its parameters; to start over, use tributary run --fresh", resumed)
        self.assertEqual(self.result(resumed), self.result(self.run_to_end("--ranks", "2", "--fresh", "fit.py")))

    def test_ctrl_c_stops_learners(self):
        """The stop must not wait for the learners' timeout, which is longer than the launcher's patience here."""
        self.script("""
            import torch, tributary

            model = torch.nn.Linear(4, 1)
            inner = torch.optim.AdamW(model.parameters())
            learner = tributary.DiLoCo(model, inner, every=4, steps=100_000, fragments=1, settings={"timeouts": {"worker": "10m"}})
            for i, (x,) in enumerate(learner.loader(torch.utils.data.TensorDataset(torch.ones(64, 4)), global_batch=8, seed=0)):
                inner.zero_grad(); model(x).sum().backward(); inner.step()
                if i == 30:
                    print("at work")
        """, start="")
        p = self.start("fit.py")
        self.read_until(p, "at work")
        p.send_signal(signal.SIGINT)
        self.assertRegex(self.finish(p, 130), 'job "fit" stopped at step [1-9]')

    def test_killed_launcher_leaves_no_process(self):
        """The script and a child of it hold a lock, which is free when both are gone. The next run resumes the job."""
        self.script("""
            import fcntl, subprocess
            def at(step):
                if step == 5 and "hang" in sys.argv:
                    lock = open("held", "w")
                    fcntl.flock(lock, fcntl.LOCK_EX)
                    signal.signal(signal.SIGTERM, signal.SIG_IGN)
                    subprocess.Popen([sys.executable, "-c", "import signal; signal.pause()"], pass_fds=[lock.fileno()])
                    print("holding")
                    signal.pause()
            train(at)
        """)
        p = self.start("fit.py", "hang")
        self.read_until(p, "holding")
        self.assertIn("another process is using", self.run_to_end("--fresh", "fit.py", code=1))
        p.kill()
        p.wait()

        def released():
            with open(self.dir / "held") as lock:
                try:
                    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except BlockingIOError:
                    return False
            return True

        until(released)
        self.assertIn("finished after 40 steps", self.run_to_end("fit.py"))

    def test_second_machine_runs_the_printed_command(self):
        """The first launcher's process does not train, so the job finishes through the second launcher, with a worker's file."""
        self.script("""
            import time
            if os.environ["TRIBUTARY_RUN"] == "own":
                tributary.join("fit", {"w": np.ones(8)}, rule="adamw", lr=0.01, steps=40, ranks=2).close()
            if os.environ["TRIBUTARY_RUN"] == "joined":
                train()
                sys.exit(os.path.exists("fail"))
            while os.environ["TRIBUTARY_RUN"] == "own" and not os.path.exists("go"):
                time.sleep(0.01)
        """)
        first = self.start("--host", "127.0.0.1", "--ranks", "2", "--web", "--http", "127.0.0.1:0", "fit.py")
        words = shlex.split(self.read_until(first, "on other machines: .* tributary run (.*)")[1])
        page = self.read_until(first, r"watch it at +(\S+)")[1]
        browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
        with browser.open(page) as answer:
            self.assertIn(b"<html", answer.read())
        port = (self.dir / "runs/fit/port").read_text().strip()
        self.assertIn("uses TLS and admits only", self.run_to_end("--nats", f"127.0.0.1:{port}", "fit.py", code=1))
        self.assertRegex(words[words.index("--creds") + 1], "keys/workers.creds$")
        (self.dir / "fail").touch()  # a script that fails after the job has ended is not restarted
        self.assertRegex(self.run_to_end(*words, code=1), r"result \w+\n.*failed in every process")
        (self.dir / "go").touch()
        self.assertIn('job "fit" finished', self.finish(first))


class Local(Launch):
    def setUp(self):
        super().setUp()
        patch = mock.patch.dict(os.environ, PROGRAMS, TRIBUTARY_TOKEN="of-another-cluster")
        patch.start()
        self.addCleanup(patch.stop)

    @staticmethod
    def train(steps):
        """Makes some steps of a job, leaves its session open, and returns the session and the first step."""
        s = tributary.join("fit", {"w": np.ones(2)}, rule="sgd", lr=0.1, steps=100, ranks=1)
        first = s.pull().step
        for _ in range(steps):
            s.push(0, {"w": np.ones(2)})
            s.pull()
        return s, first

    def test_without_a_folder_every_block_starts_over(self):
        before = dict(os.environ)
        for _ in range(2):
            with tributary.local() as address:
                self.assertEqual(os.environ["TRIBUTARY_NATS"], address)
                self.assertEqual(self.train(3)[1], 0)
            self.assertEqual(dict(os.environ), before)

    def test_with_a_folder_the_next_block_resumes(self):
        with tributary.local(self.dir):
            session, _ = self.train(7)
            with self.assertRaisesRegex(tributary.TributaryError, "another process is using"), tributary.local(self.dir):
                pass
        self.assertIsNotNone(session._worker.process.poll())
        with self.assertLogs("tributary") as logs, tributary.local(self.dir):
            self.assertEqual(self.train(0)[1], 7)
        self.assertIn("at step 7 of 100", "".join(logs.output))


if __name__ == "__main__":
    unittest.main()
