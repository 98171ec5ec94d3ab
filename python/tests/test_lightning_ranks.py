"""Under tributary.lightning, the data, the figures and the callbacks of all ranks are those of DDP's processes."""

import collections
import contextlib
import csv
import importlib.util
import logging
import os
import re
import shutil
import unittest
import warnings
from unittest import mock

import torch
from torch.utils.data import DataLoader, DistributedSampler

import tributary
from cluster import Cluster
from test_epochs import warnings as logged
from test_run import Launch
from tributary._base.state_marks import with_marks
from tributary._frameworks.job_state import JobState
from tributary._frameworks.mirror import Mirror
from tributary._launch import job_queries

HAS_LIGHTNING = bool(importlib.util.find_spec("pytorch_lightning"))
VALUES = torch.arange(23.0)[:, None] ** 2

if HAS_LIGHTNING:
    import torchmetrics

    import lit

    logging.getLogger("pytorch_lightning").setLevel(logging.ERROR)

    class Module(lit.pl.LightningModule):
        """Calls `each` with itself and the batch, and fails in the step `crash`."""

        def __init__(self, each=lambda module, x: None, crash=None, **metrics):
            super().__init__()
            self.weight = torch.nn.Parameter(torch.zeros(1))
            self.each, self.crash, self.seen = each, crash, lit.Record()
            for name, metric in metrics.items():
                setattr(self, name, metric)

        def training_step(self, x):
            if self.global_step == self.crash:
                raise MemoryError
            self.seen.append(x.flatten().tolist())
            self.each(self, x)
            return (self.weight - x.mean()).square().sum()

        def validation_step(self, x):
            self.log("score", abs(self.current_epoch - 1.0))

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), lr=0.01)


def batches_of_ddp(rank, epoch, seed=0, values=VALUES, **options):
    sampler = DistributedSampler(values, 2, rank, seed=seed)
    sampler.set_epoch(epoch)
    return [x.flatten().tolist() for x in DataLoader(values, 4, sampler=sampler, **options)]


def in_turns(*args, **options):
    """Returns the batches of DDP's first epoch as one process computes them."""
    return [batch for pair in zip(*(batches_of_ddp(rank, 0, *args, **options) for rank in (0, 1))) for batch in pair]


