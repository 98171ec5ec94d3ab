"""What a long run on spot machines meets: replacements, shifted lists, lost disks, evictions and requeues."""

import fcntl
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import unittest

from cluster import long
from listed import THREE_BROKERS, TWO_BROKERS_AND_ANOTHER, Machines

TERMINATED = 128 + signal.SIGTERM
needs_mounts = unittest.skipUnless(os.geteuid() == 0, "NOT RUN: mounting needs root")


class Spot(Machines):
    def status(self, i):
        return json.loads(self.command(i, "status", "fit", "--json"))

    def launch_with_mount(self, i, mount):
        """Starts a launcher that sees the result of a mount command."""
        self.program = ["unshare", "--mount", "sh", "-c", mount + ' && exec "$@"', "sh", *self.program]
        launcher = self.launch(i)
        del self.program
        return launcher


class Replacements(Spot):
    def test_evicted_machines_are_replaced(self):
        self.prepare(3, shared=True)
        a, b, c = self.launch_all("--until-finished")
        self.reach(13)
        self.preempt([b, c])
        self.says(a, "waits for the others and resumes")
        self.forget_steps()
        for i in 1, 2:
            self.replace(i)
            self.launch(i, "--until-finished")
        self.completes(list(self.latest.values()), ranks=3)
        self.assertEqual(min(self.pulled()), 13)
        self.assertFalse((self.folder(0) / "whole").exists())

    @long
    def test_all_brokers_are_replaced(self):
        self.prepare(4)
        script = self.dir / "fit.py"
        script.write_text("import os; print('pid', os.getpid(), os.environ['TRIBUTARY_NATS'])\n" + script.read_text())
        first_list, last = ",".join(self.hosts), self.launch_all("-n", "2")[3]
        self.reach(13)
        for i in range(3):
            lost = self.hosts[i]
            self.latest[i].kill()
            self.replace(i)
            self.launch(i, "-n", "2")
            self.says(last, f"{self.hosts[i]} has joined, and replaces {lost}")
            self.reach(14 + i, on=3)
            self.wait_for_health()
        os.kill(int(re.search(r"pid (\d+)", last.output)[1]), signal.SIGKILL)
        self.says(last, r"pid \d+ " + ",".join(f"tls://{host}:24222" for host in self.hosts[:3]))
        self.forget_steps()
        for step in range(17, 35):  # The script gets a rank in the first step after it has joined.
            self.reach(step)
            if self.pulled(3).count(step - 1) == 2:
                break
        self.assertLess(step, 34, self.outputs())
        for i in range(4):
            self.assertEqual(self.status(i)["step"], step)
        self.assertEqual(sum(w["name"].startswith("m4-") for w in self.status(3)["workers"]), 1)
        last.kill()
        self.says(self.launch(3, "-n", "2", "--machines", first_list), "is ready")
        self.completes(list(self.latest.values()), ranks=8, bundle=2)

    @long
    def test_a_replaced_machine_wakes_up(self):
        self.prepare(3)
        a, b, c = self.launch_all()
        self.reach(13)
        self.replace(1)
        self.ends([self.launch(1)], 1)
        self.says(self.latest[1], r"\A.*has that entry and answers.*\n\Z")
        b.lose_power()
        new = self.launch(1)
        self.says(new, "is ready")
        self.reach(23, checkpoint=20)
        self.wait_for_health()
        self.reach(25)
        rollbacks = self.status(0)["rollbacks"]
        b.signal_all(signal.SIGCONT)
        self.ends([b], 1)
        self.says(b, f"{self.hosts[1]} has replaced this machine")
        self.reach(33, checkpoint=30)
        self.assertEqual(self.status(0)["rollbacks"], rollbacks, self.outputs())
        self.completes([a, new, c], ranks=3)


