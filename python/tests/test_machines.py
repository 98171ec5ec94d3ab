"""`tributary run --machines LIST`: each event of docs/internals/launchers.md, with real launchers."""

import os
import pathlib
import re
import shutil
import signal
import subprocess
import unittest
import urllib.request

import tributary
from cluster import long
from listed import Machines

TERMINATED, INTERRUPTED = 128 + signal.SIGTERM, 128 + signal.SIGINT


class Losses(Machines):
    @long
    def test_first_machine_dies(self):
        self.prepare(3, shared=True, timeouts={"replace": "2s"}, replicas=1)
        first, *others = self.launch_all()
        self.reach(13)
        first.kill()
        self.completes(others, ranks=3)
        for launcher in others:
            self.says(launcher, r"back to the checkpoint at step 10; \d+ steps are repeated")
            self.says(launcher, rf"ran on {self.hosts[0]} and on .*\n\Z")

    def test_power_and_disk_are_lost_and_the_machine_returns(self):
        self.prepare(4, replicas=1)
        first, *others = self.launch_all("-n", "2", "--fresh")
        self.reach(13)
        first.lose_power()
        self.reach(23, checkpoint=20, on=1)
        self.says(others[2], rf"ps-1 on {self.hosts[0]} is replaced: .* step 10; \d+ steps are repeated")
        first.kill()
        shutil.rmtree(self.folder(0))
        self.forget_steps()
        first = self.launch(0, "-n", "2", "--fresh")
        self.says(first, "waiting for the keys: copy the folder")
        self.copy_keys(0, source=1)
        self.says(first, "this machine joins it")
        self.wait_for_shards(0, range(4))
        self.wait_for("ranks on the first machine", lambda: self.pulled(0))
        self.completes([first, *others], ranks=8, bundle=2)
        self.assertEqual(min(self.pulled()), 23)
        self.assertNotRegex(self.outputs(), "level=|reconnecting")

    def test_all_are_killed_and_a_majority_resumes(self):
        self.prepare(3)
        launchers = self.launch_all()
        self.reach(13)
        for launcher in launchers:
            launcher.lose_power()
        for launcher in launchers:
            launcher.kill()
        self.forget_steps()
        self.completes([self.launch(2), self.launch(1)], ranks=3)
        self.assertEqual(min(self.pulled()), 10)
        late = self.launch(0, "--wait", "1s")
        self.ends([late], 1)
        self.says(late, "probably come too late")
        self.lose_disk(0)
        late = self.launch(0, "--wait", "1s")
        self.says(late, "if the job has already ended there, this machine has come too late: end it with Ctrl-C")
        late.process.send_signal(signal.SIGINT)
        self.ends([late], INTERRUPTED)

    @long
    def test_the_only_broker_loses_its_disk(self):
        self.prepare(2)
        a, b = self.launch_all()
        self.reach(13)
        a.kill()
        self.lose_disk(0)
        self.says(self.launch(0), "store was lost")
        b.terminate()
        self.ends([self.latest[0], b], 1)
        self.forget_steps()
        self.completes(self.launch_all(), ranks=2)
        self.assertEqual(min(self.pulled()), 10)

    def test_scripts_fail_on_one_machine(self):
        self.prepare(2)
        launchers = self.launch_all("--max-restarts", "0")
        self.says(launchers[1], "so it must stay")
        self.reach(13)
        (self.dir / "fail-0").touch()
        self.reach(23)
        self.says(launchers[0], "keeps serving")
        self.completes(launchers, ranks=2)

    @long
    def test_scripts_fail_everywhere(self):
        self.prepare(3)
        launchers = [self.launch(i, "-n", str(min(i, 1)), "--max-restarts", "0") for i in range(3)]
        self.reach(13)
        for i in (1, 2):
            (self.dir / f"fail-{i}").touch()
        self.gate(14)
        self.ends(launchers, 1)
        for i in (1, 2):
            (self.dir / f"fail-{i}").unlink()
        self.completes(self.launch_all(), ranks=2)


