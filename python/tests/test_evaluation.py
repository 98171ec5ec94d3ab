"""Processes divide the batches of an evaluation, and get the results of one process."""

import collections
import contextlib
import copy
import functools
import gc
import importlib
import importlib.util
import itertools
import logging
import multiprocessing
import os
import pathlib
import random
import sys
import tempfile
import threading
import types
import unittest
from unittest import mock

import numpy as np
import torch

import evaluating
import tributary
from cluster import HANG_SECONDS, Cluster, long, progress_in_log, until
from evaluating import BATCHES, Network, append, arguments, comparing_first, digest, examples, lines, loader, meet, metrics_in
from tensor_kinds import KINDS, Adapted
from test_creds import SecureCluster
from tributary._base import reach
from tributary._checks.training import evaluation_waits
from tributary._base.attributes import replacing
from tributary._evaluation import board, caller, effects, inputs, results, sharing

needs_transformers = unittest.skipUnless(importlib.util.find_spec("transformers"), "NOT RUN: transformers is not installed")
needs_lightning = unittest.skipUnless(importlib.util.find_spec("pytorch_lightning"), "NOT RUN: pytorch_lightning is not installed")
JOBS = (f"job-{i}" for i in itertools.count())


class Forked(unittest.TestCase):
    """Runs functions in forked processes, which import nothing again. Their warnings go to the file `log`."""

    cluster_kind = Cluster
    imports = ()

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.cluster_kind()
        cls.addClassCleanup(cls.cluster.close)
        torch.optim.SGD([torch.zeros(1)], 1)  # The first optimizer imports for seconds.
        for name in cls.imports:
            importlib.import_module(name)
        gc.freeze()  # Otherwise each forked process would visit, and copy, all these objects.

    def fork(self, count, function, killed=0, patience=HANG_SECONDS):
        """Calls function(index, **options of a new job) in some processes, and returns their folder."""
        folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.dir.name))
        options = dict(job=next(JOBS), nats=self.cluster.nats, settings={"workers": count, "timeouts": {"worker": "10s"}})

        def run(index):
            os.chdir(folder)
            sys.stdout = open(os.devnull, "w")
            logging.getLogger("tributary").addHandler(logging.FileHandler("log"))
            caller.PATIENCE, board.OPENING = patience, 1000 * HANG_SECONDS
            function(index, **options)

        processes = [multiprocessing.get_context("fork").Process(target=run, args=(i,)) for i in range(count)]
        for p in processes:
            p.start()
            self.addCleanup(p.kill)
        until(lambda: all(p.exitcode is not None for p in processes) or any(p.exitcode == 1 for p in processes))
        self.assertCountEqual([p.exitcode for p in processes], [-9] * killed + [0] * (count - killed))
        return folder

    def assert_divided(self, folder):
        computed = collections.Counter((evaluation, pid) for evaluation, pid, _ in lines(folder / "batches"))
        batches = collections.Counter(evaluation for evaluation, _ in {(evaluation, first) for evaluation, _, first in lines(folder / "batches")})
        self.assertLess(max(computed.values()), max(batches.values()))


def finished(net, **options):
    """Returns the optimizer of a job with two ranks, after its one step."""
    opt = tributary.wrap(net, torch.optim.SGD(net.parameters(), lr=0.1), steps=1, ranks=2, **options)
    for batch in opt.loader(examples(0), 4, seed=0):
        opt.zero_grad()
        net(**batch)["loss"].backward()
        opt.step()
    net.eval()
    return opt


class SameBits:
    """Compares a script's metrics and weights with those of one process that divides nothing."""

    expected = None

    def compare(self, count, fault=None):
        if self.expected is None:
            type(self).expected = metrics_in(self.fork(1, lambda _, **options: evaluating.main(self.script, False, **options)))
        folder = self.fork(count, lambda _, **options: evaluating.main(self.script, True, count, fault, **options),
                           killed=fault == "kill", patience=caller.PATIENCE if fault else HANG_SECONDS)
        self.assertGreater(len(self.expected), 3)
        self.assertEqual(metrics_in(folder), self.expected)
        self.assertEqual((folder / "fault").exists(), bool(fault))
        self.assertNotIn("not divided", (folder / "log").read_text())
        if count > 1 and not fault:
            self.assert_divided(folder)

    def test_two_processes(self):
        self.compare(2)

    @long
    def test_a_killed_leader(self):
        self.compare(3, "kill")

    @long
    def test_other_numbers_of_processes(self):
        for count in (1, 3, 4):
            self.compare(count)

    @long
    def test_a_hung_process(self):
        self.compare(3, "hang")


