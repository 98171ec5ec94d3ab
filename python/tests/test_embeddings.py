"""Embedding modules with real servers, beside torch's sparse modules in one process."""

import concurrent.futures
import copy
import importlib.util
import itertools
import json
import logging
import os
import pathlib
import re
import runpy
import shutil
import subprocess
import sys
import unittest
from unittest import mock

import numpy as np
import torch
import torch.nn.functional as F

import tributary
from cluster import PS, PYTHONPATH, Cluster, long, until
from test_kills import Script
from test_models import Scaler
from tributary._tables.exported import map_tensors
from tributary._worker import program

torch.set_num_threads(1)
ROOT = pathlib.Path(__file__).resolve().parents[2]
HAS_TRAINER = all(importlib.util.find_spec(m) for m in ("transformers", "accelerate"))
IDS = torch.tensor([-2**63, -1, 0, 2**63 - 1, *tributary.ids(list(range(60))).tolist()]).sort().values
ABSENT = 12345
QUICK = {"checkpoint": {"every": 10}, "timeouts": {"worker": "1s", "retry": "150ms"}}

cluster = None


def setUpModule():
    global cluster
    cluster = Cluster(servers=2)
    unittest.addModuleCleanup(cluster.close)
    environment = mock.patch.dict(os.environ, TRIBUTARY_NATS=cluster.nats, TRIBUTARY_PS=os.path.abspath(PS), TRIBUTARY_WORKER=os.path.abspath(program()),
                                  PYTHONPATH=PYTHONPATH)
    environment.start()
    unittest.addModuleCleanup(environment.stop)


class Net(torch.nn.Module):
    """It reads the table `user` twice."""

    def __init__(self, bag=None, **options):
        super().__init__()
        torch.manual_seed(0)
        self.user = tributary.Embedding(4, init={"scale": 0.3}, **options)
        self.more = torch.nn.ModuleDict({"tags": tributary.EmbeddingBag(3, init={"scale": 0.3}, **(bag or {}), **options)})
        self.top = torch.nn.Linear(7, 2)

    def forward(self, users, *bags):
        return self.top(torch.cat([self.user(users[:, 0]) - 2 * self.user(users[:, 1:]).sum(1), self.more["tags"](*bags)], 1))


class InVocabulary(torch.nn.Module):
    """A module of torch that takes IDS."""

    def __init__(self, inner):
        super().__init__()
        self.inner = inner

    def forward(self, ids, *rest):
        return self.inner(torch.searchsorted(IDS, ids.contiguous()), *rest)


def twin_of(model):
    """Returns the model with torch's sparse modules, which have the rows that the job reads now."""
    twin, bag = Net(), model.more["tags"]
    padding = None if bag.padding_idx is None else IDS.tolist().index(bag.padding_idx)
    with torch.no_grad():
        twin.user = InVocabulary(torch.nn.Embedding.from_pretrained(model.user(IDS), freeze=False, sparse=True, padding_idx=padding))
        twin.more["tags"] = InVocabulary(torch.nn.EmbeddingBag.from_pretrained(bag(IDS, torch.arange(len(IDS))), freeze=False, sparse=True, mode=bag.mode,
                                                                               padding_idx=padding))
    twin.top.load_state_dict(model.top.state_dict())
    return twin


def batch(*seed, offsets=False, weights=False):
    g = torch.Generator().manual_seed(hash(seed))
    users, tags = (IDS[torch.randint(len(IDS), shape, generator=g)] for shape in ((6, 3), (6, 4)))
    bags = (tags.flatten(), torch.tensor([0, 1, 1, 9, 12, 20])) if offsets else (tags, None)
    return (users, *bags, torch.rand(bags[0].shape, generator=g) if weights else None), users[:, 0] & 1


def loss_of(model, *seed, **kind):
    inputs, labels = batch(*seed, **kind)
    return F.cross_entropy(model(*inputs), labels)


def plain_step(model, opt, rank, step):
    loss = loss_of(model, rank, step)
    opt.zero_grad()
    loss.backward()
    opt.step()


def grad_scaler(scale):
    if hasattr(torch.amp, "GradScaler"):
        return torch.amp.GradScaler("cpu", init_scale=scale)
    with mock.patch("torch.cuda.is_available", return_value=True):
        return Scaler(init_scale=scale)


