"""A loop for Accelerate or Fabric needs no call beside prepare(). test_conformance compares such loops with DDP."""

import importlib.util
import pathlib
import tempfile
import textwrap
import unittest
from unittest import mock

import torch
from torch.optim import lr_scheduler

import tributary
from test_epochs import Jobs, network, numbered, warnings
from tributary._checks.world import counts
from tributary._checks.world.partial import find_partial

HAS_FRAMEWORKS = all(map(importlib.util.find_spec, ("accelerate", "lightning_fabric")))
STEPS = 6
SCHEDULERS = {
    "linear": lambda o, n: lr_scheduler.LambdaLR(o, lambda i: 1 - i / n),
    "chained": lambda o, n: lr_scheduler.ChainedScheduler([lr_scheduler.ExponentialLR(o, 0.9), lr_scheduler.StepLR(o, 4, 0.5)]),
    "short": lambda o, n: lr_scheduler.OneCycleLR(o, 0.1, total_steps=n - 7),
}


@unittest.skipUnless(HAS_FRAMEWORKS, "NOT RUN: accelerate and Lightning are not installed")
class Prepared(Jobs):
    def setUp(self):
        import accelerate
        import lightning_fabric

        self.accelerator = accelerate.Accelerator(cpu=True)
        self.fabric = lightning_fabric.Fabric(accelerator="cpu")
        for watch in counts.accelerate, counts.fabric:  # The watches remember the jobs and reads of earlier tests.
            self.enterContext(mock.patch.multiple(watch, _early={}))
        self.enterContext(mock.patch("tributary._frameworks.main_process._accelerate", type(None)))
        self.enterContext(mock.patch.object(counts, "_joined", type(None)))

    def job(self, name, model=None, optimizer=None, **options):
        model = model or network()
        optimizer = optimizer or torch.optim.SGD(model.parameters(), lr=0.1)
        opt = tributary.wrap(model, optimizer, name, nats=self.cluster.nats, **{"steps": STEPS, "ranks": 3, **options})
        self.addCleanup(opt.close)
        return opt

    def test_scheduler_advances_for_each_rank_also_after_a_restart(self):
        def launch(name, until, stored):
            model = network()
            own = torch.optim.SGD(model.parameters(), lr=0.1, momentum=0.5)
            scheduler = make(own, 3 * STEPS)
            opt = self.job(name, model, own, store=scheduler if stored else None)
            optimizer, scheduler = self.accelerator.prepare(opt, scheduler)
            for x, _ in opt.loader(numbered(24), 2, seed=0):
                optimizer.zero_grad()
                model(x).sum().backward()
                optimizer.step()
                scheduler.step()
                if opt.version == until:
                    break
            opt.close()
            return model

        for kind, make in SCHEDULERS.items():
            plain = torch.optim.SGD(network().parameters(), lr=0.1, momentum=0.5)
            schedule, rates = make(plain, 3 * STEPS), []
            for _ in range(3 * STEPS):
                rates.append(plain.param_groups[0]["lr"])
                plain.step()
                if schedule.state_dict().get("_step_count", 0) <= getattr(schedule, "total_steps", 99):
                    schedule.step()
            model = network()
            own = torch.optim.SGD(model.parameters(), lr=0.1, momentum=0.5)
            once = make(own, 3 * STEPS)
            opt = self.job(f"{kind}-want", model, own, store=once)
            for x, _ in opt.loader(numbered(24), 2, seed=0):
                self.assertEqual(own.param_groups[0]["lr"], rates[3 * opt.version])
                opt.zero_grad()
                model(x).sum().backward()
                opt.step()
                for _ in range(3):
                    if once.state_dict().get("_step_count", 0) <= getattr(once, "total_steps", 99):
                        once.step()
            for stored in False, True:
                with self.subTest(kind, stored=stored):
                    launch(f"{kind}-{stored:d}", 4, stored)
                    got = launch(f"{kind}-{stored:d}", None, stored)
                    torch.testing.assert_close(got.state_dict(), model.state_dict(), rtol=0, atol=0)

    def test_only_the_script_reads_the_size_of_the_job(self):
        with warnings() as lines:
            opt = self.job("sizes")
            self.assertEqual([self.accelerator.num_processes, self.accelerator.state.num_processes, self.fabric.world_size], [3] * 3)
            self.fabric.setup_optimizers(opt)
            self.assertEqual(self.fabric.world_size, 3)
            self.assertIn("Num processes: 1", str(self.accelerator.state))
            with self.accelerator.split_between_processes([1, 2, 3]) as part:
                self.assertEqual(part, [1, 2, 3])
        self.assertEqual(lines, [])

    def test_a_read_before_wrap_gets_the_ranks_of_the_launcher(self):
        with mock.patch.dict("os.environ", TRIBUTARY_RANKS="3"), warnings() as lines:
            self.assertEqual([self.accelerator.num_processes, self.fabric.world_size], [3, 3])
            opt = self.job("early")
            self.accelerator.prepare(opt, lr_scheduler.StepLR(opt, 2))
        self.assertEqual(lines, [])

    def test_a_schedule_for_another_size_is_refused(self):
        self.assertEqual(self.accelerator.num_processes, 1)
        with warnings() as lines:
            opt = self.job("other")
        self.assert_warned(lines, "num_processes is 1")
        with self.assertRaisesRegex(tributary.Refused, "num_processes was 1, but a prepared scheduler advances by 3"):
            self.accelerator.prepare(opt, lr_scheduler.StepLR(opt, 2))

    def test_a_script_that_divides_its_data_is_refused_when_it_reads_the_size(self):
        text = "data = data[accelerator.process_index::accelerator.num_processes]"
        with mock.patch("tributary._base.script_files.sources", lambda: [("train.py", text)]):
            alone = self.job("alone", ranks=1)
            self.assertEqual(self.accelerator.num_processes, 1)
            alone.close()
            self.job("divided")
            with self.assertRaisesRegex(tributary.Refused, "num_processes is 3, but train.py:1 divides data.*one-process"):
                self.accelerator.num_processes

    def test_preparing_makes_the_leader_the_main_process(self):
        model = network()
        for name, prepare, is_main in (
            ("accelerate", self.accelerator.prepare, lambda: self.accelerator.is_main_process),
            ("setup", lambda opt: self.fabric.setup(model, opt), lambda: self.fabric.is_global_zero),
            ("optimizers", self.fabric.setup_optimizers, lambda: self.fabric.is_global_zero),
        ):
            opt = self.job(name, model)
            self.assertTrue(is_main())
            with mock.patch.object(tributary.Optimizer, "leads", False):
                prepare(opt)
                self.assertFalse(is_main(), name)
            self.assertTrue(is_main())
            opt.close()

    def test_lead_still_chooses_the_folder_and_the_job(self):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        first, second = self.job("first"), self.job("second")
        self.accelerator.prepare(first)
        tributary.lead(first, self.accelerator, folder)
        self.accelerator.prepare(first)
        with mock.patch.object(tributary.Optimizer, "leads", property(lambda opt: opt is first)):
            self.accelerator.prepare(second)
        self.assertTrue(self.accelerator.is_main_process)
        self.assertEqual([len(list(place.glob(".tributary-first-*"))) for place in (folder, pathlib.Path())], [1, 0])