class Signals(Machines):
    @long
    def test_one_after_another(self):
        self.prepare(4)
        a, b, c, d = self.launch_all("--notice", "0s")  # The step waits at the gate.
        self.reach(13)
        self.forget_steps()
        a.process.send_signal(signal.SIGINT)
        self.ends([a], INTERRUPTED)
        self.says(a, "to stop the whole job")
        self.reach(17, on=1)
        self.assertGreaterEqual(min(self.pulled()), 13)
        b.terminate()
        self.says(b, "stopping the job at a checkpoint, because the others cannot continue without this machine's broker")
        self.says(c, "stops the job")
        c.terminate()
        self.ends([b, c], TERMINATED)
        self.ends([d], 0)
        self.says(d, "stopped at step 17")
        self.says(d, r"the job is unfinished, .* --until-finished\n\Z")
        self.forget_steps()
        self.completes(self.launch_all(), ranks=4)
        self.assertEqual(min(self.pulled()), 17)

    @long
    def test_the_printed_command_stops_the_job(self):
        self.prepare(2)
        a, b = self.launch_all("--notice", "6s")
        self.reach(13)
        self.assertIn("fit", self.command(1, *re.search(r"with: \S+ (jobs .*)", b.output)[1].split()))
        b.terminate()
        self.ends([b], TERMINATED)
        self.command(1, *re.search(r"or run: \S+ (stop .*)", b.output)[1].split())
        self.gate(14)
        self.ends([a], 0)
        self.says(a, "stopped at step 13")

    @long
    def test_all_at_once_and_other_lists(self):
        self.prepare(4, shared=True)
        for count, step in (4, 13), (4, 15), (1, 17), (5, 19):
            self.new_hosts(count)
            self.forget_steps()
            launchers = self.launch_all()
            self.reach(step)
            self.assertEqual(min(self.pulled()), 0 if step == 13 else step - 2)
            self.preempt(launchers)
            self.says(launchers[-1], f"stopped at step {step}")
        self.says(launchers[0], "keeps its 4 ranks, which occupy 4 of the 5 machines; the others are spares")
        self.new_hosts(2)
        self.completes(self.launch_all(), ranks=4)


