"""The inner optimizers and the arguments of both forms of DiLoCo."""

import importlib.util
import itertools
import logging
import unittest
from unittest import mock

import torch

import tributary
from test_arguments import WithCluster, backward, dataset, network

FORMS = {"rounds": {}, "fragments": {"fragments": 2, "overlap": 0}}


class Accumulating:
    """A framework's wrapper, which lets every third step() through."""

    def __init__(self, optimizer):
        self.optimizer, self.param_groups, self.calls = optimizer, optimizer.param_groups, 0

    def step(self):
        self.calls += 1
        if self.calls % 3 == 0:
            self.optimizer.step()
            self.optimizer.zero_grad()


def two_optimizers(model, lr=0.01):
    hidden = model[0].weight
    matrix = torch.optim.Muon([hidden], lr=lr) if hasattr(torch.optim, "Muon") else torch.optim.SGD([hidden], lr=lr, momentum=0.9)
    return [matrix, torch.optim.AdamW([p for p in model.parameters() if p is not hidden], lr=lr)]


class Inner(WithCluster):
    def diloco(self, model, inner, job, **options):
        sync = tributary.DiLoCo(model, inner, job, **{"every": 4, "steps": 3, "ranks": 1, "settings": {"chunk": 8}, "nats": self.cluster.nats, **options})
        self.addCleanup(sync.close)
        return sync

    def loop(self, sync, model, optimizers, batches=None):
        """Returns the progress before each batch."""
        seen = []
        for x, y in itertools.islice(sync.loader(dataset(), seed=0, **{"global_batch" if hasattr(sync, "fragments") else "batch_size": 8}), batches):
            seen.append(sync.progress)
            sync.record(loss=backward(model, x, y))
            for o in optimizers:
                o.step()
            model.zero_grad()
        return seen

    def test_a_list_of_optimizers(self):
        for form, options in FORMS.items():
            with self.subTest(form):
                model = network()
                inner = two_optimizers(model)
                sync = self.diloco(model, inner, "list-" + form, **options)
                progress = self.loop(sync, model, inner)
                self.assertEqual((len(progress), progress[0], progress[4], sync.progress), (12, 0, 1 / 3, 1))

    def test_a_skipped_optimizer_does_not_stall_the_job(self):
        model = network()
        inner = two_optimizers(model)
        self.assertEqual(len(self.loop(self.diloco(model, inner, "one-of-two"), model, inner[:1], 50)), 13)

    def test_skipped_steps_do_not_count(self):
        for form, options in FORMS.items():
            with self.subTest(form):
                model = network()
                inner = Accumulating(torch.optim.SGD(model.parameters(), lr=0.01))
                self.assertEqual(len(self.loop(self.diloco(model, inner, "skips-" + form, **options), model, [inner])), 36)

    @unittest.skipUnless(importlib.util.find_spec("accelerate"), "NOT RUN: accelerate is not installed")
    def test_accelerate_with_accumulation(self):
        import accelerate

        for form, options in FORMS.items():
            with self.subTest(form):
                accelerator, model = accelerate.Accelerator(gradient_accumulation_steps=3, cpu=True), network()
                model, inner = accelerator.prepare(model, torch.optim.SGD(model.parameters(), lr=0.01))
                sync, batches = self.diloco(model, inner, "accelerate-" + form, **options), 0
                for x, y in sync.loader(dataset(), seed=0, **{"global_batch" if options else "batch_size": 8}):
                    with accelerator.accumulate(model):
                        accelerator.backward((model(x) - y).pow(2).mean())
                        inner.step()
                        inner.zero_grad()
                    batches += 1
                self.assertEqual(batches, 36)

    def test_a_round_reports_its_mean_loss(self):
        model = network()
        inner = torch.optim.SGD(model.parameters(), lr=0.01)
        sync = self.diloco(model, inner, "mean-loss", steps=2)
        with mock.patch.object(sync.outer.session, "push", wraps=sync.outer.session.push) as push:
            for i, (x, y) in enumerate(sync.loader(dataset(), seed=0)):
                backward(model, x, y)
                sync.record(loss=i, tokens=32)
                inner.step()
        self.assertEqual([c.kwargs["loss"] for c in push.call_args_list], [1.5, 5.5])

    def test_a_restarted_learner_has_the_scripts_hyper_parameters(self):
        for life, lr in enumerate((0.01, 0.0001)):
            model = network()
            inner = two_optimizers(model, lr)
            inner[1].param_groups[0]["counter"] = 7 - life  # state that an optimizer keeps in its group
            with self.assertLogs("tributary", logging.WARNING) if life else self.assertNoLogs("tributary", logging.WARNING) as logs:
                sync = self.diloco(model, inner, "again", steps=100, save=self.cluster.path("again.pt"), **FORMS["fragments"])
            for o in inner:
                torch.optim.lr_scheduler.LambdaLR(o, lambda _: 0.5)
            self.loop(sync, model, inner, 10)
            sync.close()
            self.assertEqual([o.param_groups[0]["lr"] for o in inner], [lr / 2] * 2)
        self.assertEqual((int(inner[1].state[model[1].bias]["step"]), inner[1].param_groups[0]["counter"]), (20, 7))
        self.assertRegex(logs.output[-1], "'again'.*resuming at step [23] of 100")

    def test_learners_with_other_data_are_refused(self):
        def learner():
            model = network()
            return self.diloco(model, torch.optim.SGD(model.parameters(), lr=0.01), "data", ranks=2, fragments=2)

        learner().loader(dataset(), global_batch=8)
        second = learner()
        cases = (65, 8, 0, r"len\(dataset\) is 64 there and 65"), (64, 16, 0, "global_batch is 8 there and 16"), (64, 8, 1, "seed is 0 there and 1")
        for n, batch, seed, text in cases:
            with self.assertRaisesRegex(tributary.JobDiffers, text):
                second.loader(dataset(n), global_batch=batch, seed=seed)
        second.loader(dataset(), global_batch=8)
        tributary.delete("data", nats=self.cluster.nats)
        learner().loader(dataset(65), global_batch=16)

    def test_a_refused_job_is_not_created(self):
        model, file = network(), self.cluster.path("first.pt")
        inner = torch.optim.SGD(model.parameters(), lr=0.01)
        self.diloco(model, inner, "first", fragments=2, save=file).close()
        with self.assertRaisesRegex(ValueError, 'first.pt: it is of job "first"'):
            self.diloco(model, inner, "refused", fragments=2, save=file)
        for options in FORMS.values():
            with self.assertRaisesRegex(TypeError, "want a torch optimizer or a list"):
                self.diloco(model, model.parameters(), "refused", **options)
            with self.assertRaisesRegex(ValueError, "none of the model's parameters"):
                self.diloco(network(), inner, "refused", **options)
        self.assertNotIn("refused", self.cluster.ps("jobs"))
        with self.assertRaisesRegex(ValueError, r"default of 64 ranks.*ranks=8"):
            self.diloco(model, inner, "refused", fragments=2, ranks=None).loader(dataset(), global_batch=8)
        self.assertEqual(self.diloco(model, inner, "refused", fragments=2, ranks=8).ranks, 8)


if __name__ == "__main__":
    unittest.main()
