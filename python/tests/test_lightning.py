"""tributary.lightning beside Lightning's own training on the same batches, and tributary.lead with Accelerate and Fabric."""

import argparse
import contextlib
import importlib.util
import logging
import os
import random
import re
import unittest
import warnings
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import Cluster, long
from own_optimizers import GlobalScale
from test_epochs import warnings as logged
from test_run import Launch

HAS_LIGHTNING = all(importlib.util.find_spec(m) for m in ("pytorch_lightning", "accelerate"))
if HAS_LIGHTNING:
    import lit

    logging.getLogger("pytorch_lightning").setLevel(logging.ERROR)


def crash_at(step):
    def at(module):
        if module.global_step == step:
            raise MemoryError
    return at


@unittest.skipUnless(HAS_LIGHTNING, "NOT RUN: pytorch_lightning and accelerate are not installed")
class Lightning(Launch):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, TRIBUTARY_NATS=self.cluster.nats))
        self.enterContext(warnings.catch_warnings(action="ignore"))

    def fit(self, module, job, ckpt_path=None, folder=None, store=None, **changes):
        trainer = lit.trainer(self.dir / (folder or job or "plain"), **changes)
        if job:
            tributary.lightning.adopt(trainer, job, ranks=2, store=store, settings={"shards": 1})
        trainer.fit(module, ckpt_path=ckpt_path)
        return trainer

    def assert_close(self, module, twin):
        torch.testing.assert_close(module.state_dict(), twin.state_dict(), atol=1e-5, rtol=0)

    def test_restart_early_stop_and_finished_job(self):
        for job, plateau in ("schedules", False), ("plateau", True):
            with self.subTest(job):
                twin, module, late = lit.Module(8, plateau=plateau), lit.Module(plateau=plateau), lit.Module(plateau=plateau)
                plain = self.fit(twin, None)
                with self.assertRaises(MemoryError):
                    self.fit(lit.Module(plateau=plateau, at=crash_at(13)), job)
                with self.assertLogs("tributary"):
                    resumed, again = self.fit(module, job, folder="second start"), self.fit(late, job, folder="third start")
                self.assert_close(module, twin)
                self.assert_close(late, twin)
                self.assertEqual((module.validated, late.validated), (twin.validated[3:], []))
                for trainer in resumed, again:
                    self.assertEqual((trainer.global_step, trainer.current_epoch), (20, 5))
                    self.assertEqual(os.path.basename(trainer.checkpoint_callback.best_model_path), "epoch=1-step=8.ckpt")
                    self.assertEqual(trainer.callback_metrics, plain.callback_metrics)
                self.assertEqual(plain.global_step, 20)

    def test_optimizer_that_the_servers_lack(self):
        class Own(lit.Module):
            def configure_optimizers(self):
                optimizer = GlobalScale(self.parameters())
                return [optimizer], [torch.optim.lr_scheduler.StepLR(optimizer, 1, 0.7)]

        twin, module = Own(8), Own()
        self.fit(twin, None, max_epochs=3)
        with logged() as lines:
            with self.assertRaises(MemoryError):
                self.fit(Own(at=crash_at(6)), "own", max_epochs=3)
            self.fit(module, "own", max_epochs=3)
        self.assert_close(module, twin)
        self.assertEqual(["every process runs" in line for line in lines if "resuming" not in line], [True], lines)

    def test_optimizer_in_the_workers_needs_its_checkpoint_until_the_first_step(self):
        class Own(lit.Module):
            def configure_optimizers(self):
                return GlobalScale(self.parameters())

        path = self.dir / "start.ckpt"
        self.fit(Own(8), None, max_epochs=1).save_checkpoint(path)
        calm, module = Own(), Own()
        self.fit(calm, "calm", path, max_epochs=2)
        with self.assertRaises(MemoryError):
            self.fit(Own(at=crash_at(4)), "begun", path, max_epochs=2)
        with self.assertRaisesRegex(tributary.TributaryError, "checkpoint of step 4 as ckpt_path"):
            self.fit(Own(), "begun", max_epochs=2)
        self.fit(module, "begun", path, max_epochs=2)
        self.assert_close(module, calm)

    def test_fused_optimizer_in_the_workers_with_a_scaler(self):
        class Fused(lit.Module):
            def configure_optimizers(self):
                return torch.optim.SGD(self.parameters(), lr=0.05, fused=True)

        def fit(module, job):
            plugin = lit.pl.plugins.MixedPrecision("16-mixed", "cpu", torch.amp.GradScaler("cpu", init_scale=64.0))
            trainer = lit.trainer(self.dir / job, max_epochs=1, gradient_clip_val=None, plugins=[plugin])
            tributary.lightning.adopt(trainer, f"fused-{job}", ranks=2, rule=None if job == "servers" else job).fit(module)
            return module

        self.assert_close(fit(Fused(), "external"), fit(Fused(), "servers"))

    def test_own_clipping_clips_the_mean(self):
        class Clipping(lit.Module):
            def configure_gradient_clipping(self, *_, **__):
                torch.nn.utils.clip_grad_norm_(self.parameters(), 0.01)

        def fit(module, job, **options):
            tributary.lightning.adopt(lit.trainer(self.dir / job, max_epochs=1, **options), job, ranks=2).fit(module)
            return module

        with logged() as lines:
            self.assert_close(fit(Clipping(), "clips"), fit(lit.Module(), "declared", gradient_clip_val=0.01))
        self.assertEqual([line for line in lines if "gradient" in line], [])

    def test_a_write_to_the_weights_comes_before_a_batch(self):
        def clamp(module, *_):
            for p in module.parameters():
                p.data.clamp_(-0.2, 0.2)

        after, before = (type("Clamps", (lit.Module,), {hook: clamp}) for hook in ("on_train_batch_end", "on_train_batch_start"))
        with self.assertRaisesRegex(tributary.Refused, "make it in on_train_batch_start"):
            self.fit(after(), "clamps-after", max_epochs=1)
        twin, module = before(8), before()
        self.fit(twin, None, max_epochs=1)
        with self.assertRaises(MemoryError):
            self.fit(before(at=crash_at(2)), "clamps-before", max_epochs=1)
        self.fit(module, "clamps-before", max_epochs=1)
        self.assert_close(module, twin)

    def test_the_job_gets_the_loss_under_a_scaler(self):
        plugin = lit.pl.plugins.MixedPrecision("16-mixed", "cpu", torch.amp.GradScaler("cpu", init_scale=64.0))
        trainer = lit.trainer(self.dir / "scaled", max_epochs=1, gradient_clip_val=None, plugins=[plugin])
        with mock.patch.object(tributary.Session, "push", autospec=True, side_effect=tributary.Session.push) as push:
            tributary.lightning.adopt(trainer, "scaled", ranks=2).fit(lit.Module())
        losses = [call.kwargs["loss"] for call in push.call_args_list if not call.kwargs["null"]]
        self.assertTrue(losses and all(loss and loss < 20 for loss in losses), losses)

    def test_state_after_a_rollback_and_after_its_loss(self):
        def until(step):
            with logged(), self.assertRaises(MemoryError):
                self.fit(module := lit.Module(plateau=True, at=crash_at(step)), "lost")
            return module.trainer.early_stopping_callback.wait_count

        self.assertEqual([until(1), until(13)], [0, 1])
        self.cluster.ps("stop", "lost")
        self.cluster.ps("resume", "lost")
        self.assertEqual(until(17), 2)
        self.cluster.kill("ps-1")
        self.cluster.serve("ps-1")
        self.assertEqual(until(14), 1)
        next((self.dir / "lost").glob(".*.state")).unlink()
        self.assertEqual(until(15), 1)

    def test_large_state_stays_in_the_file(self):
        class Large(lit.pl.Callback):
            def __init__(self):
                self.counts = torch.zeros(2**19)

            def on_validation_end(self, *_):
                self.counts += 1

            def state_dict(self):
                return {"counts": self.counts}

            def load_state_dict(self, state):
                self.counts = state["counts"]

        def until(step):
            with logged(), self.assertRaises(MemoryError):
                self.fit(lit.Module(at=crash_at(step)), "large", callbacks=[large := Large()])
            return large.counts[0].item()

        self.assertEqual([until(8), until(9)], [2, 2])
        next((self.dir / "large").glob(".*.state")).unlink()
        with mock.patch("tributary._frameworks.mirror.PATIENCE", 0), self.assertRaisesRegex(tributary.Refused, "no machine has the state"):
            until(10)

    def test_a_loaded_timer_does_not_add_its_own_time(self):
        timer = lit.pl.callbacks.Timer()
        trainer = lit.trainer(self.dir, callbacks=[timer])
        kept = tributary.lightning._kept.KeptState(trainer, [timer], mock.Mock(save_plateaus=dict), mock.Mock(state_dict=dict), {})
        with mock.patch("time.monotonic", return_value=0) as now:
            timer.on_train_start(trainer, None)
            now.return_value = 100
            kept.load(kept.save(), 0)
            self.assertEqual(timer.time_elapsed(), 100)

    def test_each_start_has_its_own_working_directory(self):
        for crash in 9, None:
            (self.dir / str(crash)).mkdir()
            with contextlib.chdir(self.dir / str(crash)), logged(), contextlib.suppress(MemoryError):
                trainer = self.fit(lit.Module(at=crash_at(crash)), "moving", max_epochs=3, default_root_dir=".")
                self.assertEqual(torch.load(trainer.checkpoint_callback.best_model_path, weights_only=False)["global_step"], 8)

    def test_a_new_leader_continues_the_last_ones_log(self):
        for job, version in ("numbered", 3), ("titled", "run"):
            def logger():
                return lit.pl.loggers.CSVLogger(self.dir, job, version, flush_logs_every_n_steps=1)

            for crash in 6, None:
                with logged(), contextlib.suppress(MemoryError):
                    self.fit(lit.Module(at=crash_at(crash)), job, max_epochs=2, logger=logger())
            rows = {file.parent.name: len(file.read_text().splitlines()) - 1 for file in (self.dir / job).glob("*/metrics.csv")}
            self.assertEqual(rows, {os.path.basename(logger().log_dir): 2})

    def test_going_back_to_the_first_step_keeps_earlier_rows(self):
        logger = lit.pl.loggers.CSVLogger(self.dir, "rows", 0)
        logger.log_metrics({"baseline": 12345}, 0)
        logger.save()
        stale = iter([True, True])  # at the start, and after the first push
        with mock.patch("tributary._frameworks.job_state.JobState.is_stale", lambda *_: next(stale, False)):
            self.fit(lit.Module(), "rows", max_epochs=1, logger=logger)
        self.assertIn("12345", (self.dir / "rows/version_0/metrics.csv").read_text())

    def test_callback_that_has_no_state_before_the_training(self):
        class Late(lit.pl.Callback):
            scales = None

            def on_train_start(self, *_):
                self.scales = [1.0]

            def state_dict(self):
                return {"scales": list(self.scales)}

        self.assertEqual(self.fit(lit.Module(), "late", max_epochs=1, callbacks=[Late()]).global_step, 4)

    def test_a_process_that_takes_the_lead_keeps_that_log_too(self):
        """It has chosen its version before the first leader wrote there."""
        import lightning_fabric

        def fabric_leads(logger):
            model = torch.nn.Linear(1, 1)
            for _ in range(2):
                opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), "fabric", steps=3, ranks=1)
                tributary.lead(opt, lightning_fabric.Fabric(accelerator="cpu", loggers=logger if opt.version else None), self.dir)
                model(torch.ones(1)).backward()
                opt.step()
                opt.close()
            logger.log_metrics({"loss": 1}, 0)
            logger.save()

        def trainer_leads(logger):
            with contextlib.suppress(MemoryError):
                self.fit(lit.Module(at=crash_at(2)), "waiting", max_epochs=1, logger=False)
            with mock.patch("tributary.lightning._world.leads_late", lambda *_: False):
                self.fit(lit.Module(), "waiting", max_epochs=1, logger=logger)

        for leads, cls in (trainer_leads, lit.pl.loggers.CSVLogger), (fabric_leads, lightning_fabric.loggers.CSVLogger):
            logger = cls(self.dir, leads.__name__)
            os.makedirs(logger.log_dir)
            first = self.dir / leads.__name__ / "version_0/metrics.csv"
            first.write_text("the first leader's rows")
            with logged():
                leads(logger)
            self.assertEqual(first.read_text(), "the first leader's rows")
            self.assertTrue((self.dir / leads.__name__ / "version_1/metrics.csv").exists())

    @long
    def test_one_cycle_with_its_momentum(self):
        class Cycled(lit.Module):
            def configure_optimizers(self):
                optimizer = torch.optim.AdamW(self.parameters())
                return [optimizer], [{"scheduler": torch.optim.lr_scheduler.OneCycleLR(optimizer, 0.05, total_steps=40), "interval": "step"}]

        twin, module = Cycled(8), Cycled()
        self.fit(twin, None)
        with self.assertRaises(MemoryError):
            self.fit(Cycled(at=crash_at(13)), "cycle")
        self.fit(module, "cycle", ckpt_path=next((self.dir / "cycle").rglob("*.ckpt")))
        self.assert_close(module, twin)

    def test_checkpoints_continue_on_either_side(self):
        twin, limits = lit.Module(8), {"val_check_interval": 2, "limit_train_batches": 6, "callbacks": []}
        self.fit(twin, None, max_epochs=3, **limits)
        for first, second in (None, "second"), ("first", None):
            begun, module = lit.Module(4 if first else 8), lit.Module(4 if second else 8)
            self.fit(begun, first, max_epochs=2, **limits).save_checkpoint(self.dir / "two.ckpt")
            self.fit(module, second, self.dir / "two.ckpt", max_epochs=3, **limits)
            self.assert_close(module, twin)
            self.assertEqual(begun.validated + module.validated, twin.validated)

    def test_a_new_leader_accepts_the_saved_configuration(self):
        from pytorch_lightning.cli import SaveConfigCallback

        def start(**options):
            parser = mock.Mock(save=lambda config, path, **_: open(path, "w").close())
            with logged(), contextlib.suppress(MemoryError):
                module = lit.Module(**options)
                module.test_step = lambda x: None
                trainer = self.fit(module, "configured", max_epochs=1, logger=False, callbacks=[SaveConfigCallback(parser, {})])
                trainer.test(module, module.val_dataloader(), verbose=False)
                return trainer.global_step

        start(at=crash_at(1))
        start(at=crash_at(2))
        with mock.patch("tributary.lightning._world.leads_late", lambda *_: False):
            self.assertEqual(start(), 4)

    def test_warnings_of_the_data(self):
        class Writer(lit.pl.callbacks.BasePredictionWriter):
            def write_on_batch_end(self, *_):
                pass

        def named(job, is_first, **changes):
            module = lit.Module()
            module.train_dataloader = module.val_dataloader
            module.predict_step = lambda x: x
            trainer = tributary.lightning.adopt(lit.trainer(self.dir, max_epochs=1, callbacks=[Writer()], **changes), job, ranks=2)
            with logged() as lines:
                with mock.patch("tributary._base.launchers.is_first", return_value=is_first):
                    trainer.predict(module, module.val_dataloader())
                trainer.fit(module)
            return re.findall(r"Writer gets all predictions", "".join(lines))

        self.assertEqual(named("ordered", False), ["Writer gets all predictions"])
        self.assertEqual(named("advised", True), [])

    def test_a_new_job_ignores_the_file_of_an_earlier_requeue(self):
        self.fit(lit.Module(), None, folder="requeued", max_epochs=1).save_checkpoint(self.dir / "requeued" / "hpc_ckpt_1.ckpt")
        for job, path, first in ("new", None, 0), ("continued", "hpc", 7):
            steps = []
            with mock.patch("pytorch_lightning.plugins.environments.SLURMEnvironment.detect", return_value=True):
                trainer = lit.trainer(self.dir / "requeued", max_epochs=3, plugins=lit.pl.plugins.environments.LightningEnvironment())
                tributary.lightning.adopt(trainer, job, ranks=1).fit(lit.Module(at=lambda module: steps.append(module.global_step)), ckpt_path=path)
            self.assertEqual(steps[0], first)

    def test_lightnings_warnings_of_the_setup_are_shown(self):
        module = lit.Module()
        optimizers, schedulers = module.configure_optimizers()
        module.configure_optimizers = lambda: (optimizers, [{"scheduler": schedulers[0], "intervall": "step"}])
        with warnings.catch_warnings(record=True, action="always") as shown:
            self.fit(module, "misspelt", max_epochs=1, log_every_n_steps=50)
        self.assertRegex("".join(str(x.message) for x in shown), "(?s)intervall.*smaller than the logging interval")

    def test_prepare_data_is_skipped_only_if_it_leaves_the_process_unchanged(self):
        from tributary.lightning._prepare import prepare_data

        count = 0

        class Data(lit.pl.LightningDataModule):
            def __init__(self, change):
                super().__init__()
                self.change = change
                self.parser = argparse.ArgumentParser()  # an object of a library

            def prepare_data(self):
                self.change(self)

        def assigns(_):
            nonlocal count
            count += 1

        changes = {"file": lambda _: (self.dir / "data").touch(), "attribute": lambda data: setattr(data, "size", 1), "variable": assigns,
                   "member": lambda data: setattr(data.parser, "prog", "other"), "torch": lambda _: torch.rand(1),
                   "numpy": lambda _: np.random.rand(), "random": lambda _: random.random(), "environment": lambda _: os.environ.update(DATA="1")}
        trainer = lit.trainer(self.dir)
        trainer.strategy.connect(lit.Module())
        for name, change in changes.items():
            trainer.datamodule = Data(change)
            with self.subTest(name), mock.patch("tributary._launch.turns.FinishedBlock.mark") as mark:
                prepare_data(trainer, trainer.datamodule.prepare_data)
                self.assertEqual(mark.called, name == "file")

    def test_refusals(self):
        manual, several = lit.Module(), lit.Module()
        manual.automatic_optimization = False
        several.train_dataloader = lambda: [lit.Module.train_dataloader(several)] * 2
        for module, text in (manual, "automatic_optimization=False"), (several, "is a list, and not one plain DataLoader"):
            with self.assertRaisesRegex(tributary.Invalid, text):
                self.fit(module, "refused", gradient_clip_val=None, accumulate_grad_batches=1)

    @long
    def test_two_processes_and_a_kill(self):
        out = self.run_to_end("--ranks", "2", "--job", "calm", lit.__file__, "calm") + self.run_to_end("-n", "2", lit.__file__, "killed", "13")
        self.assertIn("restart 1", out)
        self.assertNotRegex(out, "does not repeat|the digest of|within backward")
        results = re.findall(r"result (.*)", out)
        self.assertEqual(results, results[:1] * 3, out)
        self.assertTrue(results[0].startswith("20 8 "), out)

    def test_barriers_wait_for_the_leading_process(self):
        """The leading process writes each file only when the other one is about to wait for it."""
        self.script("""
            import os, accelerate, lightning_fabric, torch, tributary
            from cluster import until

            model, accelerator, fabric = torch.nn.Linear(1, 1), accelerate.Accelerator(cpu=True), lightning_fabric.Fabric(accelerator="cpu")
            for job, framework, barrier, is_main, save in (
                    ("a", accelerator, accelerator.wait_for_everyone, lambda: accelerator.is_main_process, lambda name: accelerator.save({}, name)),
                    ("b", fabric, fabric.barrier, lambda: fabric.is_global_zero, lambda name: fabric.strategy.save_checkpoint(name, {}))):
                opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), job, steps=3)
                stepper = accelerator.prepare(opt) if job == "a" else fabric.setup_optimizers(opt)
                for x in opt.loader(torch.arange(8.0)[:, None], batch_size=2, seed=0):
                    model(x).sum().backward()
                    stepper.step()
                    name = f"{job}{opt.version}"
                    if opt.leads:
                        until(lambda: os.path.exists(name + ".wanted"))
                        barrier()
                    else:
                        save(name + ".wrong")
                        open(name + ".wanted", "w").close()
                        barrier()
                    save(name)
                    barrier()
                    print("found", os.path.exists(name), is_main() == opt.leads, os.path.exists(name + ".wrong"))
        """, start="")
        self.env["PYTHONPATH"] += os.pathsep + os.path.dirname(lit.__file__)
        out = self.run_to_end("-n", "2", "fit.py")
        self.assertEqual(re.findall(r"found (.*)", out), ["True True False"] * 12, out)
        self.assertEqual(list(self.dir.glob(".tributary*")), [])


if __name__ == "__main__":
    unittest.main()
