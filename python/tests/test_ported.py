"""Things that scripts written for plain torch or for DDP rely on."""

import importlib.util
import os
import re
import subprocess
import sys
import unittest
from unittest import mock

import torch

import tributary
from cluster import Cluster
from test_run import ROOT, Launch

needs_lightning = unittest.skipUnless(importlib.util.find_spec("pytorch_lightning"), "NOT RUN: it needs Lightning")


class Curriculum(torch.utils.data.Dataset):
    level = 0

    def __len__(self):
        return 4

    def __getitem__(self, i):
        return torch.tensor([float(self.level)])


class Ported(Launch):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, TRIBUTARY_NATS=self.cluster.nats))

    def wrap(self, job, **options):
        self.model = torch.nn.Linear(1, 1)
        self.opt = tributary.wrap(self.model, torch.optim.SGD(self.model.parameters(), lr=0.1), job, steps=6, **options)
        self.addCleanup(self.opt.close)
        return self.opt

    def step(self, x):
        self.opt.zero_grad()
        self.model(x).mean().backward()
        self.opt.step()
        return int(x[0])

    def test_loader_processes_see_a_changed_data_set(self):
        for job, want in ("restarted", [0, 0, 1, 1, 2, 2]), ("persistent", [0] * 6), ("released", [0] * 6):
            opt, data, seen = self.wrap(job), Curriculum(), []
            if job == "released":
                opt._loop.notes.of_rank()["epochs"] = {"shape": [4, 2, 2], "origin": 0, "first": 0}
            options = {"num_workers": 1, "multiprocessing_context": "fork", "persistent_workers": job == "persistent"}
            for data.level, batches in opt.epochs(data, 2, seed=0, **options):
                seen += map(self.step, batches)
            self.assertEqual(seen, want, job)

    def test_a_second_fold_needs_its_own_job(self):
        def fold(job):
            return [self.step(x) for x in self.wrap(job, replicas=1).loader(Curriculum(), 2, seed=0)]

        with mock.patch.dict(os.environ, TRIBUTARY_RUN="joined"):
            fold("fold")
            with self.assertRaisesRegex(tributary.Invalid, "job="):
                fold("fold")
            self.assertEqual(len(fold("fold-1")), 6)

    def test_store_refuses_a_module_with_only_extra_state(self):
        class Counter(torch.nn.Module):
            def get_extra_state(self):
                return 0

        with self.assertRaisesRegex(tributary.Invalid, "_extra_state of Counter"):
            self.wrap("counted", store=Counter())

    def test_reading_ahead_is_named(self):
        batches = iter(self.wrap("ahead").loader(Curriculum(), 2, seed=0, accumulate=1))
        next(batches)
        with self.assertLogs("tributary") as logs:
            next(batches)
        self.assertIn("reading a batch ahead", logs.output[0])

    def test_the_first_scripts_of_the_manual_get_no_warning(self):
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.dir)
        for i, page in enumerate(["README.md", "docs/pytorch.md", "docs/ddp.md"]):
            script = re.search(r"```python\n(.*?)```", (ROOT / page).read_text(), re.S)[1]
            with self.subTest(page), mock.patch.dict(os.environ, TRIBUTARY_JOB=f"page-{i}"):
                with self.assertNoLogs("tributary"):
                    exec(script, {"__name__": "__main__"})

    def test_python_ends_quietly_after_an_exception(self):
        self.script("""
            import sys, torch, tributary
            model = torch.nn.Linear(1, 1)
            opt = tributary.Optimizer(model, "fails", steps=9)
            sys.kept = list(sys.modules.values())
            for x in opt.loader(torch.ones(8, 1), 2, seed=0):
                raise MemoryError
        """, start="")
        env = {**os.environ, "PYTHONPATH": str(ROOT / "python")}  # keeps the collections at the end
        done = subprocess.run([sys.executable, self.dir / "fit.py"], env=env, capture_output=True, text=True)
        self.assertEqual(done.stderr.splitlines()[-1], "MemoryError", done.stderr)

    def test_each_process_gets_a_gpu(self):
        self.script("import os; print(os.environ['CUDA_VISIBLE_DEVICES'])", start="")
        self.env["CUDA_VISIBLE_DEVICES"] = "1,2,3"
        out = self.run_to_end("-n", "2", "--gpus", "3,1", "fit.py")
        self.assertEqual(sorted(re.findall(r"^\[\d\] .*", out, re.M)), ["[0] 3", "[1] 1"])
        self.assertIn("each of the 2 processes", self.run_to_end("-n", "2", "--gpus", "3", "fit.py", code=1))

    def fit(self, module, job, **changes):
        import lit

        trainer = lit.trainer(self.dir / job, max_epochs=1, callbacks=[], gradient_clip_val=None, **changes)
        tributary.lightning.adopt(trainer, job, ranks=2).fit(module)
        return module.state_dict()

    @needs_lightning
    def test_lightning_has_a_world_of_one_process(self):
        import lit

        with self.assertNoLogs("tributary"):
            self.fit(lit.Module(), "unaware")
        with self.assertLogs("tributary") as logs:
            self.fit(lit.Module(at=lambda module: module.trainer.world_size), "aware")
        self.assertRegex("\n".join(logs.output), "^.*world_size is 1.*$")
        with self.assertRaisesRegex(tributary.Refused, "sync_batchnorm.*GroupNorm"):
            self.fit(lit.Module(), "synchronized", sync_batchnorm=True)

    @needs_lightning
    def test_lightning_unscales_for_a_fused_optimizer(self):
        import lit

        def trained(fused):
            module = lit.Module()
            module.configure_optimizers = lambda: torch.optim.SGD(module.parameters(), lr=0.1, fused=fused)
            scaling = lit.pl.plugins.MixedPrecision("16-mixed", "cpu", torch.amp.GradScaler("cpu", init_scale=8))
            return self.fit(module, f"fused-{fused:d}", plugins=[scaling])

        with self.assertNoLogs("tributary"):
            torch.testing.assert_close(trained(True), trained(False), rtol=0, atol=0)

    @needs_lightning
    def test_lightning_has_one_rank_zero_during_setup(self):
        self.env["PYTHONPATH"] += os.pathsep + os.path.dirname(__file__)
        self.script("""
            import pathlib, lit, tributary

            class Module(lit.Module):
                def setup(self, stage):
                    if self.trainer.is_global_zero:
                        pathlib.Path("vocabulary").touch(exist_ok=False)
                    self.trainer.strategy.barrier()
                    pathlib.Path("vocabulary").read_text()

                @lit.pl.utilities.rank_zero_only
                def on_fit_start(self):
                    print("decorated")

            tributary.lightning.adopt(lit.trainer("out", max_epochs=1)).fit(Module())
        """, start="")
        out = self.run_to_end("-n", "2", "fit.py")
        self.assertEqual((out.count("decorated"), out.count("restart")), (1, 0), out)
        self.assertEqual(os.listdir(self.dir / "out" / "lightning_logs"), ["version_0"])