def exported(job):
    file = cluster.path(job + ".safetensors")
    tributary.export(file, job)
    return file


def content(job):
    return pathlib.Path(exported(job)).read_bytes()


class Case(unittest.TestCase):
    jobs = itertools.count()

    def join(self, model, job=None, **options):
        settings = {"shards": 2, **options.pop("settings", {})}  # The default of 16 makes short jobs several times slower.
        opt = tributary.Optimizer(model, job or f"job-{next(self.jobs)}", settings=settings, **{"rule": "sgd", "lr": 0.1, "steps": 4, **options})
        self.addCleanup(opt.close)
        return opt

    def train(self, step=plain_step, model=None, **options):
        model = Net() if model is None else model
        opt = self.join(model, **options)
        while not opt.ended:
            step(model, opt, *opt.unit)
        return model, opt

    def refused(self, message, kind=tributary.Invalid):
        return self.assertRaisesRegex(kind, rf"\A[^\n]*{message}[^\n]*\Z")


class LikeTorch(Case):
    def compare(self, model, opt, sparse, scheduler=None, batches=1, **kind):
        """Trains the job and its twin on the same batches, and compares all losses and the last rows."""
        twin = twin_of(model)
        optimizers = [torch.optim.SGD(twin.top.parameters(), lr=0.1), sparse([*twin.user.parameters(), *twin.more.parameters()])]
        schedulers = [scheduler(o) for o in (*optimizers, opt) if scheduler]
        for step in range(opt.steps):
            twin.zero_grad(set_to_none=True)
            for rank in range(opt.ranks):
                self.assertEqual(opt.unit, (rank, step))
                opt.zero_grad(set_to_none=False)
                for k in range(batches):
                    ours, theirs = loss_of(model, rank, step, k, **kind), loss_of(twin, rank, step, k, **kind)
                    self.assertAlmostEqual(ours.item(), theirs.item(), delta=1e-5, msg=f"step {step}")
                    ours.backward()
                    (theirs / opt.ranks).backward()
                opt.step()
            for o in optimizers + schedulers:
                o.step()
        self.assertTrue(opt.ended)
        torch.testing.assert_close(model.user(IDS), twin.user(IDS), atol=1e-5, rtol=0)

    def test_weighted_sums_with_three_ranks_and_accumulation(self):
        model = Net({"mode": "sum"}, lr=0.05)
        opt = self.join(model, steps=30, ranks=3, allow="outside-optimizer")
        self.compare(model, opt, lambda p: torch.optim.Adagrad(p, lr=0.05), batches=2, offsets=True, weights=True)

    def test_means_with_padding(self):
        model = Net({"mode": "mean"}, rule="sgd", lr=0.5, padding_idx=0)
        opt = self.join(model, steps=40)
        self.compare(model, opt, lambda p: torch.optim.SGD(p, lr=0.5))
        self.assertEqual(map_tensors(exported(opt.job))["more.tags.ids"].tolist(), [x for x in IDS.tolist() if x])

    def test_wrap_with_a_scheduler(self):
        model = Net({"mode": "mean"}, lr=0.05)
        opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), "wrapped", steps=40, settings={"shards": 2})
        self.addCleanup(opt.close)
        self.compare(model, opt, lambda p: torch.optim.Adagrad(p, lr=0.05), lambda o: torch.optim.lr_scheduler.LambdaLR(o, lambda t: t / 40), offsets=True)

    def test_sparse_adam(self):
        def sparse(parameters):
            return torch.optim.SparseAdam(parameters, lr=0.02, betas=(0.8, 0.9))

        def wrapped(model, job, ranks=2):
            optimizers = [torch.optim.SGD(model.top.parameters(), lr=0.1), sparse([*model.user.parameters(), *model.more.parameters()])]
            opt = tributary.wrap(model, optimizers, job, steps=30, ranks=ranks, settings={"shards": 2})
            self.addCleanup(opt.close)
            return opt

        model = Net()
        with self.assertNoLogs("tributary"):
            self.compare(model, wrapped(model, "sparse-adam", 1), sparse, lambda o: torch.optim.lr_scheduler.ExponentialLR(o, 0.9))
        with self.refused("table 'user' has its own optimizer and is in a SparseAdam"):
            wrapped(Net(lr=0.5), "x")
        opt = wrapped(model := Net(), "sparse-adam-alone")
        opt.param_groups[1]["lr"] /= 2
        with self.refused("not the rate of its SparseAdam", tributary.Refused):
            plain_step(model, opt, *opt.unit)

    def test_one_cycle_peaks_at_the_tables_rate(self):
        def one_cycle(o, peak):
            return torch.optim.lr_scheduler.OneCycleLR(o, peak, total_steps=11, cycle_momentum=False)

        table = tributary.Embedding(1, rule="sgd", lr=0.5, init={"kind": "zeros"})
        inner, plain = torch.optim.SGD(table.parameters(), lr=7), torch.optim.SGD([torch.zeros(1)], lr=7)
        schedulers, want = [one_cycle(inner, 0.1), one_cycle(plain, 0.5)], 0.0
        with self.assertLogs("tributary") as logs:
            opt = tributary.wrap(table, inner, "one-cycle", steps=10, settings={"shards": 1})
            self.addCleanup(opt.close)
            while not opt.ended:
                opt.seed_unit(0)
                table([1]).sum().backward()
                want -= plain.param_groups[0]["lr"]
                for x in (opt, plain, *schedulers):
                    x.step()
        self.assertAlmostEqual(table([1]).item(), want, 5)
        self.assertNotIn("above its own lr", str(logs.output))


