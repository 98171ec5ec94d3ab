"""tributary.hf.Trainer and the Accelerate example beside plain training on the same batches."""

import collections
import contextlib
import copy
import enum
import importlib.util
import io
import os
import pathlib
import re
import runpy
import shutil
import socket
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

import torch

import tributary
from cluster import PS, PYTHONPATH, Cluster
from own_optimizers import Averaged, GlobalScale
from test_leading import other_process
from tributary._launch.leading import claim_folder
from tributary._loop.batches import Batches
from tributary._worker import program

ROOT = pathlib.Path(__file__).resolve().parents[2]
HAS_TRAINER = all(importlib.util.find_spec(m) for m in ("transformers", "accelerate"))
if HAS_TRAINER:
    import transformers

    import llama
    from tributary.hf import Trainer, adopt

    transformers.utils.logging.disable_progress_bar()


def distance(model, twin):
    return max((p - q).abs().max().item() for p, q in zip(model.parameters(), twin.parameters()))


def logged(trainer, key):
    return {entry["step"]: entry[key] for entry in trainer.state.log_history if key in entry}


@unittest.skipUnless(HAS_TRAINER, "NOT RUN: transformers and accelerate are not installed")
class HuggingFace(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="tributary-")
        self.addCleanup(folder.cleanup)
        self.dir, self.job = pathlib.Path(folder.name), self._testMethodName[:40].replace("_", "-")
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        stack.enter_context(mock.patch.dict(os.environ, TRIBUTARY_NATS=self.cluster.nats))
        stack.enter_context(contextlib.redirect_stdout(io.StringIO()))

    def trainer(self, arguments=None, data=None, **options):
        options = {"job": self.job, "ranks": 2, "data_collator": llama.collate, **options}
        return Trainer(llama.llama(), llama.arguments(self.dir / "job", **arguments or {}), train_dataset=data or llama.examples(), **options)

    def plain(self, data=None, **changes):
        trainer = llama.plain_trainer(self.dir / "plain", data or llama.in_job_order(llama.STEPS, 2), 2, **changes)
        trainer.train()
        return trainer

    def assert_same_figures(self, trainer, plain):
        for key in "loss", "grad_norm", "train_loss":
            torch.testing.assert_close(logged(trainer, key), logged(plain, key), atol=5e-5, rtol=0)

    def crash_at(self, step):
        class Crash(transformers.TrainerCallback):
            def on_step_begin(self, args, state, control, **_):
                if state.global_step == step:
                    raise MemoryError

        return [Crash()]

    def test_restart_log_and_finished_job(self):
        plain = self.plain()
        with self.assertRaises(MemoryError):
            self.trainer(callbacks=self.crash_at(6)).train()
        resumed = self.trainer({"eval_strategy": "steps", "eval_steps": 4}, eval_dataset=llama.examples())
        self.assertEqual(resumed.train().global_step, llama.STEPS)
        self.assertLess(distance(resumed.model, plain.model), 1e-5)
        self.assertEqual(logged(resumed, "learning_rate"), logged(plain, "learning_rate"))
        self.assertEqual(list(logged(resumed, "eval_loss")), [8, 12])
        self.assertEqual(sorted(os.listdir(self.dir / "job")), ["checkpoint-12", "checkpoint-6"])
        self.assert_same_figures(resumed, plain)

        late = self.trainer()
        with self.assertLogs("tributary", "WARNING") as logs:
            self.assertEqual(late.train().global_step, llama.STEPS)
        self.assertIn("already finished", "".join(logs.output))
        self.assertEqual(distance(late.model, resumed.model), 0)

    def test_checkpoint_of_plain_trainer(self):
        for optim in "adamw_torch", "adafactor":
            with self.subTest(optim):
                plain = self.plain(optim=optim)
                with self.assertRaises(MemoryError):
                    first = self.trainer({"optim": optim, "save_only_model": True}, job=optim, callbacks=self.crash_at(9))
                    first.train(resume_from_checkpoint=str(self.dir / "plain" / "checkpoint-6"))
                resumed = self.trainer({"optim": optim, "save_only_model": True}, job=optim)
                self.assertEqual(resumed.train().global_step, llama.STEPS)
                self.assertLess(distance(resumed.model, plain.model), 1e-5)

    def test_optimizer_that_the_servers_lack(self):
        own = {"optimizer_cls_and_kwargs": (GlobalScale, {"lr": 0.05})}  # Its state is in its parameter group.
        plain = llama.plain_trainer(self.dir / "plain", llama.in_job_order(llama.STEPS, 2), 2)
        plain.optimizer_cls_and_kwargs = own["optimizer_cls_and_kwargs"]
        plain.train()
        with self.assertRaises(MemoryError):
            self.trainer(callbacks=self.crash_at(9), **own).train(resume_from_checkpoint=str(self.dir / "plain" / "checkpoint-6"))
        resumed = self.trainer(**own)
        resumed.train()
        self.assertLess(distance(resumed.model, plain.model), 1e-5)
        saved = torch.load(self.dir / "job" / "checkpoint-12" / "optimizer.pt")
        self.assertAlmostEqual(saved["param_groups"][0]["squares"], plain.optimizer.param_groups[0]["squares"], places=3)

    def test_checkpoint_in_a_process_that_has_not_made_the_job(self):
        """The servers get the state of an optimizer in the workers only with the job's first step."""
        own = {"optimizer_cls_and_kwargs": (GlobalScale, {"lr": 0.05})}
        plain = llama.plain_trainer(self.dir / "plain", llama.in_job_order(llama.STEPS, 2), 2)
        plain.optimizer_cls_and_kwargs = own["optimizer_cls_and_kwargs"]
        plain.train()
        checkpoint = str(self.dir / "plain" / "checkpoint-6")
        with self.assertRaises(MemoryError):
            self.trainer(callbacks=self.crash_at(6), **own).train(resume_from_checkpoint=checkpoint)
        for other in None, str(self.dir / "plain" / "checkpoint-12"):
            with self.assertRaisesRegex(tributary.TributaryError, "checkpoint of step 6 as resume_from_checkpoint"):
                self.trainer(**own).train(resume_from_checkpoint=other)
        joined = self.trainer(**own)
        joined.train(resume_from_checkpoint=checkpoint)
        self.assertLess(distance(joined.model, plain.model), 1e-5)

    def test_schedule_free_optimizer_after_the_end(self):
        def trainer(job, allow=None):
            model = llama.llama()
            args = llama.arguments(self.dir / job, max_steps=4, save_steps=2)
            return Trainer(model, args, train_dataset=llama.examples(), data_collator=llama.collate, job=job, job_options={"allow": allow},
                           optimizers=(Averaged(model.parameters()), None))

        trainer("source").train()
        checkpoint = str(self.dir / "source" / "checkpoint-2")
        first, late = trainer(self.job), trainer(self.job, "training-weights")
        first.train(resume_from_checkpoint=checkpoint)
        self.assertRaisesRegex(tributary.Refused, "weights for training", trainer(self.job).train, checkpoint)
        with self.assertLogs("tributary", "WARNING") as logs:
            late.train(resume_from_checkpoint=checkpoint)
        self.assertIn("the model keeps the weights for training", "".join(logs.output))
        late.evaluate(llama.examples()[:2])  # The checkpoint's state must not move the final weights.
        self.assertEqual(distance(late.model, first.model), 0)
        first.train()  # This trainer has the right state, and keeps it.
        first.evaluate(llama.examples()[:2])
        self.assertGreater(distance(late.model, first.model), 0)

    def test_overlap_unless_a_callback_sees_the_gradients(self):
        class Watches(transformers.TrainerCallback):
            def on_pre_optimizer_step(self, args, state, control, **_):
                pass

        models = []
        for job, callbacks in (("early", []), ("watched", [Watches()])):
            with mock.patch.object(tributary.Session, "_push_prefix", autospec=True, side_effect=tributary.Session._push_prefix) as sent:
                trainer = self.trainer({"max_steps": 4}, job=job, callbacks=callbacks, job_options={"settings": {"chunk": 256}})
                trainer.train()
            self.assertEqual(sent.called, not callbacks)
            models.append(trainer.model)
        self.assertEqual(distance(*models), 0)

    def test_overlap_true_is_none_for_an_optimizer_in_the_workers(self):
        class Halves(transformers.TrainerCallback):
            def on_pre_optimizer_step(self, args, state, control, model, **_):
                for p in model.parameters() if state.global_step == 2 else ():
                    p.grad.mul_(0.5)

        options = {"rule": "external", "overlap": True, "settings": {"chunk": 256}, "allow": "gradient-edit"}
        for job, callbacks in (("own-early", []), ("own-changed", [Halves()])):
            with mock.patch.object(tributary.Session, "_push_prefix", autospec=True, side_effect=tributary.Session._push_prefix) as sent:
                self.trainer({"max_steps": 4}, job=job, callbacks=callbacks, job_options=options).train()
            self.assertEqual(sent.called, not callbacks)

    def read_by(self, job, data, checkpoint=None, **changes):
        """Returns the numbers of the examples in each batch of a job's two ranks."""
        def collate(batch):
            batches.append([x["input_ids"].tolist()[0] for x in batch])
            return llama.collate(batch)

        batches = []
        trainer = self.trainer({"max_steps": -1, "num_train_epochs": 2, "save_steps": 1, "save_total_limit": None, **changes}, data,
                               job=f"{self.job[:20]}{job}", data_collator=collate)
        trainer.args.output_dir = str(self.dir / job)
        trainer.train(checkpoint and str(self.dir / checkpoint))
        return batches

    def test_epochs_and_checkpoints_have_the_examples_of_ddp(self):
        from accelerate.data_loader import BatchSamplerShard

        class Stream(torch.utils.data.IterableDataset):
            def __iter__(self):
                return iter(data)

            def __len__(self):
                return len(data)

        def of_ddp(order):
            shards = [list(BatchSamplerShard(torch.utils.data.BatchSampler(order, llama.BATCH, False), 2, rank)) for rank in (0, 1)]
            return [batch for k in (0, 2) for shard in shards for batch in shard[k:k + 2]]

        data = llama.examples()[:9]
        first, second = (of_ddp(torch.randperm(9, generator=torch.Generator().manual_seed(llama.SEED + e)).tolist()) for e in (0, 1))
        self.assertEqual(self.read_by("a", data), first + second)
        self.assertEqual(self.read_by("b", data, "a/checkpoint-1"), first[4:] + second)
        self.assertEqual(self.read_by("c", data, "a/checkpoint-3", ignore_data_skip=True), second[:4])
        epoch = [[0, 1], [4, 5], [2, 3], [6, 7], [8, 8], [8, 8]]
        self.assertEqual(self.read_by("d", Stream()), epoch * 2)
        self.assertEqual(self.read_by("e", Stream(), "d/checkpoint-3"), epoch[4:])

    def test_a_job_of_an_earlier_release_keeps_its_order(self):
        def describe(*args, own=tributary.hf._trainer.job_queries.describe):
            return own(*args)._replace(seed=None)

        data, order = llama.examples(), Batches(64, llama.BATCH, llama.SEED)
        with self.assertRaises(MemoryError):
            self.trainer(callbacks=self.crash_at(0)).train()
        with mock.patch("tributary._launch.job_queries.describe", describe):
            stored = self.trainer()
            stored.train()
        plain = self.plain([data[i] for batch in range(llama.STEPS * llama.ACCUMULATED * 2) for i in order[batch]])
        self.assertLess(distance(stored.model, plain.model), 1e-5)

    def test_an_incomplete_checkpoint_displaces_no_other(self):
        class Loses(transformers.TrainerCallback):
            def on_step_end(self, args, state, control, optimizer, **_):
                if state.global_step == 2:
                    optimizer.session.slot = mock.Mock(side_effect=tributary.TributaryError("it is gone"))

        for steps in 2, 3:
            with self.assertRaisesRegex(tributary.Refused, "it is gone: set save_only_model=True"):
                self.trainer({"max_steps": steps, "save_steps": 1, "save_total_limit": 1}, job=f"incomplete-{steps}", callbacks=[Loses()]).train()
            self.assertEqual([path.parent.name for path in self.dir.glob("job/*/optimizer.pt")], ["checkpoint-1"])
            shutil.rmtree(self.dir / "job")
        with self.assertRaisesRegex(tributary.Refused, "other shapes"):
            self.trainer({"optim": "adafactor"}, callbacks=self.crash_at(0)).train()
        self.trainer({"optim": "adafactor", "max_steps": 1}, job="advised-rule", job_options={"rule": "external"}).train()
        self.assertTrue(torch.load(self.dir / "job/checkpoint-1/optimizer.pt")["state"])

    def test_subclass_with_a_sampler_and_a_loss(self):
        class Sampler:
            """Each pass differs from the one before, and 52 examples leave a short last step."""

            def __init__(self):
                self.generator = torch.Generator().manual_seed(1)

            def __len__(self):
                return 52

            def __iter__(self):
                return iter(torch.randperm(64, generator=self.generator)[:52].tolist())

        class Own(transformers.Trainer):
            def __init__(self, *args, scale, **kwargs):
                super().__init__(llama.llama(), *args, train_dataset=llama.examples(), data_collator=llama.collate, **kwargs)
                self.scale = scale

            def _get_train_sampler(self, *_):
                return Sampler()

            def compute_loss(self, *args, **kwargs):
                return self.scale * super().compute_loss(*args, **kwargs)

        def arguments(**changes):
            return llama.arguments(self.dir / "job", max_steps=-1, num_train_epochs=2, save_strategy="no", **changes)

        plain = Own(arguments(per_device_train_batch_size=2 * llama.BATCH), scale=0.01)
        plain.train()
        with self.assertRaises(MemoryError):
            adopt(Own)(arguments(), scale=0.01, job=self.job, ranks=2, callbacks=self.crash_at(9)).train()
        resumed = adopt(Own)(arguments(), scale=0.01, job=self.job)
        self.assertEqual(resumed.train().global_step, plain.state.global_step)
        self.assertLess(distance(resumed.model, plain.model), 1e-5)

        class Looping(Own):
            def _inner_training_loop(self, *args, **kwargs):
                pass

        with self.assertRaisesRegex(tributary.Invalid, "Looping._inner_training_loop has a training loop of its own"):
            adopt(Looping)(arguments(), scale=1, job="looping")

    def test_iterable_data_set(self):
        class Stream(torch.utils.data.IterableDataset):
            def __iter__(self):
                return iter(llama.examples())

        with self.assertRaises(MemoryError):
            self.trainer(data=Stream(), callbacks=self.crash_at(5)).train()
        resumed = self.trainer(data=Stream())
        resumed.train()
        self.assertLess(distance(resumed.model, self.plain(llama.examples()).model), 1e-5)

    def test_callback_stops_the_job(self):
        class Stop(transformers.TrainerCallback):
            def on_step_end(self, args, state, control, **_):
                control.should_training_stop = state.global_step == 3

        for launcher in "", "own":
            with self.subTest(launcher=launcher), mock.patch.dict(os.environ, TRIBUTARY_RUN=launcher):
                trainer = self.trainer({"max_steps": 100_000, "save_strategy": "no"}, job="stop" + launcher, callbacks=[Stop()])
                self.assertEqual(trainer.train().global_step, 3)
                again = self.trainer({"max_steps": 100_000, "save_strategy": "no"}, job=trainer.job)
                if launcher:
                    with self.assertRaisesRegex(tributary.Invalid, "job="):
                        self.trainer({"max_steps": 100_000, "save_strategy": "no"}, job=trainer.job).train()
                with mock.patch("tributary._launch.experiments._trained", set()):  # as in the next run's process
                    self.assertEqual(again.train().global_step, 3)
                twin = llama.llama()
                self.assertEqual(tributary.load(trainer.job, twin), trainer.state.global_step)
                self.assertEqual(distance(trainer.model, twin), 0)
        rounds = self.trainer({"save_strategy": "no"}, job="stop-rounds", diloco={"every": 2}, callbacks=[Stop()])
        self.assertEqual(rounds.train().global_step, 2)  # the last whole round
        first, again = (self.trainer({"max_steps": 100_000, "save_strategy": "no"}, job="stop-fragments", diloco={"every": 2, "fragments": 2},
                                     callbacks=[Stop()]) for _ in range(2))
        self.assertLess(first.train().global_step, 1000)
        self.assertEqual((again.train().global_step, distance(again.model, first.model)), (first.state.global_step, 0))
        self.assertIn("finished", self.cluster.ps("status", first.job))

    def test_patience_survives_a_restart(self):
        def trainer(*callbacks):  # the highest loss counts as the best, so the first evaluation is
            changes = {"save_steps": 2, "eval_strategy": "steps", "eval_steps": 2, "metric_for_best_model": "loss", "greater_is_better": True}
            return self.trainer(changes, eval_dataset=llama.examples(), callbacks=[transformers.EarlyStoppingCallback(2), *callbacks])

        class Crash(transformers.TrainerCallback):
            def on_evaluate(self, args, state, control, **_):
                if state.global_step == 6:
                    raise MemoryError

        with self.assertRaises(MemoryError):
            trainer(Crash()).train()
        (self.dir / "job" / "checkpoint-6").mkdir()  # as after a kill while it was written
        self.assertEqual(trainer().train().global_step, 6)
        self.assertTrue((self.dir / "job" / "checkpoint-6" / "trainer_state.json").exists())

    def test_logs_that_are_rarer_than_the_rows_in_the_notes(self):
        changes = {"max_steps": 18, "logging_steps": 18, "save_strategy": "no"}
        plain = self.plain(llama.in_job_order(18, 2), **changes)
        for job, options in ("overlapped", {"settings": {"chunk": 256}}), ("in-workers", {"rule": "external"}):
            with self.assertRaises(MemoryError):
                self.trainer(changes, job=job, job_options=options, callbacks=self.crash_at(17)).train()
            resumed = self.trainer(changes, job=job, job_options=options)
            resumed.train()
            self.assert_same_figures(resumed, plain)

    def test_callback_that_needs_a_batch_before_the_end_of_a_step(self):
        class Needs(transformers.TrainerCallback):
            def on_pre_optimizer_step(self, *_, **__):
                self.seen = True

            def on_step_end(self, *_, **__):
                del self.seen

        with self.assertRaises(MemoryError):
            self.trainer({"max_steps": 2}, callbacks=self.crash_at(1)).train()
        with self.assertRaisesRegex(tributary.Refused, "cannot repeat on_step_end of step 1"):
            self.trainer({"max_steps": 2}, callbacks=[Needs()]).train()
        self.assertEqual(self.trainer({"max_steps": 2}, callbacks=[Needs()], job_options={"allow": "step-end"}).train().global_step, 2)

    def test_a_write_after_the_step_survives_a_restart(self):
        class Clamps(transformers.TrainerCallback):
            def on_step_end(self, *_, model, **__):
                model.lm_head.weight.data.clamp_(-0.02, 0.02)

        def trainer(job, *more):
            return self.trainer({"max_steps": 3}, job=job, callbacks=[Clamps(), *more])

        calm = trainer(f"{self.job}-calm")
        calm.train()
        with self.assertRaises(MemoryError):
            trainer(self.job, *self.crash_at(1)).train()
        restarted = trainer(self.job)
        restarted.train()
        self.assertEqual(distance(restarted.model, calm.model), 0)

    def test_a_repeated_step_that_lacks_room_fails(self):
        class Fails(transformers.TrainerCallback):
            def on_step_end(self, *_, **__):
                fail()

        self.trainer({"max_steps": 1}).train()
        for fail in lambda: torch.save({}, self.dir / "absent" / "file"), lambda: torch.empty(1 << 60):
            with self.assertRaisesRegex(RuntimeError, "absent|allocate"):
                self.trainer({"max_steps": 1}, callbacks=[Fails()]).train()

    def test_calm_run_leaves_the_attributes_of_a_callback_alone(self):
        steps = set()

        class Collects(transformers.TrainerCallback, transformers.trainer_callback.ExportableState):
            def __init__(self):
                self.steps = steps

            def on_step_end(self, args, state, control, **_):
                self.steps.add(state.global_step)

            def state(self):
                return {"args": {}, "attributes": {"steps": sorted(self.steps)}}

        self.trainer({"max_steps": 2, "save_strategy": "no"}, callbacks=[Collects()]).train()
        self.assertEqual(steps, {1, 2})

    def test_infinite_losses_do_not_end_the_training(self):
        trainer = self.trainer({"max_steps": 2, "logging_steps": 2, "save_strategy": "no"}, job_options={"settings": {"on_bad": "null"}})
        own = trainer.training_step
        trainer.training_step = lambda *args: own(*args) + torch.inf
        trainer.train()
        self.assertEqual(logged(trainer, "loss"), {2: torch.inf})

    def test_what_the_job_cannot_honour_is_refused(self):
        class Clipping(Trainer):
            def _clip_grad_norm(self, model):
                return super()._clip_grad_norm(model)

        class Loading(Trainer):
            def _load_optimizer_and_scheduler(self, checkpoint):
                pass

        class EndsEpoch(transformers.TrainerCallback):
            def on_step_end(self, args, state, control, **_):
                control.should_epoch_stop = True

        def train(job, cls, *callbacks, **options):
            return cls(llama.llama(), llama.arguments(self.dir / job, max_steps=2, save_strategy="no"), train_dataset=llama.examples(),
                       data_collator=llama.collate, callbacks=list(callbacks), job=job, job_options=options).train()

        self.assertRaisesRegex(tributary.Refused, "skipped-method", train, "skipped", Clipping)
        self.assertEqual(train("allowed-skipped", Clipping, allow=["skipped-method"]).global_step, 2)
        self.assertRaisesRegex(tributary.Refused, "has set should_epoch_stop", train, "epoch-stop", Loading, EndsEpoch())

    def test_loss_that_ignores_the_token_count(self):
        class Ignores(Trainer):
            def compute_loss(self, model, inputs, num_items_in_batch=None):
                return model(**inputs).loss

        def gradient(cls, job, compiles=False):
            """Returns the update of SGD. Each rank's only batch is the same in all jobs."""
            model = llama.llama()
            if compiles:
                model.lm_head.compile(backend="eager")
            args = llama.arguments(self.dir / job, max_steps=1, save_strategy="no", gradient_accumulation_steps=1, optim="sgd",
                                   learning_rate=1.0, warmup_steps=0, weight_decay=0.0, max_grad_norm=0.0)
            cls(model, args, train_dataset=llama.examples(), data_collator=llama.collate, job=job, ranks=2).train()
            return llama.llama().lm_head.weight - model.lm_head.weight

        twin, data = llama.llama(), llama.in_job_order(1, 2)
        for batch in data[:2], data[2:4]:
            (twin(**llama.collate(batch)).loss / 2).backward()
        for compiles in False, True:
            torch.testing.assert_close(gradient(Ignores, f"ignores-{compiles:d}", compiles), twin.lm_head.weight.grad)

    def test_diloco_of_one_rank_is_plain_training(self):
        plain = llama.plain_trainer(self.dir / "plain", llama.in_job_order(llama.STEPS, 1), 1)
        plain.train()
        trainer = self.trainer(ranks=1, diloco={"every": 4, "lr": 1.0, "momentum": 0.0})
        trainer.train()
        self.assertLess(distance(trainer.model, plain.model), 1e-5)
        self.assertEqual(logged(trainer, "learning_rate"), logged(plain, "learning_rate"))

    def test_diloco(self):
        rates = logged(self.plain(), "learning_rate")
        for name, diloco in ("rounds", {"every": 4}), ("fragments", {"every": 4, "fragments": 2, "overlap": 1}):
            with self.subTest(name):
                trainer = self.trainer(job=name, diloco=diloco)
                before = trainer.evaluate(llama.examples())["eval_loss"]
                self.assertEqual(trainer.train().global_step, llama.STEPS)
                self.assertLess(trainer.evaluate(llama.examples())["eval_loss"], before)
                self.assertEqual(logged(trainer, "learning_rate"), rates)
                late = self.trainer(job=name, diloco=diloco)
                self.assertEqual((late.train().global_step, distance(late.model, trainer.model)), (llama.STEPS, 0))

    def test_one_process_saves_a_finished_job(self):
        self.trainer({"max_steps": 1, "save_strategy": "no"}).train()
        for name, locked in ("free", False), ("locked", True):
            trainer = Trainer(llama.llama(), llama.arguments(self.dir / name, max_steps=1), train_dataset=llama.examples(), job=self.job)
            if locked:
                self.enterContext(other_process(lambda: claim_folder(self.dir / name)))
            trainer.train()
            trainer.save_model()
            self.assertEqual((self.dir / name / "model.safetensors").exists(), not locked)

    def test_all_processes_load_the_best_model(self):
        def trainer(folder):  # the highest loss counts as the best, so the best model is not the last
            args = llama.arguments(self.dir / folder, max_steps=4, save_steps=2, eval_strategy="steps", eval_steps=2,
                                   load_best_model_at_end=True, metric_for_best_model="loss", greater_is_better=True)
            return Trainer(llama.llama(), args, train_dataset=llama.examples(), eval_dataset=llama.examples(), data_collator=llama.collate, job=self.job)

        leader, other, elsewhere = trainer("shared"), trainer("shared"), trainer("elsewhere")
        leader.train()
        with mock.patch("tributary._launch.last_leader.claim_folder", return_value=False):
            other.train()
            self.assertRaisesRegex(tributary.Invalid, "would keep the last weights", elsewhere.train)
        self.assertEqual(other.state.best_model_checkpoint, str(self.dir / "shared" / "checkpoint-2"))
        self.assertEqual(distance(other.model, leader.model), 0)

    def best_first(self, **changes):
        """Returns a trainer for which the highest loss counts as the best, so that the best model is not the last."""
        arguments = {"max_steps": 2, "save_steps": 1, "eval_strategy": "steps", "eval_steps": 1, "load_best_model_at_end": True,
                     "metric_for_best_model": "loss", "greater_is_better": True, **changes}
        return self.trainer(arguments, eval_dataset=llama.examples()[:4])

    def test_a_rerun_without_the_best_checkpoint_is_refused(self):
        first = self.best_first()
        first.train()
        shutil.rmtree(first.state.best_model_checkpoint)
        for machine in socket.gethostname(), "another":
            with self.subTest(machine), self.assertRaisesRegex(tributary.Invalid, "checkpoint-1 is gone, .* load_best_model_at_end=False"):
                with mock.patch("tributary._launch.machines.name", return_value=machine):
                    self.best_first().train()
        self.assertEqual(self.best_first(load_best_model_at_end=False).train().global_step, 2)

    def test_a_process_gets_no_last_weights_if_no_successor_comes(self):
        from tributary.hf._best import BestCheckpoint

        self.best_first().train()
        lost = BestCheckpoint(str(self.dir / "job"), self.job, 2)
        lost.hold(keeps_result=False)
        lost.release()
        with mock.patch("tributary._launch.last_leader.claim_folder", return_value=False), mock.patch("tributary._frameworks.outcome.PATIENCE", 0):
            with self.assertRaisesRegex(tributary.Invalid, "no leader has told this process") as raised:
                self.best_first().train()
        self.assertNotIsInstance(raised.exception, tributary.Refused)  # That would end the launcher's other processes.

    def test_a_restart_keeps_what_callbacks_remember_and_assign(self):
        class Steers(transformers.TrainerCallback):
            def __init__(self):
                self.shared, self.file, self.batches = {"steps": 0}, object(), 0

            def on_train_begin(self, *_, **__):
                self.own = id(self)

            def on_substep_end(self, *_, **__):
                self.batches += 1

            def on_optimizer_step(self, *_, model, **__):
                self.shared["steps"] += model.lm_head.weight.grad is not None

            def on_evaluate(self, *_, model, **__):
                model.penalty = getattr(model, "penalty", 1) / 2

        arguments = {"max_steps": 3, "eval_strategy": "steps", "eval_steps": 1, "save_strategy": "no"}
        with self.assertRaises(MemoryError):
            self.trainer(arguments, eval_dataset=llama.examples()[:4], callbacks=[Steers(), *self.crash_at(2)]).train()
        steers = Steers()
        shared = steers.shared
        trainer = self.trainer(arguments, eval_dataset=llama.examples()[:4], callbacks=[steers])
        trainer.train()
        self.assertEqual((trainer.model.penalty, steers.batches, shared, steers.own), (1 / 8, 3, {"steps": 3}, id(steers)))

    def restarted(self, make, **arguments):
        """Returns the callback of plain training, and that of a job that has crashed. `make` also returns job options."""
        arguments = {"max_steps": 4, "save_strategy": "no", **arguments}
        plain = llama.plain_trainer(self.dir / "plain", llama.in_job_order(4, 2), 2, **arguments)
        want, _ = make()
        plain.add_callback(want)
        plain.train()
        first, options = make()
        with self.assertRaises(MemoryError):
            self.trainer(arguments, callbacks=[first, *self.crash_at(3)], job_options=options).train()
        got, options = make()
        trainer = self.trainer(arguments, callbacks=[got], job_options=options)
        trainer.train()
        self.assertLess(distance(trainer.model, plain.model), 1e-5)
        return want, got

    def test_a_restart_keeps_tensors_objects_variables_and_long_values(self):
        Phase = enum.Enum("Phase", "early late")
        Entry = collections.namedtuple("Entry", "step phase")

        class Meter:
            def __init__(self):
                self.count = 0

        def make():
            calls, table, data = 0, [0] * 5000, [torch.ones(8192)]

            class Remembers(transformers.TrainerCallback):
                entries = []

                def __init__(self):
                    self.meter, self.mixed, self.past, self.phase = Meter(), {"file": io.StringIO(), "n": 0}, {"a": []}, Phase.early
                    self.alias = self.total = torch.zeros(2)

                def on_train_begin(self, *_, model, **__):
                    self.first, self.weight = model.model.norm.weight.detach().clone(), model.lm_head.weight.data

                def on_epoch_begin(self, *_, **__):
                    self.of_epoch = Meter()

                def on_step_end(self, args, state, control, **_):
                    nonlocal calls
                    calls += len(data)
                    table[state.global_step] = calls
                    self.phase = Phase.late if state.global_step == 1 else self.phase
                    self.entries.append(Entry(state.global_step, self.phase))
                    self.past["a"] += [state.global_step / 7] * 2500
                    self.meter.count += 1
                    self.of_epoch.count += 1
                    self.mixed["n"] += 1
                    self.total += 1

                def all(self):
                    return [calls, table, self.entries, self.past, self.meter.count, self.of_epoch.count, self.mixed["n"],
                            self.alias.tolist(), self.alias is self.total, self.first.tolist()]

            return Remembers(), {}

        want, got = self.restarted(make)
        self.assertEqual(got.all(), want.all())
        shutil.rmtree(next(self.dir.rglob(".tributary*callbacks")))
        with mock.patch("tributary._frameworks.mirror.PATIENCE", 0), self.assertRaisesRegex(tributary.Refused, "past, as no process"):
            self.trainer({"max_steps": 4, "save_strategy": "no"}, callbacks=[make()[0]]).train()

    def test_an_average_of_the_weights_needs_store(self):
        class Averages(transformers.TrainerCallback):
            def __init__(self):
                self.model, self.steps = llama.llama(), 0

            def on_train_begin(self, *_, **__):
                self.steps = 0

            def on_step_end(self, *_, model, **__):
                self.steps += 1
                for average, p in zip(self.model.parameters(), model.parameters()):
                    average.data.lerp_(p.data, 1 / self.steps)

        class Copies(transformers.TrainerCallback):
            def on_log(self, *_, model, **__):
                self.best = getattr(self, "best", None) or copy.deepcopy(model)

        for callback, name in (Averages(), "Averages 1.model"), (Copies(), "Copies 1.best"):
            with self.assertRaisesRegex(tributary.Refused, f'keeps in {name}: .*"store"'):
                self.trainer({"max_steps": 3}, job=name[:6].lower(), callbacks=[callback]).train()
        want, got = self.restarted(lambda: (callback := Averages(), {"store": callback}))
        self.assertEqual(got.steps, 4)
        self.assertLess(distance(got.model, want.model), 1e-5)

    def test_callbacks_get_the_clipped_mean_gradient(self):
        class Edits(transformers.TrainerCallback):
            def __init__(self):
                self.norms = []

            def on_pre_optimizer_step(self, *_, model, **__):
                self.norms.append(float(model.lm_head.weight.grad.norm()))
                model.lm_head.weight.grad.clamp_(-0.001, 0.001)

            def on_optimizer_step(self, *_, model, **__):
                self.norms.append(float(model.lm_head.weight.grad.norm()))

        class Hides(transformers.TrainerCallback):
            def on_optimizer_step(self, *_, model, **__):
                getattr(model.lm_head.weight, "grad").norm()

        want, got = self.restarted(lambda: (Edits(), {}))
        torch.testing.assert_close(got.norms, want.norms, atol=1e-5, rtol=0)
        with self.assertRaises(MemoryError):
            self.trainer(job="on-servers", callbacks=self.crash_at(1)).train()
        for job, callback in ("on-servers", Edits()), ("hidden", Hides()):
            with self.assertRaisesRegex(tributary.Refused, f"{type(callback).__name__} uses one rank's gradient"):
                self.trainer(job=job, callbacks=[callback]).train()
        self.trainer({"max_steps": 1}, job="advised-mean", callbacks=[Hides()], job_options={"rule": "external"}).train()

    def test_a_log_without_all_ranks_waits_for_the_next_update(self):
        """The job does not go back here. If it does, the log is dropped, as in the rollbacks of test_conformance."""
        from tributary._frameworks.job_state import JobState

        def read_all(state, own=JobState.read_all):
            pushed = own(state)
            return pushed._replace(notes=[pushed.notes[0], {}]) if trainer.state.global_step == 1 else pushed

        class Notes(transformers.TrainerCallback):
            events = []

            def on_step_begin(self, *_, **__):
                self.events.append("begin")

            def on_log(self, *_, **__):
                self.events.append("log")

        trainer = self.trainer({"max_steps": 2, "save_strategy": "no"}, callbacks=[Notes()])
        with mock.patch.object(JobState, "read_all", read_all):
            trainer.train()
        self.assertEqual(Notes.events, ["begin", "begin", "log", "log", "log"])

    def test_overrides_that_do_not_run(self):
        from tributary.hf._subclasses import skipped_methods

        def overriding(base, *names, **methods):
            methods.update({name: lambda *_: None for name in names})
            return skipped_methods(object.__new__(adopt(type("Own", (base,), methods))))

        running = "training_step", "compute_loss", "get_batch_samples", "create_optimizer", "_get_train_sampler", "_save_checkpoint", "log"
        self.assertEqual(overriding(transformers.Seq2SeqTrainer, *running), [])
        self.assertEqual(overriding(transformers.Trainer, "set_initial_training_values"), ["set_initial_training_values"])
        self.assertEqual(overriding(transformers.Trainer, "set_initial_training_values", log=lambda t: t.set_initial_training_values()), [])

    def test_the_checkpoint_of_another_run_is_not_the_best(self):
        from tributary.hf._best import BestFiles

        trainer = self.trainer()
        trainer.state = transformers.TrainerState(global_step=2, best_global_step=2, best_metric=0.5, best_model_checkpoint=str(self.dir))
        trainer.state.save_to_json(self.dir / "trainer_state.json")
        for trainer.state.best_metric, found in (0.5, str(self.dir)), (0.25, None):
            BestFiles(trainer, mock.Mock(**{"restore.return_value": False})).find()
            self.assertEqual(trainer.state.best_model_checkpoint, found)

    def test_each_process_takes_one_gpu(self):
        trainer = self.trainer()
        self.addCleanup(setattr, trainer.args.distributed_state, "device", torch.device("cpu"))
        trainer.args._n_gpu = 4
        with mock.patch.dict(os.environ, TRIBUTARY_LOCAL_RANK="6"), mock.patch("torch.cuda.set_device") as set_device, \
                mock.patch.object(transformers.Trainer, "create_accelerator_and_postprocess"):
            trainer.create_accelerator_and_postprocess()
        gpu = torch.device("cuda", 2)
        self.assertEqual((trainer.args.device, trainer.args.train_batch_size, set_device.call_args.args), (gpu, llama.BATCH, (gpu,)))

    def test_refusals(self):
        for changes, text in ({"lr_scheduler_type": "reduce_lr_on_plateau", "eval_strategy": "steps"}, "ReduceLROnPlateau"), \
                             ({"train_sampling_strategy": "batch_rebalance"}, "train_sampling_strategy"):
            with self.subTest(text), self.assertRaisesRegex(tributary.Invalid, text):
                self.trainer(changes, eval_dataset=llama.examples()).train()

    def test_accelerate_example_accumulates(self):
        self.addCleanup(sys.modules["accelerate"].state.AcceleratorState._reset_state, True)
        self.addCleanup(sys.modules["accelerate"].state.GradientState._reset_state)
        names = runpy.run_path(str(ROOT / "examples" / "pytorch" / "accelerated.py"))
        names["opt"].close()
        torch.manual_seed(1)
        torch.randn(512, 8)
        twin = torch.nn.Sequential(torch.nn.Linear(8, 16), torch.nn.Tanh(), torch.nn.Linear(16, 1))
        optimizer, (x, y) = torch.optim.AdamW(twin.parameters(), lr=1e-2), names["data"].tensors
        order = Batches(512, 8, 0)
        for step in range(100):
            batch = [i for k in range(8) for i in order[8 * step + k]]  # four batches for each of two ranks
            optimizer.zero_grad()
            torch.nn.functional.mse_loss(twin(x[batch]), y[batch]).backward()
            torch.nn.utils.clip_grad_norm_(twin.parameters(), 1.0)
            optimizer.step()
        self.assertLess(distance(names["model"], twin), 1e-4)

    def launch(self, name, *args):
        env = {k: v for k, v in os.environ.items() if not k.startswith("TRIBUTARY_")}
        env.update(TRIBUTARY_PS=os.path.abspath(PS), TRIBUTARY_WORKER=os.path.abspath(program()), PYTHONPATH=PYTHONPATH, OMP_NUM_THREADS="1")
        command = [sys.executable, "-m", "tributary", "run", "-n", "2", "--dir", f"{name}-state", llama.__file__, name, *args]
        run = subprocess.run(command, env=env, cwd=self.dir, capture_output=True, text=True)
        self.assertEqual(run.returncode, 0, run.stdout + run.stderr)
        self.assertNotRegex(run.stderr, "does not repeat|the digest of|within backward")
        saved, main = zip(*re.findall(r"saved: (\w+) (\w+)", run.stdout))
        self.assertEqual(saved, ("True", "True"), run.stdout + run.stderr)
        if not args:  # A restarted process that comes after the others have ended is the main one too.
            self.assertEqual(sorted(main), ["False", "True"])
        return transformers.LlamaForCausalLM.from_pretrained(self.dir / name)

    def test_two_processes_and_a_kill(self):
        calm, killed = self.launch("calm"), self.launch("killed", "7")
        self.assertLess(distance(calm, self.plain().model), 1e-5)
        self.assertTrue((self.dir / "killed" / "killed").exists())
        self.assertEqual(distance(killed, calm), 0)


if __name__ == "__main__":
    unittest.main()
