"""Runs that released versions stopped on three listed machines resume with today's launcher."""

import pathlib
import re
import shutil
import subprocess
import tarfile
import time

from listed import Machines

RELEASED = pathlib.Path(__file__).resolve().parents[2] / "testdata/released"
KEY_LIFETIME = 3650 * 24 * 3600  # seconds


def has_machines(archive):
    with tarfile.open(archive) as files:
        return "store/machines" in files.getnames()


class Released(Machines):
    def test_three_machines_resume(self):
        archives = sorted(filter(has_machines, RELEASED.glob("*.tar.gz")))
        self.assertTrue(archives)
        for archive in archives:
            with self.subTest(archive.name):
                self.resume(archive)

    def resume(self, archive):
        self.prepare(3)
        subprocess.run(["tar", "xzf", archive, "store/machines", "final/fit.txt"], cwd=self.dir, check=True)
        shutil.copy(RELEASED / "jobs/fit.py", self.dir)
        for i in range(3):
            home = self.home(i)
            shutil.rmtree(home)
            (self.dir / f"store/machines/m{i}").rename(home)
        if not 0 <= time.time() - (self.folder(0) / "keys/workers.creds").stat().st_mtime < KEY_LIFETIME:
            self.skipTest("NOT RUN: by this machine's clock, the stored keys are not valid")
        launchers = self.launch_all()
        self.ends(launchers, 0)
        output = "".join(launcher.output for launcher in launchers)
        self.assertEqual(min(map(int, re.findall(r"pulled (\d+)", output))), 13, output)
        self.assertEqual(self.result(output), self.result((self.dir / "final/fit.txt").read_text()))
