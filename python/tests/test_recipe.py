"""A new job says what it trains, and warns of what trains beside it."""

import contextlib
import importlib.util
import io
import os
import pathlib
import re
import sys
import unittest
from unittest import mock

import torch
from torch.utils.data import DataLoader, WeightedRandomSampler

import tributary
from cluster import long
from test_epochs import Jobs, loss_of, network, numbered, side_by_side, warnings
from tributary._base import script_files

HAS_FRAMEWORKS = all(map(importlib.util.find_spec, ("accelerate", "lightning_fabric")))


@contextlib.contextmanager
def recipes():
    """Collects the lines that describe jobs, without the jobs' names."""
    lines = []
    with contextlib.redirect_stderr(io.StringIO()) as stream:
        yield lines
    lines += re.findall(r"^job '[\w-]+': (a (?:step|round) has .*)$", stream.getvalue(), re.M)


class Stream:
    def __init__(self, rank, ranks):
        self.rank = rank

    def __iter__(self):
        return iter([[torch.ones(3, 4) + self.rank, None]] * 5)

    def state_dict(self):
        return {}

    def load_state_dict(self, state):
        pass


class Recipe(Jobs):
    def train(self, job, batches, accumulate=1, until=None, **options):
        model = network()
        opt = self.wrap(model, job, **{"steps": 12, "ranks": 2, **options})
        for i, (x, _) in enumerate(batches(opt)):
            if opt.version == until:
                break
            loss_of(model, x).backward()
            if (i + 1) % accumulate == 0:
                opt.step()
                opt.zero_grad()
        opt.close()

    def test_kinds_of_data(self):
        def epochs(*args, **options):
            return lambda opt: (x for _, batches in opt.epochs(*args, seed=0, **options) for x in batches)

        def own(opt):
            while not opt.ended:
                yield torch.full((2, 4), float(opt.unit[0])), None

        weighted = DataLoader(numbered(64), 4, sampler=WeightedRandomSampler([1.0] * 64, 24))
        uneven = DataLoader(numbered(8), batch_sampler=[[0], [1, 2], [3, 4, 5], [6, 7]])
        for i, (batches, accumulate, want) in enumerate([
            (epochs(numbered(128), 4, accumulate=4), 4, "32 examples (2 ranks, 4 batches of 4); 12 steps are 3 epochs"),
            (lambda opt: opt.loader(numbered(82), 4, seed=0), 2, "16 examples (2 ranks, 2 batches of 4); 12 steps are 2.4 epochs"),
            (lambda opt: opt.loader(weighted, seed=0), 1, "8 examples (2 ranks, 1 batch of 4); 12 steps are 4 epochs"),
            (epochs(uneven), 1, "2 batches (2 ranks, 1 batch each); 12 steps are 6 epochs"),
            (epochs(numbered(6), 4), 1, "2 batches (2 ranks, 1 batch each); 12 steps are 12 epochs"),
            (lambda opt: opt.loader(Stream, seed=0), 3, "6 batches (2 ranks, 3 batches each); the job has 12 steps"),
            (own, 1, "2 ranks; the job has 12 steps"),
        ]):
            with self.subTest(want), recipes() as lines, warnings() as warned:
                self.train(i, batches, accumulate)
            self.assertEqual((lines, warned), ([f"a step has {want}; the first rate is 0.05"], []))

    def test_two_loaders(self):
        """Neither loader knows all examples of a step. One from which the script has only looked at a batch does not count."""
        def both(opt):
            return (batch for batch, _ in zip(opt.loader(numbered(32), 4, seed=0), opt.loader(numbered(64), 8, seed=0)))

        def after_a_look(opt):
            next(iter(opt.loader(numbered(64), 8)))
            return opt.loader(numbered(32), 4)

        with recipes() as lines:
            self.train("both", both, until=1)
            self.train("look", after_a_look, until=1)
        self.assertEqual([line.partition(";")[0] for line in lines], ["a step has 2 ranks", "a step has 8 examples (2 ranks, 1 batch of 4)"])

    def test_only_the_leader_of_a_new_job_speaks(self):
        def run(model):
            opt = self.wrap(model, steps=4, ranks=2, settings={"workers": 2})
            for x, _ in opt.loader(numbered(32), 4, seed=0):
                self.turn(opt, model, x)

        with recipes() as lines:
            side_by_side(run)
        self.assertEqual(lines, ["a step has 8 examples (2 ranks, 1 batch of 4); 4 steps are 1 epoch; the first rate is 0.05"])
        for until, count in (0, 0), (3, 1), (None, 0):
            with recipes() as lines:
                self.train("resumed", lambda opt: opt.loader(numbered(32), 4, seed=0), until=until)
            self.assertEqual(len(lines), count)

    def test_rates_are_those_of_the_first_step(self):
        def warm_up(optimizer):
            return torch.optim.lr_scheduler.LinearLR(optimizer, 0.25)

        for i, options in enumerate([{}, {"rule": "external"}, {"schedule": warm_up}, {"rule": "external", "schedule": warm_up}]):
            model = network()
            inner = torch.optim.SGD([{"params": model[0].parameters(), "lr": 0.4}, {"params": model[2].parameters()}], lr=0.1)
            if "schedule" not in options:
                warm_up(inner)
            opt = tributary.wrap(model, inner, f"rates-{i}", steps=1, nats=self.cluster.nats, **options)
            self.addCleanup(opt.close)
            with recipes() as lines:
                for x, _ in opt.loader(numbered(4), 4, seed=0):
                    self.turn(opt, model, x)
            want = "a step has 4 examples (1 rank, 1 batch of 4); 1 step is 1 epoch; the first rates are 0.025 and 0.1"
            self.assertEqual(lines, [want], options)

    def test_diloco(self):
        """Its inner optimizer is no outsider either."""
        model = network()
        inner = torch.optim.SGD(model.parameters(), lr=0.01)
        job = tributary.DiLoCo(model, inner, "rounds", every=3, steps=4, ranks=2, nats=self.cluster.nats)
        self.addCleanup(job.close)
        with recipes() as lines, warnings() as warned:
            for x, _ in job.loader(numbered(48), 4, seed=0):
                self.turn(inner, model, x)
        want = "a round has 24 examples (2 ranks, 3 batches of 4); 4 rounds are 2 epochs; the first outer rate is 0.7"
        self.assertEqual((lines, warned), ([want], []))

    def test_sync_batch_norm_needs_a_batch_norm(self):
        source = [("train.py", "if distributed:\n    model = torch.nn.SyncBatchNorm.convert_sync_batchnorm(model)")]
        for i, (model, want) in enumerate([(network(), []), (torch.nn.BatchNorm1d(4), ["collectives and SyncBatchNorm .* train.py:2"])]):
            with mock.patch.object(script_files, "sources", return_value=source), warnings() as lines:
                self.wrap(model, i, steps=1, ranks=2)
            self.assertEqual(len(lines), len(want))
            for line, pattern in zip(lines, want):
                self.assertRegex(line, pattern)


