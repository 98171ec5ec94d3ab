"""Options of newer versions of torch: unknown values in an optimizer, and gradients with a type of their own."""

import contextlib
import itertools
import unittest
from unittest import mock

import torch

import tributary
from cluster import Cluster
from tributary._base.arguments import IGNORED
from tributary._federated.corrections import _Parameter
from tributary._wrap.torch_rules import TRANSLATIONS, Untranslatable, translate

NAMES = (f"newer-{i}" for i in itertools.count())
WIDER, NARROWER = (torch.bfloat16, torch.float32), (torch.float32, torch.bfloat16)  # of a parameter and its gradient


def network(dtype=torch.float32, grad_dtype=None):
    torch.manual_seed(0)
    model = torch.nn.Linear(16, 4, bias=False).to(dtype)
    if grad_dtype:
        model.weight.grad_dtype = grad_dtype
    return model


def backward(model):
    """Accumulates two gradients, whose sum has digits that bfloat16 lacks."""
    for x in torch.randn(2, 8, 16, generator=torch.Generator().manual_seed(1)):
        loss = model(x.to(model.weight.dtype)).float().square().mean()
        loss.backward()
    return loss


def train(model, opt, steps=2):
    for _ in range(steps):
        opt.zero_grad()
        backward(model)
        opt.step()
    return model.weight.detach()


def sgd(model):
    return torch.optim.SGD(model.parameters(), lr=0.25, momentum=0.5)


def setUpModule():
    global cluster
    cluster = Cluster()


def tearDownModule():
    cluster.close()


def wrap(model, optimizer, steps=2, **options):
    return contextlib.closing(tributary.wrap(model, optimizer, next(NAMES), steps=steps, nats=cluster.nats, **options))


class UnknownValues(unittest.TestCase):
    def test_no_option_takes_an_unknown_name(self):
        classes = [getattr(torch.optim, name[6:], None) for name in TRANSLATIONS if name.startswith("torch.")]
        for cls in filter(None, classes):
            optimizer = cls(network().parameters(), lr=0.1)
            for key in optimizer.defaults.keys() - set(IGNORED):
                with self.subTest(cls=cls, key=key), self.assertRaisesRegex(Untranslatable, f"{key}='new'"):
                    translate(optimizer, {**optimizer.param_groups[0], key: "new"})

    def test_annotations_are_not_evaluated(self):
        class Annotated(torch.optim.SGD):
            def step(self, closure: OnlyForTypeCheckers = None):  # noqa: F821
                super().step(closure)

        class Halving(torch.optim.lr_scheduler.StepLR):
            def step(self, epoch: OnlyForTypeCheckers = None):  # noqa: F821
                super().step()

        model, twin = network(), network()
        Halving(optimizer := Annotated(model.parameters(), lr=0.1), 100)
        with wrap(model, optimizer) as opt:
            self.assertTrue(torch.equal(train(model, opt), train(twin, Annotated(twin.parameters(), lr=0.1))))

    def test_muon_with_another_scaling_makes_the_step_of_torch(self):
        def muon(model, scaling):
            return torch.optim.Muon([{"params": model.parameters(), "adjust_lr_fn": scaling}], lr=0.02)

        for scaling in None, "original", "match_rms_adamw":
            optimizer = muon(network(), scaling)
            self.assertEqual(translate(optimizer, optimizer.param_groups[0])[1]["match_rms_adamw"], scaling == "match_rms_adamw")
        model, twin = network(), network()
        with mock.patch("torch.optim._muon._adjust_lr", lambda lr, *_: lr / 2), wrap(model, muon(model, "half")) as opt:
            self.assertTrue(torch.equal(train(model, opt), train(twin, muon(twin, "half"))))


@unittest.skipUnless(hasattr(torch.Tensor, "grad_dtype"), "NOT RUN: this torch has no grad_dtype")
class GradientTypes(unittest.TestCase):
    def test_optimizer_in_the_workers(self):
        for types, encoding in itertools.product((WIDER, NARROWER), ("f32", "native")):
            model, twin = network(*types), network(*types)
            ours, plain = sgd(model), sgd(twin)
            with self.subTest(types), wrap(model, ours, rule="external", settings={"chunk": 64, "encoding": encoding}) as opt:
                self.assertTrue(torch.equal(train(model, opt), train(twin, plain)))
                torch.testing.assert_close(ours.state[model.weight], plain.state[twin.weight], rtol=0, atol=0)

    def test_servers_get_all_digits_of_a_bundle(self):
        model, twin = network(*WIDER), network(*WIDER)
        backward(twin)
        with wrap(model, sgd(model), ranks=2, settings={"chunk": 64, "encoding": "native", "bundle": 2}) as opt:
            train(model, opt)  # These are the two ranks of the first step.
            self.assertTrue(torch.equal(opt.state_dict()["state"][0]["momentum_buffer"], twin.weight.grad))

    def test_rules_with_closures(self):
        def result(model):
            opt = tributary.Optimizer(model, next(NAMES), steps=2, nats=cluster.nats, lr=0.01, rule=rule)
            with contextlib.closing(opt):
                while not opt.ended:
                    opt.step(lambda: backward(model))
            return model.weight

        for rule in "sam", "adahessian":
            with self.subTest(rule):
                torch.testing.assert_close(result(network(grad_dtype=torch.float64)), result(network()))

    def test_diloco_does_not_round_the_outer_gradient(self):
        for types in WIDER, NARROWER:
            model, twin = network(*types), network(*types)
            inner = sgd(model)
            job = tributary.DiLoCo(model, inner, job=next(NAMES), every=2, steps=1, nats=cluster.nats, lr=1, momentum=0, nesterov=False)
            with self.subTest(types), contextlib.closing(job):
                torch.testing.assert_close(train(model, inner), train(twin, sgd(twin)), rtol=0, atol=torch.finfo(types[0]).eps)
                self.assertTrue(job.ended)
                self.assertEqual(model.weight.grad_dtype, types[1])

    def test_federated_correction_of_an_unused_parameter(self):
        weight = network(*WIDER).weight
        shift = torch.rand(weight.numel())
        _Parameter("weight", weight, slice(None), [None, shift.numpy(), None], 0).correct(1)
        self.assertTrue(torch.equal(weight.grad.flatten(), shift))
