"""tributary.wrap beside the torch optimizer that it was given, on the same batches."""

import copy
import functools
import itertools
import json
import os
import types
import unittest
from unittest import mock

import numpy as np
import torch
from torch import optim
from torch.optim import lr_scheduler

import tributary
from cluster import Cluster, long
from tributary._wrap.external import External
from tributary._wrap.wrapping import Wrapped

torch.set_num_threads(1)


class Net(torch.nn.Module):
    """A network with a second head, which only some batches use."""

    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.body, self.head, self.other = torch.nn.Linear(8, 16), torch.nn.Linear(16, 3), torch.nn.Linear(16, 3)

    def loss(self, rank, step, other=False):
        x = torch.randn(16, 8, generator=torch.Generator().manual_seed(1000 * rank + step))
        return ((self.other if other else self.head)(self.body(x).tanh()) - x[:, :3]).pow(2).mean()


def groups(model):
    return [{"params": [p for p in model.parameters() if p.dim() > 1], "weight_decay": 0.1},
            {"params": [p for p in model.parameters() if p.dim() < 2], "weight_decay": 0.0, "lr": 0.004}]


def of_class(name, **options):
    return lambda model: [getattr(optim, name)(groups(model), lr=0.01, **options)]


def with_adamw(name, **options):
    def make(model):
        matrices, vectors = groups(model)
        return [getattr(optim, name)([matrices], lr=0.01, **options), optim.AdamW(vectors["params"], lr=0.003)]
    return make


def train_plain(model, optimizers, steps, ranks=1, scheduler=None, other=lambda rank, step: False, clip=None):
    for step in steps:
        model.zero_grad(set_to_none=True)
        for rank in range(ranks):
            (model.loss(rank, step, other(rank, step)) / ranks).backward()
        if clip:
            torch.nn.utils.clip_grad_norm_(model.parameters(), clip)
        for o in optimizers:
            o.step()
        if scheduler:
            scheduler.step()


def train(model, opt, first=0, until=None, scheduler=None, other=lambda rank, step: False, set_to_none=True):
    while not opt.ended and opt.unit[1] != until:
        rank, step = opt.unit
        model.zero_grad(set_to_none=set_to_none)
        model.loss(rank, first + step, other(rank, step)).backward()
        opt.step()
        if scheduler:
            scheduler.step()