class OwnLoop(SameBits, Forked):
    script = "own_loop"

    def test_different_evaluations_are_not_mixed(self):
        def script(index, **options):
            net = Network()
            opt, other = finished(net, **options), copy.deepcopy(net)
            other.layers[0].bias.data.fill_(index)

            def result(name, value, batch):
                if batch:
                    meet(name, 2)
                return value(batch)

            for name, value, model in (("options", lambda i: i + 1 + index / 1000, None), ("weights", lambda i: i * index, other)):
                self.assertEqual(opt.map(functools.partial(result, name, value), range(9), model=model), [*map(value, range(9))])
            if opt.leads:
                self.assertEqual(opt.map(str, [1, 2, 3]), ["1", "2", "3"])

        self.assertIn("another result for its first batch", (self.fork(2, script) / "log").read_text())

    def test_rounding_under_autocast_is_allowed_only_for_the_same_inputs(self):
        def script(index, **options):
            net = Network()
            opt, unnamed = finished(net, **options), copy.deepcopy(net)
            quantized, average = Adapted(KINDS["wrapper"]), {"weight": torch.ones(8, 6)}
            batches = [types.SimpleNamespace(number=i, x=torch.ones(1000)) for i in range(9)]

            def is_divided(name, autocast=True, model=None):
                def function(batch):
                    if batch.number:
                        meet(name, 2)
                    with torch.autocast("cpu", enabled=autocast):
                        unnamed.eval(), average.get("weight")
                        return 1 + index / 1000, torch.tensor([index * 5, 1, 2, 3]), 40 + index

                with contextlib.nullcontext() if name == "scale" else comparing_first():  # Other scales give another topic.
                    return len({loss for loss, _, _ in opt.map(function, batches, model=model)}) > 1

            self.assertTrue(is_divided("same"))
            self.assertFalse(is_divided("float32", autocast=False))
            changed = {"scale": quantized.base.weight.scale, "module": unnamed.layers[0].bias.data, "copy": average["weight"], "data": batches[0].x}
            for name, t in changed.items():
                before = t.clone()
                t[1] += index / 1000
                self.assertFalse(is_divided(name, model=quantized), name)
                t.copy_(before)
            self.assertTrue(is_divided("quantized", model=quantized))

        self.fork(2, script)

    def test_random_numbers_follow_the_batch(self):
        def noisy(rows):
            return {**torch.utils.data.default_collate(rows), "x": torch.randn(len(rows), 6) + np.random.rand()}

        def script(count, index, **options):
            net = Network(count)
            opt, data = finished(net, **options), loader(1, collate_fn=noisy, num_workers=index, persistent_workers=index > 0)
            before = random.getstate()
            for call in range(2):
                append("metrics", [call, digest(opt.map(lambda batch: net(**batch)["loss"] + random.random(), data))])
            self.assertEqual(random.getstate(), before)

        one, two = (self.fork(count, functools.partial(script, count)) for count in (1, 2))
        self.assertEqual(metrics_in(one), metrics_in(two))
        self.assertEqual(len({value for _, value in lines(one / "metrics")}), 2)

    def share_logits(self, rows):
        def script(index, **options):
            def logits(i):
                append(f"computed-{index}", i)
                if i:
                    meet("logits", 2)
                return torch.full((rows, 1000), float(i))

            got = finished(Network(), **options).map(logits, range(50))
            self.assertEqual([(x.shape, x.min(), x.max()) for x in got], [((rows, 1000), i, i) for i in range(50)])
            self.assertLess(len(lines(f"computed-{index}")), 50)

        self.fork(2, script)

    def test_large_results(self):
        self.share_logits(70)

    @long
    def test_results_of_200_megabytes(self):
        self.share_logits(1000)

    def test_what_cannot_be_divided_runs_alone(self):
        def script(_, **options):
            opt, own, twin = finished(Network(), **options), random.Random(0), random.Random(0)
            sharing.LIMIT = 10_000
            for reason, function, batches, expected in (
                ("cannot be read singly", abs, iter([-1, -2]), [1, 2]),
                ("contain a range", lambda i: i and range(i), range(2), [0, range(1)]),
                ("generator of its own", lambda _: own.random(), range(2), [twin.random(), twin.random()]),
                ("the limit is", bytes, [6000, 1], [bytes(6000), bytes(1)]),
            ):
                with self.assertLogs("tributary") as logs:
                    self.assertEqual(opt.map(function, batches), expected)
                self.assertIn(reason, logs.output[0])
            self.assertEqual(opt.map(abs, [-1, -2], model=torch.jit._script.script(torch.nn.BatchNorm1d(2))), [1, 2])
            self.assertEqual(opt.map(lambda i: opt._divider._board._end() or i, range(3)), [0, 1, 2])

        self.fork(1, script)

    def test_the_change_of_another_thread_is_kept(self):
        def script(_, **options):
            def watch():
                runs.set()
                asked.wait()
                seen.append("of the thread")
                answered.set()

            def count(batch):
                if batch == 3:
                    asked.set()
                    answered.wait()
                return len(seen)

            opt, seen = finished(Network(), **options), []
            runs, asked, answered = (threading.Event() for _ in range(3))
            thread = threading.Thread(target=watch)
            thread.start()
            runs.wait()
            self.assertEqual((opt.map(count, range(5)), seen), ([0, 0, 0, 1, 1], ["of the thread"]))
            thread.join()

        self.fork(1, script)

    def test_side_effects_are_those_of_a_plain_loop(self):
        metric = type("Metric", (), {"__module__": "json", "add_batch": lambda m, x: m.rows.append(x), "compute": None})()
        metric.rows = []

        def script(_, **options):
            def counts(batch):
                nonlocal total
                total += batch

            def appends(batch):
                seen.append(batch)
                return len(seen)

            def draws(_, noise=random.Random(1)):
                return noise.random()

            opt, total, seen, plain = finished(Network(), **options), 0, [], random.Random(1)
            opt.map(counts, range(9))
            opt.map(lambda batch: metric.add_batch(batch), range(9))
            self.assertEqual((total, metric.rows), (36, list(range(9))))
            self.assertEqual(opt.map(appends, range(9)), list(range(1, 10)))
            self.assertEqual(opt.map(draws, range(9)), [plain.random() for _ in range(9)])

        said = (self.fork(2, script) / "log").read_text()
        for reason in "it changes total", "it reaches the metric metric", "it changes seen", "it draws from a generator of its own":
            self.assertIn(f"not divided, because {reason}", said)

    @needs_transformers
    @long
    def test_a_loader_of_accelerate(self):
        import accelerate

        def script(_, **options):
            net, accelerator = Network(2), accelerate.Accelerator(cpu=True)
            opt, data = finished(net, **options), accelerator.prepare(loader(1))
            got = opt.map(lambda batch: accelerator.gather_for_metrics(net(**batch)["logits"]), data)
            self.assertEqual(digest(got), digest(net.layers(batch["x"]) for batch in data))

        self.assert_divided(self.fork(2, script))

    def test_long_waits_are_reported_once(self):
        def script(divides, _, **options):
            evaluation_waits.LEAST = evaluation_waits.SHARE = 0
            net = Network(1 + divides)
            opt = tributary.wrap(net, torch.optim.SGD(net.parameters(), lr=0.1), steps=3, ranks=2, **options)
            with progress_in_log():
                for batch in opt.loader(examples(0), 4, seed=0):
                    opt.zero_grad()
                    net.train()(**batch)["loss"].backward()
                    opt.step()
                    net.eval()
                    if divides:
                        opt.map(lambda batch: net(**batch), loader(1))
                    if opt.leads and opt.version == 1:
                        until(lambda: opt._loop.checks.waits._samples)
                    opt._loop.checks.waits.sample()

        for divides in (False, True):
            log = (self.fork(2, functools.partial(script, divides)) / "log").read_text()
            self.assertEqual(log.count("to divide it, call results = opt.map("), not divides, log)


