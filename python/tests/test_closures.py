"""Rules that need more than one gradient, beside plain torch loops of their formulas."""

import copy
import itertools
import os
import signal
import tempfile
import unittest
from unittest import mock

import numpy as np
import torch
from torch.nn import functional

import tributary
from cluster import Cluster, until
from test_kills import Script

torch.set_num_threads(1)
UPDATES = 20
X = torch.randn(50, 1, 4, 4, generator=torch.Generator().manual_seed(0))
Y = X.flatten(1)[:, :3].argmax(1)
DATA = torch.utils.data.TensorDataset(X, Y)


def network(*middle):
    torch.manual_seed(1)
    return torch.nn.Sequential(torch.nn.Conv2d(1, 2, 3), *middle, torch.nn.Tanh(), torch.nn.Flatten(), torch.nn.Linear(8, 3))


def batch(rank, step):
    chosen = torch.randperm(50, generator=torch.Generator().manual_seed(100 * step + rank))[:16]
    return X[chosen], Y[chosen]


def flat(tensors):
    return torch.cat([t.detach().reshape(-1) for t in tensors])


def logits_at(w, x):
    """The function of network(), of a flat vector of parameters."""
    hidden = functional.conv2d(x.double(), w[:18].view(2, 1, 3, 3), w[18:20]).tanh().flatten(1)
    return functional.linear(hidden, w[20:44].view(3, 8), w[44:])


def loss_at(w, x, y):
    return functional.cross_entropy(logits_at(w, x), y)


def gradient(f, w):
    return torch.autograd.functional.vjp(f, w)[1]


class Plain:
    """The derivatives of one update of a job with two ranks, in float64."""

    def __init__(self, step):
        self.batches = [batch(rank, step) for rank in range(2)]

    def mean(self, of):
        return sum(of(rank, *b) for rank, b in enumerate(self.batches)) / 2

    def grad(self, w):
        return self.mean(lambda _, x, y: gradient(lambda w: loss_at(w, x, y), w))

    def hvps(self, w, z):
        return [torch.autograd.functional.vhp(lambda w: loss_at(w, x, y), w, z)[1] for x, y in self.batches]


class Base(unittest.TestCase):
    names = itertools.count()

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(servers=2)
        cls.addClassCleanup(cls.cluster.close)

    def options(self, **options):
        return {"job": f"job-{next(self.names)}", "nats": self.cluster.nats, "steps": UPDATES, "ranks": 2, "settings": {"chunk": 16}, **options}

    def optimizer(self, model, **options):
        opt = tributary.Optimizer(model, **self.options(**options))
        self.addCleanup(opt.close)
        return opt