class Files(Spot):
    @long
    def test_the_list_moves_up(self):
        self.prepare(5)
        launchers = self.launch_all()
        self.reach(13)
        self.wait_for_local_backups()
        self.preempt(launchers)
        said = subprocess.run([*self.program, "model", "fit"], cwd=self.home(0), env=self.env, capture_output=True)
        self.assertIn(b"local backup is of step 10; for step 13, copy", said.stderr)
        self.strike(2)
        self.forget_steps()
        self.completes(self.launch_all("--from", "runs/fit/whole/fit.tar"), ranks=5)
        self.assertIn("is not needed", self.outputs())
        self.assertEqual(min(self.pulled()), 13)

    def test_two_machines_of_a_shared_folder_die(self):
        self.prepare(5, shared=True, timeouts={"replace": "4s"}, replicas=1)
        self.launch_all()
        self.reach(13)
        for i in self.sole_holders(10, itertools.product(range(3), (3, 4))):
            self.latest.pop(i).kill()
        self.completes(list(self.latest.values()), ranks=5)

    def lose_three_disks(self, groups):
        self.prepare(6)
        self.launch_all()
        self.reach(13)
        self.wait_for_local_backups()
        self.reach(23, checkpoint=20)
        lost = self.sole_holders(20, groups)
        for i in lost:  # No machine may act on the loss of another.
            self.latest[i].signal_all(signal.SIGSTOP)
        for i in lost:
            self.latest[i].kill()
            self.replace(i)
        return [launcher for launcher in self.latest.values() if launcher.runs]

    @long
    def test_three_of_six_disks_are_lost(self):
        launcher = self.lose_three_disks(TWO_BROKERS_AND_ANOTHER)[0]
        self.says(launcher, "end all launchers, and start them again: .* local backup of step 10")
        for other in self.latest.values():
            other.terminate()
        self.ends(self.latest.values(), 1, TERMINATED, -signal.SIGKILL)
        self.forget_steps()
        self.completes(self.launch_all(), ranks=6)
        self.assertEqual(min(self.pulled()), 10)

    @long
    def test_three_disks_are_lost_with_the_store(self):
        others = self.lose_three_disks(THREE_BROKERS)
        for launcher in others:
            launcher.terminate()
        self.ends(others, 1)
        self.forget_steps()
        self.completes(self.launch_all("--from", "runs/fit/whole/fit.tar"), ranks=6)  # as release 0.5.0 advised
        self.assertEqual(min(self.pulled()), 10)

    @long
    def test_a_local_backup_that_fails_gets_a_warning(self):
        self.prepare(2)
        (self.folder(0) / "whole/fit.tar").mkdir(parents=True)  # No file can take the place of a folder.
        self.completes(self.launch_all(), ranks=2)
        self.says(self.latest[0], "warning: this machine keeps no new local backup")

    @long
    @needs_mounts
    def test_model_and_backup_after_the_end_and_a_full_disk(self):
        self.prepare(4)
        whole = self.folder(0) / "whole"
        whole.mkdir(parents=True)
        full = self.launch_with_mount(0, f"mount -t tmpfs -o size=4k none {whole}")
        self.completes([full, *map(self.launch, (1, 2, 3))], ranks=4)
        self.says(full, "warning: this machine keeps no new local backup .* no space left")
        digest = self.digest(self.dir)  # of the undisturbed process
        self.assertEqual(self.digest(self.home(1)), digest)
        self.assertIn("at step 40", self.command(2, "backup", "fit"))
        self.run_to_end("--ranks", "4", "--fresh", "--from", str(self.home(2) / "fit.tar"), "fit.py")
        self.assertEqual(self.digest(self.dir), digest)


class Schedulers(Spot):
    @long
    def test_until_finished_ends_after_a_stop_or_the_step_timeout(self):
        self.prepare(2)
        a, b = self.launch(0), self.launch(1, "-n", "0", "--until-finished", "--step-timeout", "10s")
        self.reach(13)
        self.preempt([a])
        self.ends([b], 1)
        self.says(b, "has waited for the step timeout of 10s")
        launchers = self.launch_all("--until-finished")
        self.reach(15)
        self.command(0, "stop", "fit")
        self.gate(16)
        self.ends(launchers, 0)
        self.assertNotIn("unfinished", launchers[0].output)
        self.completes(self.launch_all("--until-finished"), ranks=1)

    def test_the_second_fold_is_refused(self):
        self.prepare(2)
        self.arguments = "--fold", "0"
        self.completes(self.launch_all(), ranks=2)
        self.arguments = "--fold", "1"
        self.ends(self.launch_all(), 1)
        self.arguments = "--fold", "0", "--log-dir", "other"
        launchers = self.launch_all()
        self.ends(launchers, 1)
        for launcher in launchers:
            self.says(launcher, "has finished in an earlier launch.*--job NAME.*--fresh")
            self.assertNotIn("got its model", launcher.output)
        for advice in ["--fresh"], ["--job", "second", "--dir", "runs/fit"]:
            self.forget_steps()
            self.completes(self.launch_all(*advice), ranks=2)
            self.assertEqual(min(self.pulled()), 0)

    @long
    @needs_mounts
    def test_keys_made_in_advance_are_read_only(self):
        self.prepare(2)
        self.command(0, "keys", "runs/fit/keys", "--address", f"{self.hosts[0]}:24222")
        keys = self.folder(0) / "keys"
        shutil.copytree(keys / "broker", self.folder(1) / "keys/broker")
        shutil.copy(keys / "operator.creds", self.folder(1) / "keys")
        self.completes([self.launch_with_mount(0, f"mount --bind -o ro {keys} {keys}"), self.launch(1)], ranks=2)

    @long
    def test_locks_outlive_their_machine(self):
        self.prepare(3, shared=True)
        a, b, c = self.launch_all()
        self.reach(13)
        b.kill()
        names = "machine-2/lock", "cluster/ps-2/lock", "cluster/broker-2/broker.lock"
        locks = [open(self.folder(1) / name) for name in names]
        for lock in locks:
            fcntl.flock(lock, fcntl.LOCK_EX)
        self.replace(1)
        b = self.launch(1)
        for name, lock in zip(names, locks):
            self.says(b, f"waiting for the lock runs/fit/{name}")
            lock.close()
        self.says(b, "is ready")
        self.completes([a, b, c], ranks=3)
