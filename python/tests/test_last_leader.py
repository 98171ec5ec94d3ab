"""A launch has one last leader."""

import subprocess
import sys

import test_run

# Process 0 crashes near the end, and returns when the other process has gone. The script needs no torch, for speed.
LATE = """
import pathlib, time
from tributary._launch import last_leader

crashed, other = pathlib.Path("crashed"), pathlib.Path("other")
if ME == 1 or os.environ.get("OTHER_MACHINE"):
    train(lambda step: wait(pathlib.Path("back").exists) if step == 39 else None)
    last_leader.LastLead("fit").keep()
    os.symlink(str(os.getpid()), other)
    sys.exit(int(sys.argv[1]))
if not crashed.exists():
    crashed.touch()
    train(lambda step: os._exit(3) if step == 5 else None)
pathlib.Path("back").touch()
wait(lambda: other.is_symlink() and not os.path.exists("/proc/" + os.readlink(other)))
wait(lambda: sys.argv[1] == "0" or not os.path.exists(last_leader._mark("fit")))
print("leads", last_leader.LastLead("fit").take())
"""
WAIT = """
def wait(condition):
    while not condition():
        time.sleep(0.02)
"""
TORCHRUN = """
import os, sys
from tributary._launch import last_leader

print(last_leader.LastLead("fit").take())
assert sys.argv[1] == "succeeds"
"""


class LastLeader(test_run.Launch):
    def test_a_restarted_process_does_not_lead_after_a_success(self):
        self.script(WAIT + LATE)
        self.assertIn("[0] leads False", self.finish(self.start("-n", "2", "fit.py", "0")))

    def test_the_first_process_leads_first(self):
        self.script("""
            from unittest import mock
            import tributary._core.session
            with mock.patch("os.getpid", lambda: 9 - ME):  # Processes start in any order.
                name = tributary._core.session._name()
            s = tributary.join("fit", {"w": np.ones(8)}, rule="sgd", lr=0.1, steps=1, worker=name)
            for rank in s.pull().ranks:
                print("rank", rank)
                s.push(rank, {"w": np.ones(8)})
            s.pull()
        """)
        self.assertIn("[0] rank 0", self.run_to_end("-n", "2", "fit.py"))

    def test_it_leads_after_a_failure(self):
        self.script(WAIT + LATE)
        self.assertIn("[0] leads True", self.finish(self.start("-n", "2", "fit.py", "1"), code=1))

    def test_it_does_not_lead_after_another_machine(self):
        self.script(WAIT + LATE)
        self.env["TRIBUTARY_TOKEN"] = "shared"
        first = self.start("--machines", "2", "--host", "127.0.0.1", "fit.py", "0")
        address = self.read_until(first, r"on other machines: .*--nats (\S+)")[1]
        self.env["OTHER_MACHINE"] = "1"
        self.finish(self.start("--machines", "2", "--nats", address, "fit.py", "0"))
        self.assertIn("[0] leads False", self.finish(first))

    def test_attempts_of_torchrun(self):
        env = {**self.env, "TMPDIR": str(self.dir), "TORCHELASTIC_RUN_ID": "none", "TORCHELASTIC_MAX_RESTARTS": "3"}
        for launch, attempt, end, leads in ("a", 0, "fails", True), ("a", 1, "succeeds", True), ("a", 2, "succeeds", False), ("b", 0, "succeeds", True):
            env.update(TORCHELASTIC_RESTART_COUNT=str(attempt), MASTER_PORT=str(29500 + attempt),
                       TORCHELASTIC_ERROR_FILE=str(self.dir / f"none_{launch}" / f"attempt_{attempt}" / "0" / "error.json"))
            done = subprocess.run([sys.executable, "-c", TORCHRUN, end], env=env, capture_output=True, text=True)
            self.assertEqual(done.stdout.strip(), str(leads), done.stderr)
