"""Adapters on a quantized base, whose buffers stay in each process."""

import contextlib
import itertools
import logging
import os
import tempfile
import unittest
from unittest import mock

import torch

import tributary
from cluster import Cluster
from tributary._loop import description

try:
    from safetensors.torch import load_file
except ImportError:
    from tributary._tables.exported import ALL_DTYPES, ModelFile

    def load_file(path):
        return ModelFile(path, ALL_DTYPES).tensors


torch.set_num_threads(1)
NAMES = (f"base-{i}" for i in itertools.count())
ADAPTERS = {"adapter.weight", "adapter.bias"}


class Adapted(torch.nn.Module):
    def __init__(self, seed=0, rows=9, bound=2**31):
        super().__init__()
        torch.manual_seed(seed)
        self.base = torch.nn.Module()
        self.base.register_buffer("zeros", torch.randint(256, (3,), dtype=torch.uint8))
        self.base.register_buffer("codes", torch.randint(-bound, bound, (9, rows), dtype=torch.int32).T)
        self.base.register_buffer("scale", torch.rand(9).half())
        self.base.register_buffer("key", torch.tensor(bound**2 + 1))
        self.adapter = torch.nn.Linear(9, 9)

    def forward(self, x):
        return x @ (self.base.codes[:9] & 15).float() * self.base.scale + self.adapter(x)


class QuantizedBase(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def train(self, model, job=None, steps=2, before_step=lambda: None, **options):
        """Returns the job's name, the names of the tensors that travel, and the warnings about buffers."""
        adam = torch.optim.AdamW(model.adapter.parameters())
        with self.assertLogs("tributary", "WARNING") as logs:
            logging.getLogger("tributary").warning("")  # assertLogs needs one record.
            opt = tributary.wrap(model, adam, job or next(NAMES), steps=steps, nats=self.cluster.nats, settings={"chunk": 32}, **options)
            with contextlib.closing(opt):
                travelling = set(opt.session.gradient(0))
                while not opt.ended:
                    opt.zero_grad()
                    model(torch.ones(9) + opt.unit[1]).square().mean().backward()
                    before_step()
                    opt.step()
        return opt.job, travelling, "".join(record.getMessage() for record in logs.records if "buffer" in record.getMessage())

    def export(self, job):
        with tempfile.TemporaryDirectory() as folder:
            tributary.export(os.path.join(folder, "model"), job, nats=self.cluster.nats)
            return load_file(os.path.join(folder, "model"))

    def assert_same(self, got, want):
        for name, t in want.state_dict().items():
            self.assertTrue(torch.equal(got.state_dict()[name], t), name)

    def test_exports_have_the_exact_base_that_no_step_has(self):
        rows = 70_000  # The codes then take three sections of a checkpoint.
        for rule in None, "external":
            job, travelling, warnings = self.train(Adapted(rows=rows), rule=rule)
            self.assertEqual((travelling, warnings), (ADAPTERS, ""))
            model, exported, loaded = (Adapted(seed, rows) for seed in range(3))
            self.assertEqual(self.train(model, job, steps=4, rule=rule)[2], "")
            exported.load_state_dict(self.export(job))
            self.assert_same(exported, model)
            tributary.load(job, loaded, nats=self.cluster.nats)
            self.assert_same(loaded, model)

    def test_base_beside_frozen_parameters_is_not_stored(self):
        model = Adapted()
        model.adapter.bias.requires_grad_(False)
        self.assertEqual(set(self.export(self.train(model)[0])), {"adapter.weight"})

    def test_export_without_a_checkpoint_warns(self):
        model = Adapted()
        with contextlib.closing(tributary.Optimizer(model, next(NAMES), steps=9, nats=self.cluster.nats)) as opt:
            job = opt.job
        self.cluster.ps("stop", job)
        with self.assertLogs("tributary", "WARNING") as logs:
            self.assertEqual(set(self.export(job)), ADAPTERS)
        self.assertIn("will lack the quantized base", logs.output[0])

    def test_module_with_a_trained_parameter_is_no_base(self):
        model = Adapted()
        model.register_buffer("queue", torch.zeros(2, 2, dtype=torch.int64))
        self.assertEqual(self.train(model)[1], {"queue", *ADAPTERS})

    def test_changed_base(self):
        for change, warns in (
            (lambda base: base.codes[1, 0].add_(1), True),
            (lambda base: base.scale.data.mul_(2), True),
            (lambda base: setattr(base, "key", base.key + 1), True),
            (lambda base: base.load_state_dict(base.state_dict()), False),
            (lambda base: base.float(), False),
        ):
            model = Adapted(rows=1000)
            warnings = self.train(model, before_step=lambda: change(model.base))[2]
            self.assertRegex(warnings, r"^job '\S+': the loop changes the buffer base.* store= to a new job$" if warns else "^$")
        model = Adapted(bound=100)
        job, _, warnings = self.train(model, before_step=lambda: model.base.codes.add_(1), store=model.base)
        self.assertEqual((self.export(job)["base.codes"].tolist(), warnings), ((Adapted(bound=100).base.codes + 2).tolist(), ""))

    def test_other_base(self):
        other = Adapted()
        other.base.codes[5, 5] ^= 1
        self.assertIn("was created with another quantized base", self.train(other, self.train(Adapted())[0], steps=3)[2])
        first, other = Adapted(0, bound=100), Adapted(1, bound=100)
        self.train(other, self.train(first, store=first.base)[0], steps=3, store=other.base)
        self.assert_same(other.base, first.base)

    def test_job_of_an_earlier_release_keeps_its_buffers(self):
        whole, resumed = Adapted(0, bound=100), Adapted(1, bound=100)
        with mock.patch.object(description, "find_base", return_value={}):
            job = self.train(Adapted(0, bound=100))[0]
            self.train(whole, steps=4)
        self.assertEqual(self.train(resumed, job, steps=4)[1], set(whole.state_dict()))
        self.assert_same(resumed, whole)

    def test_integers_that_float32_rounds(self):
        cases = (2**24 + 1, 0, True, True), (2**24 - 1, 1, True, True), (2**30, 0, True, False), (2**24 + 1, 0, False, False)
        for first, increment, persistent, warns in cases:
            model = Adapted()
            model.register_buffer("tokens", torch.tensor(first), persistent=persistent)
            warnings = self.train(model, before_step=lambda: model.tokens.add_(increment))[2]
            self.assertEqual("keeps the buffer tokens in float32" in warnings, warns, first)


if __name__ == "__main__":
    unittest.main()
