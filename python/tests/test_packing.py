"""The memory that a script shares with its worker: packed bfloat16, and no copy of the model at a job's start and end."""

import contextlib
import itertools
import os
import sys
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import Cluster
from test_native import loss_of, network, train
from tributary._base.deferred import Deferred
from tributary._worker import _anonymous
from unpacked import unpacked

NAMES = (f"packing-{i}" for i in itertools.count())


class WithCluster(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def optimizer(self, model, job=None, settings=(), **options):
        settings = {"chunk": 64, "encoding": "native", **dict(settings)}
        options = {"steps": 4, "ranks": 2, "lr": 0.01, **options}
        return tributary.Optimizer(model, job or next(NAMES), nats=self.cluster.nats, settings=settings, **options)


class Packing(WithCluster):
    def assert_same(self, run=train, packs=True, build=network, **options):
        """Compares the results of run(model, optimizer) with and without packing."""
        def result(packs):
            model = build()
            with contextlib.closing(self.optimizer(model, **options)) as opt:
                self.assertEqual(bool(opt.session._worker.regions.packed), packs)
                return run(model, opt)

        with unpacked():
            want = result(False)
        self.assertTrue(result(packs) == want, "packing has changed the result")

    def test_no_bit_changes(self):
        for options in {"overlap": True}, {"clip": 0.1, "ranks": 4, "settings": {"bundle": 4, "bundle_parts": 2}}:
            with self.subTest(options):
                self.assert_same(**options)

    def test_large_chunks_odd_lengths_buffers_and_unused_tensors(self):
        def build():
            torch.manual_seed(0)
            wide = torch.nn.Linear(16, 9001, dtype=torch.bfloat16)
            wide.unused = torch.nn.Parameter(torch.tensor(1, dtype=torch.bfloat16))
            return torch.nn.Sequential(wide, torch.nn.BatchNorm1d(9001), torch.nn.Linear(9001, 3, bias=False, dtype=torch.bfloat16))

        self.assert_same(lambda model, opt: hash((*train(model, opt), *model[1].running_var.tolist())), build=build, settings={"chunk": 65536})

    def test_jobs_in_which_the_worker_reads_gradients_stay_float32(self):
        self.assert_same(packs=False, settings={"on_bad": "null"})

    def test_maximizing_player_stays_float32(self):
        model = network()
        with contextlib.closing(self.optimizer(model, rule="optimistic", param_groups=[{"params": model[0].parameters(), "maximize": True}])) as opt:
            self.assertFalse(opt.session._worker.regions.packed)

    def test_gradients_of_a_converted_layer_keep_their_digits(self):
        def run(model, opt):
            def loss(model, x):
                if opt.unit == (1, 2):
                    model[0].double()
                return loss_of(model, x)

            with self.assertLogs("tributary", "WARNING"):
                return train(model, opt, loss)

        self.assert_same(run, overlap=True)

    def test_session_has_float32_arrays(self):
        def run(model, opt):
            def look(step):
                if step == 2:
                    arrays = opt.session.evaluation()["2.weight"], opt.session.gradient(opt.unit[0])["2.weight"]
                    self.assertEqual([x.dtype for x in arrays], [np.float32] * 2)
                    self.assertTrue(torch.equal(torch.tensor(arrays[0]).bfloat16(), model[2].weight))
                    self.assertEqual(arrays[1].tolist(), model[2].weight.grad.tolist())

            return train(model, opt, before_step=look)

        self.assert_same(run, overlap=True)

    def test_session_takes_and_returns_all_digits(self):
        def run(model, opt):
            session = opt.session
            with contextlib.suppress(tributary.Done):
                while work := session.pull():
                    gradient = {name: np.full(x.shape, 1.001) for name, x in work.params.items()}
                    session.step(0, lambda params: gradient)
                    session.push(1, gradient)
            return [x.tolist() for x in session.final().values()]

        self.assert_same(run, rule="sgd")


class StartAndEnd(WithCluster):
    def join(self, job, compute):
        return tributary.join(job, {"w": Deferred([3], compute)}, rule="sgd", steps=2, nats=self.cluster.nats)

    def test_only_the_creator_reads_its_values(self):
        job = next(NAMES)
        with self.assertRaises(MemoryError):
            self.join(job, mock.Mock(side_effect=MemoryError))
        self.join(job, lambda: np.arange(3)).close()
        with self.join(job, self.fail) as session:
            self.assertEqual(session.pull().params["w"].tolist(), [0, 1, 2])

    def test_resumed_job_copies_no_model_and_ends_in_its_buffer(self):
        for dtype in torch.bfloat16, torch.float32:
            job, model, loaded = next(NAMES), network(dtype), network(dtype)
            self.optimizer(model, job).close()
            with mock.patch("tributary._core.model.first_value", self.fail):
                opt = self.optimizer(model, job)
            train(model, opt)
            self.assertEqual(sorted(opt.session._worker.regions.all), [1, 2, 3, 4])  # two versions and two gradients
            tributary.load(job, loaded, nats=self.cluster.nats)
            self.assertTrue(all(map(torch.equal, model.parameters(), loaded.parameters())))

    @unittest.skipUnless(sys.platform == "linux", "NOT RUN: only Linux has files in memory")
    def test_python_without_memfd_create_needs_no_temporary_file(self):
        with mock.patch.dict(vars(os)):
            vars(os).pop("memfd_create", None)
            fd = _anonymous()
        self.addCleanup(os.close, fd)
        self.assertIn("memfd:", os.readlink(f"/proc/self/fd/{fd}"))
        self.assertFalse(os.get_inheritable(fd))


if __name__ == "__main__":
    unittest.main()