class Credentials(Forked):
    cluster_kind = SecureCluster

    def test_guests_take_part(self):
        def script(index, nats, **options):
            net = Network(3)
            if index == 0:
                finished(net, job=options["job"], creds=self.cluster.creds("operator"))
            meet("job", 3)
            opt = finished(net, job=options["job"], creds=self.cluster.creds(["operator", "site", "pool"][index]))
            append("metrics", digest(opt.map(lambda batch: net(**batch)["logits"], loader(1))))

        folder = self.fork(3, script)
        self.assert_divided(folder)
        self.assertEqual(len(metrics_in(folder)), 1)

    @mock.patch.object(board, "OPENING", 1000 * HANG_SECONDS)
    def test_sites_and_workers_of_other_jobs_get_no_board(self):
        client = types.SimpleNamespace(get_parameters=lambda config: [np.ones(2, np.float32)], fit=lambda arrays, config: (arrays, 1, {}))
        tributary.submit("study", client, federated={"rounds": 1, "clients": 2}, creds=self.cluster.creds("operator"))
        for name, reason in (("site", "is federated"), ("narrow", 'not in job "study"')):
            refused = board.Board("study", "1", {"creds": self.cluster.creds(name)})
            self.assertFalse(refused.open())
            self.assertIn(reason, refused.failure)