class Rules(Base):
    def check(self, update, returned=lambda loss, logits: loss, make=None, full=False, **options):
        """Trains with the rule, and then with update(w, t, Plain), which returns the next parameters."""
        model = network()
        w = flat(model.parameters()).double()
        opt = make(model) if make else self.optimizer(model, **options)
        self.vectors, self.seeds, ask = {}, {}, opt.session._query

        def spy(*args):
            query = ask(*args)
            if query and query["what"] == "hvp":
                self.vectors[step + 1] = flat(torch.tensor(opt.session._views(0)[n]) for n, _ in model.named_parameters()).double()
            if query and query["what"] == "hess_grad":
                self.seeds[step + 1, rank] = query["seed"]
            return query

        def closure(x, y):
            opt.zero_grad()
            logits = model(x)
            loss = functional.cross_entropy(logits, y)
            loss.backward()
            return returned(loss, logits)

        with mock.patch.object(opt.session, "_query", spy):
            while not opt.ended:
                rank, step = opt.unit
                more = {"full": lambda: closure(X[rank::2], Y[rank::2])} if full else {}
                opt.step(lambda: closure(*batch(rank, step)), **more)
                if hasattr(self, "scheduler"):
                    self.scheduler.step()
        start = w
        for t in range(1, UPDATES + 1):
            w = update(w, t, Plain(t - 1))
        self.assertGreater((w - start).abs().max(), 1e-2)
        self.assertLess((w - flat(model.parameters())).abs().max(), 1e-5)
        self.assertEqual((opt.steps, opt.version), (UPDATES, UPDATES))

    def test_sam(self):
        self.check(lambda w, t, p: w - 0.1 * p.grad(w + 0.2 * functional.normalize(p.grad(w), dim=0)), rule="sam", rho=0.2, lr=0.1)

    def test_sam_without_the_norm(self):
        self.check(lambda w, t, p: w - 0.1 * p.grad(w + 0.2 * p.grad(w)), rule="sam", rho=0.2, normalize=False, base_hyper={"lr": 0.1})

    def test_sam_of_each_rank(self):
        def own(w, x, y):
            return gradient(lambda w: loss_at(w, x, y), w + 0.2 * functional.normalize(gradient(lambda w: loss_at(w, x, y), w), dim=0))

        self.check(lambda w, t, p: w - 0.1 * p.mean(lambda _, x, y: own(w, x, y)), rule="sam", rho=0.2, lr=0.1, sync_perturbation=False)

    def test_sam_around_a_wrapped_optimizer_with_groups_and_a_scheduler(self):
        def adamw(first, second):
            inner = torch.optim.AdamW([{"params": first}, {"params": second, "lr": 0.02, "weight_decay": 0.3}], lr=0.01)
            return inner, torch.optim.lr_scheduler.StepLR(inner, 7, 0.5)

        def make(model):
            inner, self.scheduler = adamw(model[0].parameters(), model[-1].parameters())
            opt = tributary.wrap(model, inner, **self.options(rule="sam", rho=0.2))
            self.addCleanup(opt.close)
            return opt

        parts = flat(network().parameters()).double().split([20, 27])
        inner, scheduler = adamw([parts[0].clone()], [parts[1].clone()])
        parts = [g["params"][0] for g in inner.param_groups]

        def update(w, t, p):
            parts[0].grad, parts[1].grad = p.grad(w + 0.2 * functional.normalize(p.grad(w), dim=0)).split([20, 27])
            inner.step()
            scheduler.step()
            return flat(parts)

        self.check(update, make=make)

    def test_extragradient_through_wrap(self):
        def make(model):
            opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.3), **self.options(rule="extragradient"))
            self.addCleanup(opt.close)
            return opt

        self.check(lambda w, t, p: w - 0.3 * p.grad(w - 0.3 * p.grad(w)), make=make)

    def test_runge_kutta(self):
        def update(w, t, p):
            a = p.grad(w)
            b = p.grad(w - 0.15 * a)
            c = p.grad(w - 0.15 * b)
            return w - 0.3 * (a + 2 * b + 2 * c + p.grad(w - 0.3 * c)) / 6

        self.check(update, rule="runge_kutta", order=4, lr=0.3)

    def test_spider(self):
        kept = {}

        def update(w, t, p):
            kept["v"] = gradient(lambda w: loss_at(w, X, Y), w) if t % 6 == 1 else kept["v"] + p.grad(w) - p.grad(kept["w"])
            kept["w"] = w
            return w - 0.05 * functional.normalize(kept["v"], dim=0)

        self.check(update, full=True, rule="spider", period=6, lr=0.05)

    def test_spider_takes_all_examples_from_the_loader(self):
        model = network()
        w = flat(model.parameters()).double()
        opt = self.optimizer(model, rule="spider", period=1, normalized=False, lr=0.3, steps=4, ranks=3)
        for x, y in opt.loader(DATA, batch_size=7, seed=0):
            opt.step(lambda: functional.cross_entropy(model(x), y), examples=len(x))
        for _ in range(4):
            w = w - 0.3 * gradient(lambda w: loss_at(w, X, Y), w)
        self.assertLess((w - flat(model.parameters())).abs().max(), 1e-5)

    def test_dot(self):
        u = {"task": 0, "kd": 0}

        def update(w, t, p):
            u["task"] = 0.825 * u["task"] + p.grad(w) + 5e-4 * w
            u["kd"] = 0.975 * u["kd"] + p.mean(lambda _, x, y: gradient(lambda w: logits_at(w, x).pow(2).mean(), w))
            return w - 0.05 * (u["task"] + u["kd"])

        self.check(update, returned=lambda loss, logits: (loss, logits.pow(2).mean()), rule="dot")

    def test_adahessian(self):
        s = {"m": 0, "h": 0}

        def update(w, t, p):
            d = sum(hz.abs() for hz in p.hvps(w, self.vectors[t])) / 2
            d[:18] = d[:18].view(2, 9).mean(1).repeat_interleave(9)
            s["m"], s["h"] = 0.9 * s["m"] + 0.1 * p.grad(w), 0.999 * s["h"] + 0.001 * d * d
            return w - 0.02 / (1 - 0.9 ** t) * s["m"] / ((s["h"] / (1 - 0.999 ** t)).sqrt() + 1e-4)

        self.check(update, rule="adahessian", lr=0.02)
        self.assertEqual({tuple(z.abs().unique().tolist()) for z in self.vectors.values()}, {(1.0,)})
        self.assertEqual(len({tuple(z.tolist()) for z in self.vectors.values()}), UPDATES)

    def test_oasis(self):
        s = {"eta": 0.02, "theta": float("inf")}

        def update(w, t, p):
            h = self.vectors[t] * sum(p.hvps(w, self.vectors[t])) / 2
            s["D"] = h if t == 1 else 0.999 * s["D"] + 0.001 * h
            scale, g = s["D"].abs().clamp(min=0.1), p.grad(w)
            if t > 1:
                bound = (scale * (w - s["w"]) ** 2).sum().sqrt() / (2 * ((g - p.grad(s["w"])) ** 2 / scale).sum().sqrt())
                eta = min((1 + s["theta"]) ** 0.5 * s["eta"], float(bound))
                s["eta"], s["theta"] = eta, eta / s["eta"]
            s["w"] = w
            return w - s["eta"] * g / scale

        self.check(update, rule="oasis", lr=0.02, alpha=0.1)

    def test_sophia(self):
        s = {"m": 0, "h": 0}

        def sampled(w, x, seed):
            uniform = torch.rand(len(x), 1, generator=torch.Generator().manual_seed(seed))
            labels = torch.searchsorted(logits_at(w, x).softmax(1).cumsum(1), uniform.double())[:, 0]
            return gradient(lambda w: loss_at(w, x, labels), w)

        def update(w, t, p):
            s["m"] = 0.965 * s["m"] + 0.035 * p.grad(w)
            moved = w * (1 - 0.01 * 0.1) - 0.01 * (s["m"] / (0.04 * 40000 * s["h"] + 1e-15)).clamp(-1, 1)
            if t % 3 == 1:
                s["h"] = 0.99 * s["h"] + 0.01 * p.mean(lambda rank, x, y: sampled(w, x, self.seeds[t, rank])) ** 2
            return moved

        self.check(update, rule="sophia_g", lr=0.01, hessian_interval=3, batch_tokens=40000)
        self.assertEqual(len(set(self.seeds.values())), 14)

    def test_cgo(self):
        def direction(w, x, y):  # the convolution maximizes
            g = gradient(lambda w: loss_at(w, x, y), w)
            b = torch.autograd.functional.hessian(lambda w: loss_at(w, x, y), w)[20:, :20]
            dx = torch.linalg.solve(torch.eye(27) + 0.25 * b @ b.T, g[20:] + 0.5 * b @ g[:20])
            return torch.cat([0.5 * b.T @ dx - g[:20], dx])

        def make(model):
            return self.optimizer(model, rule="cgo", lr=0.1, alpha=0.5, param_groups=[{"params": model[0].parameters(), "maximize": True}])

        self.check(lambda w, t, p: w - 0.1 * p.mean(lambda _, x, y: direction(w, x, y)), make=make)

    def test_second_derivatives_of_attention(self):
        model = torch.nn.TransformerEncoderLayer(4, 2, 8, batch_first=True)
        before = flat(model.parameters())
        opt = self.optimizer(model, rule="adahessian", steps=1, ranks=1)
        opt.seed_unit(0)
        opt.step(lambda: (model(X[:4, 0]) - X[4:8, 0]).pow(2).mean())
        self.assertFalse(torch.equal(before, flat(model.parameters())))