class Source(unittest.TestCase):
    def found(self, text):
        return {finding.divides_data for finding in find_partial([("train.py", textwrap.dedent(text))])}

    def test_divided_data(self):
        for text in (
            "data = data.shard(accelerator.num_processes, accelerator.process_index)",
            "sampler = DistributedSampler(data, num_replicas=fabric.world_size, rank=fabric.global_rank)",
            "rank = accelerator.process_index\nfiles = files[rank::n]",
            "start = acc.process_index * (len(x) // acc.num_processes)\nx = x[start:start + 9]",
            "x = [x for i, x in enumerate(rows) if i % state.num_processes == state.process_index]",
            "part = torch.chunk(x, accelerator.num_processes)[accelerator.process_index]",
        ):
            self.assertEqual(self.found(text), {True}, text)

    def test_gathered_values(self):
        for text in (
            "n = accelerator.gather(mask.sum()).sum()\nloss = f(x) * accelerator.num_processes / n\naccelerator.backward(loss)",
            "loss = f(x)\nif exact:\n    loss /= fabric.all_reduce(n)\nelse:\n    loss /= n\nfabric.backward(loss)",
            "def loss_of(x):\n    n = self.accelerator.reduce(x.n)\n    return f(x) / n\nloss_of(x).backward()",
            "total = accelerator.reduce(loss, 'sum')\nmean = total / accelerator.num_processes",
        ):
            self.assertEqual(self.found(text), {False}, text)

    def test_harmless_lines(self):
        for text in (
            "print(f'{accelerator.process_index} of {accelerator.num_processes}', accelerator.process_index, accelerator.num_processes)",
            "set_seed(seed * accelerator.num_processes + accelerator.process_index)",
            "seed = args.seed + accelerator.process_index\nf(seed, accelerator.num_processes)",
            "model = load(device_map={'': accelerator.process_index})\ndevice = devices[accelerator.process_index]",
            "if accelerator.process_index == accelerator.num_processes - 1: save()",
            "loss = f(x)\nshown = accelerator.gather(loss).mean()\naccelerator.backward(loss)\nloss = accelerator.gather(loss)",
            "loss = accelerator.gather(g(x))\nfor x in data:\n    loss = f(x)\n    accelerator.backward(loss)",
            "loss = logits.gather(1, y).sum() + torch.gather(a, 0, y) + reduce(add, parts)\nloss.backward()",
        ):
            self.assertEqual(self.found(text), set(), text)


if __name__ == "__main__":
    unittest.main()
