"""Weight decay and momentum that follow a schedule, timm's optimizers, and tensors whose first gradient comes late."""

import copy
import importlib.util
import itertools
import unittest
from unittest import mock

import torch
from torch import optim
from torch.optim import lr_scheduler

import cycling
import idioms
import test_differential
import test_run
import test_wrap
import tributary
from cluster import SOAK, Cluster, long
from test_differential import TOLERANCE, Run
from test_wrap import Net, groups, of_class, train, train_plain
from timm_optimizers import Lamb, Lion


def one_cycle(optimizer):
    return lr_scheduler.OneCycleLR(optimizer, 0.01, total_steps=13)


class ByHand:
    """Sets options of the first group after each step, from functions of the step."""

    def __init__(self, optimizer, **options):
        self.group, self.options, self.steps = optimizer.param_groups[0], options, 0

    def step(self):
        self.steps += 1
        self.group.update({key: f(self.steps) for key, f in self.options.items()})


class OneProcess(unittest.TestCase):
    names = itertools.count()
    wrap, assert_close, check = test_wrap.Wrap.wrap, test_wrap.Wrap.assert_close, test_wrap.Wrap.check

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(servers=2)
        cls.addClassCleanup(cls.cluster.close)

    def follows(self, make, schedule, ranks=1, clip=None, **options):
        model, twin = Net(), Net()
        inner, plain = make(model), make(twin)
        train_plain(twin, plain, range(12), ranks, schedule(plain[0]), clip=clip)
        opt = self.wrap(model, inner, steps=12, ranks=ranks, clip=clip, **options)
        with self.assertNoLogs("tributary"):
            train(model, opt, scheduler=schedule(inner[0]))
        self.assert_close(model, twin)

    def test_one_cycle_with_two_ranks(self):
        self.follows(of_class("AdamW", amsgrad=True), one_cycle, ranks=2, clip=0.5)

    def test_overlap(self):
        self.follows(of_class("AdamW"), one_cycle, overlap=True)

    def test_lost_server_changes_no_bit(self):
        """With one replica the job returns to its checkpoint, and with two the backup takes over."""
        results = []
        for replicas, kills in (1, False), (1, True), (2, True):
            self.cluster = Cluster(servers=2)
            self.addCleanup(self.cluster.close)
            model = Net()
            opt = self.wrap(model, of_class("AdamW")(model), steps=12, replicas=replicas, settings={"chunk": 64, "shards": 2, "checkpoint": {"every": 4}})
            scheduler = one_cycle(opt)
            train(model, opt, until=7, scheduler=scheduler)
            if kills:
                self.cluster.kill("ps-2")
                self.cluster.serve("ps-2")
            train(model, opt, scheduler=scheduler)
            results.append(test_differential.weights(model))
        self.assertEqual(results, results[:1] * 3)

    def test_momentum_passes_through_zero(self):
        for make in of_class("SGD", momentum=0.9, nesterov=True), of_class("RMSprop", momentum=0.5, centered=True, eps=1e-3):
            self.follows(make, lambda o: ByHand(o, momentum=lambda t: t % 3 / 4, weight_decay=lambda t: t / 10))

    def test_constant_values_send_nothing(self):
        model = Net()
        opt = self.wrap(model, of_class("AdamW")(model), steps=3)
        with mock.patch.object(opt.session._worker, "send", wraps=opt.session._worker.send) as send:
            train(model, opt, until=2)
        self.assertIn("push", str(send.call_args_list))
        self.assertNotRegex(str((send.call_args_list, opt._loop.notes.of_rank())), "overrides|decay|moment")

    def test_own_checkpoint_describes_the_same_job(self):
        twin, saved = Net(), None
        plain = of_class("Adam")(twin)
        train_plain(twin, plain, range(12), scheduler=one_cycle(plain[0]))
        for until in 1, 5, None:
            model = Net()
            inner, = of_class("Adam")(model)
            scheduler = one_cycle(inner)
            if saved:
                inner.load_state_dict(saved[0])
                vars(scheduler).update(saved[1])
            opt = self.wrap(model, inner, "resumed", steps=12)
            train(model, opt, until=until, scheduler=scheduler)
            saved = copy.deepcopy(opt.state_dict()), {"last_epoch": scheduler.last_epoch}
            opt.close()
        self.assert_close(model, twin)

    def test_values_that_differ_between_ranks(self):
        model = Net()
        opt = self.wrap(model, of_class("AdamW")(model), steps=3, ranks=2, keep=[])  # Otherwise the job keeps the scheduler's count.
        with self.assertLogs("tributary") as logs:
            train(model, opt, scheduler=ByHand(opt, weight_decay=float))
        self.assertIn("step 1 had the weight decay 2, and this process computes 3", logs.output[0])

    def test_refused_changes(self):
        for name, change, options, text in [
            ("SGD", {"momentum": 0.9}, {}, "no momentum buffer"),
            ("SGD", {"weight_decay": 0.2}, {"rule": "lion"}, "only SGD, Adam"),
            ("Adam", {"betas": (0.9, 0.9)}, {}, "the first of betas"),
            ("Adam", {"betas": (1.0, 0.999)}, {}, "below 1"),
            ("Adam", {"weight_decay": float("nan")}, {}, "at least 0"),
            ("Adam", {"weight_decay": 0.2}, {"schedule": lambda o: lr_scheduler.StepLR(o, 1)}, "schedule of its own"),
        ]:
            model = Net()
            opt = self.wrap(model, getattr(optim, name)(model.parameters(), lr=0.1), steps=2, **options)
            opt.param_groups[0].update(change)
            with self.subTest(text), self.assertRaisesRegex(tributary.Invalid, text):
                train(model, opt)

    def test_late_first_gradient(self):
        model = Net()
        with self.assertNoLogs("tributary"):
            train(model, self.wrap(model, of_class("Adam")(model), steps=12), other=lambda rank, step: step >= 10)

    def test_timm(self):
        self.check(lambda model: [Lion(groups(model), lr=0.003)])
        self.check(lambda model: [Lamb(groups(model), lr=0.01, max_grad_norm=0.5)])
        model = Net()
        for optimizer, text in [(Lamb(groups(model), trust_clip=True), "trust_clip=True"), (Lion(groups(model), caution=True), "caution=True"),
                                ([Lamb(groups(model.body)), Lion(model.head.parameters())], "max_grad_norm=None")]:
            with self.assertRaisesRegex(tributary.Invalid, text):
                self.wrap(model, optimizer, steps=1, rule="sam")
            self.assertEqual(self.wrap(model, optimizer, steps=1).session.rule, "external")

    def test_lamb_continues_from_the_jobs_state(self):
        for make in (lambda m: Lamb(m.parameters(), lr=0.01, max_grad_norm=0.5), lambda m: Lamb(groups(m), max_grad_norm=None, always_adapt=True)):
            model, twin = Net(), Net()
            train_plain(twin, [make(twin)], range(10))
            opt, after = self.wrap(model, make(model), steps=5), make(model)
            train(model, opt)
            after.load_state_dict(opt.state_dict())
            opt.close()
            train_plain(model, [after], range(5, 10))
            self.assert_close(model, twin)


