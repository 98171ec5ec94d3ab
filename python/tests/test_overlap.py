"""Gradients that leave during backward(), beside the same loops without overlap."""

import itertools
import json
import os
import pathlib
import signal
import tempfile
import unittest
from unittest import mock

import torch

import tributary
from cluster import Cluster, until
from test_closures import flat
from test_kills import Script
from tributary._loop.description import Kind

torch.set_num_threads(1)
STEPS = 6


class Net(torch.nn.Module):
    """Its first layer is used only in some batches, and its second one twice."""

    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.rare, self.first = torch.nn.Linear(8, 8), torch.nn.Linear(8, 8)
        self.body = torch.nn.Sequential(torch.nn.BatchNorm1d(8), torch.nn.Linear(8, 32), torch.nn.Tanh(), torch.nn.Linear(32, 8))

    def loss(self, rank, step, part=0):
        x = torch.randn(16, 8, generator=torch.Generator().manual_seed(1000 * rank + 10 * step + part))
        hidden = self.first(self.rare(x) if step % 3 == rank else x)
        return (self.body(hidden) @ self.first.weight - x).pow(2).mean()


def simple(model, opt, rank, step):
    loss = model.loss(rank, step)
    loss.backward()
    opt.step(loss=loss.item())


class Overlap(unittest.TestCase):
    names = itertools.count()

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(servers=2)
        cls.addClassCleanup(cls.cluster.close)

    def options(self, **options):
        settings = {"chunk": 64, **options.pop("settings", {})}
        return {"job": f"job-{next(self.names)}", "nats": self.cluster.nats, "steps": STEPS, "ranks": 2, "settings": settings, **options}

    def train(self, body, wrap=False, **options):
        """Returns the final values of the model, and the number of prefixes that left."""
        model = Net()
        if wrap:
            opt = tributary.wrap(model, torch.optim.AdamW(model.parameters(), lr=0.01), **self.options(**options))
            scheduler = torch.optim.lr_scheduler.StepLR(opt, 2, 0.5)
        else:
            opt = tributary.Optimizer(model, lr=0.01, **self.options(**options))
        self.addCleanup(opt.close)
        self.job = opt.job
        with mock.patch.object(opt.session, "_push_prefix", wraps=opt.session._push_prefix) as sent:
            while not opt.ended:
                opt.zero_grad(set_to_none=False)
                body(model, opt, *opt.unit)
                if wrap:
                    scheduler.step()
        return flat(t.float() for t in model.state_dict().values()).tolist(), sent.call_count

    def losses(self):
        """Returns the losses that the servers have recorded for the last job."""
        def read():
            files = pathlib.Path(self.cluster.dir.name).glob(f"*/{self.job}/metrics.jsonl")
            rows = [json.loads(line) for f in files for line in f.read_text().split("\n")[:-1]]
            return {row["step"]: row["loss"] for row in rows if "loss" in row}

        until(lambda: len(read()) == STEPS)
        return read()

    def test_same_result_and_losses(self):
        for options in ({}, {"clip": 0.1}, {"settings": {"encoding": "int8", "staleness": 1, "pinned": True}}):
            with self.subTest(options):
                (plain, none), losses = self.train(simple, **options), self.losses()
                early, some = self.train(simple, overlap=True, **options)
                self.assertEqual((early, self.losses(), none), (plain, losses, 0))
                self.assertGreater(some, STEPS)

    def test_accumulation_with_weights(self):
        def accumulates(model, opt, rank, step):
            with opt.no_sync():
                model.loss(rank, step, 1).backward()
            opt.record(examples=2 + rank)
            model.loss(rank, step).backward()
            opt.step(examples=2 + rank)

        for wrap in (False, True):
            early, some = self.train(accumulates, wrap, overlap=True)
            self.assertEqual(early, self.train(accumulates, wrap, overlap=False)[0])
            self.assertGreater(some, STEPS)

    def test_mistakes_are_refused_before_anything_leaves(self):
        def clips(model, opt):
            torch.nn.utils.clip_grad_norm_(model.parameters(), 1e9)

        def scales(model, opt):  # as a GradScaler of torch 2 does
            opt.grad_scale = torch.tensor(4.0)

        for text, mistake, options in (
            ("clip=", clips, {}),
            ("no_sync", lambda model, opt: model.loss(0, 0).backward(), {}),
            ("clip=", lambda model, opt: model.first.bias.grad.data.mul_(2), {}),
            ("GradScaler", scales, {}),
            (r"record\(examples", lambda model, opt: None, {"examples": 5}),
            ("scheduler", lambda model, opt: opt.param_groups[0].update(lr=1.0), {}),
        ):
            def body(model, opt, rank, step):
                model.loss(rank, step).backward()
                mistake(model, opt)
                opt.step(**options)

            with self.subTest(text), self.assertRaisesRegex(tributary.Invalid, text):
                self.train(body, wrap=True, overlap=True)

    def test_a_late_mistake_halts_the_job(self):
        def body(model, opt, rank, step):
            model.loss(rank, step).backward()
            if step == 3:
                model.body[3].weight.grad.data.mul_(2)
            opt.step()

        with self.assertRaisesRegex(tributary.Halted, r"step 3: the gradient of body.3.weight changed.*clip=.*no_sync\(\)"):
            self.train(body, overlap=True)
        until(lambda: any(d["kind"] == "halt" for d in self.cluster.decisions(self.job)))

    def test_wrap_overlaps_only_where_step_follows(self):
        def accumulates(model, opt, rank, step):
            model.loss(rank, step, 1).backward()
            model.loss(rank, step).backward()
            opt.step()

        def clips_later(model, opt, rank, step):
            model.loss(rank, step).backward()
            if step > 3:
                torch.nn.utils.clip_grad_norm_(model.parameters(), 0.01)
            opt.step()

        def weighs_later(model, opt, rank, step):
            weight = 1 if step < 3 else 2 + rank
            model.loss(rank, step).backward()
            opt.step(examples=weight)

        def in_closure(model, opt, rank, step):
            closure = model.loss(rank, step, 1).backward if step > 3 else None
            model.loss(rank, step).backward()
            opt.step(closure)

        def steps_another(model, opt, rank, step):  # as a GAN's generator does with the discriminator
            for stepped in (mock.Mock(), opt):
                model.loss(rank, step).backward()
                stepped.step()

        def retries(model, opt, rank, step):
            try:
                model.loss(rank, step).backward()
                opt.step()
            except RuntimeError:
                self.fail("there was no need to try again")

        for body, overlaps in ((simple, True), (accumulates, True), (steps_another, True), (clips_later, False), (weighs_later, False),
                               (in_closure, False), (retries, False)):
            with self.subTest(body.__name__):
                got, sent = self.train(body, wrap=True)
                self.assertEqual((got, sent > 0), (self.train(body, wrap=True, overlap=False)[0], overlaps))

    def test_a_job_that_cannot_overlap_says_so(self):
        with self.assertLogs("tributary", "WARNING") as logs:
            self.assertEqual(self.train(simple, overlap=True, recompute=False)[1], 0)
        self.assertIn("overlap=True has no effect", "".join(logs.output))

    def test_layout(self):
        model = Net()
        names = [n for n, _ in model.named_parameters()]
        new = tributary.Optimizer(model, **self.options())
        self.addCleanup(new.close)
        self.assertEqual([n for n, _ in new.session._tensors][:len(names)], names[::-1])
        with mock.patch.object(tributary.Optimizer, "_kind", Kind(runs_backward=False)):  # as earlier releases made their jobs
            for job in "earlier", "earlier-plain":
                tributary.Optimizer(model, lr=0.01, **self.options(job=job)).close()
        self.assertEqual(self.train(simple, overlap=True, job="earlier")[0], self.train(simple, job="earlier-plain")[0])

    def test_kill_in_the_middle_of_a_backward_pass(self):
        options = self.options(settings={"workers": 2, "timeouts": {"worker": "1s", "retry": "150ms"}})
        undisturbed = self.options()

        def run(log, dies, overlap=True):
            model = Net()
            opt = tributary.Optimizer(model, lr=0.01, overlap=overlap, **(options if overlap else undisturbed))

            def die(grad):
                if dies and opt.unit[1] >= 3:
                    opt.report("alive", 1)  # its answer follows the prefixes
                    print("sent", opt._loop.overlap._sent, file=log)
                    os.mkdir(f"{folder}/killed")
                    os.kill(opt.session._worker.process.pid, signal.SIGKILL)
                    os.kill(os.getpid(), signal.SIGKILL)

            model.first.bias.register_hook(die)
            while not opt.ended:
                if overlap and not dies and opt.unit[1] > 3:  # A victim that has timed out must get its rank back.
                    until(lambda: os.path.exists(f"{folder}/killed"))
                opt.zero_grad()
                simple(model, opt, *opt.unit)
            print("model", *flat(t.float() for t in model.state_dict().values()).tolist(), file=log)
            opt.close()

        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            scripts = [Script(lambda log: run(log, dies), folder) for dies in (True, False)]
            # The reference is forked too, because a forked process gets torch's default number of threads, which changes the last bits.
            scripts.append(Script(lambda log: run(log, False, overlap=False), folder))
            self.addCleanup(lambda: [s.kill() for s in scripts if not s.ended()])
            until(lambda: all(s.ended() for s in scripts))
            self.assertGreater(int(scripts[0].lines("sent")[0][0]), 4)
            self.assertEqual(scripts[1].lines("model")[0], scripts[2].lines("model")[0])


if __name__ == "__main__":
    unittest.main()
