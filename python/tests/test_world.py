"""A script learns the size of its job, or is told which of its lines assume another."""

import contextlib
import gc
import json
import multiprocessing
import os
import pathlib
import re
import runpy
import sys
import tempfile
import unittest
from unittest import mock

import torch

import idioms
import tributary
from cluster import long
from test_epochs import Jobs, flat, network, numbered, warnings
from tributary._base import script_files
from tributary._launch import lengths
from tributary._checks.world.script import listed
from tributary._checks.world.lines import WorldLines

SCRIPT = """import torch, torch.distributed as dist, tributary
from torch.optim import lr_scheduler as lr
batch, rate, done = 2, 0.02, 0
{model}
model = torch.nn.parallel.DistributedDataParallel(model) if dist.is_initialized() else model
sampler = torch.utils.data.DistributedSampler(data, shuffle=False) if dist.is_initialized() else None
loader = torch.utils.data.DataLoader(data, batch, sampler=sampler)
opt, = inner = [torch.optim.SGD(model.parameters(), lr=rate)]
opt = tributary.wrap(model, opt, steps=2 * tributary.epoch_steps(loader)) if job else opt
version = lambda: opt.version if job else done
{setup}
for epoch, batches in opt.epochs(loader, seed=0) if job else enumerate([loader] * 2):
    for x, _ in batches:
        {before_forward}
        opt.zero_grad()
        (model(x) - 1).pow(2).mean().backward()
        opt.step()
        done += 1
        {after_step}
    {epoch_end}
"""
WORLD = 4


class Scripts(Jobs):
    def run_script(self, text, job, processes):
        """Runs a script in one group, or alone. Returns its weights and all warnings. Without a job it is plain DDP."""
        def member(index):
            os.chdir(folder)
            sys.path.insert(0, str(folder))
            os.environ.update(TRIBUTARY_NATS=self.cluster.nats, TRIBUTARY_JOB=job, TRIBUTARY_RANKS=str(WORLD // processes))
            if processes > 1:
                torch.distributed.init_process_group("gloo", f"file://{folder}/group", rank=index, world_size=processes)
            model = network()
            gc.freeze()
            # The modules of the tests are no part of the script.
            with warnings() as lines, mock.patch.object(script_files, "LIBRARIES", (*script_files.LIBRARIES, __name__)):
                runpy.run_path(str(folder / "train.py"), {"job": job, "model": model, "data": numbered(48)}, "__main__")
            (folder / f"{index}.json").write_text(json.dumps([flat(model).tolist(), lines]))

        folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.dir.name))
        (folder / "train.py").write_text(text)
        (folder / "centring.py").write_text(idioms.CENTRING)
        members = [multiprocessing.get_context("fork").Process(target=member, args=(i,), daemon=True) for i in range(processes)]
        for process in members:
            process.start()
        for process in members:
            process.join(240)
            self.assertEqual(process.exitcode, 0)
        results = [json.loads(file.read_text()) for file in folder.glob("*.json")]
        return results[0][0], [line for _, lines in results for line in lines]

    def check(self, name, place=""):
        idiom = idioms.SIZED[name]
        text = SCRIPT.format(**idiom._asdict())
        mended = text.replace(idioms.WORLD, "tributary.world_size()").replace("len(loader)", "tributary.epoch_steps(loader)")
        want, _ = self.run_script(text, "", WORLD)
        for processes in 1, 2:
            job = re.sub(r"\W", "", name) + str(processes)
            if idiom.says:
                got, lines = self.run_script(text, job, processes)
                self.assert_warned(lines, idiom.says)
                self.assertEqual(lines[0].rpartition(": ")[2], place)
                self.assertGreater(max(abs(a - b) for a, b in zip(got, want)), 1e-4)
            if mended != text or not idiom.says:
                got, lines = self.run_script(mended, f"{job}-mended", processes)
                self.assertEqual(lines, [])
                torch.testing.assert_close(got, want, atol=1e-5, rtol=0)

    def test_global_batch(self):
        self.check("global batch", "train.py:4")

    def test_collective_in_another_module(self):
        self.check("collective", "centring.py:5")

    def test_length_of_the_loader(self):
        self.check("len(loader)", "train.py:11")

    @long
    def test_scaled_rate(self):
        self.check("scaled rate", "train.py:4")

    @long
    def test_warm_up(self):
        self.check("warm-up")

    @long
    def test_one_group_sees_all(self):
        for i, idiom in enumerate(idioms.SIZED.values()):
            self.assertEqual(self.run_script(SCRIPT.format(**idiom._asdict()), f"whole-{i}", WORLD)[1], [])