class Loops(Case):
    def test_loops_that_mean_something_else_for_a_table(self):
        def penalizes(model, opt, rank, step):
            opt.zero_grad()
            for _ in range(2):
                (loss_of(model, rank, step) + sum(p.square().sum() for p in model.user.parameters())).div(2).backward()
            opt.step()

        def freezes(model, opt, rank, step):
            model.user.requires_grad_(step < 2)
            plain_step(model, opt, rank, step)

        def speeds_up(model, opt, rank, step):
            opt.param_groups[0]["lr"] = 0.1 * step
            plain_step(model, opt, rank, step)

        for step, options, text in ((penalizes, {}, "a penalty over them misses it"), (speeds_up, {}, "trains above its own lr")):
            model = Net(**options)
            opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), step.__name__.replace("_", "-"), steps=4, settings={"shards": 2})
            self.addCleanup(opt.close)
            with self.assertLogs("tributary") as logs:
                while not opt.ended:
                    step(model, opt, *opt.unit)
            self.assertEqual(sum("table 'user'" in line and text in line for line in logs.output), 1, logs.output)
        with self.refused("expire=9 still deletes", tributary.Refused):
            self.train(freezes, Net(expire=9))
        model = Net()
        groups = [{"params": model.top.parameters()}, {"params": [*model.user.parameters(), *model.more.parameters()], "lr": 1}]
        with self.refused("ignores the settings of its parameter group", tributary.Refused):
            tributary.wrap(model, torch.optim.SGD(groups, lr=0.1), "own-group", steps=4)
        torch.testing.assert_close(map_tensors(exported("penalizes"))["user.rows"], map_tensors(exported(self.train()[1].job))["user.rows"])

    def test_habits_change_no_bit(self):
        def discards(zero):
            def step(model, opt, rank, step):
                model.user(torch.tensor([ABSENT])).sum().backward()
                zero(model, opt)
                loss_of(model, rank, step).backward()
                opt.step()
            return step

        def scales(unscale):
            scaler = grad_scaler(1024.0)

            def step(model, opt, rank, step):
                opt.zero_grad()
                scaler.scale(loss_of(model, rank, step)).backward()
                if unscale:
                    scaler.unscale_(opt)
                scaler.step(opt)
                scaler.update()
            return step

        def evaluates(model, opt, rank, step):
            model.eval()
            self.assertFalse(model.user([ABSENT]).any())
            model.train()
            self.assertTrue(model.user([ABSENT]).all())
            opt.zero_grad()
            opt.step(lambda: loss_of(model, rank, step).backward())

        want = content(self.train(ranks=2)[1].job)
        for name, step in {"model.zero_grad": discards(lambda model, opt: model.zero_grad(set_to_none=True)),
                           "zeros": discards(lambda model, opt: opt.zero_grad(set_to_none=False)),
                           "GradScaler": scales(False), "unscale_": scales(True), "lookups and a closure": evaluates}.items():
            with self.subTest(name):
                self.assertEqual(content(self.train(step, ranks=2)[1].job), want)
        with self.subTest("overlap"):
            with self.assertLogs("tributary") as logs:
                self.assertEqual(content(self.train(ranks=2, overlap=True)[1].job), want)
            self.assertIn("no embedding tables", logs.output[0])

    def test_one_lookup_of_distinct_ids(self):
        model = Net()
        opt = self.join(model)
        with mock.patch.object(opt.session, "lookup", wraps=opt.session.lookup) as lookup:
            rows = model.user(np.array([[7, 2**64 - 1], [7, 3]], np.uint64))
        self.assertEqual([(c.args[0], c.args[1].tolist()) for c in lookup.call_args_list], [("user", [-1, 3, 7])])
        self.assertTrue(torch.equal(rows[0, 0], rows[1, 0]))
        self.assertEqual(model.user([]).shape, (0, 4))
        self.assertEqual(model.double().user(torch.tensor(3, dtype=torch.int32)).tolist(), rows[1, 1].tolist())

    def test_no_dense_parameter(self):
        def wrapped(model):
            with self.assertLogs("tributary") as logs:
                opt = tributary.wrap(model, torch.optim.Adam(model.parameters()), "only-rows", steps=2)
            self.assertIn("table 'embedding' has its own optimizer", logs.output[0])
            return opt

        for make in (lambda model: self.join(model, steps=2), wrapped):
            table = tributary.Embedding(2, rule="sgd", lr=1.0, init={"kind": "constant", "scale": 1})
            opt = make(table)
            with self.refused("without gradients", tributary.TributaryError):
                opt.step()
            while not opt.ended:
                opt.seed_unit(0)
                (table([5, 5, 9]) * torch.tensor([3.0, 0])).sum().backward()
                self.assertAlmostEqual(float(torch.nn.utils.clip_grad_norm_(table.parameters(), 100)), 45**0.5, 5)
                opt.step()
            opt.close()
            self.assertEqual(table([5, 9, 1]).tolist(), [[-11, 1], [-5, 1], [0, 0]])
            self.assertEqual(sorted(map_tensors(exported(opt.job))), ["embedding.ids", "embedding.rows"])

    def test_overflow_of_rows_alone_skips_the_rank(self):
        scaler = grad_scaler(4.0)

        def step(model, opt, rank, step):
            scaler.scale(model([step]).sum() * (float("inf") if step == 1 else 1)).backward()
            scaler.step(opt)
            scaler.update()

        _, opt = self.train(step, tributary.Embedding(2), steps=3)
        self.assertEqual((map_tensors(exported(opt.job))["embedding.ids"].tolist(), scaler.get_scale()), ([0, 2], 2))

    def test_optimizer_state_of_a_padded_job(self):
        _, first = self.train(rule="adam")
        state = first.state_dict()
        again = self.join(Net(), rule="adam", state=state).state_dict()
        self.assertEqual(len(state["state"]), 2)
        torch.testing.assert_close(again["state"], state["state"], atol=0, rtol=0)

    def test_numpy(self):
        tables = {"embeddings": {"t": {"dim": 2, "rule": "sgd", "hyper": {"lr": 1}, "init": {"kind": "zeros"}}}}
        with tributary.join("numpy", {}, steps=1, settings=tables) as s:
            s.pull()
            with self.refused("no table 'u'; its tables are: t"):
                s.lookup("u", [1])
            with self.refused(r"shape \(2, 3\): want \(2, 2\)"):
                s.push(0, embeddings={"t": ([4, 4], np.ones((2, 3)))})
            s.push(0, embeddings={"t": ([4, 4], np.ones((2, 2)))})
            self.assertRaises(tributary.Done, s.pull)
            self.assertEqual(s.lookup("t", [[4, 5]], evaluate=True).tolist(), [[[-2, -2], [0, 0]]])

    @unittest.skipUnless(HAS_TRAINER, "NOT RUN: transformers and accelerate are not installed")
    def test_trainer(self):
        import transformers

        from tributary.hf import Trainer

        class Scored(Net):
            def forward(self, users, labels):
                return {"loss": F.cross_entropy(super().forward(users, users), labels)}

        def trainer(**changes):
            data = [{"users": IDS[[i, i, i]], "labels": IDS[i] & 1} for i in range(len(IDS))]
            arguments = transformers.TrainingArguments(cluster.path("trainer"), max_steps=20, learning_rate=0.05, gradient_accumulation_steps=2, report_to=[],
                                                       use_cpu=True, disable_tqdm=True, **{"save_strategy": "no", **changes})
            return Trainer(Scored(lr=0.3), arguments, train_dataset=data, eval_dataset=data, job="trainer", ranks=2)

        with mock.patch("builtins.print"), self.assertLogs("tributary"):
            losses = [(t.train(), t.evaluate()["eval_loss"])[1] for t in (trainer(), trainer())]  # the second finds the job finished
        self.assertLess(losses[0], 0.05)
        self.assertEqual(losses[0], losses[1])
        with self.refused("load_best_model_at_end needs the rows of table 'user'"):
            trainer(load_best_model_at_end=True, eval_strategy="steps", save_strategy="steps").train()


