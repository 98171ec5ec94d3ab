"""Exports of running jobs, files of changed rows, and jobs that start from rows."""

import copy
import json
import os
import pathlib
import shutil
import sys
import tempfile
import unittest
from unittest import mock

import torch

import test_embeddings
import tributary
from cluster import until
from test_embeddings import Case, Net, exported, plain_step
from tributary._base import scratch
from tributary._base.findings import Refusals
from tributary._launch.exporting import temporary_export
from tributary._tables import row_files
from tributary._tables.exported import map_tensors

setUpModule = test_embeddings.setUpModule


def rows_of(module):
    state = module.state_dict()
    return state["ids"].tolist(), state["rows"].tolist()


def click(model, opt, step):
    """Trains three ids, which move with the step."""
    opt.zero_grad()
    (model(torch.tensor([step, step + 1, 100 + step % 2])) - 1).square().sum().backward()
    opt.step()


class Exports(Case):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    def export(self, job, step, **options):
        """Exports the checkpoint of the step, once it is recorded."""
        file = os.path.join(self.folder, f"{job}-{step}-{options.get('since')}.safetensors")
        until(lambda: json.loads(test_embeddings.cluster.ps("status", job, "--json")).get("checkpoint") == step)
        self.assertEqual(tributary.export(file, job, **options), step)
        return file

    def test_changes_follow_a_whole_export(self):
        for expire in (0, 3):
            model, files = tributary.Embedding(2, expire=expire), []
            opt = self.join(model, f"changes-{expire}", steps=99, settings={"checkpoint": {"every": 2}})
            for step in range(8):
                click(model, opt, step)
                if step % 2:
                    files.append(self.export(opt.job, step + 1, since=step - 1 if files else None))
            whole = tributary.Embedding.load(self.export(opt.job, 8))
            self.assertEqual(rows_of(tributary.Embedding.load(files)), rows_of(whole))
            self.assertEqual(rows_of(whole)[0], [*range(5 if expire else 0, 9), 100, 101])
            self.assertEqual(map_tensors(files[-1])["embedding.last_steps"].tolist(), [7, 8, 8, 7, 8])
        for message, given in {"changes of steps 4 to 6 are missing": [*files[:2], files[3]], "put a whole export first": files[1],
                               "is a whole export": [files[0], files[0]], "in the order of their steps": [*files, files[1]],
                               "different jobs": [*files[:2], files[2].replace("changes-3", "changes-0")]}.items():
            with self.refused(message):
                tributary.Embedding.load(given)
        with self.refused("only the changed rows"):
            torch.nn.ModuleDict({"embedding": whole}).load_state_dict(map_tensors(files[1]))

    def test_changes_of_an_asynchronous_job(self):
        model, files = tributary.Embedding(2, expire=3), []
        opt = self.join(model, steps=99, ranks=2, settings={"staleness": -1, "checkpoint": {"every": 2}})
        for update in range(16):
            click(model, opt, update)
            if update % 4 == 3:
                step = (update + 1) // 2
                files.append(self.export(opt.job, step, since=step - 2 if files else None))
        whole = rows_of(tributary.Embedding.load(self.export(opt.job, 8)))
        self.assertEqual(rows_of(tributary.Embedding.load(files)), whole)
        self.assertEqual(whole[0], [*range(10, 17), 100, 101])
        self.assertEqual(map_tensors(files[-1])["embedding.ids"].tolist(), [*range(12, 17), 100, 101])

    def test_changes_refuse_the_export_of_another_job(self):
        def files(steps, lr):
            model = tributary.Embedding(2, lr=lr)
            opt, made = self.join(model, steps=99, settings={"checkpoint": {"every": 2}}), []
            for i, step in enumerate(steps):
                click(model, opt, step)
                if i % 2:
                    made.append(self.export(opt.job, i + 1, since=2 if made else None))
            return made

        own, same_ids, all_changed = files([0, 1, 8, 9], 0.5), files([0, 1], 0.25), files([4, 5, 4, 5], 0.5)
        for given in (own, all_changed):
            self.assertEqual(rows_of(tributary.Embedding.load(given))[0][-2:], [100, 101])
        for given in ([same_ids[0], own[1]], [own[0], all_changed[1]]):
            with self.refused("are of different jobs"):
                tributary.Embedding.load(given)

    def test_a_job_says_that_a_loaded_table_is_frozen(self):
        model = tributary.Embedding(2)
        opt = self.join(model, steps=1)
        click(model, opt, 0)
        file = self.export(opt.job, 1)
        for options, warnings in (({}, 1), ({"freeze": True}, 0), ({"freeze": False}, 0)):
            with mock.patch("tributary._tables.tables.log") as log:
                self.join(torch.nn.Sequential(tributary.Embedding.load(file, **options), torch.nn.Linear(2, 1)))
            self.assertEqual(["freeze=False" in call.args[0] for call in log.warning.call_args_list], [True] * warnings)

    def test_changes_after_a_rollback(self):
        model = tributary.Embedding(2)
        opt = self.join(model, steps=3, settings={"checkpoint": {"every": 1, "keep": 3}})
        files = []
        for step in range(3):
            click(model, opt, step)
            files.append(self.export(opt.job, step + 1))
        undone = self.export(opt.job, 3, since=1)
        test_embeddings.cluster.ps("resume", opt.job, "--from", "1")
        opt = self.join(model, opt.job, steps=3, settings={"checkpoint": {"every": 1, "keep": 3}})
        for step in (50, 60):
            click(model, opt, step)
        changes = self.export(opt.job, 3, since=0)
        self.assertEqual(rows_of(tributary.Embedding.load([files[0], changes]))[0], [0, 1, 50, 51, 60, 61, 100])
        for given in ([files[1], changes], [files[0], undone, changes]):
            with self.refused("has gone back from step"):
                tributary.Embedding.load(given)

    def test_load_of_a_running_job(self):
        model, served = Net(expire=9), Net(expire=9)
        opt = self.join(model, steps=99, settings={"checkpoint": {"every": 4}})
        for _ in range(6):
            plain_step(model, opt, *opt.unit)
        self.export(opt.job, 4)
        self.assertEqual(tributary.load(opt.job, served), 4)
        ended = Net()
        ended.load_state_dict(map_tensors(exported(self.train(model=Net(expire=9))[1].job)))
        torch.testing.assert_close(served.state_dict(), ended.state_dict(), rtol=0, atol=0)

    @unittest.skipUnless(sys.platform == "linux", "NOT RUN: only Linux has files in memory")
    def test_rows_go_to_the_temporary_folder_only_if_memory_is_short(self):
        def table():
            model = tributary.Embedding(2)
            model.load_state_dict({"ids": torch.tensor([7]), "rows": torch.ones(1, 2)})
            return model

        missing = os.path.join(self.folder, "missing")
        for memory, folder, on_disk in (2**30, self.folder, 0), (1, self.folder, 2), (1, missing, 0):
            model, served = table(), tributary.Embedding(2)
            with mock.patch.object(scratch, "available_memory", return_value=memory), mock.patch("tempfile.tempdir", folder):
                with mock.patch("tempfile.NamedTemporaryFile", wraps=tempfile.NamedTemporaryFile) as create:
                    opt = self.join(model, steps=9, settings={"checkpoint": {"every": 1}})
                    click(model, opt, 0)
                    self.export(opt.job, 1)
                    self.assertEqual(tributary.load(opt.job, served), 1)
            self.assertEqual((served(torch.tensor([7])).tolist(), create.call_count), ([[1, 1]], on_disk))
        opt.close()
        with mock.patch.object(row_files, "write_table", side_effect=AssertionError("only the creator copies its rows")):
            self.join(table(), job=opt.job, steps=9, settings={"checkpoint": {"every": 1}})
        with self.assertRaisesRegex(tributary.TributaryError, "cannot export job 'absent': .*no "), temporary_export("absent", {}, Refusals()):
            pass

    def test_available_memory_is_within_the_limits_of_cgroups(self):
        for name, text, want in (
            ("proc/meminfo", "MemTotal: 9 kB\nMemAvailable: 2 kB", 2048),
            ("proc/self/cgroup", "4:memory:/hidden\n0::/job/step", 2048),
            ("sys/fs/cgroup/job/step/memory.max", "max", 2048),
            ("sys/fs/cgroup/job/memory.max", "1000\n", 1000),
            ("sys/fs/cgroup/job/memory.stat", "anon 100\nfile 800\nshmem 50", 850),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "500", 500),
            ("sys/fs/cgroup/memory/memory.stat", "rss 1\ntotal_rss 100", 400),
        ):
            file = pathlib.Path(self.folder, name)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
            self.assertEqual(scratch.available_memory(pathlib.Path(self.folder)), want, name)

    def test_optimizer_state_follows_the_rows(self):
        def trained(model, steps=1):
            opt = self.join(model, steps=steps, recompute=False)
            for _ in range(steps):
                click(model, opt, 0)
            return opt.job, self.export(opt.job, steps, state=True)

        def next_rows(model):
            return rows_of(tributary.Embedding.load(trained(model)[1]))

        def from_dict(**options):
            table = tributary.Embedding(2, **options)
            table.load_state_dict({name: t.flip(0) for name, t in tributary.Embedding.load(file).state_dict().items()})
            return table

        job, file = trained(tributary.Embedding(2), 3)
        deleted = tributary.Embedding(2).load(shutil.copy(file, file + ".copy"))
        os.remove(file + ".copy")
        with self.assertNoLogs("tributary"):
            want = next_rows(tributary.Embedding(2).load(file))
            self.assertEqual([next_rows(from_dict()), next_rows(deleted)], [want, want])
        for lost in from_dict(rule="adam_lazy"), tributary.Embedding(2).load([file, self.export(job, 3, since=2)]):
            with self.assertLogs("tributary") as logs:
                self.assertNotEqual(next_rows(lost), want)
            self.assertIn("without their optimizer state", logs.output[0])

    def test_served_file_is_replaced(self):
        model = tributary.Embedding(2)
        opt = self.join(model, steps=1)
        click(model, opt, 0)
        file = self.export(opt.job, 1)
        ids = torch.tensor([0, 1])
        renamed = tributary.Embedding.load(file)
        want = renamed(ids).tolist()
        os.replace(shutil.copy(file, file + ".new"), file)
        overwritten = tributary.Embedding.load(file)
        self.assertEqual(torch.jit._trace.trace(overwritten, ids)(ids).tolist(), want)
        copied = copy.deepcopy(overwritten)
        sharing = tributary.Embedding(2)
        sharing.load_state_dict(tributary.Embedding.load(file).state_dict())
        open(file, "w").close()
        for use in lambda: overwritten(ids), lambda: sharing(ids), overwritten.state_dict, lambda: copy.deepcopy(overwritten):
            with self.assertRaisesRegex(tributary.TributaryError, os.path.basename(file) + ".* with mv"):
                use()
        self.assertEqual([renamed(ids).tolist(), copied(ids).tolist()], [want, want])

    def test_new_job_starts_from_rows(self):
        def trained(model, first, steps):
            opt = self.join(model, steps=steps)
            for step in range(first, first + steps):
                click(model, opt, step)
            return self.export(opt.job, steps, state=True)

        half, whole = (trained(tributary.Embedding(2, lr=0.5), 0, steps) for steps in (3, 6))
        second = trained(tributary.Embedding.load(half, freeze=False, lr=0.5), 3, 3)
        self.assertEqual(rows_of(tributary.Embedding.load(second)), rows_of(tributary.Embedding.load(whole)))

        edited = tributary.Embedding(2, admit=0).load(whole)  # Its rows are no longer the file's, and no id gets a new one.
        edited.state_dict()["rows"].fill_(7)
        self.assertEqual(rows_of(tributary.Embedding.load(trained(edited, 50, 1)))[1][:7], [[7, 7]] * 7)
        with self.refused("that of the optimizer adagrad, and the job has ftrl"):
            self.join(tributary.Embedding.load(half, freeze=False, rule="ftrl"))
        with self.refused("admit: got 2, want a probability"):
            self.join(tributary.Embedding(2, admit=2))