class Sizes(Jobs):
    @contextlib.contextmanager
    def launch(self, job, ranks, processes=0):
        variables = {"TRIBUTARY_NATS": self.cluster.nats, "TRIBUTARY_JOB": job, "TRIBUTARY_RANKS": str(ranks)}
        state = mock.patch.multiple(lengths, _assumed=None, _asked=False, torch_world=lambda: processes)
        with mock.patch.dict(os.environ, variables), state, warnings() as lines:
            yield lines

    def test_size_follows_an_existing_job(self):
        for job, asks in ("asks", True), ("silent", False):
            with self.launch(job, 3):
                tributary.join(None, {"w": [0.0]}, steps=tributary.world_size() if asks else 3).close()
            with self.launch(job, 5):
                self.assertEqual(tributary.world_size(), 3)

    def test_job_that_was_counted_without_its_group_keeps_its_steps(self):
        for launched, job in ("older", None), ("other", "named"):
            for processes, size in (0, 1), (2, 2):
                with self.launch(launched, 1, processes):
                    self.assertEqual(tributary.world_size(), size)
                    with tributary.join(job, {"w": [0.0]}, steps=tributary.epoch_steps(8, 1), allow="world-size") as session:
                        self.assertEqual((session.steps, session.ranks), (8, 1))

    def test_process_group_that_is_only_for_metrics(self):
        for source, size in ("dist.barrier()", 4), ("fully_shard(model)", 8):
            with self.launch("metrics", 4, processes=2), mock.patch.object(script_files, "sources", return_value=[("train.py", source)]):
                self.assertEqual(tributary.world_size(), size)

    def test_ranks_that_the_script_sets(self):
        with self.launch("sets", 1):
            self.assertEqual(tributary.world_size(), 1)
            with self.assertRaisesRegex(tributary.Refused, "returned 1, but a step has 2 batches"):
                self.wrap(network(), ranks=2, steps=6)
        with self.launch("counts", 1):
            opt = self.wrap(network(), "counts", ranks=2, steps=3 * tributary.epoch_steps(16, 4))
            self.assertRaisesRegex(tributary.Refused, "would train 6 epochs", next, opt.epochs(numbered(16), 4, seed=0))
            self.assertEqual(tributary.world_size(), 2)
        with self.launch("follows", 2) as lines:
            opt = self.wrap(network(), "follows", ranks=tributary.world_size(), steps=3 * tributary.epoch_steps(16, 4))
            next(opt.epochs(numbered(16), 4, seed=0))
        self.assertEqual((opt.steps, lines), (6, []))

    def test_reads_within_the_loop(self):
        reads = [lambda: len(loader),
                 lambda: list(loader),
                 lambda: len(loader) // opt.ranks]
        for i, read in enumerate(reads):
            model, loader = network(), torch.utils.data.DataLoader(numbered(16), 4)
            opt = self.wrap(model, i, ranks=2, steps=2)
            with warnings() as lines:
                for x, _ in opt.loader(loader, seed=0):
                    read()
                    self.turn(opt, model, x)
            self.assert_warned(lines, *[f"test_world.py:{read.__code__.co_firstlineno}"] * (i == 0))


class Source(unittest.TestCase):
    def test_lines(self):
        for text, want in {
            "n = int(os.environ['WORLD_SIZE'])\nprint(n)\nsteps //= n": "a.py:3,1",
            "os.getenv('WORLD_SIZE')\nrate = base * cfg['num_gpus']": "a.py:2,1",
            "rate *= max(1, torch.cuda.device_count())": "a.py:1",
            "rate = base * args.world_size ** 0.5": "a.py:1",
            "if parallel:\n n = max(1, self.trainer.strategy.num_processes)\n size = int(size / n)": "a.py:3,2",
            "print(trainer.num_devices)\nsize //= trainer.num_devices": "a.py:2",
            "device = index % torch.cuda.device_count()": "",
            "loss / num_tasks  # get_world_size()": "",
            "os.environ['WORLD_SIZE'] = '1'": "",
            "print get_world_size()": "",
            "get_world_size()\0": "",
        }.items():
            lines = WorldLines([("a.py", text)])
            self.assertEqual(listed(lines.scalings, lines.reads), want, text)

    def test_files_with_a_product_come_first(self):
        lines = WorldLines([("a.py", "get_world_size()\nnn.SyncBatchNorm(3)"), ("b.py", "get_world_size()\n8 / world_size")])
        self.assertEqual((listed(lines.scalings, lines.reads), listed(lines.batch_norms)), ("b.py:2,1 a.py:1", "a.py:2"))

    def test_only_the_calling_distribution_is_read(self):
        files = {"trainer/main.py": "import its_loss, library, deleted\ndef call(f): return list(f())", "its_loss.py": "", "library.py": "", "deleted.py": "",
                 "trainer-1.dist-info/RECORD": "trainer/main.py,,\nits_loss.py,,\ndeleted.py,,\n"}
        with tempfile.TemporaryDirectory() as folder, mock.patch.dict(sys.modules):
            installed = pathlib.Path(folder, "site-packages")
            for name, text in files.items():
                (installed / name).parent.mkdir(parents=True, exist_ok=True)
                (installed / name).write_text(text)
            with mock.patch.object(sys, "path", [str(installed)]):
                from trainer.main import call
            (installed / "deleted.py").unlink()
            read = [script_files.shown(path) for path, _ in call(script_files.sources) if "-packages" in path]
        self.assertEqual(read, ["trainer/main.py", "its_loss.py"])


if __name__ == "__main__":
    unittest.main()
