"""The script's own code in an optimizer runs in the workers, or is refused."""

import functools
import types
import unittest
from unittest import mock

import torch
from torch import optim

import tributary
from own_optimizers import Layers, Lookahead, train, train_plain, weights
from test_external import WithJobs, nothing
from tributary._checks.optimizers.own_code import OwnCode
from tributary._wrap.torch_rules import translated_class


def disguised(function):
    @functools.wraps(function)
    def step(*args, **options):
        return function(*args, **options)

    return step


def hook(optimizer, args, options):
    pass


def adamw(cls=optim.AdamW):
    return cls([torch.zeros(1, requires_grad=True)])


class Finds(unittest.TestCase):
    def found(self, optimizer):
        return OwnCode([optimizer], [translated_class(optimizer)]).find(adamw())

    def test_nothing_in_plain_optimizers(self):
        class Named(optim.AdamW):
            def state_dict(self):
                return {}

        for optimizer in adamw(), adamw(Named), optim.SGD(adamw().param_groups[0]["params"], lr=0.1):
            optim.lr_scheduler.StepLR(optimizer, 1)
            self.assertIsNone(self.found(optimizer))

    def test_replaced_step(self):
        class Disguised(optim.AdamW):
            step = disguised(optim.AdamW.step)

        on_instance, under_scheduler, partial = adamw(), adamw(), adamw()
        on_instance.step = disguised(on_instance.step)
        under_scheduler.step = types.MethodType(disguised(optim.AdamW.step), under_scheduler)
        optim.lr_scheduler.StepLR(under_scheduler, 1)
        partial.step = functools.partial(hook, partial, (), {})
        for optimizer in on_instance, under_scheduler, partial, adamw(Disguised):
            self.assertRegex(self.found(optimizer), r"own step\(\) of \w+ is not run")
        with mock.patch.object(optim.AdamW, "step", disguised(optim.AdamW.step)):
            self.assertRegex(self.found(adamw()), r"own step\(\) of AdamW")

    @unittest.skipUnless(hasattr(optim.AdamW, "_init_group"), "this torch has no such helper")
    def test_overridden_helper(self):
        class Helped(optim.AdamW):
            def _init_group(self, *args):
                return super()._init_group(*args)

        self.assertRegex(self.found(adamw(Helped)), r"own _init_group\(\) of Helped")

    def test_hooks(self):
        optimizer, result = adamw(), adamw()
        own_code = OwnCode([optimizer], [translated_class(optimizer)])
        of_torch = optim.Optimizer.__init__.__globals__
        for register, text in [
            (optimizer.register_step_pre_hook, "hook hook of AdamW is not run"),
            (optimizer.register_step_post_hook, "hook hook of AdamW is not run"),
            (result.register_step_post_hook, "around each rank's push"),
            (of_torch["register_optimizer_step_pre_hook"], "around each rank's push"),
        ]:
            with register(hook):
                self.assertIn(text, own_code.find(result))
            self.assertIsNone(own_code.find(result))


class Chooses(WithJobs):
    servers = 1

    def replaced(self, model):
        optimizer = optim.SGD(model.parameters(), lr=0.1)
        optimizer.step = disguised(optimizer.step)
        return optimizer

    def test_own_code_runs_in_the_workers(self):
        model = Layers()
        self.assertEqual(self.wrap(model, self.replaced(model)).session.rule, "external")

    def test_hook_on_the_result(self):
        def shrink(optimizer, *_):
            optimizer.param_groups[0]["params"][0].data.mul_(0.9)

        model, twin = Layers(), Layers()
        opt = tributary.wrap(model, optim.SGD(model.parameters(), lr=0.1), self.job, steps=4, ranks=2, nats=self.cluster.nats)
        self.addCleanup(opt.close)
        plain = optim.SGD(twin.parameters(), lr=0.1)
        for optimizer in opt, plain:
            optimizer.register_step_post_hook(shrink)
        self.assertEqual(weights(train(model, [], opt, None, nothing)), weights(train_plain(twin, [plain], 4, before_step=nothing)))

    def test_a_stored_job_keeps_its_rule(self):
        model = Layers()
        self.wrap(model, optim.SGD(model.parameters(), lr=0.1)).close()
        self.assertEqual(self.wrap(model, self.replaced(model), allow="step-code").session.rule, "sgd")
        with self.assertRaisesRegex(tributary.Refused, r'step\(\) of SGD is not run.*rule="external".*step-code'):
            self.wrap(model, self.replaced(model))

    def test_code_that_comes_later_is_refused(self):
        model = Layers()
        optimizer = optim.SGD(model.parameters(), lr=0.1)
        opt = self.wrap(model, optimizer, steps=4)
        train(model, [], opt, 2, nothing)
        optimizer.step = disguised(optimizer.step)
        with self.assertRaisesRegex(tributary.Refused, r'step\(\) of SGD is not run.*rule="external"'):
            train(model, [], opt, None, nothing)

    def test_no_advice_of_a_rule_that_the_job_cannot_have(self):
        tables = torch.nn.Sequential(tributary.Embedding(4), torch.nn.Linear(4, 1))
        for model, rule, why in (tables, None, "embedding tables"), (Layers(), "sam", 'rule="sam"'):
            self.new_job()
            with self.assertRaisesRegex(tributary.Refused, f"as they must with {why}") as refused:
                self.wrap(model, self.replaced(model), rule=rule)
            self.assertNotIn("external", str(refused.exception))

    def test_wrapper_around_the_result(self):
        model = Layers()
        opt = self.wrap(model, optim.SGD(model.parameters(), lr=0.5), ranks=1)
        outer = Lookahead(opt)
        with self.assertRaisesRegex(tributary.Refused, r"pass the wrapper to wrap\(\)"):
            while not opt.ended:
                opt.zero_grad()
                model(*opt.unit).backward()
                outer.step()

    def test_wrapper_that_changes_gradients(self):
        model = Layers()
        opt = self.wrap(model, optim.SGD(model.parameters(), lr=0.5), steps=1)
        weight = model.layers[0].weight
        with self.assertRaisesRegex(tributary.Refused, r"such as LARC, pass the wrapper to wrap\(\)"):
            train(model, [], opt, before_step=lambda *_: weight.grad.mul_(weight.detach().norm() / weight.grad.norm()))


if __name__ == "__main__":
    unittest.main()
