"""What people do with torch's optimizers and data, and bring along."""

import logging
import random
import unittest

import numpy as np
import torch
import torch.nn.functional as F

import tributary
from cluster import Cluster
from test_torch import flat, problem
from tributary._core.schedule import points

torch.set_num_threads(1)


class Noisy(torch.utils.data.Dataset):
    """Examples with an augmentation that draws from all three generators."""

    def __init__(self, data):
        self.data = data

    def __len__(self):
        return len(self.data)

    def __getitem__(self, i):
        x, y = self.data[i]
        return x + 0.1 * torch.randn(8) + 0.1 * np.random.rand() + 0.1 * random.random(), y


def dropout():
    torch.manual_seed(2)
    return torch.nn.Sequential(torch.nn.Linear(8, 16), torch.nn.Dropout(0.5), torch.nn.Linear(16, 3))


class Habits(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    def optimizer(self, model, job, **options):
        opt = tributary.Optimizer(model, job, nats=self.cluster.nats, **{"rule": "sgd", "lr": 0.1, **options})
        self.addCleanup(opt.close)
        return opt

    def turn(self, opt, model, x, y):
        opt.zero_grad()
        F.cross_entropy(model(x), y).backward()
        opt.step()

    def test_random_numbers(self):
        """Dropout and augmentation give the same bits, whatever process serves a rank,
        whatever it drew before, and with loader processes or without."""
        data, _ = problem()
        models = []
        for job, parts in (("whole", [9]), ("moved", [3, 9])):
            for i, part in enumerate(parts):
                model = dropout()
                torch.manual_seed(100 * i)
                opt = self.optimizer(model, "random-" + job, steps=6, ranks=2)
                for n, (x, y) in enumerate(opt.loader(Noisy(data), batch_size=16, num_workers=i, seed=0)):
                    if n == part:
                        break
                    self.turn(opt, model, x, y)
                    np.random.rand(), random.random(), torch.rand(1)
                opt.close()
            while not opt.ended:
                opt = self.optimizer(model, "random-" + job)
                for x, y in opt.loader(Noisy(data), batch_size=16, seed=0):
                    self.turn(opt, model, x, y)
            models.append(flat(model))
        self.assertTrue(torch.equal(*models))

    def test_seed_unit(self):
        """A loop of one's own is told that its dropout differs, and seeds it."""
        (x, y), seen = problem()[0][:32], []
        for seeds in (False, True, True):
            model = dropout()
            torch.manual_seed(len(seen))
            opt = self.optimizer(model, f"own-loop-{len(seen)}", steps=3, ranks=2)
            logs = []
            handler = logging.Handler()
            handler.emit = lambda r: logs.append(r.getMessage())
            logging.getLogger("tributary").addHandler(handler)
            while not opt.ended:
                _ = opt.unit
                if seeds:
                    opt.seed_unit(0)
                self.turn(opt, model, x, y)
            logging.getLogger("tributary").removeHandler(handler)
            self.assertEqual(["opt.seed_unit()" in text for text in logs], [] if seeds else [True])
            seen.append(flat(model))
        self.assertTrue(torch.equal(seen[1], seen[2]))
        self.assertFalse(torch.equal(seen[0], seen[1]))

    def test_loaded_too_late(self):
        data, model = problem()
        other = {n: t + 1 for n, t in model.state_dict().items()}
        opt = self.optimizer(model, "late", steps=4)
        model.load_state_dict(model.state_dict())  # the same ones
        _ = opt.unit
        batches = iter(opt.loader(data, batch_size=16, seed=0))
        self.turn(opt, model, *next(batches))
        before = flat(model).clone()
        opt = self.optimizer(model, "late")  # as in a restarted script, which loads its own checkpoint
        model.load_state_dict(other)
        with self.assertLogs("tributary", logging.WARNING) as logs:
            x, y = next(iter(opt.loader(data, batch_size=16)))
        self.assertIn("loaded into the model", logs.output[0])
        self.assertTrue(torch.equal(before, flat(model)))
        opt = self.optimizer(model, "too-late", steps=4)
        model.load_state_dict(other)
        with self.assertRaisesRegex(tributary.TributaryError, "load weights first, then make the optimizer"):
            self.turn(opt, model, x, y)
        with self.assertRaisesRegex(tributary.TributaryError, "load weights first"):  # before the gradient
            self.turn(opt, model, x, y)

        class Bounded(torch.nn.Module):  # changes its weights itself
            def __init__(self):
                super().__init__()
                self.table = torch.nn.Embedding(4, 3, max_norm=0.1)

            def forward(self, x):
                return self.table(x[:, 0].long() % 4)

        for follows in (True, False):
            bounded = Bounded()
            opt = self.optimizer(bounded, f"bounded-{int(follows)}", steps=2, ranks=2, recompute=follows, allow="weight-write")
            while not opt.ended:
                _ = follows and opt.unit
                self.turn(opt, bounded, x, y)
        inner = torch.optim.SGD(model.parameters(), lr=0.1)
        sync = tributary.DiLoCo(model, inner, "too-late-diloco", every=2, steps=2, nats=self.cluster.nats)
        self.addCleanup(sync.close)
        model.load_state_dict({n: t + 1 for n, t in other.items()})
        with self.assertRaisesRegex(tributary.TributaryError, "load weights first"):
            self.turn(inner, model, x, y)

    def against(self, opt, model, inner, plain, loss, turns):
        """Trains a model in a job, and its twin by torch."""
        for _ in range(turns):
            _ = opt.unit
            for o, m in ((opt, model), (inner, plain)):
                o.zero_grad()
                loss(m).backward()
                o.step()
        for p, q in zip(model.parameters(), plain.parameters()):
            torch.testing.assert_close(p, q, rtol=1e-4, atol=1e-5)

    def test_groups_of_all(self):
        """Groups that hold all parameters, of which one has no settings, or all have some."""
        x, y = problem()[0][:32]
        for job, first, second in (("all", {"weight_decay": 0.5}, {"weight_decay": 0.0}), ("first", {"weight_decay": 0.5, "lr": 0.05}, {}), ("last", {}, {"lr": 0.01})):
            def groups(m):
                return [{"params": [p for p in m.parameters() if p.dim() > 1], **first}, {"params": [p for p in m.parameters() if p.dim() < 2], **second}]

            model, plain = problem()[1], problem()[1]
            inner = torch.optim.AdamW(groups(plain), lr=0.02)
            opt = self.optimizer(model, "groups-" + job, rule="adamw", lr=0.02, steps=5, param_groups=groups(model))
            self.assertEqual([g["lr"] for g in opt.param_groups], [g["lr"] for g in inner.param_groups])
            self.against(opt, model, inner, plain, lambda m: F.cross_entropy(m(x), y), 5)
        both = [{"params": model[0].parameters(), "weight_decay": 0.1}, {"params": model[2].parameters(), "betas": [0.8, 0.9]}]
        with self.assertRaisesRegex(ValueError, "give those to the optimizer, too"):
            self.optimizer(model, "groups-open", rule="adamw", param_groups=both)

    def test_state(self):
        """state_dict() is what torch's optimizer would have saved, in the middle and at the end."""
        x, y = problem()[0][:32]
        for rule, make, options in (("adamw", torch.optim.AdamW, {}), ("sgd", torch.optim.SGD, {"momentum": 0.9})):
            model, plain = problem()[1], problem()[1]
            inner = make([{"params": plain[2].parameters(), "weight_decay": 0.1}, {"params": plain[0].parameters()}], lr=0.02, **options)
            groups = [{"params": model[2].parameters(), "weight_decay": 0.1}, {"params": model[0].parameters()}]
            opt = self.optimizer(model, "state-" + rule, rule=rule, lr=0.02, steps=6, ranks=2, param_groups=groups, **options)
            self.assertEqual(opt.state_dict()["state"], {})
            opt.load_state_dict(opt.state_dict())
            for step in range(6):
                for _ in range(2):
                    _ = opt.unit
                    self.turn(opt, model, x, y)
                self.turn(inner, plain, x, y)
                if step not in (2, 5):
                    continue
                got, want = opt.state_dict(), inner.state_dict()
                self.assertEqual([g["params"] for g in got["param_groups"]], [g["params"] for g in want["param_groups"]])
                for i, values in want["state"].items():
                    for name, value in values.items():
                        torch.testing.assert_close(got["state"][i][name], torch.as_tensor(value), rtol=1e-4, atol=1e-6)
                opt.load_state_dict(got)
                with self.assertRaisesRegex(tributary.TributaryError, "state="):
                    opt.load_state_dict(want)

    def test_state_taken_over(self):
        """A job resumes from torch's state, and from that of a job, as if nothing had been moved."""
        x, y = problem()[0][:32]
        for rule, make, options in (("adamw", torch.optim.AdamW, {}), ("sgd", torch.optim.SGD, {"momentum": 0.9}), ("adamw", torch.optim.AdamW, {"amsgrad": True})):
            model, plain = problem()[1], problem()[1]
            model.register_buffer("mean", torch.ones(7))
            inner, whole = make(model.parameters(), lr=0.02, **options), make(plain.parameters(), lr=0.02, **options)
            for _ in range(9):
                self.turn(whole, plain, x, y)
            for _ in range(3):
                self.turn(inner, model, x, y)
            state = inner.state_dict()
            for part in ("first", "second"):
                opt = self.optimizer(model, f"{part}-{rule}-{len(options)}", rule=rule, lr=0.02, steps=3, state=state, **options)
                while not opt.ended:
                    _ = opt.unit
                    self.turn(opt, model, x, y)
                state = opt.state_dict()
            torch.testing.assert_close(flat(model), flat(plain), rtol=1e-4, atol=1e-5)
        with self.assertRaisesRegex(ValueError, "another optimizer: it has m, v, vm, and sgd has none"):
            self.optimizer(model, "state-of-another", state=state)
        with self.assertRaisesRegex(ValueError, "that of 2 parameters, and the model has 4"):
            self.optimizer(model, "state-of-less", state=torch.optim.SGD(model[0].parameters(), lr=1).state_dict())

    def test_schedule(self):
        """A scheduler of torch, run through, gives the rates that torch has."""
        def long(o):  # 0.1 from the first step on is more than the optimizer's own rate
            return torch.optim.lr_scheduler.OneCycleLR(o, [0.1, 0.2], total_steps=20, cycle_momentum=False)

        def steps(o):
            return torch.optim.lr_scheduler.MultiStepLR(o, [3, 4, 11])

        for make in (long, steps):
            model, plain = problem()[1], problem()[1]
            inner = torch.optim.SGD([{"params": plain[0].parameters()}, {"params": plain[2].parameters(), "lr": 0.1}], lr=0.05)
            scheduler = make(inner)
            opt = self.optimizer(model, "schedule-" + make.__name__, lr=0.05, steps=20, param_groups=[{"params": model[2].parameters(), "lr": 0.1}], schedule=make)
            while not opt.ended:
                _ = opt.unit
                np.testing.assert_allclose([g["lr"] for g in opt.param_groups], [g["lr"] for g in inner.param_groups], rtol=1e-7)
                opt.step(examples=0)
                inner.step()
                scheduler.step()
        for make, text in ((lambda o: torch.optim.lr_scheduler.ReduceLROnPlateau(o), "follows the loss"), (lambda o: None, "want a function"),
                           (lambda o: torch.optim.lr_scheduler.OneCycleLR(o, 0.1, total_steps=20), "changes the momentum"),
                           (lambda o: torch.optim.lr_scheduler.OneCycleLR(o, 0.1, total_steps=9, cycle_momentum=False), "ends before the job, at update 10 of 20"),
                           (lambda o: torch.optim.lr_scheduler.CosineAnnealingLR(o, 20, eta_min=0.01), r"param_groups\[1\] another course at update 1")):
            with self.assertRaisesRegex(ValueError, text):
                self.optimizer(model, "no-schedule", lr=0.05, steps=20, param_groups=[{"params": model[2].parameters(), "lr": 0.1}], schedule=make)

    def test_schedule_in_few_points(self):
        """Straight lines between the points of a long schedule are as good as itself."""
        x = np.linspace(0, 1, 200_001)
        for y in ((1 + np.cos(np.pi * x)) / 2, np.minimum(1, 20 * x) * 0.1 ** np.floor(4 * x)):
            at = points(y.tolist())
            self.assertLess(len(at), 20_000)
            np.testing.assert_allclose(np.interp(x, x[at], y[at]), y, rtol=1.0001 * 2**-24)

    def test_length(self):
        """A loop that counts its own turns is told when the job goes on, and when it has ended."""
        (x, y), model = problem()[0][:32], problem()[1]
        steps = tributary.steps(range(100), batch_size=16, ranks=4, epochs=3)
        self.assertEqual((steps, tributary.steps(100, 16)), (5, 6))  # 18 batches
        opt = self.optimizer(model, "length", steps=steps)
        for turns, text in ((3, "has made 3 of 5 steps, and this loop ends"), (2, "")):
            for _ in range(turns):
                _ = opt.unit
                self.turn(opt, model, x, y)
            if text:
                with self.assertLogs("tributary", logging.WARNING) as logs:
                    opt.close()
                self.assertIn(text, logs.output[0])
                opt = self.optimizer(model, "length")
        with self.assertRaisesRegex(tributary.Done, "if opt.ended: break"):
            opt.step()

    def test_longer(self):
        """The same script with more steps makes a finished job longer."""
        data, _ = problem()
        models = []

        def join(job, steps):
            return self.optimizer(model, job, lr=0.2, steps=steps, ranks=2, momentum=0.9, schedule=lambda o: torch.optim.lr_scheduler.StepLR(o, 2))

        for job, parts in (("at-once", [8]), ("longer", [3, 8])):
            for steps in parts:
                model = problem()[1]
                opt = join(job, steps)
                self.assertEqual((opt.steps, opt.unit[1]), (steps, 0 if steps == parts[0] else 3))
                for x, y in opt.loader(data, batch_size=16, seed=0):
                    self.turn(opt, model, x, y)
            models.append(flat(model))
        self.assertTrue(torch.equal(*models))
        with self.assertRaisesRegex(tributary.Done, "ended before this process came"):
            join("longer", 8)

    def test_compiled(self):
        """Names are the model's own, also where a part of it is compiled; a stored job
        with torch.compile's names opens."""
        class Compiled(torch.nn.Module):  # as torch 2 wraps a module
            def __init__(self, m):
                super().__init__()
                self._orig_mod = m

            def forward(self, x):
                return self._orig_mod(x)

        first = {"_orig_mod." + n: p.detach().numpy() for n, p in problem()[1].named_parameters()}
        stored = tributary.join("compiled-before", first, nats=self.cluster.nats, rule="sgd", lr=0.1, steps=3, ranks=3)
        self.addCleanup(stored.close)
        parallel = torch.nn.parallel.DistributedDataParallel
        ddp = parallel.__new__(parallel)  # without a process group
        torch.nn.Module.__init__(ddp)
        ddp.module = Compiled(problem()[1])
        layers = problem()[1]
        for job in ("compiled", "compiled-before"):
            for model in (Compiled(problem()[1]), torch.nn.Sequential(Compiled(layers[0]), *layers[1:]), ddp):
                opt = self.optimizer(model, job, steps=3, ranks=3)
                self.assertEqual({n.replace("_orig_mod.", "") for n, _ in opt.session._tensors}, {"0.weight", "0.bias", "2.weight", "2.bias"})
                opt.close()
        self.assertNotIn("_orig_mod", str(self.optimizer(problem()[1], "compiled", ranks=3).session._tensors))

    def test_complex_and_masks(self):
        """Complex weights train as torch trains them; a mask with infinities stays here."""
        class Filter(torch.nn.Module):
            def __init__(self):
                super().__init__()
                torch.manual_seed(1)
                self.factors = torch.nn.Parameter(torch.randn(5, dtype=torch.cfloat))
                self.out = torch.nn.Linear(8, 1)
                self.register_buffer("mask", torch.tensor([0.0] * 7 + [-float("inf")]))

            def forward(self, x):
                return self.out(torch.softmax(torch.fft.irfft(torch.fft.rfft(x) * self.factors, n=8) + self.mask, 1))

        x = torch.randn(64, 8)
        model, plain = Filter(), Filter()
        opt = self.optimizer(model, "complex", momentum=0.9, steps=20)
        self.against(opt, model, torch.optim.SGD(plain.parameters(), lr=0.1, momentum=0.9), plain, lambda m: (m(x) - x[:, :1]).pow(2).mean(), 20)
        self.assertEqual(model.mask[-1], -float("inf"))

    def test_no_examples(self):
        """A rank without examples does not count, whatever its loss is."""
        x, y = problem()[0][:32]
        model, plain = problem()[1], problem()[1]
        opt, inner = self.optimizer(model, "no-examples", steps=3, ranks=2), torch.optim.SGD(plain.parameters(), lr=0.1)
        while not opt.ended:
            if opt.unit[0] == 1:
                opt.step(loss=float("nan"), examples=0)
                continue
            self.turn(opt, model, x, y)
            inner.zero_grad()
            F.cross_entropy(plain(x), y).backward()
            inner.step()
        torch.testing.assert_close(flat(model), flat(plain))

    def test_place_with_tensors(self):
        """The state of a shuffling StatefulDataLoader has tensors."""
        class Shuffled:
            def __init__(self, *_):
                self.generator, self.bytes = torch.Generator().manual_seed(3), b"\0\xff"

            def __iter__(self):
                while True:
                    yield torch.rand(1, generator=self.generator).item()

            def state_dict(self):
                return {"sampler": {"generator": self.generator.get_state(), "yielded": 3}, "more": [np.arange(6).reshape(2, 3), self.bytes]}

            def load_state_dict(self, state):
                self.generator.set_state(state["sampler"]["generator"])
                assert state["more"][0].tolist() == [[0, 1, 2], [3, 4, 5]] and state["more"][1] == self.bytes

        seen = []
        for part in (2, 9):
            _, model = problem()
            opt = self.optimizer(model, "shuffled", steps=6)
            for i, x in enumerate(opt.loader(Shuffled, seed=0)):
                if i == part:
                    break
                seen.append(x)
                sum(p.sum() for p in model.parameters()).backward()
                opt.step()
            opt.close()
        whole = iter(Shuffled())
        self.assertEqual(seen, [next(whole) for _ in range(6)])

    def test_iterable_with_length(self):
        class Lines(torch.utils.data.IterableDataset):
            def __iter__(self):
                return iter(range(9))

            def __len__(self):
                return 9

        with self.assertRaisesRegex(tributary.TributaryError, "read in its order and has no state_dict.*loop over it yourself"):
            self.optimizer(problem()[1], "lines", steps=300).loader(Lines(), batch_size=3)


if __name__ == "__main__":
    unittest.main()