class AfterTheJob(Case):
    def test_every_way_reads_the_same(self):
        model, opt = self.train(job="ended", steps=3)
        (users, *bags), _ = batch(7)
        users[0] = ABSENT
        want = model.eval()(users, *bags)
        self.assertFalse(model.user([ABSENT]).any())
        file = exported("ended")
        tensors = map_tensors(file)
        self.assertTrue(tensors["user.rows"].any(1).all() and torch.equal(model.user(tensors["user.ids"]), tensors["user.rows"]))

        with self.assertLogs("tributary") as logs:
            dense = model.state_dict()
        self.assertEqual(list(dense), ["top.weight", "top.bias"])
        self.assertIn("rows of table 'user' stay on the servers", logs.output[0])
        with self.refused("has no rows yet", tributary.TributaryError):
            copy.deepcopy(model).user([1])

        opt.close()
        loaded, restarted, whole, parts = Net(), Net(), Net(), Net()
        self.assertEqual(tributary.load("ended", loaded), 3)
        with self.assertLogs("tributary"):
            tributary.wrap(restarted, torch.optim.SGD(restarted.parameters(), lr=0.1), "ended", steps=3)
        whole.load_state_dict(tensors)
        self.assertRaisesRegex(RuntimeError, "Missing key.*user.rows", whole.load_state_dict, dense)
        with self.assertLogs("tributary") as logs:
            parts.load_state_dict(dense)
        self.assertIn("has no rows for table 'user', which stays empty", logs.output[0])
        parts.user = tributary.Embedding.load(file, "user")
        parts.more["tags"].load(file, "more.tags")
        saved = Net()
        saved.load_state_dict(copy.deepcopy(parts).state_dict())
        for name, other in {"closed": model, "load": loaded, "wrap": restarted, "state_dict": whole, "Embedding.load": parts, "saved": saved}.items():
            self.assertTrue(torch.equal(other.eval()(users, *bags), want), name)

        with self.refused("has the tables more.tags, user: choose one with name="):
            tributary.Embedding.load(file)
        with self.refused("has dim 4, and this module has dim 5"):
            tributary.Embedding(5).load(file, "user")
        with self.refused("table 'more.tags' has dim 3 in job 'ended', and none in this model", tributary.JobDiffers):
            tributary.load("ended", model.top)
        for size in (0, 20, os.path.getsize(file) - 1):
            os.truncate(shutil.copy(file, file + ".cut"), size)
            with self.refused("is truncated or not a safetensors file"):
                tributary.Embedding.load(file + ".cut", "user")

        parts.more["tags"] = tributary.EmbeddingBag(3)
        frozen = self.train(model=parts)[1]
        self.assertEqual([name for name in map_tensors(exported(frozen.job)) if name.endswith(".ids")], ["more.tags.ids"])

    def test_threads_and_a_job_that_continues(self):
        for job, settings in (("continued", {}), ("continued-async", {"staleness": -1})):
            model, opt = self.train(job=job, steps=3, ranks=2, settings=settings)
            loaded, want = Net(), model.user(IDS)
            tributary.load(job, loaded)
            with concurrent.futures.ThreadPoolExecutor(4) as pool:
                for served in (model, loaded):
                    self.assertTrue(all(pool.map(lambda k: torch.equal(served.user(IDS[k:]), want[k:]), range(20))))
            with self.refused("a trace cannot read table 'user' from the servers", tributary.TributaryError):
                torch.jit._trace.trace(loaded.user, IDS)
            opt.close()
            self.assertTrue(torch.equal(model.user(IDS), want))
            with self.assertLogs("tributary"):
                longer, _ = self.train(job=job, steps=9, ranks=2, settings=settings)
            for old in (model, loaded):
                with self.refused("has continued, and its rows no longer fit", tributary.TributaryError):
                    old.user(IDS)
            tributary.load(job, loaded)
            self.assertTrue(torch.equal(loaded.user(IDS), longer.user(IDS)))

    def test_optimizer_that_left_early(self):
        model = Net()
        opt = self.join(model, job="left", steps=9)
        for _ in range(2):
            plain_step(model, opt, *opt.unit)
        want = model.eval().user(IDS)
        opt.close()
        self.assertTrue(torch.equal(model.user(IDS), want))
        self.train(job="left", steps=9)
        with self.refused("its rows no longer fit this model's layers of step 2", tributary.TributaryError):
            model.user(IDS)

    def test_unsorted_rows_and_traces(self):
        rows, order = torch.arange(10.0).view(5, 2), torch.tensor([3, 1, 4, 2])
        rows[0] = 0
        batches = [torch.tensor(x) for x in ([[1, 0], [3, 4]], [[1, 2], [3, 4]], [[0, 0], [4, 0], [2, 2]])]
        pairs = [(tributary.EmbeddingBag(2, mode=mode, padding_idx=0), torch.nn.EmbeddingBag.from_pretrained(rows, mode=mode, padding_idx=0))
                 for mode in ("mean", "max")]
        for ours, theirs in (*pairs, (tributary.Embedding(2, padding_idx=0), torch.nn.Embedding.from_pretrained(rows))):
            ours.requires_grad_(False).load_state_dict({"ids": order, "rows": rows[order]})
            for example, request in itertools.product(batches[:2], batches):
                self.assertEqual(torch.jit._trace.trace(ours, example)(request).tolist(), theirs(request).tolist())
        with self.refused("has several rows for the id 3"):
            ours.load_state_dict({"ids": torch.tensor([3, 1, 3]), "rows": rows[:3]})

    def test_another_job_of_the_same_name(self):
        model, _ = self.train(job="reused", steps=1)
        tributary.delete("reused")
        self.train(job="reused", steps=1)
        with self.refused("was deleted with the rows of this model", tributary.JobDiffers):
            model.user([1])