class Habits(Base):
    def test_a_step_without_a_closure_is_refused(self):
        for options in ({"rule": "sam"}, {"rule": "sam", "sync_perturbation": False}, {"rule": "adahessian"}):
            model = network()
            opt = self.optimizer(model, **options)
            functional.cross_entropy(model(X), Y).backward()
            with self.assertRaisesRegex(tributary.Invalid, r"needs a closure:\n +def closure\(\).*\n +opt.step\(closure\)"):
                opt.step()

    def test_a_closure_that_lacks_something_is_refused_and_can_be_corrected(self):
        model = network()
        for rule, text in (("dot", "return task_loss, distillation_loss"), ("spider", "opt.loader"), ("sophia_g", "return loss, logits")):
            opt = self.optimizer(model, rule=rule, ranks=1, recompute=False)

            def pair():
                logits = model.forward(X)  # without the model's hooks
                return functional.cross_entropy(logits, Y), logits if rule == "sophia_g" else logits.mean()

            with self.assertRaisesRegex(tributary.Invalid, text):
                opt.step(lambda: pair()[0])
            opt.step(pair, full=pair)
            self.assertEqual(opt.version, 1)

    def test_diloco_refuses_such_rules(self):
        model = network()
        with self.assertRaisesRegex(tributary.Invalid, "sam needs the loss of a batch more than once"):
            tributary.DiLoCo(model, torch.optim.SGD(model.parameters(), lr=0.1), every=2, **self.options(rule="sam"))

    def test_batch_norm_counts_once_and_random_numbers_repeat(self):
        for options in ({"rule": "runge_kutta", "order": 4}, {"rule": "sam", "sync_perturbation": False}, {"rule": "oasis"}):
            model, draws = network(torch.nn.BatchNorm2d(2)), []
            opt = self.optimizer(model, steps=3, ranks=1, **options)
            for x, y in opt.loader(DATA, batch_size=8, seed=0):
                twin, before = copy.deepcopy(model), len(draws)
                twin(x)

                def closure():
                    draws.append((torch.rand(()).item(), np.random.rand()))
                    return functional.cross_entropy(model(x), y)

                opt.step(closure)
                self.assertEqual(len(set(draws[before:])), 1)
                self.assertTrue(torch.equal(model[1].running_var, twin[1].running_var))
            self.assertGreater(len(draws), 3)
            self.assertEqual((len(set(draws)), model[1].num_batches_tracked), (3, 3))

    def test_the_loop_never_sees_perturbed_parameters(self):
        model, seen = network(), {}
        opt = self.optimizer(model, rule="sam", steps=3)
        for x, y in opt.loader(DATA, batch_size=8, seed=0):
            seen.setdefault(opt.unit[1], []).append(tuple(flat(model.parameters()).tolist()))
            opt.step(lambda: functional.cross_entropy(model(x), y))
        self.assertEqual([(len(of), len(set(of))) for of in seen.values()], [(4, 1)] * 3)

    def test_zeroth_order_with_phases(self):
        model = network()
        before = functional.cross_entropy(model(X), Y)
        opt = tributary.ZerothOrder(model, directions=8, **self.options(rule="extragradient", lr=0.05, ranks=1, settings=None))
        self.addCleanup(opt.close)
        for x, y in opt.loader(DATA, batch_size=50, seed=0):
            opt.step(lambda: functional.cross_entropy(model(x), y))
        self.assertLess(functional.cross_entropy(model(X), Y), before)

    def numpy_job(self, work_on, **options):
        options = self.options(ranks=1, **options)
        with tributary.join(options.pop("job"), {"x": np.ones(2), "y": np.ones(2)}, **options) as s:
            with self.assertRaises(tributary.Done):
                while True:
                    work_on(s, s.pull())
            return np.concatenate([s.final()["x"], s.final()["y"]])

    def test_numpy(self):
        def field(p):  # of x·y, which is its own product with the Hessian
            return {"x": p["y"], "y": p["x"]}

        def plain(matrix):
            return (np.linalg.matrix_power(np.array(matrix), UPDATES) @ np.ones(2)).repeat(2)

        got = self.numpy_job(lambda s, work: s.push(0, field(work.params)), rule="extragradient", lr=0.1, maximize=["y"])
        np.testing.assert_allclose(got, plain([[0.99, -0.1], [0.1, 0.99]]), atol=1e-5)
        got = self.numpy_job(lambda s, work: s.step(0, field, hvp=lambda p, v: field(v)), rule="cgo", lr=0.1, alpha=1, maximize=["y"])
        np.testing.assert_allclose(got, plain([[0.95, -0.05], [0.05, 0.95]]), atol=1e-5)
        with self.assertRaisesRegex(tributary.Invalid, r"call step\(rank, closure\)"):
            self.numpy_job(lambda s, work: s.push(0, field(work.params)), rule="adahessian")
        with self.assertRaisesRegex(tributary.Invalid, "hvp=lambda params, vector"):
            self.numpy_job(lambda s, work: s.step(0, field), rule="adahessian")


