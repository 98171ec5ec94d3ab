"""What torch's users do with an optimizer: groups, schedulers, scalers, buffers, sites."""

import copy
import json
import logging
import subprocess
import sys
import threading
import unittest
from unittest import mock

import torch
import torch.nn.functional as F

import tributary
from cluster import PS, Cluster, long
from test_torch import flat, problem
from tributary._loop.batches import Batches

torch.set_num_threads(1)


def loss_of(model, x, y):
    return F.cross_entropy(model(x), y)


class Scaler(torch.cuda.amp.GradScaler):
    """Torch's, with the arithmetic that it has for GPUs alone."""

    def scale(self, loss):
        if self._scale is None:
            self._lazy_init_scale_growth_tracker(loss.device)
        return loss * self._scale

    def _unscale_grads_(self, optimizer, inv_scale, found_inf, *_):
        for g in optimizer.param_groups:
            for p in g["params"]:
                found_inf.fill_(max(found_inf.item(), float(not torch.isfinite(p.grad).all())))
                p.grad.mul_(inv_scale)
        return {inv_scale.device: found_inf}

    def update(self):
        states = self._per_optimizer_states.values()
        if any(found.item() for s in states for found in s["found_inf_per_device"].values()):
            self._scale /= 2
        self._per_optimizer_states.clear()