class Changing(Network):
    def __init__(self, effect):
        super().__init__()
        self.effect, self.count, self.seen, self.generator = effect, 0, [], np.random.default_rng(0)
        self.register_buffer("total", torch.zeros(()))

    def forward(self, x, labels, number):
        return super().forward(x if self.training else x + (self.effect(self, int(number[0]) % 1000) or 0), labels, number)


ROWS, COUNT = [], 0


def count_rows(labels):
    global COUNT
    COUNT += len(labels)


class Counting(Network):
    def forward(self, x, labels, number):
        count_rows(labels)
        return super().forward(x, labels, number)


class Accumulator:
    def __init__(self):
        self.rows = []

    def update(self, logits, labels):
        self.rows += labels.tolist()
        return logits


@needs_transformers
class Trainer(SameBits, Forked):
    script = "with_trainer"
    imports = ("tributary.hf",)

    def test_a_killed_leader(self):
        """Its successor evaluates and saves in its place."""
        self.compare(2, "kill")

    def test_the_new_leader_saves_the_step_at_which_the_lead_moves(self):
        def script(_, job, **options):
            trainer = tributary.hf.Trainer(Network(), arguments(), train_dataset=examples(0), eval_dataset=examples(1),
                                           job=job, ranks=2, job_options=options)
            with mock.patch("tributary.hf._forms.Synchronous.has_first_rank", property(lambda form: form.step >= 2)):
                trainer.train()

        self.assertCountEqual([path.name for path in self.fork(1, script).glob("out/checkpoint-*")], ["checkpoint-2", "checkpoint-4"])

    def test_released_scripts_keep_their_results(self):
        class Masking:
            def __init__(self):
                self.generator = None

            def __call__(self, rows):
                self.generator = self.generator or torch.Generator().manual_seed(1)
                return {**torch.utils.data.default_collate(rows), "x": torch.randn(len(rows), 6, generator=self.generator)}

        def noisy(rows):
            return {**torch.utils.data.default_collate(rows), "x": torch.randn(len(rows), 6)}

        def outcome(trainer, divides, effect=lambda *_: 0, hooks=False, collator=lambda: torch.utils.data.default_collate, workers=0):
            net, hooked = Changing(effect), []
            if hooks:
                net.layers.register_forward_hook(lambda *_: hooked.append(1))
            trainer.model, trainer.data_collator, trainer.divide_evaluation = net, collator(), divides
            trainer.args.dataloader_num_workers = workers
            random.seed(0)
            return digest([trainer.predict(examples(1)).predictions, net.total, torch.rand(1)]), net.count, net.seen, hooked

        def script(_, job, **options):
            trainer = tributary.hf.Trainer(Network(), arguments(eval_strategy="no", max_steps=1), train_dataset=examples(0),
                                           job=job, ranks=2, job_options=options)
            trainer.train()
            for reason, case in (
                ("no other process", {}),
                ("draws random numbers", dict(effect=lambda *_: torch.rand(()))),
                ("draws random numbers", dict(effect=lambda _, i: i == 20 and random.random())),
                ("draws random numbers", dict(collator=lambda: noisy)),
                ("draws random numbers", dict(collator=lambda: noisy, workers=1)),
                ("generator of its own", dict(effect=lambda net, _: net.generator.random())),
                ("generator of its own", dict(collator=Masking)),
                ("generator of its own", dict(collator=Masking, workers=1)),
                ("changes model.count", dict(effect=lambda net, i: setattr(net, "count", net.count + i))),
                ("changes model.seen", dict(effect=lambda net, i: net.seen.append(i))),
                ("changes model.total", dict(effect=lambda net, _: net.total.data.add_(1))),
                ("forward hook", dict(hooks=True)),
            ):
                self.assertEqual(outcome(trainer, False, **case), outcome(trainer, None, **case), reason)
                self.assertIn(reason, trainer._evaluations._divider._waits.advice)
            with self.assertLogs("tributary") as logs:
                outcome(trainer, True, lambda net, i: setattr(net, "count", i + random.random()), hooks=True)
            self.assertIn("not divided, because it changes model.count", logs.output[0])

        self.fork(1, script)

    def test_callbacks_collect_every_row(self):
        def script(_, job, **options):
            def loss(outputs, labels, **_):
                enclosed.extend(labels.tolist())
                return outputs["logits"].sum()

            def collate(rows):
                ROWS.extend(int(row["labels"]) for row in rows)
                return torch.utils.data.default_collate(rows)

            class Unlabelled(Network):  # With compute_loss_func, the model gets no labels.
                def forward(self, x, number, labels=None):
                    return super().forward(x, number % 2, number)

            def predict(model, asked=None, **callbacks):
                data = examples(next(seeds))
                with replacing(trainer, model=model, divide_evaluation=asked, **callbacks):
                    return trainer.predict(data).label_ids.tolist()

            trainer = tributary.hf.Trainer(Network(), arguments(eval_strategy="no", max_steps=1), train_dataset=examples(0),
                                           job=job, ranks=2, job_options=options)
            trainer.train()
            accumulator, enclosed, seeds, waits = Accumulator(), [], itertools.count(1), trainer._evaluations._divider._waits
            for name, rows, callback in (
                ("Accumulator.rows", accumulator.rows, dict(preprocess_logits_for_metrics=accumulator.update)),
                ("enclosed", enclosed, dict(compute_loss_func=loss)),
                ("ROWS", ROWS, dict(data_collator=collate)),
            ):
                self.assertEqual(predict(Unlabelled(), **callback), rows)
                self.assertIn(f"it changes {name}:", waits.advice)
                rows.clear()
                self.assertEqual(predict(Unlabelled(2), asked=True, **callback), rows)
            self.assertEqual(len(predict(Counting())), COUNT)
            predict(Network(2), preprocess_logits_for_metrics=lambda logits, _: logits[:, : len(ROWS)])
            predict(Network(2), asked=True, preprocess_logits_for_metrics=lambda logits, labels: count_rows(labels) or logits)

        folder = self.fork(2, script)
        computed = collections.Counter((int(evaluation[0]), pid) for evaluation, pid, _ in lines(folder / "batches"))
        self.assertEqual({seed for (seed, _), count in computed.items() if count >= BATCHES}, {1, 3, 5, 7, 9})
        self.assertIn("not divided, because it changes COUNT", (folder / "log").read_text())

    def test_own_steps_are_divided_on_request(self):
        import transformers

        class Collecting(transformers.Trainer):
            def compute_loss(self, model, inputs, **options):
                if not model.training:
                    self.collected["first"].append(int(inputs["number"][0]))
                    self.collected[f"kind {inputs['number'][0] % 3}"].append(1)
                    self.collected["process"] = [os.getpid()]
                return super().compute_loss(model, inputs, **options)

            def log(self, logs, *args):
                if "eval_loss" in logs:
                    assert self.collected.pop("process") == [os.getpid()]
                    evaluating.note_metrics(self, {**logs, **self.collected})
                    self.collected.clear()

        def script(divides, _, job, **options):
            trainer = tributary.hf.adopt(Collecting)(
                Network(2 if divides else 1), arguments(eval_on_start=True), train_dataset=examples(0), eval_dataset=examples(1),
                job=job, ranks=2, job_options=options, divide_evaluation=divides)
            trainer.collected = collections.defaultdict(list)
            trainer.train()

        unasked, asked = (self.fork(2, functools.partial(script, divides)) for divides in (None, True))
        self.assertEqual(metrics_in(asked), metrics_in(unasked))
        self.assertEqual(len({pid for _, pid, _ in lines(unasked / "batches")}), 2)
        self.assert_divided(asked)

    @long
    def test_generate(self):
        import transformers

        config = transformers.T5Config(vocab_size=64, d_model=16, d_kv=8, d_ff=16, num_layers=1, num_heads=2, decoder_start_token_id=0)
        data = [{"input_ids": [i + 2, 5, 1], "labels": [i + 2, 1]} for i in range(4 * BATCHES - 1)]

        def script(count, _, job, **options):
            def note(tokens, labels):
                Network.note(watch, trainer.state.global_step + (not trainer.is_in_train), int(labels[0, 0]) - 2)
                return tokens

            watch = Network(count)
            args = arguments(transformers.Seq2SeqTrainingArguments, predict_with_generate=True, generation_max_length=5,
                             include_for_metrics=["inputs"])
            trainer = tributary.hf.adopt(transformers.Seq2SeqTrainer)(
                transformers.T5ForConditionalGeneration(config), args, train_dataset=data, eval_dataset=data,
                compute_metrics=lambda p: append("metrics", digest([p.predictions, p.inputs])) or {}, preprocess_logits_for_metrics=note,
                job=job, ranks=2, job_options=options, divide_evaluation=None if count > 1 else False)
            trainer.train()
            evaluating.note_metrics(trainer, trainer.predict(data, num_beams=2).metrics)

        one, two = (self.fork(count, functools.partial(script, count)) for count in (1, 2))
        self.assertEqual(metrics_in(two), metrics_in(one))
        self.assert_divided(two)


