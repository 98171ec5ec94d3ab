"""Adapters on a quantized base, whose buffers stay in each process."""

import contextlib
import importlib.util
import itertools
import logging
import os
import tempfile
import unittest
from unittest import mock

import torch

import tributary
from cluster import Cluster, long
from groups import TOKENS, Groups, adamw, in_group, llama, shard, train
from tributary._loop import description
from tributary._core.session import Session
from unpacked import unpacked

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
        """Returns the job's name, the names of the tensors that travel, and the warnings or the refusal about buffers."""
        try:
            return self._train(model, job, steps, before_step, **options)
        except tributary.Refused as refusal:
            return job, set(), str(refusal)

    def _train(self, model, job, steps, before_step, **options):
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

    def test_export_without_a_checkpoint_fails(self):
        model = Adapted()
        with contextlib.closing(tributary.Optimizer(model, next(NAMES), steps=9, nats=self.cluster.nats)) as opt:
            job = opt.job
        self.cluster.ps("stop", job)
        self.assertRaisesRegex(tributary.TributaryError, "lacks the quantized base", self.export, job)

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
            self.assertRegex(warnings, r"^job '\S+': the loop changes the buffer base.* store= to a new job; if" if warns else "^$")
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

    @unittest.skipUnless(hasattr(torch, "uint32"), "NOT RUN: this torch has no uint32")
    def test_unsigned_integers_that_float32_rounds(self):
        model = Adapted()
        model.register_buffer("words", torch.tensor([2**31 + 1], dtype=torch.uint32))
        self.assertIn("keeps the buffer words in float32", self.train(model)[2])

    def test_load_into_wider_integers(self):
        loaded = Adapted(1)
        loaded.base.codes = loaded.base.codes.long()
        tributary.load(self.train(Adapted())[0], loaded, nats=self.cluster.nats)
        self.assertEqual(loaded.base.codes.tolist(), Adapted().base.codes.tolist())

    def test_learner_refuses_integers_that_are_or_become_too_large(self):
        for bound, name in (2**31, "codes"), (100, "key"):
            model = Adapted(bound=bound)
            inner = torch.optim.SGD(model.parameters(), lr=0.01)
            with self.assertRaisesRegex(tributary.Refused, f"keeps the buffer base.{name} in float32"):
                learner = tributary.DiLoCo(model, inner, next(NAMES), every=2, fragments=1, overlap=0, steps=2, ranks=1, nats=self.cluster.nats)
                while not learner.ended:
                    model(torch.ones(9)).mean().backward()
                    model.base.key.fill_(2**24 + 1)
                    inner.step()
        learner.close()

    def test_clients_and_nodes_refuse_and_keep_given_integers(self):
        def make_client(seed):
            return tributary.TorchClient(Adapted(seed), lambda model, config: {"examples": 1})

        def allowing(seed):
            client = make_client(seed)
            client.allow = ["large-integers"]
            return client

        for job in {"federated": {"clients": 2, "rounds": 1}}, {"decentralized": {"rule": "atc", "nodes": 3, "rounds": 1}}:
            with self.assertRaisesRegex(tributary.Invalid, r"base.codes from \S+ has integers that float32 cannot hold.*client.allow"):
                tributary.simulate(make_client, dir=self.cluster.path(next(NAMES)), **job)
            tributary.simulate(allowing, dir=self.cluster.path(next(NAMES)), **job)
        client = make_client(1)
        client.set_parameters(make_client(0).get_parameters())
        self.assert_same(client.model, Adapted(0))


def with_base(model, seed=0):
    model.base = Adapted(seed).base
    model.base.codes = model.base.codes.contiguous()
    return model


class GroupsAndFrameworks(Groups):
    def run_job(self, model, job, **options):
        opt = tributary.wrap(model, adamw(model), job, steps=3, ranks=2, nats=self.nats, **options)
        train(model, opt, opt.loader(TOKENS, 2, seed=0))
        return opt

    def assert_equal(self, got, want):
        torch.testing.assert_close(got.state_dict(), want.state_dict(), rtol=0, atol=0)

    def assert_packing_changes_nothing(self, name, make, fit):
        """fit(model, job, settings) trains a bfloat16 model with a base."""
        packed, plain, loaded = (with_base(make(), seed).bfloat16() for seed in (0, 0, 1))
        with self.assertLogs("tributary", "WARNING") as logs:
            logging.getLogger("tributary").warning("")  # assertLogs needs one record.
            with mock.patch.object(Session, "push", autospec=True, side_effect=Session.push) as push:
                fit(packed, name, {"encoding": "native", "chunk": 32})
        self.assertNotIn("buffer", "".join(logs.output))
        if not torch.distributed.is_initialized() or torch.distributed.get_rank() == 0:
            session = push.call_args.args[0]
            self.assertTrue(session._packs)
            self.assertNotIn("base.codes", dict(session._tensors))
        with unpacked():
            fit(plain, f"{name}-unpacked", {"encoding": "native", "chunk": 32})
        tributary.load(name, loaded, nats=self.nats)
        self.assert_equal(packed, plain)
        self.assert_equal(loaded, plain)

    @in_group(2)
    def test_fully_shard_loads_the_exact_base_and_refuses_another(self):
        with self.assertRaisesRegex(tributary.Refused, "different values in the buffer base."):
            self.run_job(shard(with_base(llama(), torch.distributed.get_rank())), "differs")
        self.run_job(shard(with_base(llama(), torch.distributed.get_rank())), "sharded", allow="other-weights")
        loaded = shard(with_base(llama(), 5))
        tributary.load("sharded", loaded, nats=self.nats)
        self.assert_equal(loaded.base, Adapted().base)

    @long
    @in_group(2)
    def test_ddp(self):
        def fit(model, job, settings):
            self.run_job(torch.nn.parallel.DistributedDataParallel(model), job, settings=settings)

        self.assert_packing_changes_nothing("ddp", llama, fit)

    @long
    def test_trainer(self):
        from llama import Trainer, arguments, collate, examples

        def fit(model, job, settings, **options):
            args = arguments(self.cluster.path(job), max_steps=3, save_steps=2)
            options.update(nats=self.nats, settings=settings)
            Trainer(model, args, train_dataset=examples(), data_collator=collate, job=job, ranks=2, job_options=options).train()

        self.assert_packing_changes_nothing("trainer", llama, fit)
        model = with_base(llama())
        with self.assertRaisesRegex(tributary.Refused, "keeps the buffer base.codes in float32"):
            fit(model, "trainer-stores", {}, store=model.base)

    @long
    @unittest.skipUnless(importlib.util.find_spec("pytorch_lightning"), "NOT RUN: pytorch_lightning is not installed")
    def test_lightning(self):
        import lit

        def fit(model, job, settings):
            trainer = lit.trainer(self.cluster.path(job), max_epochs=2, precision="bf16-true")
            tributary.lightning.adopt(trainer, job, ranks=2, nats=self.nats, settings=settings).fit(model)

        self.assert_packing_changes_nothing("lightning", lit.Module, fit)


if __name__ == "__main__":
    unittest.main()