class Models(unittest.TestCase):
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

    def train(self, opt, model, data, **options):
        for x, y in opt.loader(data, batch_size=16, seed=0, **options):
            opt.zero_grad()
            loss_of(model, x, y).backward()
            opt.step()

    def test_groups_and_schedule(self):
        """Groups are the job's, and param_groups shows the servers' rates."""
        data, model = problem()
        opt = self.optimizer(model, "groups", steps=4, param_groups=[{"params": model[2].parameters(), "lr": 0.01, "momentum": 0.9}],
                             settings={"optimizer": {"schedule": {"kind": "linear", "from": 1, "to": 0.5}}})
        _, plain = problem()
        same = torch.optim.SGD([{"params": plain[0].parameters()}, {"params": plain[2].parameters(), "lr": 0.01, "momentum": 0.9}], lr=0.1)
        rates = []
        for x, y in opt.loader(data, batch_size=16, seed=0):
            rates.append([round(g["lr"], 5) for g in opt.param_groups])
            for g, h in zip(same.param_groups, opt.param_groups):
                g["lr"] = h["lr"]
            for o, m in ((opt, model), (same, plain)):
                o.zero_grad()
                loss_of(m, x, y).backward()
                o.step()
        self.assertEqual(rates, [[0.1, 0.01], [0.0875, 0.00875], [0.075, 0.0075], [0.0625, 0.00625]])
        self.assertLess(float((flat(model) - flat(plain)).abs().max()), 1e-6)

    def test_scheduler_is_told(self):
        data, model = problem()
        opt = self.optimizer(model, "scheduler", steps=4)
        schedule = torch.optim.lr_scheduler.StepLR(opt, 1)
        with self.assertRaisesRegex(tributary.Refused, "a scheduler of torch would change nothing"):
            for x, y in opt.loader(data, batch_size=16, seed=0):
                loss_of(model, x, y).backward()
                opt.step()
                schedule.step()

    def test_accumulates(self):
        """Several batches before a step are different ones, and the same ones again."""
        data, model = problem()
        opt, seen = self.optimizer(model, "accumulates", steps=4), []
        for i, (x, y) in enumerate(opt.loader(data, batch_size=16, seed=0)):
            seen.append(float(x.sum()))
            (loss_of(model, x, y) / 3).backward()
            if i % 3 == 2:
                opt.step()
                opt.zero_grad()
        self.assertEqual((len(seen), len(set(seen))), (12, 12))
        loader = opt.loader(data, batch_size=16, accumulate=3, seed=0)
        self.assertEqual(seen, [float(data[loader.indices(0, s, k)][0].sum()) for s in range(4) for k in range(3)])

    def test_unusual_parameters(self):
        """Frozen, tied, unused and half precision ones."""
        torch.manual_seed(1)
        model = torch.nn.ModuleDict({"a": torch.nn.Linear(4, 4), "tied": torch.nn.Linear(4, 4), "frozen": torch.nn.Linear(4, 4), "unused": torch.nn.Linear(4, 4)})
        model.empty = torch.nn.Parameter(torch.zeros(0))
        model["tied"].weight = model["a"].weight
        model["frozen"].requires_grad_(False)
        model.to(torch.bfloat16)
        before = {n: t.clone() for n, t in model.state_dict().items()}
        opt = self.optimizer(model, "unusual", steps=2, allow=["unfrozen"])
        x = torch.ones(2, 4, dtype=torch.bfloat16)
        while not opt.ended:
            _ = opt.unit
            opt.zero_grad()
            model["frozen"](model["tied"](model["a"](x))).float().sum().backward()
            torch.nn.utils.clip_grad_norm_(model.parameters(), 1.0)
            opt.step()
            model["frozen"].requires_grad_(True)  # too late
        changed = {n for n, t in model.state_dict().items() if not torch.equal(t, before[n])}
        self.assertEqual(changed, {"a.weight", "a.bias", "tied.weight", "tied.bias"})
        self.assertTrue(torch.equal(model["tied"].weight, model["a"].weight))

    def test_buffers(self):
        """Running means are the mean over ranks, whoever serves them, and constants stay."""
        torch.manual_seed(3)
        data, _ = problem()
        model = torch.nn.Sequential(torch.nn.Linear(8, 5), torch.nn.BatchNorm1d(5), torch.nn.Linear(5, 3))
        model.register_buffer("fixed", torch.tensor([1 / 3, 2e-9], dtype=torch.float64))
        norm, ranks, means = model[1], 3, []
        opt = self.optimizer(model, "buffers", steps=3, ranks=ranks)
        start = norm.running_mean.clone()
        for x, y in opt.loader(data, batch_size=16, seed=0):
            if len(means) == ranks:
                want = torch.stack(means).double().mean(0).float()
                torch.testing.assert_close(norm.running_mean, want, rtol=1e-6, atol=1e-7)
                start, means = norm.running_mean.clone(), []
            self.assertTrue(torch.equal(norm.running_mean, start))  # every rank begins with the same
            opt.zero_grad()
            loss_of(model, x, y).backward()
            means.append(norm.running_mean.clone())
            opt.step()
        self.assertEqual(int(norm.num_batches_tracked), 3)
        self.assertEqual(model.fixed.tolist(), [1 / 3, 2e-9])

    def test_scaler(self):
        """An overflow is a contribution of nothing: the step counts, nothing changes."""
        data, model = problem()
        opt = self.optimizer(model, "scaler", steps=4, momentum=0.9, weight_decay=0.01)
        with mock.patch("torch.cuda.is_available", return_value=True):
            scaler = Scaler(init_scale=8.0)
        changed, scales = [], []
        for i, (x, y) in enumerate(opt.loader(data, batch_size=16, seed=0)):
            before = flat(model).clone()
            opt.zero_grad()
            scaler.scale(loss_of(model, x, y) * (float("inf") if i == 1 else 1)).backward()
            if i == 2:
                scaler.unscale_(opt)  # to clip, say
            scaler.step(opt)
            scaler.update()
            changed.append(not torch.equal(before, flat(model)))
            scales.append(scaler.get_scale())
        self.assertEqual(changed, [True, False, True, True])
        self.assertEqual(scales, [8, 4, 4, 4])
        _, plain = problem()
        inner, batches = torch.optim.SGD(plain.parameters(), lr=0.1, momentum=0.9, weight_decay=0.01), Batches(len(data), 16, 0)
        for i in (0, 2, 3):
            inner.zero_grad()
            loss_of(plain, *data[batches[i]]).backward()
            inner.step()
        self.assertLess(float((flat(model) - flat(plain)).abs().max()), 1e-6)

    def test_scaler_of_torch_2(self):
        """There the scaler leaves what it knows in attributes of the optimizer."""
        data, model = problem()
        opt = self.optimizer(model, "scaler-2", steps=2)
        before = flat(model).clone()
        for i, (x, y) in enumerate(opt.loader(data, batch_size=16, seed=0)):
            opt.zero_grad()
            (8 * loss_of(model, x, y)).backward()
            opt.grad_scale, opt.found_inf = torch.tensor(8.0), torch.tensor(float(i == 0))
            opt.step()
            if i == 0:
                self.assertTrue(torch.equal(before, flat(model)))
        _, plain = problem()
        loss_of(plain, *data[Batches(len(data), 16, 0)[1]]).backward()
        torch.optim.SGD(plain.parameters(), lr=0.1).step()
        self.assertLess(float((flat(model) - flat(plain)).abs().max()), 1e-6)

    def test_streams(self):
        """The place in an iterable goes with its rank to whoever serves it."""
        class Numbers:
            def __init__(self, rank, ranks):
                self.at, self.rank = 0, rank

            def __iter__(self):
                while True:
                    self.at += 1
                    yield 100 * self.rank + self.at

            def state_dict(self):
                return {"at": self.at}

            def load_state_dict(self, state):
                self.at = state["at"]

        seen = []
        for part in (3, 100):  # the second worker goes on where the first one left
            _, model = problem()
            opt = self.optimizer(model, "streams", steps=4, ranks=2)
            for i, number in enumerate(opt.loader(Numbers, seed=0)):
                if i == part * 2:
                    break
                if not opt._due.rehearses:  # This module has code that writes to weights.
                    seen.append(number)
                sum(p.sum() for p in model.parameters()).backward()
                opt.step()
            opt.close()
        self.assertEqual([sorted(seen[i:i + 2]) for i in range(0, len(seen), 2)], [[1, 101], [2, 102], [3, 103], [4, 104]])  # either rank may be ready first

    def test_no_stream(self):
        _, model = problem()
        opt = self.optimizer(model, "no-stream", steps=2)
        with self.assertRaisesRegex(tributary.TributaryError, "neither a length nor a state_dict.*opt.unit"):
            opt.loader(iter([1]))

    def test_overlap(self):
        """The steps made while the servers work are mixed with what they made."""
        data, model = problem()
        inner = torch.optim.SGD(model.parameters(), lr=0.05)
        every, overlap, mix, rounds = 4, 2, 0.25, 3
        sync = tributary.DiLoCo(model, inner, "overlap", every=every, steps=rounds, overlap=overlap, mix=mix, nats=self.cluster.nats)
        n = 0
        for x, y in sync.loader(data, batch_size=16, seed=0):
            inner.zero_grad()
            loss_of(model, x, y).backward()
            inner.step()
            n += 1
        sync.close()
        self.assertEqual(n, rounds * every)

        _, plain = problem()
        _, common = problem()
        outer = torch.optim.SGD(common.parameters(), lr=0.7, momentum=0.9, nesterov=True)
        steps, batches = torch.optim.SGD(plain.parameters(), lr=0.05), Batches(len(data), 16, 0)
        for i in range(rounds * every):
            steps.zero_grad()
            loss_of(plain, *data[batches[i]]).backward()
            steps.step()
            with torch.no_grad():
                if i % every == overlap - 1 and i > every:
                    for p, c in zip(plain.parameters(), common.parameters()):
                        p.copy_(mix * p + (1 - mix) * c)
                if i % every == every - 1:
                    for p, c in zip(plain.parameters(), common.parameters()):
                        c.grad = c - p
                    outer.step()
        self.assertLess(float((flat(model) - flat(common)).abs().max()), 1e-5)

    def test_stale(self):
        """With staleness 1 a step waits for the parameters before the newest."""
        data, model = problem()
        self.train(self.optimizer(model, "stale", steps=6, settings={"staleness": 1, "pinned": True}), model, data)
        _, plain = problem()
        inner, batches, versions = torch.optim.SGD(plain.parameters(), lr=0.1), Batches(len(data), 16, 0), []
        for step in range(6):
            versions.append(copy.deepcopy(plain))
            old = versions[max(0, step - 1)]
            old.zero_grad()
            loss_of(old, *data[batches[step]]).backward()
            for p, q in zip(plain.parameters(), old.parameters()):
                p.grad = q.grad.clone()
            inner.step()
        self.assertLess(float((flat(model) - flat(plain)).abs().max()), 1e-6)

    def test_evaluation(self):
        """eval() and train() change between the two points of a rule that has them; the
        last parameters are those to evaluate, and what `ps model` writes."""
        data, model = problem()
        opt = self.optimizer(model, "evaluation", rule="schedule_free_sgd", steps=6)
        for x, y in opt.loader(data, batch_size=16, seed=0):
            train = flat(model).clone()
            opt.eval()
            self.assertEqual(torch.equal(flat(model), train), opt.unit[1] == 0)
            opt.train()
            self.assertTrue(torch.equal(flat(model), train))
            opt.zero_grad()
            loss_of(model, x, y).backward()
            opt.step()
        file = self.cluster.path("model.safetensors")
        subprocess.run([PS, "model", "evaluation", "--no-eval", "-o", file, "--nats", self.cluster.nats], check=True, capture_output=True)
        with open(file, "rb") as f:
            head = json.loads(f.read(int.from_bytes(f.read(8), "little")))
            body = f.read()
        for name, p in model.named_parameters():
            begin, end = head[name]["data_offsets"]
            self.assertEqual(body[begin:end], p.detach().numpy().tobytes())

    @long
    def test_site(self):
        """Two processes under DDP are one worker, and end with the same model."""
        code = f"""
import sys; sys.path[:0] = {sys.path!r}
import torch, torch.distributed as dist, tributary, test_torch as t
me = int(sys.argv[1]); torch.set_num_threads(1)
dist.init_process_group("gloo", init_method="file://{self.cluster.path('site')}", rank=me, world_size=2)
data, model = t.problem()
if me: [p.data.zero_() for p in model.parameters()]  # takes the job's
model = torch.nn.parallel.DistributedDataParallel(model)
opt = tributary.Optimizer(model, "site", rule="sgd", lr=0.1, steps=5, ranks=2, group=dist.group.WORLD, nats={self.cluster.nats!r})
for x, y in opt.loader(data, batch_size=8, seed=0):
    opt.zero_grad(); torch.nn.functional.cross_entropy(model(x), y).backward(); opt.step()
print(t.flat(model).tolist()); opt.close()
"""
        runs = [subprocess.Popen([sys.executable, "-c", code, str(i)], stdout=subprocess.PIPE, text=True) for i in range(2)]
        out = [r.communicate(timeout=100)[0].strip() for r in runs]
        self.assertEqual(out[0], out[1])
        data, plain = problem()
        inner, batches = torch.optim.SGD(plain.parameters(), lr=0.1), Batches(len(data), 16, 0)
        for step in range(5):
            inner.zero_grad()
            for rank in range(2):
                (loss_of(plain, *data[batches[step * 2 + rank]]) / 2).backward()
            inner.step()
        self.assertLess(float((torch.tensor(json.loads(out[0])) - flat(plain)).abs().max()), 1e-5)

    def test_cell_runs_again(self):
        """A new optimizer in the same thread takes the ranks of the one before."""
        data, model = problem()
        first = self.optimizer(model, "cell", steps=5, ranks=2)
        again = self.optimizer(model, "cell", steps=5, ranks=2)
        self.train(again, model, data)
        with self.assertRaisesRegex(tributary.TributaryError, "closed"):
            sum(p.sum() for p in model.parameters()).backward()
            first.step()

    def test_diloco_cell_runs_again(self):
        """A second DiLoCo over the same inner optimizer takes the place of the first."""
        data, model = problem()
        inner, n = torch.optim.SGD(model.parameters(), lr=0.05), 0
        for _ in range(2):
            sync = tributary.DiLoCo(model, inner, "diloco-cell", every=2, steps=3, nats=self.cluster.nats)
        for x, y in sync.loader(data, batch_size=16, seed=0):
            inner.zero_grad()
            loss_of(model, x, y).backward()
            inner.step()
            n += 1
        sync.close()
        self.assertEqual(n, 6)
        inner.step()  # torch's own again

    def test_ended_job(self):
        """Who comes to a job that has ended is told, not given an empty loop."""
        data, model = problem()
        self.train(self.optimizer(model, "ended", steps=2), model, data)
        with self.assertRaisesRegex(tributary.Done, "ended before this process came.*to train again another name"):
            self.optimizer(model, "ended", steps=2)

    def test_wrong_use(self):
        _, model = problem()
        opt = self.optimizer(model, "wrong-use", steps=3)
        errors = []

        def elsewhere():
            try:
                opt.session.pull()
            except tributary.TributaryError as e:
                errors.append(str(e))

        thread = threading.Thread(target=elsewhere)
        thread.start()
        thread.join()
        self.assertIn("thread", errors[0])
        with self.assertRaisesRegex(ValueError, "not among the model's"):
            self.optimizer(model, "wrong-groups", param_groups=[{"params": [torch.zeros(1)], "lr": 1.0}])
        with self.assertRaisesRegex(TypeError, "the model in place of its parameters"):
            tributary.Optimizer(model.parameters(), "wrong-use")
        data, _ = problem()
        with self.assertRaisesRegex(tributary.Invalid, "batch_size=8 differs"):
            opt.loader(torch.utils.data.DataLoader(data, 16), 8)
        with self.assertRaisesRegex(TypeError, "no shuffle.*seed="):
            opt.loader(data, 16, shuffle=True)
        with self.assertLogs("tributary", logging.WARNING) as logs:
            opt._loop.follows = False
            sum(p.sum() for p in model.parameters()).backward()
            opt.step()
        self.assertIn("recompute=False", logs.output[0])


if __name__ == "__main__":
    unittest.main()