@needs_lightning
class Lightning(SameBits, Forked):
    script = "with_lightning"
    imports = ("pytorch_lightning",)

    def test_steps_that_need_every_batch_get_it(self):
        import pytorch_lightning
        import torchmetrics

        class Module(pytorch_lightning.LightningModule):
            def __init__(self):
                super().__init__()
                self.count, self.sum = 0, torchmetrics.SumMetric()

            def validation_step(self, batch):
                self.count += 1

        class Running(Module):
            def validation_step(self, batch):
                self.sum.update(1)
                self.count = self.sum.compute()

        class Hooked(Module):
            def validation_step(self, batch):
                return 1

            def on_validation_batch_end(self, outputs, *_):
                self.count += outputs

        def script(_, **options):
            os.environ.update(TRIBUTARY_RUN="own", TRIBUTARY_RANKS="2")
            for module, reason in ((Module(), "changes self.count"), (Running(), "self.sum.compute()"), (Hooked(), "needs every batch")):
                with self.assertLogs("tributary") as logs:
                    tributary.lightning.adopt(evaluating.lightning_trainer(), divide_evaluation=True, **options).validate(module, loader(1))
                self.assertIn(reason, logs.output[0])
                self.assertEqual(module.count, (BATCHES + 1) // (1 if isinstance(module, Running) else 2))  # Each rank has a short batch.

        self.fork(1, script)


class Parts(unittest.TestCase):
    def test_a_snapshot_watches_what_code_reaches(self):
        class Tally:
            __slots__ = ("own",)
            shared = 0

            @staticmethod
            def add():
                Tally.shared += 1

        def assign():
            nonlocal total
            total += 1

        total, tally, large, table = 0, Tally(), np.zeros(10_000), [[] for _ in range(200)]
        utilities = types.ModuleType("utilities_of_a_script")
        utilities.rows = []
        for name, function in (
            ("total", torch.no_grad()(assign)),
            ("COUNT", lambda: count_rows([1])),
            ("rows", lambda _=0, rows=[]: rows.append(1)),
            ("rows", lambda *, rows=[]: rows.append(1)),
            ("rows", functools.partial(lambda rows: rows.append(1), rows=[])),
            ("list", functools.partial([].append, 1)),
            ("Tally.shared", lambda: tally.add()),
            ("Tally.own", lambda: setattr(tally, "own", 1)),
            ("large", lambda: large.fill(1)),
            ("table.150", lambda: table[150].append(1)),
            ("utilities_of_a_script.rows", lambda: utilities.rows.append(1)),
        ):
            roots = {"function": function}
            snapshot = effects.Snapshot(roots)
            function()
            effects.append(roots, snapshot.take_appended(True), reach.Reach())
            self.assertEqual(list(map(effects.name_of, snapshot.changes())), [name])
            snapshot.restore()
            self.assertEqual(snapshot.changes(), [], name)
        self.assertEqual((total, COUNT, Tally.shared, hasattr(tally, "own"), large.any()), (0, 0, 0, False, False))

    def test_sketches_agree_within_rounding(self):
        x = torch.randn(64, 10, generator=torch.Generator().manual_seed(0)).softmax(1)
        for agrees, a, b in (
            (True, {"p": x, "n": 3}, {"p": x * (1 + 2e-7), "n": 3}),
            (True, [float("nan"), x.bfloat16(), torch.zeros(0)], [float("nan"), x.bfloat16(), torch.zeros(0)]),
            (False, x, x.roll(1, 1)),
            (False, x, x.T),
            (False, 1.0, 1.001),
            (False, 0.0, float("nan")),
            (False, x.argmax(1), x.argmin(1)),
            (False, ["a"], ["b"]),
        ):
            self.assertEqual(results.Sketch(a).agrees(results.Sketch(b).data), agrees, (a, b))

    def test_sketches_of_low_precision(self):
        random = torch.Generator().manual_seed(0)
        x, noise, classes = *torch.randn(2, 640, 10, generator=random), torch.randint(10, (640,), generator=random)
        few, many = (classes + 3 * (torch.rand(640, generator=random) < share) for share in (0.02, 0.3))
        for agrees, a, b in (
            (True, x, x + noise / 50),
            (True, 1.0, 1.005),
            (True, [classes, classes > 4, classes.tolist()], [few, few > 4, few.tolist()]),
            (True, {"correct": 3, "counts": np.array([2, 5])}, {"correct": 4, "counts": np.array([3, 4])}),
            (False, x, x.roll(1, 1)),
            (False, 1.0, 1.05),
            (False, classes, many),
            (False, classes > 4, classes <= 4),
            (False, (3, 8), (6, 8)),
            (False, ["a"], ["b"]),
        ):
            self.assertEqual(results.Sketch(a, "inputs").agrees(results.Sketch(b, "inputs").data), agrees, (a, b))
            self.assertFalse(results.Sketch(a).agrees(results.Sketch(b).data), (a, b))
            self.assertFalse(results.Sketch(a, "inputs").agrees(results.Sketch(a, "other inputs").data))

    def test_the_checksum_of_a_batch_covers_every_value(self):
        def batch(text="a", pixel=0.0, label=0):
            image = torch.zeros(3, 64, 64).bfloat16()
            image[1, 7, 9] = pixel
            return {"texts": ["a"] * 99 + [text], "graph": types.SimpleNamespace(image=image, labels=np.arange(500) == label)}

        self.assertEqual(inputs.checksum_of_batch(batch()), inputs.checksum_of_batch(dict(reversed(batch().items()))))
        self.assertEqual(len({inputs.checksum_of_batch(x) for x in (batch(), batch(text="b"), batch(pixel=1e-9), batch(label=1))}), 4)
        self.assertIsNone(inputs.checksum_of_batch([batch(), iter(x for x in ())]))

    def test_damaged_results_raise_one_error(self):
        draw, sound = random.Random(0), results.encode(({"x": torch.ones(2)}, []))
        refused = 0
        for _ in range(300):
            data = bytearray(sound)
            data[draw.randrange(len(data))] = draw.randrange(128)
            try:
                results.decode(bytes(data), torch.device("cpu"))
            except tributary.TributaryError:
                refused += 1
        self.assertGreater(refused, 200)

    def test_a_tenth_of_the_whole_run_counts(self):
        for seconds, expected in ((10, [False] * 4), (12, [False, False, True, True]), (200, [True] * 4)):
            tally = evaluation_waits.Tally(0, 0, 1000)
            self.assertEqual([tally.add(seconds, (100 + seconds) * k, 100 * k) for k in range(1, 5)], expected)