class Wrap(unittest.TestCase):
    names = itertools.count()

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(servers=2)
        cls.addClassCleanup(cls.cluster.close)

    def wrap(self, model, optimizer, job=None, **options):
        options.setdefault("settings", {"chunk": 64})  # tensors span chunks and shards
        opt = tributary.wrap(model, optimizer, job or f"job-{next(self.names)}", nats=self.cluster.nats, **options)
        self.addCleanup(opt.close)
        return opt

    def assert_close(self, model, twin, within=1e-5):
        self.assertLess(max((p - q).abs().max().item() for p, q in zip(model.parameters(), twin.parameters())), within)

    def check(self, make, within=1e-5):
        """Compares 30 steps from the beginning, and 30 steps from the state after 5, with torch's."""
        for first in 0, 5:
            with self.subTest(first=first):
                model, twin = Net(), Net()
                optimizers = make(model)
                train_plain(model, optimizers, range(first))
                train_plain(twin, make(twin), range(first + 30), ranks=1)
                train(model, self.wrap(model, optimizers, steps=30), first)
                self.assert_close(model, twin, within)
                self.assertTrue(torch.equal(model.other.weight, Net().other.weight))

    def check_many(self, tensors, groups, name="w"):
        """Compares three steps of many tensors with torch's, and returns the optimizer."""
        def make():
            torch.manual_seed(0)
            model = torch.nn.ParameterDict({f"{name}{i}": torch.nn.Parameter(torch.randn(2)) for i in range(tensors)})
            params = list(model.parameters())
            return model, optim.AdamW([{"params": params[i::groups], "lr": 0.1 * 0.99 ** i} for i in range(groups)], foreach=True)

        (model, optimizer), (twin, plain) = make(), make()
        wrapped = self.wrap(model, optimizer, steps=3, settings={}, recompute=False)
        for net, opt in (model, wrapped), (twin, plain):
            for _ in range(3):
                opt.zero_grad()
                torch.cat(list(net.parameters())).square().sum().backward()
                opt.step()
        self.assert_close(model, twin)
        return wrapped

    def test_the_servers_take_many_groups_and_large_ones(self):
        self.assertIsInstance(self.check_many(70, groups=70), Wrapped)
        self.assertIsInstance(self.check_many(2100, groups=2, name="long" * 150), Wrapped)

    @long
    def test_the_workers_take_more_groups(self):
        self.assertIsInstance(self.check_many(1001, groups=1001), External)

    def test_sgd(self):
        self.check(of_class("SGD", momentum=0.9, dampening=0.1, foreach=True))

    def test_adam(self):
        self.check(of_class("Adam", betas=(np.float64(0.8), 0.9)))

    def test_amsgrad(self):
        self.check(of_class("Adam", amsgrad=True))

    def test_adamw(self):
        self.check(of_class("AdamW", foreach=False))

    def test_adadelta(self):
        self.check(of_class("Adadelta", rho=0.8, eps=1e-2))

    def test_radam(self):
        self.check(of_class("RAdam", decoupled_weight_decay=True))

    def test_adamax(self):
        self.check(of_class("Adamax"))

    def test_adagrad(self):
        self.check(of_class("Adagrad", lr_decay=0.01, initial_accumulator_value=0.1))

    def test_rmsprop(self):
        self.check(of_class("RMSprop"))

    def test_centered_rmsprop_with_momentum(self):
        self.check(of_class("RMSprop", centered=True, momentum=0.5, alpha=0.9))

    def test_list_of_optimizers(self):
        self.check(with_adamw("SGD", momentum=0.9, nesterov=True))

    def test_nadam(self):
        self.check(of_class("NAdam"))

    @unittest.skipUnless(hasattr(optim, "Adafactor"), "NOT RUN: this torch has no Adafactor")
    def test_adafactor(self):
        self.check(of_class("Adafactor"))

    @unittest.skipUnless(hasattr(optim, "Muon"), "NOT RUN: this torch has no Muon")
    def test_muon(self):
        """torch orthogonalizes in bfloat16 and the servers in float32, so only torch without that rounding is within 1e-5."""
        with mock.patch("torch.optim._muon.torch", types.SimpleNamespace(**{**vars(torch), "bfloat16": torch.float32})):
            self.check(with_adamw("Muon"))
            self.check(with_adamw("Muon", adjust_lr_fn="match_rms_adamw", nesterov=False))
        self.check(with_adamw("Muon"), within=1e-2)

    def test_head_that_some_ranks_use_in_some_steps(self):
        """The zeros that zero_grad() leaves are no gradient either: a restarted process would not have them."""
        make, other = of_class("RMSprop", momentum=0.5), lambda rank, step: rank == 1 and step % 3 == 0
        twin = Net()
        train_plain(twin, make(twin), range(12), ranks=2, other=other, clip=0.5)
        for set_to_none in True, False:
            with self.subTest(set_to_none=set_to_none):
                model = Net()
                train(model, self.wrap(model, make(model), steps=12, ranks=2, clip=0.5), other=other, set_to_none=set_to_none)
                self.assert_close(model, twin)

    def test_computed_gradient_of_zero_counts(self):
        model = Net()
        opt = self.wrap(model, optim.SGD(model.parameters(), lr=0.5, weight_decay=1.0), steps=4)
        while not opt.ended:
            model.zero_grad(set_to_none=False)
            (0 * model.loss(*opt.unit)).backward()
            opt.step()
        self.assertTrue(torch.equal(model.head.weight, Net().head.weight / 16))

    def test_unused_head_with_error_feedback(self):
        model = Net()
        opt = self.wrap(model, optim.AdamW(model.parameters()), steps=6, settings={"encoding": "sign"})
        train(model, opt, until=2, other=lambda rank, step: True)
        before = model.other.weight.clone()
        train(model, opt)
        self.assertTrue(torch.equal(model.other.weight, before))

    def test_parameters_outside_of_the_optimizer_stay(self):
        model, twin = Net(), Net()
        model.head.bias.requires_grad = twin.head.bias.requires_grad = False
        make = lambda m: optim.AdamW([{"params": []}, {"params": m.head.parameters()}], lr=0.01)  # noqa: E731
        train_plain(twin, [make(twin)], range(5))
        opt = self.wrap(model, make(model), steps=5)
        train(model, opt)
        self.assert_close(model, twin)
        self.assertEqual(list(opt.state_dict()["state"]), [0])

    def test_schedulers_follow_the_job(self):
        """One process serves two ranks, so it steps the scheduler twice per step. Another one continues in the middle."""
        makers = {
            "cosine with a floor": functools.partial(lr_scheduler.CosineAnnealingLR, T_max=12, eta_min=0.002),
            "one cycle": functools.partial(lr_scheduler.OneCycleLR, max_lr=[0.05, 0.01], total_steps=12, cycle_momentum=False),
            "sequence": lambda o: lr_scheduler.SequentialLR(o, [lr_scheduler.LinearLR(o, 0.1, total_iters=3), lr_scheduler.ExponentialLR(o, 0.8)], [3]),
        }
        for i, (name, make) in enumerate(makers.items()):
            with self.subTest(name):
                twin = Net()
                plain, = of_class("AdamW")(twin)
                train_plain(twin, [plain], range(12), ranks=2, scheduler=make(plain))
                for until in 7, None:
                    model = Net()
                    opt = self.wrap(model, of_class("AdamW")(model), f"scheduled-{i}", steps=12, ranks=2)
                    train(model, opt, until=until, scheduler=make(opt))
                self.assert_close(model, twin)

    def test_schedule_of_the_job(self):
        model, twin, make = Net(), Net(), lambda o: lr_scheduler.StepLR(o, 2, 0.5)
        plain, = of_class("AdamW")(twin)
        train_plain(twin, [plain], range(6), scheduler=make(plain))
        opt = self.wrap(model, of_class("AdamW")(model), steps=6, schedule=make)
        train(model, opt)
        self.assert_close(model, twin)
        self.assertEqual([g["lr"] for g in opt.param_groups], [0.01 / 4, 0.004 / 4])

    def test_groups_that_differ_in_a_switch(self):
        self.check(lambda m: [optim.SGD([{"params": m.head.parameters(), "maximize": True}, {"params": m.body.parameters()}], lr=0.01)])

    def test_scheduler_from_the_scripts_own_checkpoint(self):
        twin = Net()
        plain, = of_class("AdamW")(twin)
        train_plain(twin, [plain], range(10), scheduler=lr_scheduler.ExponentialLR(plain, 0.8))
        saved = None
        for pause, until in (3, 6), (None, None):
            model = Net()
            inner, = of_class("AdamW")(model)
            scheduler = lr_scheduler.ExponentialLR(inner, 0.8)  # of the torch optimizer, before wrap
            opt = self.wrap(model, inner, "own-checkpoint", steps=10)
            if saved:
                opt.load_state_dict(saved[0])
                scheduler.load_state_dict(saved[1])
            train(model, opt, until=pause, scheduler=scheduler)
            saved = copy.deepcopy((opt.state_dict(), scheduler.state_dict()))
            train(model, opt, until=until, scheduler=scheduler)
        self.assert_close(model, twin)

    def test_rates_that_the_loop_sets_and_schedulers_per_epoch(self):
        def loop(model, opt):
            scheduler = lr_scheduler.StepLR(opt, 1, 0.5)
            for step in range(9):
                opt.param_groups[1]["lr"] = 0.001 * step
                model.zero_grad(set_to_none=True)
                model.loss(0, step).backward()
                opt.step()
                if step % 3 == 2:
                    scheduler.step()

        model, twin = Net(), Net()
        loop(twin, of_class("AdamW")(twin)[0])
        with self.assertRaisesRegex(tributary.Refused, "would start over in a restarted process"):
            loop(other := Net(), self.wrap(other, of_class("AdamW")(other), steps=9, recompute=False))
        loop(model, self.wrap(model, of_class("AdamW")(model), steps=9, recompute=False, allow="scheduler-state"))
        self.assert_close(model, twin)

    def test_state_dict_continues_in_torch(self):
        for name in "Adamax", "RMSprop", "Adagrad", "Adadelta":
            with self.subTest(name):
                model, twin = Net(), Net()
                train_plain(twin, of_class(name)(twin), range(10))
                opt = self.wrap(model, of_class(name)(model), steps=5)
                train(model, opt)
                plain, = of_class(name)(model)
                plain.load_state_dict(opt.state_dict())
                train_plain(model, [plain], range(5, 10))
                self.assert_close(model, twin)

    def test_finished_job_with_other_arguments_only_evaluates(self):
        def wrapped(*arguments):
            model = Net()
            with mock.patch.dict(os.environ, TRIBUTARY_RUN_SCRIPT=json.dumps({"arguments": arguments, "accept": False})):
                return model, self.wrap(model, of_class("SGD")(model), "arguments", steps=2)

        trained, opt = wrapped("--data", "a")
        train(trained, opt)
        model, opt = wrapped("--data", "b")
        with mock.patch.dict(os.environ, TRIBUTARY_RUN_SCRIPT=json.dumps({"arguments": ["--data", "b"], "accept": False})):
            batches = opt.loader([0])
            opt.eval()
            self.assert_close(model, trained, 1e-30)
            for trains in opt.step, lambda: list(batches), lambda: list(opt.epochs([0])), lambda: opt.ended:
                with self.assertRaisesRegex(tributary.Invalid, "it had --data a where this run has --data b"):
                    trains()

    def test_length_is_needed_and_ends_the_training(self):
        model = Net()
        with self.assertRaisesRegex(tributary.Invalid, "has no length.*steps="):
            self.wrap(model, optim.AdamW(model.parameters()), steps=None)
        opt = self.wrap(model, optim.AdamW(model.parameters()), steps=1)
        train(model, opt)
        self.assertRaisesRegex(tributary.Refused, "has finished its 1 steps, and the loop goes on", opt.step)
        train(model, self.wrap(model, optim.AdamW(model.parameters()), "resumed", steps=1))
        with self.assertLogs("tributary", "WARNING") as logs:  # A restarted loop may count from 0.
            opt = self.wrap(model, optim.AdamW(model.parameters()), "resumed", steps=2)
            train(model, opt)
            opt.step()
        self.assertIn("step() changes nothing", logs.output[-1])

    def test_finished_job(self):
        model, late = Net(), Net()
        train(model, self.wrap(model, optim.AdamW(model.parameters()), "finished", steps=3))
        with self.assertLogs("tributary", "WARNING") as logs:
            opt = self.wrap(late, optim.AdamW(late.parameters()), "finished", steps=3)
        self.assertIn("has already finished its 3 steps", "".join(logs.output))
        self.assertEqual((opt.ended, opt.version, list(opt.loader(range(100), batch_size=2))), (True, 3, []))
        scheduler = lr_scheduler.StepLR(opt, 1)
        late.loss(0, 0).backward()
        opt.record(loss=1.0)
        opt.step()
        scheduler.step()
        opt.zero_grad()
        opt.eval()
        self.assert_close(late, model, within=1e-30)

    def test_refusals_name_the_cause(self):
        class Custom(optim.SGD):
            def step(self, closure=None):
                pass

        model = Net()
        every = list(model.parameters())
        cases = [
            (optim.Rprop(every), "Rprop"),
            (optim.SparseAdam(every), "tributary.Embedding"),
            (Custom(every, lr=0.1), "Custom"),
            (optim.Adam(every, maximize=True), "maximize=True"),
            ([optim.SGD(every, lr=0.1), optim.Adam(model.head.parameters())], "head.weight is in two"),
            (optim.SGD(Net().parameters(), lr=0.1), "not the model's"),
            (optim.NAdam(every, decoupled_weight_decay=True), "decoupled_weight_decay=True"),
        ]
        if hasattr(optim, "Muon"):
            cases.append((optim.Muon([model.head.weight], ns_steps=3), "ns_steps=3"))
        for optimizer, text in cases:  # Without rule=, the workers would run the optimizers that the servers lack.
            with self.subTest(text), self.assertRaisesRegex(tributary.Invalid, text):
                self.wrap(model, optimizer, steps=1, rule="sam")
        with self.assertRaisesRegex(TypeError, "no argument lr="):
            self.wrap(model, optim.Adam(every), lr=0.1)
        opt = self.wrap(model, optim.Adamax(every), steps=5)
        with self.assertRaisesRegex(tributary.Invalid, "cycle_momentum=False"):
            train(model, opt, scheduler=lr_scheduler.OneCycleLR(opt, 0.1, total_steps=5))


if __name__ == "__main__":
    unittest.main()
