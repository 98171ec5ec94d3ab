"""The processes of `tributary run --machines` share one worker, and get the result of one process."""

import importlib.util
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

import sharing_scripts
from cluster import PS, Cluster, long, until

JOB = "sharing_scripts"
ALONE = "--ranks 4 --bundle 2"


class Launch:
    """One launcher, whose output goes to a file."""

    def __init__(self, case, folder, flags, kind="arrays", **environment):
        self.case = case
        with tempfile.NamedTemporaryFile(dir=folder, delete=False) as log:
            self.log = pathlib.Path(log.name)
            command = [pathlib.Path(PS).resolve(), "run", "--python", sys.executable, *flags.split(), sharing_scripts.__file__, kind]
            self.process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log, env={**os.environ, "TMPDIR": str(folder), **environment})
        case.addCleanup(self.kill)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def output(self):
        self.case.assertEqual(self.process.wait(600), 0, self.log.read_text())
        return self.log.read_text()


class SharedWorker(unittest.TestCase):
    def folder(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return pathlib.Path(folder.name)

    def cluster(self):
        cluster = Cluster()
        self.addCleanup(cluster.close)
        return cluster

    def check(self, output, flags=ALONE, kind="arrays", **environment):
        """Compares every digest in the output with that of one process, which has a worker of its own."""
        alone = re.search(r"digest \w+", Launch(self, self.folder(), flags, kind, **environment).output())[0]
        self.assertEqual(set(re.findall(r"digest \w+", output)), {alone}, output)
        self.assertNotIn("cannot use its launcher's worker", output)

    def two_machines(self, cluster, folder, flags="", **environment):
        return [Launch(self, folder, f"-n 2 --machines 2 --nats {cluster.nats} {flags}", **environment) for _ in range(2)]

    def test_a_sibling_stands_in_without_a_decision(self):
        cluster = self.cluster()
        output = "".join(x.output() for x in self.two_machines(cluster, self.folder(), "--max-restarts 0", FAULT="kill 0"))
        self.check(output)
        self.assertEqual(output.count(" leads"), 1, output)
        self.assertEqual(re.findall(r"\[(\d)\] unit 0", output), ["0"] * 5 + ["1"] * 8)
        self.assertEqual(re.findall(r"\[(\d)\] unit 3", output), ["1"] * 12)
        assignments = {tuple(m["worker"] for m in d["ranks"]) for d in cluster.decisions(JOB) if d.get("ranks")}
        self.assertEqual([len(set(workers)) for workers in assignments], [2], assignments)

    def test_server_is_killed(self):
        cluster, folder = self.cluster(), self.folder()
        launches = self.two_machines(cluster, folder, FAULT="pause 3")
        until((folder / "hit").exists, 300)
        until(lambda: "(its process 1)" in cluster.ps("status", JOB), 60)
        until(lambda: any("step 4 waits for rank 3 (process 1 of this machine)" in x.log.read_text() for x in launches), 60)
        cluster.kill("ps-1")
        cluster.serve("ps-1")
        until(lambda: any(d.get("timeline", 0) > 1 for d in cluster.decisions(JOB)), 300)
        (folder / "go on").touch()
        self.check("".join(x.output() for x in launches))

    @long
    def test_launcher_is_killed(self):
        folder = self.folder()
        launches = self.two_machines(self.cluster(), folder, FAULT="pause 1")
        until(lambda: any("unit 1 4" in x.log.read_text() for x in launches) and (folder / "hit").exists(), 300)
        other, victim = sorted(launches, key=lambda x: "unit 1 4" in x.log.read_text())
        victim.kill()
        self.check(other.output())

    @long
    def test_invited_machine_with_other_processes(self):
        """The second machine has a worker's credentials and TLS."""
        folder = self.folder()
        first = Launch(self, folder, "-n 2 --machines 2 --host 127.0.0.1")
        until(lambda: "on other machines:" in first.log.read_text(), 300)
        flags = re.search(r"on other machines: \S+ run -n 2 (.*) \S+ arrays", first.log.read_text())[1]
        second = Launch(self, folder, f"-n 3 {flags}", TRIBUTARY_DIRECT="tcp").output()
        self.assertEqual(second.count("use the same -n and --bundle on all machines"), 1, second)
        self.check(first.output() + second)

    @long
    def test_job_without_bundles(self):
        output = Launch(self, self.folder(), "-n 2 --machines 1", PUSH="int8").output()
        self.assertEqual(len(re.findall("one worker per process.*encoding.push int8", output)), 1, output)
        self.check(output, "--ranks 2", PUSH="int8")

    @long
    def test_rounded_means(self):
        output = Launch(self, self.folder(), "-n 2 --bundle 2 --machines 1", PUSH="bf16", FAULT="kill 3").output()
        self.check(output, "--bundle 4", PUSH="bf16")

    @long
    def test_hang(self):
        output = Launch(self, self.folder(), "-n 2 --machines 1 --max-restarts 0 --step-timeout 10s", FAULT="hang 0").output()
        self.assertRegex(output, r"\[0\] .*sharing_scripts.py.* in disturb")
        self.assertIn("[1] unit 0 4", output)
        self.check(output, "--bundle 2")

    @long
    def test_stop_and_resume_with_other_processes(self):
        folder = self.folder()
        first = Launch(self, folder, "-n 3 --machines 1", FAULT="pause 1")
        until((folder / "hit").exists, 300)
        first.process.terminate()
        until(lambda: "stopping at a checkpoint" in first.log.read_text(), 300)
        first.process.wait(300)
        output = Launch(self, folder, "-n 4 --machines 1").output()
        self.assertNotIn("unit 0 3", output)
        self.check(output, "--bundle 3")

    def check_kill(self, kind, rank):
        output = Launch(self, self.folder(), "-n 2 --machines 1 --max-restarts 0", kind, FAULT=f"kill {rank}").output()
        self.assertIn(f"process {rank} failed and is not restarted (--max-restarts 0): signal: killed", output)
        self.check(output, "--bundle 2", kind)

    @long
    def test_kill_within_a_prefix(self):
        self.check_kill("overlap", 1)

    @long
    def test_two_phases(self):
        self.check_kill("closure", 0)

    @long
    @unittest.skipUnless(importlib.util.find_spec("transformers"), "needs transformers")
    def test_trainer(self):
        self.check_kill("trainer", 0)

    @long
    @unittest.skipUnless(importlib.util.find_spec("pytorch_lightning"), "needs Lightning")
    def test_lightning(self):
        self.check_kill("lightning", 0)


if __name__ == "__main__":
    unittest.main()