class BadInput(Case):
    def test_ids_and_options(self):
        model = Net()
        self.join(model)
        for ids, given in ((torch.ones(2), "torch.float32 values"), (torch.ones(2) > 0, "torch.bool values"), (["a"], "strings"), ([0.5], "float64 values")):
            with self.refused(f"table 'user' got {given} as ids: want integers"):
                model.user(ids)
        with self.refused("only a new job can start from rows", tributary.TributaryError):
            model.user.load_state_dict({"ids": IDS, "rows": torch.zeros(len(IDS), 4)})
        with self.refused("takes no num_embeddings=", TypeError):
            tributary.Embedding(dim=4, num_embeddings=10)
        for module in (tributary.Embedding, tributary.EmbeddingBag):
            for sizes, named in (((1000, 16), {}), ((1000,), {"dim": 16}), ((), {"num_embeddings": 10, "embedding_dim": 4})):
                with self.refused("no vocabulary size.*dim=16", TypeError):
                    module(*sizes, **named)
        for options, message in (({"rule": "adam"}, "rule of table user: got adam, .* want adagrad, adam_lazy, ftrl, or sgd"),
                                 ({"rule": "sgd", "momentum": 0.9}, "does not support sparse gradients"), ({"rate": 1}, "of table user")):
            with self.refused(message):
                self.join(torch.nn.ModuleDict({"user": tributary.Embedding(4, **options)}))

    def test_another_table_than_the_jobs(self):
        def model(dim=4, **options):
            return torch.nn.ModuleDict({"user": tributary.Embedding(dim, **options), "top": torch.nn.Linear(400, 1)})

        settings = {"chunk": 1000}
        self.join(model(), "existing", settings=settings)
        for other, message in ((model(8), "dim of table user is 4 there and 8 here"),
                               (model(rule="sgd"), 'rule of table user is "adagrad" there and "sgd" here'),
                               (torch.nn.ModuleDict({"top": model()["top"]}), "embeddings.user is .* there and not given here")):
            with self.assertRaisesRegex(tributary.JobDiffers, message):
                self.join(other, "existing")
        self.join(model(lr=0.01, init={"kind": "normal", "scale": 0.01}), "existing", settings=settings)

    def test_gradient_that_is_not_finite(self):
        with self.assertRaisesRegex(tributary.TributaryError, 'id 77 in table "embedding" is [+]Inf'):
            self.train(lambda model, opt, *_: ((model([77]) / 0).sum().backward(), opt.step()), tributary.Embedding(2))

    def test_what_cannot_train_tables(self):
        model = Net()
        inner = torch.optim.SGD(model.parameters(), lr=0.1)
        for message, make in {
            r"a process group \(group=": lambda: self.join(model, group=object()),
            "DiLoCo cannot train the embedding table 'user'": lambda: tributary.DiLoCo(model, inner, "x", every=2),
            "DiLoCo cannot .* private copy": lambda: tributary.DiLoCo(model, inner, "x", every=2, fragments=2),
            "a federated client cannot": lambda: tributary.TorchClient(model, print),
            "ZerothOrder cannot": lambda: tributary.ZerothOrder(model, "x"),
            "sam needs more than the gradient": lambda: self.join(model, rule="sam"),
            "lacks the parameter of table 'user'": lambda: tributary.wrap(model, torch.optim.SGD(model.top.parameters(), lr=0.1), "x"),
        }.items():
            with self.subTest(message), self.refused(message):
                make()