@unittest.skipUnless(HAS_LIGHTNING, "NOT RUN: pytorch_lightning is not installed")
class Ranks(Launch):
    """One process computes two ranks. The conformance test has two processes."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, TRIBUTARY_NATS=self.cluster.nats))
        self.enterContext(warnings.catch_warnings(action="ignore"))
        self.enterContext(logged())

    def fit(self, module, job, loader=None, seed=0, store=None, held_out=None, divides=False, **changes):
        torch.manual_seed(seed)
        options = {"max_epochs": 1, "accumulate_grad_batches": 1, "callbacks": [], "logger": False, "enable_checkpointing": False,
                   "use_distributed_sampler": True, "limit_val_batches": 0, **changes}
        trainer = tributary.lightning.adopt(lit.trainer(self.dir / job, **options), job, ranks=2, store=store, divide_evaluation=divides)
        with contextlib.suppress(MemoryError):
            trainer.fit(module, loader or DataLoader(VALUES, 4), held_out or DataLoader(VALUES, 23))
        return trainer

    def seen(self, job, loader=None, **changes):
        self.fit(module := Module(), job, loader, **changes)
        return module.seen

    def test_each_rank_has_the_batches_of_ddp(self):
        self.assertEqual(self.seen("shuffled", DataLoader(VALUES, 4, shuffle=True)), in_turns())
        self.assertEqual(self.seen("whole", DataLoader(VALUES[:21], 4, drop_last=True)), in_turns(0, VALUES[:21], drop_last=True))
        self.assertEqual(self.seen("sampler", DataLoader(VALUES, 4, sampler=range(22, 2, -1))), in_turns(0, VALUES[3:].flip(0)))
        self.assertEqual(sum(self.seen("asked", use_distributed_sampler=False), []), VALUES.flatten().tolist())

    def test_a_job_keeps_the_seed_of_its_creator(self):
        self.assertEqual(self.seen("seeded", seed=5), in_turns(5))
        self.assertEqual(torch.initial_seed(), 5)
        self.assertEqual(self.seen("seeded", seed=6, max_epochs=2)[-1], batches_of_ddp(1, 1, seed=5)[-1])
        with mock.patch.dict(os.environ, PL_GLOBAL_SEED="7"):
            self.assertEqual(self.seen("everything"), in_turns(7))

    def test_a_job_of_an_earlier_release_keeps_its_order_and_seed(self):
        stored, describe = VALUES.flatten().tolist(), job_queries.describe
        shuffled = DataLoader(VALUES, 4, shuffle=True)
        with_zero = self.seen("zero", shuffled, max_epochs=2, use_distributed_sampler=False)
        for job, loader, want in ("old", None, stored), ("old-shuffled", shuffled, sum(with_zero[-6:], [])):
            self.seen(job, loader, use_distributed_sampler=False)
            with mock.patch.object(job_queries, "describe", lambda *args: describe(*args)._replace(seed=None)):
                self.assertEqual(sum(self.seen(job, loader, seed=5, max_epochs=2)[-6:], []), want)

    def test_other_data_is_refused(self):
        self.fit(Module(crash=2), "other")
        with self.assertRaisesRegex(tributary.Refused, "other-data"):
            self.fit(Module(), "other", DataLoader(VALUES + 1, 4))

    def test_figures_cover_all_ranks_also_after_a_restart(self):
        def each(module, x):
            before[module.global_step].add(float(module.trainer.callback_metrics.get("mean", 0)))
            module.log("mean", x.mean(), on_step=True, on_epoch=True, sync_dist=True)
            module.log("own", x.mean(), on_step=False, on_epoch=True)
            module.total.update(x)
            module.ever.update(x)
            module.log("total", module.total, on_step=False, on_epoch=True)
            self.assertIn("mean", module.trainer.callback_metrics)

        before = collections.defaultdict(set)  # what the ranks of each step have read
        for crash in 3, 5, None:
            module = Module(each, crash, total=torchmetrics.SumMetric(), ever=torchmetrics.CatMetric())
            self.fit(module, "figures", max_epochs=2, logger=lit.pl.loggers.CSVLogger(self.dir, "log"))
        rows = list(csv.DictReader((self.dir / "log/version_0/metrics.csv").read_text().splitlines()))
        batches = torch.tensor([[batches_of_ddp(rank, epoch) for epoch in (0, 1)] for rank in (0, 1)])
        for name, want in {"mean_step": batches.mean((0, 3)).flatten(), "mean_epoch": batches.mean((0, 2, 3)),
                           "own": batches[0].mean((1, 2)), "total": batches.sum((0, 2, 3))}.items():
            torch.testing.assert_close(torch.tensor([float(row[name]) for row in rows if row[name]]), want, msg=name)
        self.assertEqual([len(before[step]) for step in (0, 1, 3, 5)], [1] * 4)
        self.assertEqual(module.ever.compute().flatten().tolist(), batches.flatten().tolist())

    def test_a_validation_has_the_figures_of_rank_zero(self):
        class Validated(Module):
            def validation_step(self, x, index, dataloader_idx):
                self.log("own", x.mean() + index)
                self.log("all", x.mean() + index, sync_dist=True)
                if index:
                    self.log("late", x.mean(), sync_dist=True)
                self.total.update(x)
                self.outputs.append(x)

            def on_validation_epoch_end(self):
                most = torch.cat(self.outputs).max()
                self.log("own most", most)
                self.log("mean most", most, sync_dist=True)
                self.log("total", self.total.compute())
                self.total.reset()
                self.outputs.clear()

        class Gathering(Validated):
            def on_validation_epoch_end(self):
                self.log("most", self.all_gather(torch.cat(self.outputs)).max())

        class Reducing(Validated):
            def on_validation_epoch_end(self):
                self.log("most", self.trainer.strategy.reduce(torch.cat(self.outputs).sum(), reduce_op="sum"))

        class Running(Validated):
            def validation_step(self, x, index, dataloader_idx):
                self.log("of the batch", self.total(x) + self.extremes(x)["raw"])
                self.log("so far", self.total.compute())

        def figures(kind, job, **options):
            module = kind(total=torchmetrics.SumMetric(), extremes=torchmetrics.wrappers.MinMaxMetric(torchmetrics.MeanMetric()), outputs=[])
            trainer = self.fit(module, job, held_out=[DataLoader(VALUES, 4), DataLoader(VALUES[:8], 4)], limit_val_batches=2, **options)
            return {name: float(x) for name, x in trainer.callback_metrics.items()}

        first, second = VALUES[:16], VALUES[:8]  # Each rank has two batches of the first loader, and one of the second.
        want = {"own/dataloader_idx_0": first[::2].mean() + 0.5, "own/dataloader_idx_1": second[::2].mean(),
                "all/dataloader_idx_0": first.mean() + 0.5, "all/dataloader_idx_1": second.mean(), "late/dataloader_idx_0": first[8:].mean(),
                "own most": 14**2, "mean most": (14**2 + 15**2) / 2, "total": first.sum() + second.sum()}
        for divides in False, True:
            self.assertEqual(figures(Validated, f"validated-{divides:d}", divides=divides), {name: float(x) for name, x in want.items()})
        self.assertEqual(figures(Gathering, "gathered")["most"], 15**2)
        self.assertEqual(figures(Reducing, "reduced")["most"], VALUES[:8].sum() * 2 + VALUES[8:16].sum())
        for divides in False, True:
            with self.assertRaisesRegex(tributary.Refused, r"a batch logs 'so far' after compute\(\) of SumMetric"):
                figures(Running, f"running-{divides:d}", divides=divides)
        describe = job_queries.describe
        with mock.patch.object(job_queries, "describe", lambda *args: describe(*args)._replace(seed=None)):
            self.assertEqual(figures(Validated, "validated-0", max_epochs=2)["own/dataloader_idx_0"], VALUES[:8].mean() + 0.5)

    def test_any_rank_stops_and_all_ranks_choose_a_checkpoint(self):
        """Rank 0 improves in every epoch, and rank 1 only until the second. The second job monitors the training."""
        def score(module, rank):
            module.log("score", abs(module.current_epoch - 1.0) if rank else -1.0 * module.current_epoch, on_step=False, on_epoch=True)

        class Validated(Module):
            def validation_step(self, x):
                score(self, int(x[0]))

        def in_training(module, x):
            score(module, x.flatten().tolist() in batches_of_ddp(1, module.current_epoch))

        for job, kind, each, validates in ("validated", Validated, lambda *_: None, 1), ("trained", Module, in_training, 0):
            for crash in 10, None:
                saver, stopper = lit.pl.callbacks.ModelCheckpoint(monitor="score"), lit.pl.callbacks.EarlyStopping("score", patience=2)
                trainer = self.fit(kind(each, crash), f"any-{job}", max_epochs=9, limit_val_batches=validates, enable_checkpointing=True,
                                   callbacks=[saver, stopper])
            self.assertEqual((trainer.global_step, os.path.basename(saver.best_model_path)), (12, "epoch=1-step=6.ckpt"))

    def test_a_hook_that_steers_by_one_ranks_figure_is_refused(self):
        class Steered(Module):
            scale, step = 1.0, 0

            def training_step(self, x):
                self.log("all", x.mean(), sync_dist=True)
                self.log("own", x.mean())
                return self.scale * super().training_step(x)

        class Early(Steered):
            def on_train_batch_end(self, *_):
                if self.global_step != self.step or not self.follows:
                    self.step, self.scale = self.global_step, 1 / float(self.trainer.callback_metrics["all"])

        class Late(Steered):
            def on_train_epoch_end(self):
                self.scale = 1 / float(self.trainer.callback_metrics["all" if self.follows else "own"])

        class ByBatch(Steered):
            def on_train_batch_end(self, outputs, *_):
                self.last = float(outputs["loss"])
                self.scale = self.scale if self.follows else 1 / self.last

        class InTheLoss(Steered):
            def training_step(self, x):
                last = self.trainer.callback_metrics.get("of the epoch", 1.0)
                self.log("of the epoch", x.mean(), on_step=False, on_epoch=True, sync_dist=self.follows)
                return super().training_step(x) / last

        class Deciding(Steered):
            def on_train_epoch_end(self):
                value = self.trainer.callback_metrics["all" if self.follows else "own"]
                self.trainer.should_stop = self.trainer.strategy.reduce_boolean_decision(bool(value < 0))

        class Gathering(Steered):
            def on_after_backward(self):
                self.shown = self.trainer.callback_metrics["all"] if self.follows else self.all_gather(self.weight.grad)

        class Reducing(Steered):
            def training_step(self, x):
                return super().training_step(x) / (1 if self.follows else self.trainer.strategy.reduce(x.sum()))

        for kind, text in {Reducing: "strategy.reduce in a training batch",
                           Early: "acts on 'all' before the step's update", Late: "sets self.scale, .* by 'own', which differs by rank",
                           ByBatch: "sets self.scale, .* from one rank's batch", Gathering: "all_gather in a training batch",
                           InTheLoss: "may compute the loss by 'of the epoch'", Deciding: "decides for all processes by 'own'"}.items():
            with self.subTest(text):
                name, options = kind.__name__.lower(), {"accumulate_grad_batches": 2, "max_epochs": 2}
                with self.assertRaisesRegex(tributary.Refused, text):
                    self.fit(kind(follows=False), f"steers-{name}", **options)
                self.assertEqual(self.fit(kind(follows=True), f"follows-{name}", **options).global_step, 4)

    def test_a_monitor_between_accumulated_batches_is_refused(self):
        def fit(job, **options):
            saver = lit.pl.callbacks.ModelCheckpoint(monitor="mean", **options)
            module = Module(lambda module, x: module.log("mean", x.mean(), sync_dist=True))
            self.fit(module, job, accumulate_grad_batches=2, enable_checkpointing=True, callbacks=[saver])
            return saver

        with self.assertRaisesRegex(tributary.Refused, "would compare 'mean' between accumulated batches"):
            fit("between", every_n_train_steps=1)
        self.assertTrue(os.path.exists(fit("after").best_model_path))

    def test_loaders_without_shares_need_sync_dist(self):
        class Iterating(Module):
            def validation_step(self, dataloader_iter):
                self.log("mean", next(dataloader_iter)[0].mean(), sync_dist=self.follows, batch_size=1)

        with self.assertRaisesRegex(tributary.Refused, "its loaders cannot be divided"):
            self.fit(Iterating(follows=False), "unshared", limit_val_batches=1)
        self.assertEqual(self.fit(Iterating(follows=True), "synced", limit_val_batches=1).callback_metrics["mean"], VALUES.mean())

    def test_a_logged_gradient_is_the_mean_or_refused(self):
        class OfOneRank(Module):
            def on_before_optimizer_step(self, optimizer):
                self.log_dict(lit.pl.utilities.grad_norm(self, 2))

        class OfTheMean(Module):
            def configure_optimizers(self):
                optimizer = super().configure_optimizers()
                optimizer.register_step_pre_hook(lambda *_: norms.append(float(self.weight.grad.norm())))
                return optimizer

            def on_before_optimizer_step(self, optimizer):
                assert self.weight.grad.isfinite().all()

            def on_train_batch_end(self, *_):
                self.log("norm", norms[-1])

        with self.assertRaisesRegex(tributary.Refused, "on_before_optimizer_step logs a figure of one rank's gradient"):
            self.fit(OfOneRank(), "rank-norm")
        norms = []
        trainer = self.fit(OfTheMean(), "mean-norm", max_steps=1, gradient_clip_val=None)
        self.assertAlmostEqual(float(trainer.callback_metrics["norm"]), sum(sum(batches_of_ddp(rank, 0)[0]) / 4 for rank in (0, 1)), places=3)

    def test_attributes_follow_their_rank_also_through_a_restart(self):
        class Remembering(Module):
            is_late = is_ready = False

            def on_train_epoch_end(self):
                self.is_late = self.is_late or self.current_epoch == 0
                self.epochs.append(self.current_epoch)

            def on_train_batch_start(self, x, _):
                if not self.is_ready:
                    self.register_forward_hook(print)
                    self.is_ready = True
                self.total.add_(x.sum())

        def each(module, x):
            totals[module.global_step].add(float(module.total))

        for crash in 4, None:
            totals = collections.defaultdict(set)
            self.fit(module := Remembering(each, crash, total=torch.zeros(()), epochs=[]), "attributes", max_epochs=2)
        self.assertEqual(totals[5], {sum(sum(batches_of_ddp(rank, 0) + batches_of_ddp(rank, 1), [])) for rank in (0, 1)})
        self.assertEqual((module.epochs, module.is_late, len(module._forward_hooks)), ([0, 1], True, 1))

    def test_a_large_tensor_that_steps_carry_needs_a_buffer(self):
        class Carrying(Module):
            def on_train_batch_start(self, *_):
                self.bank += 1

        with self.assertRaisesRegex(tributary.Refused, "each step computes self.bank"):
            self.fit(Carrying(bank=torch.zeros(2000)), "bank", max_epochs=2)
        (module := Carrying()).register_buffer("bank", torch.zeros(2000))
        self.assertEqual(self.fit(module, "buffer", max_epochs=2).global_step, 6)

    def test_a_step_without_a_reader_waits_for_no_other_rank(self):
        module = Module(lambda module, x: module.log("mean", x.mean(), sync_dist=True, prog_bar=True))
        with mock.patch.object(JobState, "read_all", autospec=True, side_effect=JobState.read_all) as read:
            trainer = self.fit(module, "lazy", max_epochs=2, logger=lit.pl.loggers.CSVLogger(self.dir), log_every_n_steps=50)
        self.assertEqual(read.call_count, 2)
        self.assertEqual(trainer.callback_metrics["mean"], torch.tensor([batches_of_ddp(rank, 1)[-1] for rank in (0, 1)]).mean())

    def test_figures_that_cannot_cover_all_ranks_are_refused_in_the_first_step(self):
        class Late(Module):
            def on_train_batch_end(self, outputs, x, _):
                self.late(self, x)

        class Collecting(Module):
            def on_train_epoch_end(self):
                self.log("mean", torch.tensor(self.seen).mean(), sync_dist=True)

        def updates(module, x):
            module.metric.update(x.flatten().repeat(8000).sigmoid(), torch.ones(32000, dtype=torch.long))

        def computes(module, x):
            module.metric.update(x)
            module.metric.compute()

        def late(call, **metrics):
            module = Late(**metrics)
            module.late = call
            return module

        def cases(follows):
            own = {"sync_on_compute": not follows}
            return {"self.metric is computed within": Module(computes, metric=torchmetrics.SumMetric(**own)),
                    "self.metric is updated after": late(computes if follows else lambda m, x: m.metric.update(x), metric=torchmetrics.SumMetric(**own)),
                    "on_train_batch_end logs 'mean'": late(lambda m, x: m.log("mean", x.mean(), sync_dist=not follows)),
                    "states of self.metric exceed": Module(updates, metric=torchmetrics.AUROC("binary", thresholds=200 if follows else None)),
                    "combines self.seen": Module(updates, metric=torchmetrics.AUROC("binary", **own)) if follows else Collecting()}

        for i, (text, module) in enumerate(cases(False).items()):
            with self.subTest(text), self.assertRaisesRegex(tributary.Refused, text):
                self.fit(module, f"refused-{i}")
            self.assertLessEqual(len(module.seen), 2)
        for i, module in enumerate(cases(True).values()):
            self.assertEqual(self.fit(module, f"advised-{i}").global_step, 3)

    def test_a_metric_that_could_not_follow_its_rank_is_not_computed(self):
        def each(module, x):
            module.all.update(x.flatten().repeat(30000))
            module.log("all", module.all, on_step=False, on_epoch=True)

        with self.assertRaisesRegex(tributary.Refused, "states of self.all exceed .*unstored-value"):
            self.fit(Module(each, all=torchmetrics.CatMetric(sync_on_compute=False)), "unsent")

    def test_a_validation_within_a_step_is_refused(self):
        for i, options in enumerate(({"val_check_interval": 0.5}, {"val_check_interval": 2, "check_val_every_n_epoch": None})):
            options.update(accumulate_grad_batches=2, limit_val_batches=1, max_epochs=2)
            with self.assertRaisesRegex(tributary.Refused, "would fall within a step") as refusal:
                self.fit(Module(), f"inner-{i}", **options)
            advice = {name: int(x) for name, x in re.findall(r"(\w+)=(\d+)", str(refusal.exception))}
            self.assertIn("score", self.fit(Module(), f"inner-{i}", **{**options, **advice}).callback_metrics)

    def test_a_callback_follows_the_batches_of_the_first_rank(self):
        class Follower(lit.pl.Callback):
            def __init__(self):
                self.state = {"begun": 0, "ended": []}

            def on_train_batch_start(self, *_):
                self.state["begun"] += 1

            def on_train_batch_end(self, trainer, module, outputs, x, _):
                self.state["ended"].append([x.flatten().tolist(), outputs["loss"].item(), module.weight.item(), trainer.global_step])

            def state_dict(self):
                return self.state

            def load_state_dict(self, state):
                self.state = state

        calm = Follower()
        self.fit(Module(), "calm", max_epochs=2, accumulate_grad_batches=2, callbacks=[calm])
        batches, _, weights, steps = zip(*calm.state["ended"])
        self.assertEqual((calm.state["begun"], list(batches)), (6, batches_of_ddp(0, 0) + batches_of_ddp(0, 1)))
        self.assertEqual((steps, [round(x * 200) for x in weights]), ((0, 1, 2, 2, 3, 4), list(steps)))  # Each update is clipped.
        for crash in 1, 2, None:
            self.fit(Module(crash=crash), "restarted", max_epochs=2, accumulate_grad_batches=2, callbacks=[restarted := Follower()])
        self.assertEqual(restarted.state["begun"], 6)
        self.assertEqual([[row[0], *row[2:]] for row in restarted.state["ended"]], [[row[0], *row[2:]] for row in calm.state["ended"]])

    def test_numbers_in_attributes_count_once_and_survive_a_restart(self):
        class Annealed(Module):
            batches = 0

            def on_train_batch_start(self, *_):
                self.batches += 1

        class Halves(lit.pl.Callback):
            epochs = 0

            def on_train_epoch_end(self, trainer, module):
                self.epochs += 1
                module.dropout.p /= 2

        for crash in 3, 7, None:
            self.fit(module := Annealed(crash=crash, dropout=torch.nn.Dropout(0.8)), "numbers", max_epochs=3, callbacks=[halves := Halves()])
        self.assertEqual((module.batches, halves.epochs, module.dropout.p), (9, 3, 0.1))

    def test_a_checkpoint_without_the_optimizers_state_displaces_none(self):
        own = tributary.Optimizer.state_dict

        def state_dict(opt):
            return with_marks({**own(opt), "state": {}}, missing="it is lost") if opt.version > 3 else own(opt)

        with mock.patch.object(tributary.Optimizer, "state_dict", state_dict), self.assertRaisesRegex(tributary.Refused, "it is lost"):
            self.fit(Module(), "incomplete", max_epochs=3, enable_checkpointing=True)
        self.assertEqual([path.name for path in self.dir.rglob("*.ckpt")], ["epoch=0-step=3.ckpt"])

    def test_a_large_state_that_follows_the_batches_needs_the_store(self):
        class Average(lit.pl.Callback):
            def __init__(self):
                self.sums = torch.zeros(2**16)

            def on_train_batch_start(self, *_):
                self.sums += 1

            def state_dict(self):
                return {"sums": self.sums}

            def load_state_dict(self, state):
                self.sums.copy_(state["sums"])

        with self.assertRaisesRegex(tributary.Refused, "Average changes with the training batches"):
            self.fit(Module(), "large", callbacks=[Average()])
        self.fit(Module(), "stored", callbacks=[stored := Average()], store=stored)
        self.assertEqual(stored.sums.unique().tolist(), [3])

    def fit_best(self, job, disk, crash=None):
        """Each disk has a folder that the others cannot reach."""
        (self.dir / disk).mkdir(exist_ok=True)
        with contextlib.chdir(self.dir / disk), mock.patch.multiple("tributary.lightning._fit", job_folder=lambda *_: os.getcwd(), setup_folder=lambda *_: "."):
            return self.fit(Module(crash=crash), job, default_root_dir=".", max_epochs=4, limit_val_batches=1, enable_checkpointing=True,
                            callbacks=[lit.pl.callbacks.ModelCheckpoint("best", monitor="score")], logger=lit.pl.loggers.CSVLogger(".", "log"))

    def test_the_best_checkpoint_and_the_log_survive_their_disk(self):
        self.fit_best("moves", "lost", crash=1)
        other = Mirror("moves", job_queries.describe("moves", {}).submission, {}, self.dir / "kept/.tributary-moves")
        self.addCleanup(other.close)
        keep = Mirror.keep

        def keep_with_both(mirror, name, step, *args):
            keep(mirror, name, step, *args)
            self.assertTrue(other.fetch(name, step, waits=True))

        with mock.patch.object(Mirror, "keep", keep_with_both):
            self.fit_best("moves", "lost", crash=10)
        other.close()
        want = (self.dir / "lost/best/epoch=1-step=6.ckpt").read_bytes()
        shutil.rmtree(self.dir / "lost")
        (self.dir / "kept/best").mkdir()
        (self.dir / "kept/best/epoch=1-step=6.ckpt").write_text("of another experiment")
        best = self.fit_best("moves", "kept").checkpoint_callback.best_model_path
        self.assertEqual((self.dir / "kept" / best).read_bytes(), want)
        self.assertEqual((self.dir / "kept/best/epoch=1-step=6.ckpt").read_text(), "of another experiment")
        rows = csv.DictReader((self.dir / "kept/log/version_0/metrics.csv").read_text().splitlines())
        self.assertEqual([float(row["score"]) for row in rows], [1, 0, 1, 2])

    def test_a_lost_best_checkpoint_is_refused_in_every_run(self):
        self.enterContext(mock.patch("tributary._frameworks.mirror.PATIENCE", 0))
        self.fit_best("gone", "lost", crash=10)
        (self.dir / "lost").rename(self.dir / "away")
        for _ in range(2):
            with self.assertRaisesRegex(tributary.Refused, r"of step 6, was saved on \S+ as \S+/lost/best/epoch=1-step=6.ckpt"):
                self.fit_best("gone", "other")
        shutil.copytree(self.dir / "away/best", self.dir / "other/best", dirs_exist_ok=True)
        self.assertTrue(os.path.exists(self.fit_best("gone", "other").checkpoint_callback.best_model_path))


if __name__ == "__main__":
    unittest.main()