class Outsiders(Jobs):
    def hears(self, job, after_step, ranks=2):
        """Trains a model with a head that the job lacks. Returns all warnings."""
        model, head = network(), torch.nn.Linear(1, 1)
        opt = self.wrap(model, job, steps=10, ranks=ranks)
        kept = torch.optim.Adagrad(head.parameters(), lr=0.1)
        with warnings() as lines:
            for x, _ in opt.loader(numbered(32), 4, seed=0):
                opt.zero_grad()
                head(model(x)).pow(2).mean().backward()
                opt.step()
                after_step(opt, kept, head)
        return lines

    def test_second_optimizer(self):
        """Jobs that are open and make no steps do not hide it."""
        for idle in range(3):
            self.wrap(network(), f"idle-{idle}", steps=10, ranks=2)
        for job, step in ("early", lambda opt, kept, _: kept.step()), ("late", lambda opt, kept, _: opt.version > 5 and kept.step()):
            self.assertRaisesRegex(tributary.Refused, "Adagrad trains parameters outside of the job", self.hears, job, step)

    def test_a_baseline_only_gets_a_warning(self):
        baseline = network()
        sgd = torch.optim.SGD(baseline.parameters(), lr=0.01)
        lines = self.hears("baseline", lambda *_: self.turn(sgd, baseline, numbered(4)[:][0]))
        self.assert_warned(lines, "SGD trains parameters outside of the job")

    def test_second_optimizer_within_a_closure(self):
        def closure():
            opt.zero_grad()
            head(model(x)).pow(2).mean().backward()
            second.step()

        model, head = network(), torch.nn.Linear(1, 1)
        opt = self.wrap(model, steps=4, ranks=2)
        second = torch.optim.Adagrad(head.parameters(), lr=0.1)
        with self.assertRaisesRegex(tributary.Refused, "Adagrad trains parameters outside of the job"):
            for x, _ in opt.loader(numbered(32), 4, seed=0):
                opt.step(closure)

    def test_advice_works(self):
        model, head = network(), torch.nn.Linear(1, 1)
        optimizers = [torch.optim.SGD(model.parameters(), lr=0.1), torch.optim.Adagrad(head.parameters(), lr=0.1)]
        opt = tributary.wrap(torch.nn.ModuleList([model, head]), optimizers, "advised", steps=5, ranks=2, nats=self.cluster.nats)
        self.addCleanup(opt.close)
        first = head.weight.item()
        with warnings() as lines:
            for x, _ in opt.loader(numbered(32), 4, seed=0):
                self.turn(opt, torch.nn.Sequential(model, head), x)
        self.assertEqual((lines, head.weight.item() != first), ([], True))

    def test_harmless_optimizers(self):
        def new_parameters(opt, kept, head):
            noise = torch.ones(2, requires_grad=True)
            noise.sum().backward()
            reused.param_groups[0]["params"] = [noise]
            reused.step()

        def without_gradients(opt, kept, head):
            head.weight.grad = head.bias.grad = None
            kept.step()

        def at_rate_0(opt, kept, head):
            kept.param_groups[0]["lr"] = 0.0
            kept.step()

        reused = torch.optim.SGD([torch.ones(1)], lr=0.1)
        for i, step in enumerate([lambda opt, kept, head: torch.optim.SGD(head.parameters(), lr=0.1).step(),
                                  lambda opt, kept, head: opt.version == 4 and [kept.step() for _ in range(9)],
                                  new_parameters, without_gradients, at_rate_0]):
            self.assertEqual(self.hears(i, step), [], i)
        self.assertEqual(self.hears("alone", lambda opt, kept, _: kept.step(), ranks=1), [])

    def test_another_job(self):
        for fragments in None, 1:
            other = network()
            inner = torch.optim.SGD(other.parameters(), lr=0.01)
            job = tributary.DiLoCo(other, inner, f"other-{fragments}".lower(), every=100, steps=2, fragments=fragments, nats=self.cluster.nats)
            self.addCleanup(job.close)
            self.assertEqual(self.hears(fragments, lambda *_: self.turn(inner, other, torch.ones(2, 4))), [])

    def test_federated_client(self):
        def train(model, config):
            self.turn(kept, model, torch.ones(2, 4))
            return {"examples": 2}

        client = tributary.TorchClient(network(), train)
        kept = torch.optim.SGD(client.model.parameters(), lr=0.01)
        self.assertEqual(self.hears("client", lambda *_: client.fit(client.get_parameters({}), {"seed": 1})), [])
        self.assert_warned(self.hears("no-client", lambda *_: train(client.model, {})), "SGD trains parameters outside")

    def test_optimizer_of_the_rule_external(self):
        class MasterWeights(torch.optim.Optimizer):
            """Lets an inner optimizer step copies of the parameters, which the job does not have."""

            def step(self, closure=None):
                for p, master in zip(model.parameters(), masters):
                    master.data.copy_(p.data)
                    master.grad = p.grad
                inner.step()
                for p, master in zip(model.parameters(), masters):
                    p.data.copy_(master.data)

        model = network()
        masters = [p.detach().clone() for p in model.parameters()]
        inner = torch.optim.SGD(masters, lr=0.01)
        with warnings() as lines:
            opt = tributary.wrap(model, MasterWeights(model.parameters(), {}), "external", steps=6, ranks=2, nats=self.cluster.nats)
            self.addCleanup(opt.close)
            for x, _ in opt.loader(numbered(32), 4, seed=0):
                self.turn(opt, model, x)
        self.assert_warned(lines, '"external"')

    @long
    def test_compiled_step_stays_one_graph(self):
        def graphs():
            torch._dynamo.reset()
            counts = []
            torch.compile(other.step, backend=lambda graph, _: counts.append(1) or graph)()
            return len(counts)

        head = torch.nn.Linear(1, 1)
        head(torch.ones(1)).backward()
        other = torch.optim.SGD(head.parameters(), lr=0.1)
        with mock.patch.dict(sys.modules["torch.optim.optimizer"]._global_optimizer_post_hooks, clear=True):
            alone = graphs()
        self.wrap(network(), steps=1, ranks=2)
        self.assertEqual(graphs(), alone)

    def test_overlap_stays_on(self):
        from tributary._loop.overlap import _global_pre_hooks

        self.wrap(network(), steps=1, ranks=2)
        self.assertFalse(_global_pre_hooks())