class StartAndEnd(Machines):
    @long
    def test_any_order_a_slow_reader_and_a_late_machine(self):
        self.prepare(4, shared=True)
        d = self.launch(3)
        self.says(d, f"waiting for the keys: copy the folder .*keys from {self.hosts[0]}")
        c, a = self.launch(2, "--web"), self.launch(0)
        self.says(d, f"waiting for {self.hosts[1]}: start")
        b = self.launch(1)
        self.reach(13)
        browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
        with browser.open(re.search(r"http://\S+", c.output)[0]) as page:
            self.assertIn(b"<html", page.read())
        self.command(3, "model", "fit", "-o", "model.safetensors")
        self.assertTrue((self.home(3) / "model.safetensors").exists())
        b.terminate()
        self.ends([b], TERMINATED)
        (self.dir / "slow-3").touch()
        self.gate(40)
        self.says(a, "result")
        b = self.launch(1)
        self.says(b, "has come too late")
        (self.dir / "slow-3").unlink()
        self.completes([a, b, c, d], ranks=4)
        self.says(d, "result")
        self.assertNotIn("result", b.output)
        b = self.launch(1, "--wait", "1s")
        self.ends([b], 0)
        self.says(b, "has come too late")

    @long
    def test_fresh_needs_every_machine(self):
        self.prepare(3)
        self.completes(self.launch_all(), ranks=3)
        files = sorted(self.dir.glob("m*/**/gen-*"))
        launchers = [self.launch(i, "--fresh") for i in (0, 1)]
        self.says(launchers[0], f"waiting for {self.hosts[2]}")
        self.ends([self.launch(2), *launchers], 1)
        self.says(launchers[1], f"but not on {self.hosts[2]}, so nothing is deleted")
        self.assertEqual(sorted(self.dir.glob("m*/**/gen-*")), files)
        self.completes(self.launch_all("--fresh", "--bundle", "2"), ranks=6, bundle=2)
        self.lose_disk(2)
        self.run_to_end("--dir", str(self.folder(2)), "fit.py")
        self.ends([self.launch(0), self.launch(2)], 1)
        self.says(self.latest[0], "has another run")
        self.completes(self.launch_all("--fresh"), ranks=3)

    @long
    def test_mistakes_write_nothing(self):
        self.prepare(3)
        first = self.launch(0)
        self.says(first, "waiting for")
        for place, flags, cause in [
            (1, ["--machines", ",".join(self.hosts[:2])], "the lists differ: entry 3 is missing here"),
            (1, ["--host", "127.0.0.1"], "127.0.0.1, is not among"),
            (1, ["--host="], "all lead to this machine"),
            (1, ["--token", "secret"], "leave out --token"),
            (0, [], "started twice"),
        ]:
            launcher = self.launch(place, *flags)
            self.ends([launcher], 1)
            self.says(launcher, rf"\A.*{cause}.*\n\Z")
            self.assertEqual([path.name for path in self.folder(place).iterdir()], ["keys"])
        self.completes([first, self.launch(1), self.launch(2)], ranks=3)

    @long
    def test_another_version(self):
        self.prepare(2)
        first = self.launch(0)
        self.says(first, "waiting for")
        version, other = tributary.__version__.encode(), self.dir / "other"
        other.write_bytes(pathlib.Path(*self.program).read_bytes().replace(version + b"\0", b"9" + version[1:] + b"\0"))
        other.chmod(0o700)
        self.program = [other]
        self.ends([self.launch(1)], 1)
        self.says(self.latest[1], r"\A.* has version .*, and this machine has 9.*\n\Z")
        self.assertEqual([path.name for path in self.folder(1).iterdir()], ["keys"])
        del self.program
        self.completes([first, self.launch(1)], ranks=2)

    @long
    @unittest.skipUnless(os.geteuid() == 0 and shutil.which("ip"), "NOT RUN: a firewall needs root and iproute2")
    def test_a_closed_port(self):
        self.prepare(2)
        firewall = """
            ip link set lo up
            ip rule add pref 1 ipproto tcp dport 24222 prohibit
            ip rule add pref 2 lookup local
            ip rule del pref 0
            echo; read _
            ip rule del pref 1
            echo; read _
        """
        pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        with subprocess.Popen(["unshare", "--net", "sh", "-ec", firewall], **pipes) as network:
            self.assertTrue(network.stdout.readline())
            self.program = ["nsenter", f"--target={network.pid}", "--net", *self.program]
            first, second = self.launch_all("--wait", "1s")
            self.ends([second], 1)
            self.says(second, f"port 24222 of {self.hosts[0]} is closed: open the TCP ports 24222 to 24225")
            self.assertEqual([path.name for path in self.dir.glob("m*/runs/fit/*")], ["keys", "keys"])
            network.stdin.write(b"\n")
            self.assertTrue(network.stdout.readline())
            self.completes([first, self.launch(1)], ranks=2)

    @long
    def test_machines_that_only_serve_take_all_shards(self):
        self.prepare(2)
        trainer, spare = self.launch(0), self.launch(1, "-n", "0")
        self.reach(13)
        self.wait_for_shards(0, [1])
        spare.kill()
        self.wait_for_shards(0, [0])
        spare = self.launch(1, "-n", "0")
        self.wait_for_shards(0, [1])
        self.completes([trainer, spare], ranks=1)

    @long
    def test_backup_on_the_last_machine(self):
        self.prepare(3)
        launchers = self.launch_all()
        self.reach(13)
        self.preempt(launchers)
        for i in range(3):
            shutil.copytree(self.folder(i), self.home(i) / "older")
        launchers = self.launch_all()
        self.reach(23, checkpoint=20)
        self.command(2, "backup", "fit", "-o", "fit.tar")
        self.completes(launchers, ranks=3)
        for flags in ["--dir", "older"], ["--fresh"]:
            self.forget_steps()
            self.completes(self.launch_all("--from", "fit.tar", *flags), ranks=3)
            self.assertEqual(min(self.pulled()), 20)
        self.ends(self.launch_all("--from", "fit.tar", "--accept-result"), 0)
        self.says(self.latest[2], "is not needed")

    def test_a_run_of_one_machine_grows_and_a_guest_joins(self):
        self.prepare(2, shared=True)
        alone = self.unlisted("--ranks", "3")
        self.reach(13)
        alone.signal_all(signal.SIGTERM)
        self.ends([alone], TERMINATED)
        self.forget_steps()
        launchers = self.launch_all()
        self.reach(15)
        self.assertEqual(min(self.pulled()), 13)
        guest = self.unlisted("--creds", "runs/fit/keys/workers.creds")
        self.wait_for_placement(0, "ranks for the guest", lambda _: self.pulled(9))
        (self.dir / "slow-9").touch()
        self.gate(40)
        self.says(launchers[0], "for the processes of other machines")
        (self.dir / "slow-9").unlink()
        self.completes([*launchers, guest], ranks=3)
        self.says(self.unlisted(), "holds a run of several machines")
        alone = self.unlisted("--machines", "localhost", "--port", str(self.free_ports()), "--accept-result")
        self.ends([alone], 0)
        self.assertIn("finished, step 40", self.command(0, "status", "fit"))

    @long
    def test_host_says_what_it_costs(self):
        self.prepare(1)
        first = self.unlisted("--machines", "3", "--host", self.hosts[0], "--port", "24222")
        self.says(first, "ports 24222 and 24223")
        creds = ["--creds", "runs/fit/keys/workers.creds"]
        self.says(self.launch(0, *creds), "give --machines only the number")
        others = [self.unlisted("--machines", "3", *creds) for _ in range(2)]
        self.says(first, "carries the gradients of all machines")
        self.completes([first, *others], ranks=3)

    @long
    def test_checkpoint_after_a_time(self):
        self.prepare(2, gate=39, pace=0.2, checkpoint={"every": 0, "after": "1s"})
        launchers = self.launch_all("-n", "2")
        self.wait_for_status(0, "checkpoints", lambda s: s["checkpoint"] > 20 and s["rollbacks"] == 0)
        self.completes(launchers, ranks=4, bundle=2)

    @long
    def test_a_job_without_timed_checkpoints_says_so(self):
        self.prepare(2, gate=40, checkpoint={}, encoding={"push": "sign"})
        self.ends(self.launch_all("-n", "2"), 0)
        self.assertEqual(self.outputs().count("every 100 steps but none after five minutes"), 1, self.outputs())
        self.prepare(2, gate=40, checkpoint={"every": 5}, encoding={"push": "sign"})
        self.ends(self.launch_all("--fresh"), 0)
        self.assertNotIn("five minutes", self.outputs())

    @long
    def test_each_machine_names_its_own_gpus(self):
        self.prepare(3)
        script = self.dir / "fit.py"
        script.write_text("import os; print('GPU', os.environ['CUDA_VISIBLE_DEVICES'])\n" + script.read_text())
        self.env["CUDA_VISIBLE_DEVICES"] = "7"
        self.ends([self.launch(0, "-n", "2", "--gpus", "3")], 1)
        self.says(self.latest[0], r"\A.*want a GPU for each of the 2 processes.*\n\Z")
        flags = [["-n", "2", "--gpus", "3,1"], ["-n", "2", "--gpus", "0,2"], ["-n", "0", "--gpus", "0,2"]]
        launchers = [self.launch(i, *flags[i]) for i in range(3)]
        self.reach(13)
        (self.dir / "fail-1").touch()
        self.gate(14)
        self.says(launchers[1], "restart 1 of 3")
        (self.dir / "fail-1").unlink()
        self.says(launchers[1], "(?s)restart 1 of 3.*GPU")
        self.completes(launchers, ranks=4, bundle=2)
        given = [set(re.findall(r"\[(\d)\] GPU (.*)", launcher.output)) for launcher in launchers]
        self.assertEqual(given, [{("0", "3"), ("1", "1")}, {("0", "0"), ("1", "2")}, set()])
