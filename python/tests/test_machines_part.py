"""Runs that start or are restored with a part of the list, and replacements that keep a run while they wait."""

import concurrent.futures
import json
import os
import random
import shutil
import subprocess
import unittest

from cluster import SOAK, long
from listed import Launcher, Machines

TORCH_SCRIPT = """
import torch
import tributary

torch.manual_seed(0)
data = torch.utils.data.TensorDataset(torch.randn(256, 32), torch.randn(256, 4))
model = torch.nn.Sequential(torch.nn.Linear(32, 512), torch.nn.Dropout(0.1), torch.nn.Linear(512, 4))
opt = tributary.Optimizer(model, rule="adamw", lr=0.01, steps=12)
for x, y in opt.loader(data, batch_size=4, seed=0):
    opt.zero_grad()
    (model(x) - y).square().mean().backward()
    opt.step()
"""


class WithPart(Machines):
    def create_keys(self) -> None:
        """Gives all machines the keys, so that none needs the first."""
        brokers = ",".join(f"{host}:24222" for host in self.hosts[:3])
        self.command(0, "keys", "runs/fit/keys", "--address", brokers)
        for i in range(1, len(self.hosts)):
            shutil.copytree(self.folder(0) / "keys", self.folder(i) / "keys")

    def launch_part(self, least: int, entries: tuple[int, ...], *flags: str) -> list[Launcher]:
        return [self.launch(i, "--until-finished", "--min-machines", str(least), "--wait", "10s", *flags) for i in entries]


class Part(WithPart):
    def test_two_of_three_start_and_the_third_joins(self) -> None:
        self.prepare(3, steps=20)
        self.create_keys()
        present = self.launch_part(2, (1, 2))
        self.reach(13, on=1)
        self.assertIn("each shard has one", self.command(1, "explain", "fit"))  # Two servers alone would get no replicas.
        (late,) = self.launch_part(2, (0,))
        self.says(late, "is ready")
        self.completes([late, *present], ranks=3)

    @long
    def test_pytorch_on_three_of_four_has_the_digest_of_a_full_start(self) -> None:
        self.prepare(4)
        self.script(TORCH_SCRIPT, start="")
        self.create_keys()
        present = self.launch_part(3, (1, 2, 3), "-n", "2")
        self.ends(present, 0)
        self.says(present[0], f"starting without {self.hosts[0]}")
        digest = self.digest(self.home(1))
        self.ends(self.launch_all("-n", "2", "--fresh"), 0)
        self.assertNotIn("starting without", self.latest[1].output)
        self.assertEqual(self.digest(self.home(0)), digest)

    @long
    def test_a_waiting_replacement_outlives_all_old_machines(self) -> None:
        self.prepare(3)
        a, b, c = self.launch_all("--until-finished")
        self.reach(13)
        self.preempt([a, b])
        self.replace(0)
        new = self.launch(0, "--until-finished")
        self.says(new, "has fetched the backup of job .fit. at step 13")
        self.preempt([c])
        self.forget_steps()
        for i in 1, 2:  # Each list has an address that the earlier ones lack.
            self.replace(i)
            self.launch(i, "--until-finished")
        self.completes(list(self.latest.values()), ranks=3)
        self.assertEqual(min(self.pulled()), 13)

    @long
    @unittest.skipUnless(os.geteuid() == 0 and shutil.which("ip"), "NOT RUN: a partition needs root and iproute2")
    def test_a_partial_restore_gives_way_to_the_store_that_still_trains(self) -> None:
        self.prepare(3)
        self.hosts = ["10.9.0.1", "10.9.0.2", "10.9.0.3"]
        near, far, program = self.network(), self.network(), self.program

        def launch(side: list[str], *entries: int) -> list[Launcher]:
            self.program = [*side, *program]
            return self.launch_part(2, entries)

        def reaches(side: list[str], home: os.PathLike[str], step: int, field: str = "step") -> bool:
            said = subprocess.run([*side, *program, "status", "fit", "--json"], cwd=home, env=self.env, capture_output=True)
            return json.loads(said.stdout or "{}").get(field) == step

        self.connect((near, (1, 100)), (far, (2, 3)))
        (a,), old, old_home = launch(near, 0), launch(far, 1, 2), self.home(1)
        self.wait_for_local_backups()
        self.wait_for("step 13", lambda: reaches(near, self.home(0), 13), every=0.5)
        self.ip(far, "link set wire down")
        self.says(a, "does not answer")
        self.replace(1)
        (new,) = launch(near, 1)
        self.gate(23)
        for side, home in (near, self.home(0)), (far, old_home):
            self.wait_for("step 23 in both stores", lambda: reaches(side, home, 23), every=0.5)
        self.wait_for("the checkpoint", lambda: reaches(near, self.home(0), 20, "checkpoint"), every=0.5)
        self.forget_steps()
        self.ip(far, "link set wire up")
        self.says(a, r"(?s)joins that side; its own checkpoints are now in .*is ready")
        self.ends([new], 1)
        self.assertTrue(list(self.folder(0).glob("replaced-*/ps-1/fit/gen-*-20.*.db")))
        self.completes([a, *old], ranks=3)
        self.assertGreaterEqual(min(self.pulled()), 23, self.outputs())


