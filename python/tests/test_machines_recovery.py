"""Launchers that recover without a person, and runs that go back to an earlier checkpoint."""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import time
import unittest

from cluster import long
from listed import THREE_BROKERS, TWO_BROKERS_AND_ANOTHER, Machines
from test_run import PROGRAMS

TERMINATED = 128 + signal.SIGTERM
FLAG = "--until-finished"
PRIVATE = """
name: fit
federated: {clients: 100, rounds: 10, fraction_train: 0.1}
privacy: {epsilon: 2, delta: 1e-4, clip: 1}
"""


class Recovery(Machines):
    def replace_with_empty_disks(self, places):
        for i in places:
            lost = self.home(i)
            self.replace(i)
            shutil.rmtree(lost)
        self.forget_steps()
        for i in places:
            self.launch(i, FLAG)

    def resumes_at(self, step):
        self.wait_for("a step", self.pulled)
        self.completes(list(self.latest.values()), ranks=len(self.hosts))
        self.assertEqual(min(self.pulled()), step, self.outputs())

    def give_notices(self, count, places):
        self.prepare(count)
        self.launch_all(FLAG)
        self.reach(13)
        self.preempt([self.latest[i] for i in places])
        self.assertNotIn("keep the folder", self.outputs())
        for path in self.dir.glob("m*/runs/fit/whole/fit.tar"):  # The parts must suffice.
            path.unlink()
        self.replace_with_empty_disks(places)
        self.resumes_at(13)

    def test_two_brokers_get_a_notice(self):
        self.give_notices(4, (1, 2))

    @long
    def test_all_brokers_get_a_notice_and_have_new_addresses(self):
        self.give_notices(4, (0, 1, 2))

    def lose_parts(self, groups):
        """Trains past a local backup, and kills three machines that alone have a part of the later ones."""
        self.prepare(6)
        self.launch_all(FLAG)
        self.reach(13)
        self.wait_for_local_backups()
        self.reach(23, checkpoint=20)
        lost = self.sole_holders(20, groups)
        for i in lost:  # No machine may act on the loss of another.
            self.latest[i].lose_power()
        for i in lost:
            self.latest[i].kill()
        return lost

    def damage_local_backup(self, i):
        path = self.folder(i) / "whole/fit.tar"
        os.truncate(path, path.stat().st_size * 3 // 4)

    @long
    def test_three_brokers_lose_power(self):
        self.replace_with_empty_disks(self.lose_parts(THREE_BROKERS))
        self.resumes_at(10)
        for launcher in self.latest.values():
            self.says(launcher, r"restored at step 10, .* about 1\d steps are repeated")
        self.assertTrue(list(self.dir.glob("m*/runs/fit/cluster/ps-*/fit/left-behind/gen-*-20.shard-*.db")))

    @long
    def test_two_brokers_and_another_lose_power(self):
        lost = self.lose_parts(TWO_BROKERS_AND_ANOTHER)
        damaged = min(set(range(6)) - set(lost))
        self.damage_local_backup(damaged)  # The next machine's file is taken then.
        self.replace_with_empty_disks(lost)
        self.resumes_at(10)
        # A replacement that has fetched an intact copy in time comes before the damaged one, which is then never read.
        if not any("has fetched the backup" in self.latest[i].output for i in range(damaged)):
            self.says(self.latest[5], "warning: the local backup .* cannot be read")

    @long
    def test_damaged_local_backups_end_the_run(self):
        lost = self.lose_parts(TWO_BROKERS_AND_ANOTHER)
        for i in range(6):
            self.damage_local_backup(i)
        self.replace_with_empty_disks(lost)
        self.ends(self.latest.values(), 1)
        self.says(self.latest[5], "no checkpoint is complete")
        self.assertEqual(self.pulled(), [])

    def parts(self, pattern):
        return list(self.dir.glob(f"m*/runs/fit/cluster/ps-*/fit/{pattern}.db"))

    @long
    def test_damaged_parts_cause_no_loop(self):
        self.prepare(3)
        launchers = self.launch_all(FLAG)
        self.reach(13)
        self.preempt(launchers)
        for path in self.parts("gen-*.shard-0"):
            os.truncate(path, path.stat().st_size // 4)
        self.forget_steps()
        self.ends(self.launch_all(FLAG), 1)
        self.assertEqual(self.pulled(), [])
        self.says(self.latest[0], "halted: .* damaged")

    def restores_backup(self, prepare_machine):
        """Starts from a backup of step 20 while a part of the later checkpoints is away, and then brings that back."""
        self.prepare(3)
        launchers = self.launch_all()
        self.reach(13)
        self.wait_for_local_backups()
        self.reach(23, checkpoint=20)
        self.command(0, "backup", "fit", "-o", str(self.dir / "fit.tar"))
        self.reach(33, checkpoint=30)
        self.wait_for_health()
        self.preempt(launchers)
        unmounted = {path: path.read_bytes() for path in self.parts("gen-*-3?.shard-0")}
        for path in unmounted:
            path.unlink()
        prepare_machine()
        (self.dir / "fit.tar").rename(self.home(2) / "fit.tar")
        self.forget_steps()
        self.gate(22)
        launchers = self.launch_all("--from", "fit.tar")
        self.reach(22, checkpoint=20)
        self.assertEqual(min(self.pulled()), 20, self.outputs())
        self.wait_for("the later parts", lambda: self.parts("left-behind/gen-*-33.shard-1"))
        self.preempt(launchers)
        for path, content in unmounted.items():
            path.write_bytes(content)
        self.assertIn("resumes from step 33", self.command(0, "resume", "fit", "--from", "33"))
        self.forget_steps()
        self.launch_all()
        self.resumes_at(33)

    @long
    def test_a_backup_keeps_later_parts(self):
        self.restores_backup(lambda: None)

    @long
    def test_a_backup_on_an_empty_disk_keeps_later_parts(self):
        def lose_all():
            for i in 0, 1:
                (self.folder(i) / "whole/fit.tar").unlink()
            self.lose_disk(2)

        self.restores_backup(lose_all)

    @long
    def test_a_signal_while_waiting_to_resume(self):
        self.prepare(4)
        a, b, c, d = self.launch_all(FLAG)
        self.reach(13)
        self.preempt([b, c])
        for launcher in a, d:
            self.says(launcher, "(?s)waits for the others.*waiting for")
        self.preempt([d])
        self.assertNotIn("keep the folder", self.outputs())  # The first machine has all files, so the other disks may go.
        self.forget_steps()
        self.replace_with_empty_disks([1, 2, 3])
        self.resumes_at(13)

    @unittest.skipUnless(os.geteuid() == 0, "NOT RUN: mounting needs root")
    def test_copies_fail_on_a_full_disk(self):
        self.prepare(4, gate=10)  # The stop then writes no checkpoint. Of three machines, each would have all parts.
        server = self.folder(0) / "cluster/ps-1"
        server.mkdir(parents=True)
        (self.folder(0) / "cluster/machines.lock").touch()
        program = self.program
        self.program = ["unshare", "--mount", "sh", "-c", f'mount -t tmpfs -o size=8m none {server} && exec "$@"', "sh", *program]
        a = self.launch(0)
        self.program = program
        others = [self.launch(i) for i in (1, 2, 3)]
        self.reach(10, on=1)
        subprocess.run(["sh", "-c", f"cat /dev/zero > /proc/{a.process.pid}/root{server}/filler"], capture_output=True)
        for launcher in others:
            launcher.terminate()
        self.ends(others, TERMINATED)
        self.assertIn("warning: keep the folder runs/fit", "".join(launcher.output for launcher in others))

    @long
    @unittest.skipUnless(os.geteuid() == 0 and shutil.which("ip"), "NOT RUN: a partition needs root and iproute2")
    def test_the_older_store_ends_when_the_partition_heals(self):
        self.prepare(3)
        self.hosts = ["10.9.0.1", "10.9.0.2", "10.9.0.3"]
        near, far, program = self.network(), self.network(), self.program

        def launch(side, i):
            self.program = [*side, *program]
            return self.launch(i, FLAG)

        def reaches(side, home, step, field="step"):
            said = subprocess.run([*side, *program, "status", "fit", "--json"], cwd=home, env=self.env, capture_output=True)
            return json.loads(said.stdout or "{}").get(field) == step

        self.connect((near, (1, 100, 101)), (far, (2, 3)))
        a, old, old_home = launch(near, 0), [launch(far, 1), launch(far, 2)], self.home(1)
        self.wait_for_local_backups()
        self.wait_for("step 13", lambda: reaches(near, self.home(0), 13), every=0.5)
        self.ip(far, "link set wire down")
        self.says(a, "does not answer")
        for i in 1, 2:
            self.replace(i)
        new = [launch(near, 1), launch(near, 2)]
        self.gate(33)
        for side, home in (near, self.home(0)), (far, old_home):
            self.wait_for("step 33 in both stores", lambda: reaches(side, home, 33), every=0.5)
        self.wait_for("the checkpoints", lambda: reaches(near, self.home(0), 30, "checkpoint"), every=0.5)
        files = {path: path.read_bytes() for i in range(3) for path in self.folder(i).glob("cluster/ps-*/fit/gen-*-20.*.db")}
        self.forget_steps()
        self.ip(far, "link set wire up")
        self.ends(old, 1)
        self.says(old[0], "has replaced this machine")
        self.assertTrue(files and all(path.read_bytes() == content for path, content in files.items()))
        self.completes([a, *new], ranks=3)
        self.assertGreaterEqual(min(self.pulled()), 33, self.outputs())

    @long
    def test_a_private_job_keeps_the_refusal(self):
        self.prepare(2)
        job = self.dir / "private.yaml"
        job.write_text(PRIVATE)
        submit = [PROGRAMS["TRIBUTARY_PS"], "submit", str(job)]
        self.script(f"import subprocess, time\nsubprocess.run({submit})\ntime.sleep(3600)\n")
        a, b = self.launch_all(FLAG)
        self.wait_for("the job", (self.folder(1) / "cluster/ps-2/fit/submitted.json").exists)
        a.kill()
        self.says(b, "no broker answers|does not answer")
        self.replace_with_empty_disks([0])
        self.says(self.latest[0], "store was lost")
        self.assertTrue(b.runs and "resumes it" not in b.output)

    @long
    def test_a_machine_keeps_trying_while_others_train(self):
        self.prepare(2, steps=2000, gate=2000, pace=0.2)
        script = self.dir / "fit.py"
        check = "import os\nassert not os.path.exists('no-gpu-' + os.environ['TRIBUTARY_LOCAL_RANK'])\nprint('has a GPU')\n"
        script.write_text(check + script.read_text())
        for index in 0, 1:
            (self.home(1) / f"no-gpu-{index}").touch()
        a, b = self.launch_all(FLAG, "-n", "2")
        self.says(b, "(?s)tries again in 10s.*tries again in 20s")
        (self.home(1) / "no-gpu-0").unlink()
        self.wait_for("a step on the second machine", lambda: self.pulled(1))
        self.wait_for("the third failure", lambda: b.output.count("process 1 failed and is not restarted") >= 3)
        (self.home(1) / "no-gpu-1").unlink()
        self.says(b, r"(?s)process 1 starts again.*\[1\] has a GPU")
        self.wait_for("steps of both processes", lambda: len(set(self.pulled(1)[-2:])) == 1)
        for i in 0, 1:
            (self.dir / f"fail-{i}").touch()
        self.ends([a, b], 1)


class GoingBack(Machines):
    def backup_step(self, i):
        listing = subprocess.run(["tar", "-tf", self.folder(i) / "whole/fit.tar"], capture_output=True, text=True).stdout
        return max(map(int, re.findall(r"gen-\d+-(\d+)\.", listing)), default=0)

    def refusal(self, i, *args):
        said = subprocess.run([*self.program, *args], cwd=self.home(i), env=self.env, text=True, capture_output=True)
        self.assertEqual(said.returncode, 1, said.stdout)
        return said.stderr

    def stop(self, launchers):
        self.command(0, "stop", "fit")
        self.gate(max(self.pulled()) + 1)
        self.ends(launchers, 0)

    def test_a_halted_run_goes_back_once(self):
        self.prepare(1)
        script = self.dir / "fit.py"
        healthy = script.read_text()
        script.write_text(healthy.replace('{"w": work.params["w"] -', '{"w": (np.nan if work.step == 25 else work.step > 12) -'))
        halted = self.unlisted()
        self.reach(13, checkpoint=10)
        self.reach(23, checkpoint=20)  # A halt drops a checkpoint that is still being written.
        self.gate(40)
        self.ends([halted], 1)
        command = re.search(r"halted: .* first run: \S+ (resume \S+ --from) start, 10 or 20\n\Z", halted.output)
        self.assertTrue(command, halted.output)
        self.assertIn("--from start, 10 or 20;", self.refusal(0, "resume", "fit", "--from", "15"))
        self.assertIn("without --set and --shards", self.refusal(0, *shlex.split(command[1]), "10", "--set", "steps=50"))
        self.assertIn("resumes from the start", self.command(0, *shlex.split(command[1]), "start"))
        self.assertRegex(self.command(0, "status", "fit"), r"--from start, 10 or 20\nrequested .* back to the start")
        script.write_text(healthy)
        self.gate(3)
        self.forget_steps()
        first = self.unlisted()
        self.wait_for("step 3", lambda: 3 in self.pulled())
        self.preempt([first])
        self.forget_steps()
        self.completes([self.unlisted()], ranks=1)
        self.assertEqual(min(self.pulled()), 3)

    @long
    def test_a_request_counts_on_any_machine_until_the_next_step(self):
        self.prepare(4)
        launchers = self.launch_all()
        self.reach(23, checkpoint=20)
        self.stop(launchers)
        self.assertIn("resumes from step 20", self.command(3, "resume", "fit", "--from", "20"))
        self.forget_steps()
        launchers = self.launch_all()
        self.says(launchers[3], "has gone back to step 20")
        self.reach(22, checkpoint=20)
        self.assertEqual(min(self.pulled()), 20)
        self.stop(launchers)
        self.command(3, "resume", "fit", "--from", "20")
        self.forget_steps()
        launchers = [self.launch(i) for i in range(3)]
        self.reach(26, checkpoint=20)
        late = self.launch(3)
        self.says(late, "warning: .* does not go back to step 20")
        self.assertEqual(min(self.pulled()), 22)
        self.command(3, *shlex.split(re.search(r"repeat: \S+ (.*)", late.output)[1]))
        self.completes([*launchers, late], ranks=4)
        self.assertEqual(min(self.pulled()), 20)

    def test_model_names_an_older_local_backup_and_refuses_an_abandoned_one(self):
        def model_without_parts():
            parts = list(self.folder(0).glob("cluster/ps-1/fit/gen-*.db"))
            for path in parts:
                path.rename(path.with_suffix(".away"))
            said = subprocess.run([*self.program, "model", "fit"], cwd=self.home(0), env=self.env, text=True, capture_output=True)
            for path in parts:
                path.with_suffix(".away").rename(path)
            return said.stderr

        self.prepare(2)
        backup = self.folder(0) / "whole/fit.tar"
        launchers = self.launch_all()
        self.reach(13)
        self.wait_for("the local backup", backup.exists)
        of_step_10 = backup.read_bytes()
        self.preempt(launchers)
        backup.write_bytes(of_step_10)
        self.assertIn("local backup is of step 10; for step 13, copy", model_without_parts())

        self.assertIn("resumes from the start", self.command(0, "resume", "fit", "--from", "start"))
        self.gate(3)
        self.forget_steps()
        launchers = self.launch_all()
        self.reach(3, checkpoint=0)
        self.preempt(launchers)
        backup.write_bytes(of_step_10)
        self.assertIn("has no complete checkpoint and no local backup", model_without_parts())

    @long
    def test_local_backups_are_hourly_and_follow_the_history(self):
        self.prepare(3, steps=60, checkpoint={"every": 10, "keep": 3})
        a, b, c = self.launch_all()
        self.reach(13)
        self.wait_for_local_backups()
        self.reach(33, checkpoint=30)
        for i in 0, 2:
            os.utime(self.folder(i) / "whole/fit.tar", (time.time() - 3601,) * 2)
        self.wait_for("the hourly checkpoints", lambda: self.backup_step(0) == self.backup_step(2) == 30)
        self.assertEqual(self.backup_step(1), 10)

        c.kill()  # It is absent while the job goes back, and while later timelines begin beyond its local backup.
        self.reach(34, checkpoint=30)
        self.command(0, "resume", "fit", "--from", "20")
        self.wait_for("the replacement of the abandoned file", lambda: self.backup_step(0) == 20)
        self.reach(43, checkpoint=40)
        abandoned = (self.folder(2) / "whole/fit.tar").read_bytes()
        c = self.launch(2)
        self.wait_for("that on the machine that was absent", lambda: self.backup_step(2) >= 40)
        self.assertEqual(self.backup_step(1), 10)
        self.wait_for_health()
        self.preempt([a, b, c])

        (self.folder(2) / "whole/fit.tar").write_bytes(abandoned)
        for path in self.folder(2).glob("cluster/ps-3/fit/gen-*.db"):
            path.rename(path.with_suffix(".away"))
        self.assertIn("has no complete checkpoint and no local backup", self.refusal(2, "model", "fit"))
        self.completes(self.launch_all(), ranks=3)

    def test_lost_parts_cost_no_checkpoint(self):
        self.prepare(2)
        launchers = self.launch_all()
        self.reach(23, checkpoint=20)
        self.stop(launchers)
        stopped = self.pulled()[-1]
        self.assertIn("resumes from step 20", self.command(1, "resume", "fit", "--from", "20"))
        for path in self.dir.glob("m*/runs/fit/cluster/ps-*/fit/gen-*-20.shard-0.db"):
            path.unlink()
        self.forget_steps()
        launchers = self.launch_all()
        self.ends(launchers, 1)
        for launcher in launchers:
            self.says(launcher, r"does not go back to step 20, .* the request is withdrawn, .* from step 2[34]\n\Z")
        launchers = self.launch_all()
        self.reach(26, checkpoint=20)
        self.assertRegex(self.refusal(0, "resume", "fit", "--from", "20"), r"no live server has .* --from start or 2[34]\n")
        self.completes(launchers, ranks=2)
        self.assertGreaterEqual(min(self.pulled()), stopped)


class FaultyHardware(Machines):
    def break_gradients(self, condition):
        """Gives the last chunk of a gradient a NaN, so that the shards apply the others."""
        script = self.dir / "fit.py"
        poison = f"+ np.append(np.zeros(4095), np.nan if ME and ({condition}) else 0)"
        script.write_text(script.read_text().replace(".random(4096)})", f".random(4096) {poison}}})"))

    def test_the_job_finishes_without_the_faulty_machine(self):
        self.prepare(2, gate=40)
        self.break_gradients("ME == '0' and work.step >= 13")
        launchers = self.launch_all(FLAG)
        self.completes(launchers, ranks=2)
        self.assertEqual(self.pulled(0), list(range(14)))
        for launcher in launchers:
            self.assertEqual(re.findall(r"the hardware of (\S+) may be faulty", launcher.output), [self.hosts[0]])

    @long
    def test_bad_data_halt_the_job(self):
        self.prepare(2, gate=40)
        self.break_gradients("rank == 1 and work.step == 13")
        launchers = self.launch_all(FLAG)
        self.ends(launchers, 1)
        for launcher in launchers:
            named = re.search(r"not finite on (\S+) \(step 13\) and (\S+) \(step 13\); the cause is the data", launcher.output)
            self.assertTrue(named and sorted(named.groups()) == self.hosts, self.outputs())
            self.assertNotIn("may be faulty", launcher.output)

    @long
    def test_a_restarted_launcher_trains_and_a_later_nan_halts(self):
        self.prepare(3, gate=20)
        self.break_gradients("ME == '2' and work.step in (13, 30) and os.environ['TRIBUTARY_LOCAL_RANK'] == '1'")
        a, b, c = self.launch_all(FLAG, "-n", "2")
        self.says(c, "may be faulty")
        self.reach(20, checkpoint=20)
        self.assertEqual(max(self.pulled(2)), 13)
        c.kill()
        c = self.launch(2, FLAG, "-n", "2")
        self.wait_for_placement(0, "its scripts", lambda s: any(
            w["alive"] and len(w["ranks"] or ()) == 2 and w["name"].startswith("m3-") for w in s["workers"]))
        self.gate(40)
        self.ends([a, b, c], 1)
        self.says(a, "halted: .* step 30")
        self.assertNotIn("so the data", self.outputs())