class Failures(Case):
    def restart(self, server):
        cluster.kill(server)
        cluster.serve(server)

    def test_step_abandoned_during_forward(self):
        zeros = []

        def step(model, opt, rank, step):
            if (rank, step) == (0, 15) and not zeros:
                self.restart("ps-2")
                zeros.append(not model.user(IDS).any())
            plain_step(model, opt, rank, step)

        options = {"steps": 20, "ranks": 2, "settings": QUICK}
        self.assertEqual(content(self.train(step, **options)[1].job), content(self.train(**options)[1].job))
        self.assertEqual(zeros, [True])

    def test_larger_memory_continues_a_full_job(self):
        def train(job, memory):
            return self.train(lambda model, opt, rank, step: (model(torch.arange(200) + 200 * step).sum().backward(), opt.step()), tributary.Embedding(4),
                              job=job, steps=12, settings={"embedding_memory": memory})

        for _ in range(2):
            with self.refused(r'tables are full .* settings=\{"embedding_memory"', tributary.Halted):
                train("full", "64KiB")
        with self.assertLogs("tributary"):
            train("full", "1MiB")
        train("roomy", "1MiB")
        self.assertEqual(content("full"), content("roomy"))

    def test_kills_and_other_shards_change_no_bit(self):
        """Each script waits at the step that a file names, so the failures come at known steps however slow the machine is."""
        gate, scripts = pathlib.Path(cluster.path("gate")), []
        options = {"rule": "adam", "lr": 0.01, "steps": 90, "ranks": 3, "settings": {**QUICK, "shards": 3, "staleness": 1, "pinned": True}}

        def train(log):
            logging.disable()
            model = Net(rule="adam_lazy", expire=3)
            opt = tributary.Optimizer(model, "killed", **options)
            print("child", opt.session._worker.process.pid, file=log)
            while not opt.ended:
                print("step", opt.unit[1], file=log)
                until(lambda: opt.unit[1] < int(os.readlink(gate)))
                plain_step(model, opt, *opt.unit)

        def start():
            scripts.append(Script(train, cluster.dir.name))

        def open_gate(step):
            os.symlink(str(step), cluster.path("next-gate"))
            os.replace(cluster.path("next-gate"), gate)

        def run_to(step):
            open_gate(step)
            until(lambda: any(int(line[0]) >= step for s in scripts for line in s.lines("step")))

        self.addCleanup(lambda: [s.kill() for s in scripts if not s.ended()])
        open_gate(0)
        start()
        run_to(13)
        start()
        scripts[0].kill()
        run_to(27)
        start()
        self.restart("ps-1")
        run_to(44)
        scripts[1].kill(child=True)
        run_to(55)
        stop = subprocess.Popen([PS, "stop", "killed"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        until(lambda: "stopp" in cluster.ps("status", "killed"))
        open_gate(80)
        self.assertEqual(stop.wait(60), 0)
        until(lambda: all([s.ended() for s in scripts]))
        subprocess.run([PS, "resume", "killed", "--shards=5"], check=True, capture_output=True)
        start()
        run_to(85)
        self.restart("ps-2")
        open_gate(90)
        until(scripts[-1].ended)
        self.assertEqual(len(json.loads(cluster.ps("status", "killed", "--json"))["shards"]), 5)
        self.assertEqual(content("killed"), content(self.train(model=Net(rule="adam_lazy", expire=3), **options)[1].job))


class Examples(Case):
    def deepfm(self, job, *arguments):
        with mock.patch.dict(os.environ, TRIBUTARY_JOB=job), mock.patch("sys.argv", ["deepfm.py", *arguments]), mock.patch("builtins.print") as said:
            runpy.run_path(str(ROOT / "examples" / "pytorch" / "deepfm.py"), run_name="__main__")
        return float(said.call_args.args[0].removeprefix("AUC "))

    @long
    def test_generated_clicks(self):
        self.assertGreater(self.deepfm("generated", "--examples=10000", "--batch=256"), 0.6)

    def test_csv_as_pandas_writes_it(self):
        file = pathlib.Path(cluster.path("clicks.csv"))
        users, ads = ["", '"Müller, A."', "u1", "u2", "u3"], ["17.0", "", "3.0"]
        rows = [f"{i},{users[i % 5]},{ads[i % 3]},{'' if i == 9 else (i % 5 + i % 3) % 2 == 0}\n" for i in range(300)]
        file.write_text(",user,ad,clicked\n" + "".join(rows), encoding="utf-8")
        self.assertEqual(self.deepfm("csv", f"--csv={file}", "--label=clicked", "--batch=32", "--epochs=8", f"--out={file}.safetensors"), 1)
        self.assertTrue(tributary.Embedding.load(f"{file}.safetensors")(tributary.ids(["Müller, A.", None], column="user")).all())
        with self.refused("has no column 'label': name one of user, ad, clicked", SystemExit):
            self.deepfm("csv", f"--csv={file}")

    @long
    def test_page(self):
        """The Python of docs/embeddings.md runs under tributary run, with two processes and a shorter job."""
        blocks = re.findall(r"```python\n(.*?)```", (ROOT / "docs" / "embeddings.md").read_text(), re.S)
        script = pathlib.Path(cluster.path("page.py"))
        script.write_text("\n".join(blocks).replace("10_000", "5"))
        environment = {name: value for name, value in os.environ.items() if name != "TRIBUTARY_NATS"}
        for name in {"TRIBUTARY_PS", "TRIBUTARY_WORKER", "PYTHONPATH"} & set(environment):  # The script runs in another folder.
            environment[name] = os.pathsep.join(map(os.path.abspath, environment[name].split(os.pathsep)))
        run = subprocess.run([os.path.abspath(PS), "run", "-n", "2", "--python", sys.executable, script.name], cwd=script.parent, env=environment,
                             capture_output=True, text=True, timeout=120)
        self.assertEqual(run.returncode, 0, run.stdout + run.stderr)
        self.assertEqual(map_tensors(cluster.path("ads.safetensors"))["user.rows"].shape[1], 16)


if __name__ == "__main__":
    unittest.main()