class Stalled(Machines):
    """Commands on the machines that are left when the brokers' majority has lost power."""

    def fails(self, i: int, *args: str) -> str:
        done = subprocess.run([*self.program, *args], cwd=self.home(i), env=self.env, text=True, capture_output=True)
        self.assertEqual(done.returncode, 1, done.stdout)
        return done.stderr

    def stall(self, lost: list[Launcher], on: int) -> None:
        for launcher in lost:
            launcher.lose_power()
        self.wait_for("the status", lambda: "stalled" in self.command(on, "status", "fit"), every=1)

    def stop(self, on: int, launchers: list[Launcher]) -> None:
        self.assertIn("add --force", self.fails(on, "stop", "fit"))
        self.assertIn("have ended", self.command(on, "stop", "fit", "--force"))
        self.ends(launchers, 0)

    @long
    def test_frozen_machines_in_a_shared_folder(self) -> None:
        self.prepare(3, shared=True)
        a, b, c = self.launch_all("--until-finished")
        self.reach(13)
        self.stall([a, b], on=2)
        self.assertIn("at step 10 saved", self.command(2, "model", "fit"))
        self.stop(2, [c])

    @long
    def test_commands_that_come_before_the_launchers_notice_the_loss(self) -> None:
        self.prepare(3)
        a, b, c = self.launch_all("--until-finished")
        self.reach(13)
        self.wait_for_local_backups()
        for launcher in a, b:
            launcher.lose_power()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            said = pool.map(lambda command: self.command(2, command, "fit", "--timeout", "1h"), ("status", "model", "backup"))
        for text, want in zip(said, ("stalled", "at step 10 saved", "at step 10 saved")):
            self.assertIn(want, text)
        a.kill()
        self.replace(0)
        new = self.launch(0, "--until-finished")
        self.wait_for("the status", lambda: "stalled" in self.command(0, "status", "fit"), every=1)
        self.stop(0, [new, c])

    @long
    def test_the_latest_checkpoint_or_an_older_one_by_name(self) -> None:
        self.prepare(4)
        a, b, c, d = self.launch_all("--until-finished")
        self.reach(13)
        self.wait_for_local_backups()
        self.reach(23, checkpoint=20)
        self.wait_for_holders(20, 3)
        digest = self.digest(self.home(3))
        self.stall([a, b], on=3)
        for i in 2, 3:  # Each gets the parts that it lacks from the other.
            self.wait_for("the status", lambda: "stalled" in self.command(i, "status", "fit"))
            self.assertEqual(self.digest(self.home(i)), digest)
            self.assertIn("at step 20 saved", self.command(i, "backup", "fit"))
        for path in self.dir.glob("*/runs/fit/cluster/ps-*/fit/gen-*-20.shard-0.db"):
            path.unlink()
        for command in "model", "backup":
            self.assertRegex(self.fails(3, command, "fit"), "at step 20 cannot be read .* add --step 10")
            self.assertIn("at step 10 saved", self.command(3, command, "fit", "--step", "10"))
        self.stop(3, [c, d])


class DrawnPart(WithPart):
    """Drawn power cuts and replacements, after which only the machines of --min-machines are present."""

    def play(self, seed: int) -> None:
        draw = random.Random(seed)
        count, least = draw.choice([(3, 2), (4, 3), (4, 3), (5, 3), (5, 4)])
        brokers = range(3 if count < 5 else 5)
        self.prepare(count, steps=45, gate=draw.choice([3, 13]))
        self.create_keys()
        present = set(draw.sample(range(count), least))
        self.launch_part(least, tuple(present))
        for gate in int((self.dir / "gate").read_text()), 33:
            self.reach(gate, checkpoint=gate // 10 * 10, on=min(present))
            if gate > 10:
                self.wait_for("local backups", lambda: all((self.folder(i) / "whole/fit.tar").exists() for i in present))
            lost = draw.sample(sorted(present & set(brokers)), draw.choice([1, 1, 2]) if least > 2 else 1)
            for i in lost:
                self.latest[i].lose_power()
                present.remove(i)
            if draw.random() < 0.7:  # Otherwise the brokers' leader may still stand when the new machines come.
                self.wait_for("the loss", lambda: self.misses(min(present), lost), every=1)
            for i in lost:
                self.latest[i].kill()
                shutil.rmtree(self.folder(i))
                shutil.copytree(self.folder(min(present)) / "keys", self.folder(i) / "keys")
            for i in draw.sample(sorted(set(range(count)) - present), len(lost)):
                if draw.random() < 0.3:
                    self.replace(i)
                present.add(i)
                self.launch_part(least, (i,))
            self.forget_steps()
        self.completes([self.latest[i] for i in present], ranks=count)

    def misses(self, i: int, lost: list[int]) -> bool:
        report = json.loads((self.folder(i) / f"machine-{i + 1}/absence.json").read_text())
        return all(self.hosts[place] in report.get("machines", ()) for place in lost)


for number in range(10 if SOAK else 2):
    setattr(DrawnPart, f"test_seed_{number}", long(lambda self, seed=number: self.play(seed)))


if __name__ == "__main__":
    unittest.main()
