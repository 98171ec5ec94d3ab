"""Optimizers that run in the workers, beside the same optimizers in plain torch. All comparisons are bitwise."""

import contextlib
import itertools
import logging
import threading
import unittest
from unittest import mock

import torch
from torch import optim
from torch.optim import lr_scheduler

import tributary
from cluster import Cluster, long, until
from own_optimizers import LARS, Averaged, GlobalScale, Layers, Lookahead, all_five, set_rates, train, train_plain, weights
from tributary._base.state_marks import marks_of
from tributary._wrap.updates import Updates

STEPS = 12


def nothing(optimizers, step):
    pass


def expected(make=all_five, steps=STEPS, **options):
    model = Layers()
    return weights(train_plain(model, make(model), steps, **options))


@contextlib.contextmanager
def warnings_logged():
    """Yields the list of the package's warnings so far."""
    messages = []
    handler = logging.Handler(logging.WARNING)
    handler.emit = lambda record: messages.append(record.getMessage())
    logging.getLogger("tributary").addHandler(handler)
    try:
        yield messages
    finally:
        logging.getLogger("tributary").removeHandler(handler)


class WithJobs(unittest.TestCase):
    names = itertools.count()
    servers = 2

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(servers=cls.servers)
        cls.addClassCleanup(cls.cluster.close)

    def setUp(self):
        self.new_job()
        self.warnings = self.enter(warnings_logged())

    def enter(self, context):
        self.addCleanup(context.__exit__, None, None, None)
        return context.__enter__()

    def new_job(self):
        self.job = f"job-{next(self.names)}"

    def wrap(self, model, optimizers, settings=None, **options):
        options = {"steps": STEPS, "ranks": 2, "settings": {"chunk": 256, **(settings or {})}, **options}
        opt = tributary.wrap(model, optimizers, self.job, nats=self.cluster.nats, **options)
        if threading.current_thread() is threading.main_thread():
            self.addCleanup(opt.close)
        return opt

    def run_job(self, make=all_five, until=None, before_step=set_rates, seed=0, **options):
        """Trains as a new process would, and returns the weights."""
        model = Layers(seed)
        optimizers = make(model)
        opt = self.wrap(model, optimizers, **options)
        try:
            return weights(train(model, optimizers, opt, until, before_step))
        finally:
            opt.close()

    def said(self, text):
        return [message for message in self.warnings if text in message]


class Killed(BaseException):
    """Stands for the end of the script's process."""


class WithFaults(WithJobs):
    def die_in_second_phase(self, step, rank, run=None, **options):
        """Kills the worker when it is about to push a rank in the second phase of a step."""
        write_share = Updates.write_share

        def dying(updates, due, allocate):
            if (updates.count, due) == (step + 1, rank):
                updates._member.worker.process.kill()
                updates._member.worker.process.wait()
                raise Killed
            return write_share(updates, due, allocate)

        with mock.patch.object(Updates, "write_share", dying), self.assertRaises(Killed):
            run() if run else self.run_job(worker="only", **options)