class TwoProcesses(unittest.TestCase):
    setUp, case = test_differential.Differential.setUp, test_differential.Differential.case

    @long
    def test_idioms_equal_torch_and_survive_a_kill(self):
        cases = dict(idioms.OF_TIMM)
        schedules, optimizers = idioms.SCHEDULES.items(), idioms.SCHEDULED_OPTIMIZERS.items()
        for (name, idiom), (rule, line) in itertools.product(schedules, optimizers) if SOAK else zip(schedules, itertools.cycle(optimizers)):
            cases[f"{name}, {rule}"] = idiom._replace(optimizer=f"{line}\n{idiom.optimizer}")
        for seed, (name, idiom) in enumerate(cases.items()):
            with self.subTest(name):
                self.assertEqual(self.case(seed, idiom).check(), "equal")

    @long
    def test_late_layer(self):
        case = self.case(more=idioms.LATE_LAYER)
        calm, killed = Run(case, "calm"), Run(case, "killed", ((0,), 9, "after"))
        torch.testing.assert_close(calm.read("result"), [case.plain(calm.read("batch"))], atol=TOLERANCE, rtol=0)
        self.assertEqual(killed.read("result"), calm.read("result"))

    def test_drill(self):
        counted = idioms.Idiom(setup="n = 0", before_forward=f"n += 1; {idioms.DECAY} = n / 100")
        self.assertIn("has the weight decay 0.01 instead of 0.14", Run(self.case(more=counted), "counted", drill=[13]).differs)
        self.assertIn("computes the same", Run(self.case(more=idioms.SCHEDULES["one cycle"]), "sound", drill=[13]).said)


@long
class Launched(test_run.Launch):
    def check(self, kind):
        """Each process has its own worker or shares one. A killed process is replaced by its sibling, or restarted."""
        results = []
        for flags, fault in [("-n 2", ""), ("--ranks 2", "kill 0"), ("-n 2 --max-restarts 0", "kill 0"),
                             ("-n 2 --machines 1", ""), ("-n 2 --machines 1 --max-restarts 0", "kill 0"), ("-n 2 --machines 1", "kill 1")]:
            with self.subTest(flags, fault=fault):
                self.env["FAULT"] = fault
                out = self.run_to_end("--fresh", *flags.split(), cycling.__file__, kind)
                self.assertNotRegex(out, "this process computes|one worker per process|cannot use its launcher's worker")
                self.assertEqual((self.dir / "hit").exists(), bool(fault))
                (self.dir / "hit").unlink(missing_ok=True)
                results.append(torch.load(self.dir / "model.pt"))
                (self.dir / "model.pt").unlink()
                torch.testing.assert_close(results[-1], cycling.plain().state_dict(), atol=1e-5, rtol=0)
                torch.testing.assert_close(results[-1], results[0], atol=0, rtol=0)

    def test_loop(self):
        self.check("loop")

    @unittest.skipUnless(importlib.util.find_spec("transformers"), "NOT RUN: transformers is not installed")
    def test_trainer(self):
        self.check("trainer")


if __name__ == "__main__":
    unittest.main()
