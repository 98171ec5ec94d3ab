"""Runs of Python scripts that released versions stopped resume with today's package."""

import json
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import time

from cluster import LONG, long
from listed import Machines
from test_run import Launch

RELEASED = pathlib.Path(__file__).resolve().parents[2] / "internal/test/testdata/released"
LATEST = "e56e7229.tar.gz"
KEY_LIFETIME = 3650 * 24 * 3600  # seconds


def archives_with(folder):
    def has_folder(archive):
        with tarfile.open(archive) as files:
            return f"store/{folder}" in files.getnames()

    return sorted(filter(has_folder, RELEASED.glob("*.tar.gz")))


class Released(Machines):
    def test_three_machines_resume(self):
        archives = archives_with("machines")
        self.assertTrue(archives)
        for archive in archives:
            if LONG or archive.name == LATEST:
                with self.subTest(archive.name):
                    self.resume(archive)

    @long
    def test_a_part_of_the_list_resumes(self):
        """The store resumes with two of its brokers. With one and an empty machine, the job is restored."""
        for change in {}, {"absent": 0}, {"absent": 0, "replaced": 1}:
            with self.subTest(**change):
                self.resume(RELEASED / LATEST, flags=("--min-machines", "2", "--until-finished"), **change)

    @long
    def test_five_machines_resume(self):
        for change in {}, {"absent": 1}, {"absent": 4}, {"replaced": 0}, {"replaced": 3}:
            with self.subTest(**change):
                self.resume_five("771b73d2.tar.gz", 3, **change)

    @long
    def test_five_brokers_resume(self):
        for archive in "a2be2038.tar.gz", LATEST:
            with self.subTest(archive):
                self.resume_five(archive, 5)

    @long
    def test_a_run_that_began_without_a_machine_resumes(self):
        for archive in archives_with("partial"):
            with self.subTest(archive.name):
                self.resume(archive, name="partial")

    @long
    def test_a_machine_that_has_met_the_run_starts_no_second_one(self):
        self.unpack(RELEASED / LATEST, 3, "partial")
        self.replace(2)
        self.says([self.launch(i, "--min-machines", "2", "--wait", "1s") for i in (1, 2)][0], "has met a run")

    def resume_five(self, archive, brokers, **change):
        """The run keeps its store and its number of brokers."""
        self.resume(RELEASED / "five-machines" / archive, 5, **change)
        members = [path.read_text().split() for i in range(5) for path in self.folder(i).glob("cluster/broker-*/cluster")]
        run = json.loads((self.folder(2) / "cluster/machine-3.json").read_text())["plan"]["run"]
        name = f"run-{run}-with-5-replicas" if brokers == 5 else f"run-{run}"
        self.assertEqual([(words[1], words[-1]) for words in members], [(f"broker-{n + 1}", name) for n in range(brokers)])

    def unpack(self, archive, count, name):
        self.prepare(count)
        subprocess.run(["tar", "xzf", archive, f"store/{name}", "final/fit.txt"], cwd=self.dir, check=True)
        shutil.copy(RELEASED / "jobs/fit.py", self.dir)
        for i in range(count):
            home = self.home(i)
            shutil.rmtree(home)
            (self.dir / f"store/{name}/m{i}").rename(home)
        if not 0 <= time.time() - (self.folder(0) / "keys/workers.creds").stat().st_mtime < KEY_LIFETIME:
            self.skipTest("NOT RUN: by this machine's clock, the stored keys are not valid")

    def resume(self, archive, count=3, absent=None, replaced=None, flags=(), name="machines"):
        self.unpack(archive, count, name)
        if replaced is not None:
            self.replace(replaced)
        launchers = [self.launch(i, *flags) for i in range(count) if i != absent]
        self.ends(launchers, 0)
        output = "".join(launcher.output for launcher in launchers)
        self.assertEqual(min(map(int, re.findall(r"pulled (\d+)", output))), 13, output)
        self.assertEqual(self.result(output), self.result((self.dir / "final/fit.txt").read_text()))


class OwnCode(Launch):
    def stores(self, name):
        """Unpacks the folder `name` of each release that has it, and yields its path and the expected result."""
        archives = [archive for archive in archives_with(name) if LONG or archive.name == LATEST]
        self.assertTrue(archives)
        for script in RELEASED.glob("jobs/*.py"):
            shutil.copy(script, self.dir)
        for archive in archives:
            home = self.dir / archive.name
            home.mkdir()
            subprocess.run(["tar", "xzf", archive, f"store/{name}", f"final/{name}.txt"], cwd=home, check=True)
            yield str(home / "store" / name), (home / f"final/{name}.txt").read_text().split()[-1]

    def assert_resumed(self, output, first_round, result):
        self.assertEqual(min(map(int, re.findall(r"round (\d+)$", output, re.M))), first_round, output)
        self.assertEqual(set(re.findall(r"result (\w+)$", output, re.M)), {result}, output)

    def test_a_simulation_resumes_with_the_states_of_its_clients(self):
        for folder, result in self.stores("clients"):
            command = [sys.executable, "own.py", "simulate", folder]
            self.assert_resumed(subprocess.check_output(command, cwd=self.dir, env=self.env, text=True), 7, result)

    def test_a_private_study_keeps_its_accountant_and_a_new_one_gets_todays(self):
        def run(folder):
            command = [sys.executable, "accountant.py", folder]
            return subprocess.check_output(command, cwd=self.dir, env=self.env, text=True, stderr=subprocess.STDOUT)

        for folder, result in self.stores("accountant"):
            self.assert_resumed(run(folder), 2, result)
            output = run(folder + "-new")
            self.assertEqual(output.count("no effect: privacy.large_orders: false"), 1, output)
            self.assertNotEqual(re.search(r"result (\w+)", output)[1], result)

    def test_nodes_resume(self):
        for folder, result in self.stores("nodes"):
            self.assert_resumed(self.run_to_end("-n", "2", "--dir", folder, "own.py", "nodes"), 21, result)

    def test_an_optimizer_in_the_workers_resumes(self):
        self.assert_script_resumes("optimizer")

    def test_bfloat16_in_bundles_resumes(self):
        self.assert_script_resumes("narrow")

    def test_a_rounded_aggregate_resumes(self):
        self.assert_script_resumes("rounded")

    def assert_script_resumes(self, name):
        for folder, result in self.stores(name):
            output = self.run_to_end("-n", "2", "--dir", folder, f"{name}.py")
            self.assertEqual(min(map(int, re.findall(r"pulled (\d+)", output))), 13, output)
            self.assertEqual(set(re.findall(r"result (\w+)$", output, re.M)), {result}, output)