class Stream:
    """An iterable of one rank's batches that knows its position."""

    def __init__(self, rank, ranks):
        self.rank, self.at = rank, 0

    def __iter__(self):
        while True:
            self.at += 1
            yield batch(self.rank, self.at)

    def state_dict(self):
        return {"at": self.at}

    def load_state_dict(self, state):
        self.at = state["at"]


class Processes(Base):
    def run_sam(self, data, processes, dies=False):
        """Returns the final state of the model in each process that lives. The first one dies between the phases of step 5."""
        settings = {"chunk": 16, "workers": processes, "timeouts": {"worker": "1s", "retry": "150ms"}}
        options = self.options(rule="sam", lr=0.1, steps=10, ranks=3, settings=settings)

        def train(log, is_victim):
            model = network(torch.nn.BatchNorm2d(2), torch.nn.Dropout(0.2))
            opt = tributary.Optimizer(model, **options)
            for x, y in opt.loader(data, batch_size=8, seed=0):
                def closure():
                    if is_victim and opt._due.step >= 5 and opt._due.phase == 1:
                        print("killed here", file=log)
                        os.mkdir(f"{folder}/killed")
                        os.kill(opt.session._worker.process.pid, signal.SIGKILL)
                        os.kill(os.getpid(), signal.SIGKILL)
                    if dies and opt._due.step > 5 and opt._due.phase == 1:  # A victim that has timed out must get its rank back.
                        until(lambda: os.path.exists(f"{folder}/killed"))
                    return functional.cross_entropy(model(x), y)

                opt.step(closure)
            print("model", *flat(t.float() for t in model.state_dict().values()).tolist(), file=log)
            opt.close()

        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            scripts = [Script(lambda log: train(log, dies and i == 0), folder) for i in range(processes)]
            self.addCleanup(lambda: [s.kill() for s in scripts if not s.ended()])
            until(lambda: all(s.ended() for s in scripts))
            self.assertEqual(len(scripts[0].lines("killed")), int(dies))
            return [line for s in scripts for line in s.lines("model")]

    def test_sam_is_bitwise_identical_after_a_kill_between_the_phases(self):
        for data in (DATA, Stream):
            alone = self.run_sam(data, 1)
            self.assertEqual(len(alone), 1)
            self.assertEqual(self.run_sam(data, 3, dies=True), alone * 2)


if __name__ == "__main__":
    unittest.main()