class External(WithFaults):
    def test_equals_torch_and_says_why(self):
        self.assertEqual(self.run_job(), expected())
        self.assertEqual(len(self.warnings), 1, self.warnings)
        self.assertRegex(self.warnings[0], 'step of own_optimizers.LARS, so every process runs .*"external".* holds the optimizer.s state')

    def test_restarts_in_the_first_phase(self):
        for step in 1, 5, 7:
            self.run_job(until=step, seed=step - 1)
        self.assertEqual(self.run_job(seed=9), expected())
        self.assertEqual(len(self.said("every process runs")), 1)

    def test_restarts_in_the_second_phase(self):
        for step, rank in (0, 0), (6, 1):
            self.die_in_second_phase(step, rank)
        self.assertEqual(self.run_job(), expected())

    def test_slow_weights_follow_the_jobs_first_parameters(self):
        self.run_job(until=0)
        self.assertEqual(self.run_job(seed=1), expected())

    def test_options_that_the_servers_lack(self):
        def make(model):
            return [optim.Adam(model.layers.parameters(), maximize=True), optim.Rprop(model.rare.parameters())]

        self.run_job(make, until=4, before_step=nothing)
        self.assertEqual(self.run_job(make, before_step=nothing), expected(make, before_step=nothing))
        self.assertTrue(self.said("maximize=True"))

    def test_clip_acts_on_the_mean(self):
        def clip(optimizers, step):
            parameters = optimizers[0].param_groups[0]["params"]
            torch.nn.utils.clip_grad_value_(parameters, 0.01)
            self.assertGreater(torch.nn.utils.clip_grad_norm_(parameters, 0.02), 0.02)

        def make(model):
            return [GlobalScale(model.parameters())]

        got = self.run_job(make, before_step=nothing, clip=0.02, settings={"optimizer": {"clip": {"value": 0.01}}})
        self.assertEqual(got, expected(make, before_step=clip))

    def test_schedulers(self):
        def cycle(optimizer):
            return lr_scheduler.OneCycleLR(optimizer, 0.5, total_steps=STEPS + 1)

        twin = Layers()
        plain = LARS(twin.parameters())
        scheduler = cycle(plain)
        train_plain(twin, [plain], STEPS, before_step=lambda optimizers, step: step and scheduler.step())
        for last in 5, STEPS:
            model = Layers()
            opt = self.wrap(model, LARS(model.parameters()))
            scheduler = cycle(opt)
            while not opt.ended and opt.unit[1] < last:
                opt.zero_grad()
                model(*opt.unit).backward()
                opt.step()
                scheduler.step()
            opt.close()
        self.assertEqual(weights(model), weights(twin))

    def test_scheduler_inside_of_a_wrapper(self):
        class Scheduled:
            def __init__(self, inner):
                self.inner = inner
                self.param_groups = inner.param_groups
                self.scheduler = lr_scheduler.ExponentialLR(inner, 0.9)

            def step(self):
                self.inner.step()
                self.scheduler.step()

        def make(model):
            return [Scheduled(optim.SGD(model.parameters(), lr=0.5))]

        self.run_job(make, until=5, before_step=nothing)
        self.assertEqual(self.run_job(make, before_step=nothing), expected(make, before_step=nothing))
        self.assertEqual(self.said("scheduler"), [])

    def test_schedule_of_the_job(self):
        def make(model):
            return [LARS([{"params": model.layers.parameters()}, {"params": model.rare.parameters(), "lr": 0.25}])]

        def halve(optimizers, step):
            for group, lr in zip(optimizers[0].param_groups, (0.5, 0.25)):
                group["lr"] = lr * 0.5 ** (step // 4)

        got = self.run_job(make, before_step=nothing, schedule=lambda o: lr_scheduler.StepLR(o, 4, 0.5))
        self.assertEqual(got, expected(make, before_step=halve))

    def test_global_generators(self):
        def make(model):
            optimizer = GlobalScale(model.parameters())
            optimizer.noise = 0.01
            return [optimizer]

        def draw(optimizers, step):
            draws.append(float(torch.rand(())))

        draws = []
        calm = self.run_job(make, before_step=draw)
        Layers()
        self.assertEqual(draws, [float(torch.rand(())) for _ in draws])
        self.new_job()
        self.run_job(make, until=5, before_step=nothing)
        self.assertEqual(self.run_job(make, before_step=nothing, seed=1), calm)

    def test_step_that_all_ranks_skip(self):
        model = Layers()
        optimizer = Lookahead(optim.SGD(model.parameters(), lr=0.1))
        opt = self.wrap(model, optimizer, steps=4)
        while not opt.ended:
            rank, step = opt.unit
            before = weights(model)
            opt.zero_grad()
            model(rank, step).backward()
            opt.step(examples=0 if step == 1 or (rank, step) == (0, 2) else 1)
            self.assertEqual(weights(model) == before, rank == 0 or step == 1)
        self.assertEqual(optimizer.count, 3)

    def test_stop(self):
        model = Layers()
        optimizers = all_five(model)
        opt = self.wrap(model, optimizers)
        train(model, optimizers, opt, until=4)
        opt.stop()
        self.assertEqual(weights(model), expected(steps=4))
        opt.close()
        self.assertEqual(self.run_job(steps=STEPS + 1), expected(steps=STEPS + 1))

    def test_eval_and_train(self):
        twin = Layers()
        plain = Averaged(twin.parameters())
        plain.train()
        train_plain(twin, [plain], STEPS, before_step=nothing)
        plain.eval()
        evaluated = []
        for first, last in (0, 5), (5, STEPS):
            model = Layers()
            opt = self.wrap(model, Averaged(model.parameters()))
            for step in first, last:
                opt.train()
                train(model, [], opt, step, nothing)
                opt.eval()
                evaluated.append(weights(model))
            opt.close()
        self.assertEqual(evaluated[1], evaluated[2])
        self.assertEqual(evaluated[3], weights(twin))
        self.assertRaisesRegex(tributary.Refused, "lacks the optimizer's state", self.wrap(model, Averaged(model.parameters())).eval)
        with self.assertRaisesRegex(tributary.Refused, "has the weights for training"):
            tributary.export(self.cluster.path("trained.safetensors"), self.job, nats=self.cluster.nats)

    def test_state_dict(self):
        model = Layers()
        opt = self.wrap(model, LARS(model.parameters()))
        train(model, [opt], opt, until=3)
        twin = Layers()
        plain = LARS(twin.parameters())
        train_plain(twin, [plain], 3)
        torch.testing.assert_close(opt.state_dict()["state"], plain.state_dict()["state"], rtol=0, atol=0)
        opt.load_state_dict(opt.state_dict())
        with self.assertRaisesRegex(tributary.TributaryError, r"before wrap\(\)"):
            opt.load_state_dict(plain.state_dict())

    def test_wrapper_without_state_dict(self):
        model = Layers()
        opt = self.wrap(model, Lookahead(LARS(model.parameters())))
        self.assertEqual(marks_of(opt.state_dict())["missing"], "Lookahead has no state_dict()")
        self.assertTrue(self.said("state_dict() lacks the state"))

    def test_buffers_and_sparse_gradients(self):
        class Sparse(torch.nn.Module):
            def __init__(self):
                super().__init__()
                torch.manual_seed(0)
                self.rows = torch.nn.Embedding(9, 4, sparse=True)
                self.norm = torch.nn.BatchNorm1d(4, affine=False)

            def forward(self, rank, step):
                return self.norm(self.rows(torch.arange(3) + step % 6)).pow(3).mean()

        model, twin = Sparse(), Sparse()
        train(model, [], self.wrap(model, optim.SparseAdam(model.parameters()), rule="external", ranks=1), before_step=nothing)
        train_plain(twin, [optim.SparseAdam(twin.parameters())], STEPS, ranks=1, before_step=nothing)
        torch.testing.assert_close(model.state_dict(), twin.state_dict(), rtol=0, atol=0)

    def test_other_weights_than_the_leaders(self):
        def work(eta):
            model = models[eta]
            optimizer = LARS(model.parameters())
            optimizer.step = lambda: model.rare.bias.data.add_(eta if opt.version == 2 else 0)
            opt = self.wrap(model, optimizer, settings={"workers": 2}, steps=5)
            train(model, [], opt, before_step=nothing)
            opt.close()

        models = {eta: Layers() for eta in (1, 2)}
        threads = [threading.Thread(target=work, args=(eta,)) for eta in models]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(weights(models[1]), weights(models[2]))
        self.assertEqual(len(self.said("other values of rare.bias in this process than in the leading one")), 1, self.warnings)

    def test_state_that_cannot_travel(self):
        def make(model):
            optimizer = LARS(model.parameters())
            optimizer.counter = itertools.count()
            return [optimizer]

        self.run_job(make, until=2)
        self.assertEqual(len(self.said("LARS.counter (a count) cannot travel")), 1, self.warnings)

    def test_refusals(self):
        class SAM(LARS):
            def step(self, closure=None):
                assert closure is not None, "SAM requires a closure"

        model = Layers()
        every = list(model.parameters())
        for optimizer, options, text in [
            (optim.LBFGS(every), {}, "LBFGS.step.* needs the argument closure"),
            (LARS(every), {"rule": "sam"}, "leave out rule="),
            (LARS(every), {"settings": {"encoding": "int8"}}, "encoding.*optimizer runs in the workers"),
            (LARS(every), {"settings": {"staleness": 1}}, "staleness"),
            (LARS(every), {"clip": {"adaptive": 0.1}}, "step pre-hook"),
            (LARS(Layers().parameters()), {}, "not the model's"),
        ]:
            with self.subTest(text), self.assertRaisesRegex(tributary.Invalid, text):
                self.wrap(model, optimizer, **options)
        with self.assertRaisesRegex(tributary.Invalid, "tributary.wrap"):
            tributary.Optimizer(model, self.job, rule="external", nats=self.cluster.nats)
        optimizer = SAM(every)
        opt = self.wrap(model, optimizer)
        with self.assertRaisesRegex(tributary.Invalid, 'rule="sam"'):
            train(model, [], opt, before_step=nothing)
        with self.assertRaisesRegex(tributary.Invalid, "wrap it once"):
            self.wrap(model, Lookahead(opt))
        optimizer.load_state_dict(optimizer.state_dict())
        with self.assertRaisesRegex(tributary.Invalid, "other parameter groups"):
            opt.step()

    def test_second_derivatives_are_refused_with_a_rule_that_has_them(self):
        class Hessian(LARS):
            def step(self):
                first = self.param_groups[0]["params"][0]
                torch.autograd.grad(first.grad.sum(), first)

        model = Layers()
        opt = self.wrap(model, Hessian(model.parameters()))
        with self.assertRaisesRegex(tributary.Invalid, 'Hessian.step.* needs the graph .*rule="adahessian"'):
            train(model, [], opt, before_step=nothing)
        self.new_job()
        model = Layers()
        opt = tributary.Optimizer(model, self.job, rule="adahessian", steps=1, ranks=1, nats=self.cluster.nats)
        self.addCleanup(opt.close)
        opt.step(lambda: model(0, 0))
        self.assertNotEqual(weights(model), weights(Layers()))

    def test_other_optimizer_after_a_restart(self):
        self.run_job(lambda model: [LARS(model.parameters())], until=2)
        with self.assertRaisesRegex(tributary.Invalid, "that of LARS with 1 parameter groups, and this script has GlobalScale"):
            self.run_job(lambda model: [GlobalScale(model.parameters())])

    def test_hooks_run_once_with_the_mean(self):
        def shorten(optimizer, *_):
            torch.nn.utils.clip_grad_norm_(optimizer.param_groups[0]["params"], 0.01)

        def shrink(optimizer, *_):
            optimizer.param_groups[0]["params"][0].data.mul_(0.9)

        def make(model):
            optimizer = optim.SGD(model.parameters(), lr=0.5)
            optimizer.register_step_pre_hook(shorten)
            return [optimizer]

        def make_plain(model):
            optimizers = make(model)
            optimizers[0].register_step_post_hook(shrink)
            return optimizers

        calls = []
        model = Layers()
        opt = self.wrap(model, make(model), rule="external")
        opt.register_step_post_hook(shrink)
        with optim.Optimizer.__init__.__globals__["register_optimizer_step_pre_hook"](lambda o, *_: calls.append(type(o))):
            train(model, [], opt, before_step=nothing)
        self.assertEqual(weights(model), expected(make_plain, before_step=nothing))
        self.assertEqual((calls, self.warnings), ([optim.SGD] * STEPS, []))


class Stops(WithFaults):
    @long
    def test_large_state_survives_a_kill(self):
        """The model has 35 M parameters, which are more than 128 MB, and AdamW keeps 8 bytes for each."""
        class Large(torch.nn.Module):
            def __init__(self):
                super().__init__()
                self.weights = torch.nn.ParameterList(torch.linspace(-1, i, 7 * 10**6) for i in range(5))

            def forward(self, rank, step):
                return sum(w.dot(w.detach().roll(1 + rank + step)) for w in self.weights)

        def run(until):
            model = Large()
            opt = tributary.wrap(model, optim.AdamW(model.parameters()), self.job, steps=3, ranks=2, rule="external", nats=self.cluster.nats)
            self.addCleanup(opt.close)
            return train(model, [], opt, until, nothing), opt.session._worker.process

        run(2)[1].kill()
        twin = Large()
        train_plain(twin, [optim.AdamW(twin.parameters())], 3, before_step=nothing)
        self.assertTrue(all(map(torch.equal, run(None)[0].parameters(), twin.parameters())))

    def test_state_above_the_budget(self):
        model = Layers()
        optimizer = LARS(model.parameters())
        optimizer.history = torch.zeros(2 << 20)
        with self.assertRaisesRegex(tributary.TributaryError, r"state of 4\S* ?MiB.*raise memory_budget to"):
            train(model, [optimizer], self.wrap(model, optimizer, settings={"memory_budget": "8MiB"}))

    def test_stop_between_the_phases(self):
        self.die_in_second_phase(6, 0)
        self.cluster.ps("stop", self.job)
        until(lambda: "stopped" in self.cluster.ps("status", self.job))
        self.cluster.ps("resume", self.job)
        self.assertEqual(self.run_job(), expected())


class LostServers(WithJobs):
    servers = 3

    def lose_a_server(self, replicas):
        """Kills a server in the second phase of step 6, and returns the steps whose update the worker computed."""
        update = Updates.update
        steps = []

        def losing(updates, step, *args):
            steps.append(step)
            if steps == list(range(7)):
                self.cluster.kill("ps-1")
                self.cluster.serve("ps-1") if replicas == 1 else self.addCleanup(self.cluster.serve, "ps-1")
            update(updates, step, *args)

        with mock.patch.object(Updates, "update", losing):
            self.assertEqual(self.run_job(replicas=replicas, settings={"checkpoint": {"every": 4}, "servers": 3}), expected())
        return steps

    def test_rollback(self):
        self.assertGreater(len(self.lose_a_server(1)), STEPS)

    def test_failover(self):
        self.assertEqual(self.lose_a_server(2), list(range(STEPS)))


if __name__ == "__main__":
    unittest.main()
