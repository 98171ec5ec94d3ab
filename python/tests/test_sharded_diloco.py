"""A process group under fully_shard as one worker or learner of DiLoCo."""

import atexit
import glob
import itertools
import os
import pathlib
import shutil
import signal
import sys
import unittest
from unittest import mock

import torch
import torch.distributed as dist

import tributary
from cluster import long, until
from groups import PROCESSES, TOKENS, Groups, adamw, descend, in_group, llama, lora, loss_of, shard, train, vector


class Learners(Groups):
    def join(self, model, inner, job, workers=1, chunk=1000, **options):
        """The outer rule takes a lone learner's parameters as they are. Chunks end within rows."""
        return tributary.DiLoCo(model, inner, job, nats=self.nats, settings={"chunk": chunk, "workers": workers},
                                **{"every": 8, "fragments": 2, "steps": 3, "ranks": 2, "lr": 1, "momentum": 0, **options})

    def steps(self, model, inner, sync, count=None):
        return train(model, inner, itertools.islice(sync.loader(TOKENS, global_batch=12, seed=0), count))

    def of_job(self, job):
        model = llama(seed=9)
        tributary.load(job, model, nats=self.nats)
        return vector(model)

    @in_group(2)
    def test_both_forms_equal_ddp(self):
        def run(job, model, loader, **options):
            inner = adamw(model)
            sync = self.join(model, inner, job, every=2, steps=2, lr=0.7, momentum=0.9, **options)
            for x in sync.loader(TOKENS, seed=0, **loader):
                inner.zero_grad()
                loss_of(model, x).backward()
                if not hasattr(model, "module"):  # an evaluation leaves gathered parameters
                    with torch.no_grad():
                        loss_of(model, x)
                inner.step()
            return vector(model)

        # A learner with fragments applies each commit when it arrives, so only overlap=0 makes its steps independent of timing.
        forms = ("rounds", {"batch_size": 2}, {"fragments": None, "overlap": 1}), ("fragments", {"global_batch": 8}, {"overlap": 0})
        for job, loader, options in forms:
            want = run(f"ddp-{job}", torch.nn.parallel.DistributedDataParallel(llama()), loader, **options)
            self.assertGreater(float((want - vector(llama())).abs().max()), 1e-3)
            self.assert_same(run(f"fsdp-{job}", shard(llama()), loader, **options), want)

    @long
    def test_learners_of_one_and_three_processes(self):
        joined = PROCESSES.Barrier(4)

        def learn():
            model = shard(llama())
            inner = adamw(model)
            sync = self.join(model, inner, "sizes", workers=2, every=4, quorum=2, overlap=1, encoding="int8")
            joined.wait(100)
            return self.steps(model, inner, sync)

        models = self.finish(self.start(1, learn) + self.start(3, learn))
        self.assertEqual(len(models), 4)
        self.assert_same(torch.stack(models), self.of_job("sizes"))
        self.assertIn(2, [len(d["ranks"]) for d in self.cluster.decisions("sizes") if d["kind"] == "close"])

    def test_last_fragments_count_after_sigterm(self):
        """Three processes leave before a fragment is due. The learner that stays changes nothing itself."""
        joined, left = PROCESSES.Barrier(4), PROCESSES.Event()

        def leaves():
            model = shard(llama())
            inner = adamw(model)
            sync = self.join(model, inner, "leaves", workers=2, quorum=1)
            joined.wait(100)
            self.steps(model, inner, sync, 1)
            if dist.get_rank() == 2:
                signal.raise_signal(signal.SIGTERM)
            self.steps(model, inner, sync)

        def stays():
            model = shard(llama())
            inner = torch.optim.SGD(model.parameters(), lr=0)
            sync = self.join(model, inner, "leaves", workers=2, quorum=1)
            joined.wait(100)
            left.wait(100)
            return self.steps(model, inner, sync)

        other = self.start(1, stays)
        self.finish(self.start(3, leaves), 128 + signal.SIGTERM)
        left.set()
        final, = self.finish(other)
        self.assert_same(final, self.of_job("leaves"))
        self.assertGreater(min(float(part.abs().max()) for part in (final - vector(llama())).split(200)), 1e-4)

    @in_group(2)
    def test_ways_of_leaving(self):
        def second_fails(sync):
            try:
                1 / (1 - dist.get_rank())
            except ZeroDivisionError:
                sync.close()
            else:
                sync.close()

        def script_fails(sync):
            with mock.patch.object(sys, "last_type", KeyError, create=True):
                atexit._run_exitfuncs()

        def only_first_closes(sync):
            with mock.patch("tributary._loop.sharded.PATIENCE", 0.1):
                if dist.get_rank() == 0:
                    sync.close()
                dist.barrier()
                sync.close()

        def destroys_group(sync):
            dist.destroy_process_group()
            atexit._run_exitfuncs()

        ways = (lambda sync: sync.close(), lambda sync: atexit._run_exitfuncs(), second_fails, script_fails, only_first_closes, destroys_group)
        for i, leave in enumerate(ways):
            model = shard(llama())
            inner = adamw(model)
            sync = self.join(model, inner, f"way-{i}")
            trained = self.steps(model, inner, sync, 2)
            with self.assertNoLogs("tributary") if i < 2 else self.assertLogs("tributary") as logs:
                leave(sync)
            self.assertTrue(sync.ended)
            if i < 2:
                until(lambda: torch.allclose(self.of_job(f"way-{i}"), trained, 0, 1e-7))
            else:
                self.assertIn("the last inner steps were not sent: every process", logs.output[0])
                self.assert_same(self.of_job(f"way-{i}"), vector(llama()))

    def test_files(self):
        path = self.cluster.path("learner")

        def join(**options):
            model = shard(lora(), **options)
            inner = adamw(model)
            return model, inner, self.join(model, inner, "files", chunk=24, save=path)

        def moments(inner):
            return torch.cat([state[key].full_tensor().flatten() for state in inner.state.values() for key in ("exp_avg", "exp_avg_sq")])

        def first(action, *args):
            dist.barrier()
            if dist.get_rank() == 0:
                action(*args)
            dist.barrier()

        def saves_and_resumes():
            own, second = pathlib.Path(f"{path}.{dist.get_rank()}-of-2"), f"{path}.1-of-2"
            model, inner, sync = join()
            with mock.patch("tributary._diloco.learner.SAVE_EVERY", 1e9 * dist.get_rank()):  # only the first process finds that it is time
                self.steps(model, inner, sync, 1)
                early = own.read_bytes()
                with mock.patch("os.fsync", side_effect=OSError("disk full") if dist.get_rank() else None), self.assertLogs("tributary") as logs:
                    self.steps(model, inner, sync, 1)
            self.assertIn("disk full", logs.output[0])
            self.assertEqual(own.read_bytes(), early)
            first(shutil.copy, second, f"{path}-early")
            sync.close()
            want, before = moments(inner), vector(model)
            model, inner, sync = join()
            self.assert_same(moments(inner), want)
            self.assert_same(vector(model), before, 1e-7)
            self.assertGreater(float((self.steps(model, inner, sync, 1) - before).abs().max()), 1e-4)
            sync.close()

            advice = "; remove these files to join as a new learner"
            mesh = dist.device_mesh.init_device_mesh("cpu", (2, 1), mesh_dim_names=("replicate", "shard"))
            self.assert_refused(r"in a mesh of the shape \[2\], and this is process 0 in a mesh of the shape \[2, 1\]" + advice, join, mesh=mesh)
            first(shutil.copy, f"{path}-early", second)
            self.assert_refused("they are of different steps" + advice, join)
            first(os.truncate, second, 100)
            self.assert_refused("learner.1-of-2 is truncated.*" + advice, join)
            first(os.remove, second)
            self.assert_refused("they are incomplete, since .*learner.1-of-2 is missing" + advice, join)

        def has_another_size():
            self.assert_refused("they are of a group of 2 processes, and this learner has 1; remove", join)
            whole = lora()
            self.assert_refused("this learner is not sharded; remove", self.join, whole, adamw(whole), "files", chunk=24, save=path)
            for name in glob.glob(f"{path}.*-of-*"):
                os.remove(name)
            model, inner, sync = join()
            descend(model, inner, TOKENS[:2])
            sync.close()

        self.finish(self.start(2, saves_and_resumes))
        self.finish(self.start(1, has_another_size))


if __name__ == "__main__":
    unittest.main()