@unittest.skipUnless(HAS_FRAMEWORKS, "needs Accelerate and Lightning")
class Frameworks(Jobs):
    def setUp(self):
        import accelerate
        import lightning_fabric

        self.accelerator = accelerate.Accelerator(cpu=True)
        self.fabric = lightning_fabric.Fabric(accelerator="cpu")

    @long
    @unittest.skipUnless(all(map(importlib.util.find_spec, ("transformers", "pytorch_lightning"))), "needs the trainers")
    def test_trainers_say_what_they_train(self):
        import lit
        import llama
        from tributary.hf import Trainer

        class Ordered(Trainer):
            def _get_train_sampler(self, *_):
                return torch.utils.data.SequentialSampler(self.train_dataset)

        folder = pathlib.Path(self.cluster.path("trainers"))
        with recipes() as lines, mock.patch.dict(os.environ, TRIBUTARY_NATS=self.cluster.nats):
            for cls in Trainer, Ordered:
                arguments = llama.arguments(folder / cls.__name__, max_steps=2, warmup_steps=0)
                cls(llama.llama(), arguments, train_dataset=llama.examples(), data_collator=llama.collate, job=cls.__name__.lower(), ranks=2).train()
            trainer = lit.trainer(folder / "lightning", max_epochs=2)
            tributary.lightning.adopt(trainer, "lightning", ranks=2)
            trainer.fit(lit.Module(7))
        self.assertEqual(lines, ["a step has 8 examples (2 ranks, 2 batches of 2); 2 steps are 0.25 epochs; the first rate is 0.003"] * 2
                         + ["a step has 28 examples (2 ranks, 2 batches of 7); 4 steps are 2 epochs; the first rate is 0.05"])

    def test_prepared_objects_are_refused_with_the_order_that_works(self):
        for name, prepare, prepare_loader in (("Accelerate", self.accelerator.prepare, self.accelerator.prepare),
                                              ("Fabric", self.fabric.setup_optimizers, self.fabric.setup_dataloaders)):
            model, loader = network(), DataLoader(numbered(16), 4)
            with self.assertRaisesRegex(tributary.Invalid, f"{name} has prepared this .*: call wrap first and prepare its result"):
                tributary.wrap(model, prepare(torch.optim.AdamW(model.parameters())), "refused", nats=self.cluster.nats)
            opt = self.wrap(model, name, steps=2, ranks=2)
            for call in opt.loader, opt.epochs, tributary.epoch_steps:
                with self.assertRaisesRegex(tributary.Invalid, f"{name} has prepared this .*: leave the loader out"):
                    call(prepare_loader(loader))
            optimizer = prepare(opt)
            with warnings() as lines:
                for x, _ in opt.loader(loader, seed=0):
                    self.turn(optimizer, model, x)
            self.assertEqual((opt.version, lines), (2, []))


if __name__ == "__main__":
    unittest.main()
