"""Loops over epochs, accumulation in loaders, the leading process, and jobs that end early."""

import contextlib
import logging
import multiprocessing
import os
import queue
import threading
import unittest
from unittest import mock

import torch
from torch.optim import lr_scheduler

import tributary
from cluster import HANG_SECONDS, Cluster

torch.set_num_threads(1)
torch.optim.SGD([torch.zeros(1)], lr=1)  # in torch 2 the first optimizer imports for seconds, which forked processes would repeat


def numbered(n, first=0):
    """Returns a data set whose examples carry their numbers."""
    x = torch.randn(n, 4, generator=torch.Generator().manual_seed(n))
    return torch.utils.data.TensorDataset(x, torch.arange(first, first + n))


def network():
    torch.manual_seed(1)
    return torch.nn.Sequential(torch.nn.Linear(4, 6), torch.nn.Tanh(), torch.nn.Linear(6, 1))


def side_by_side(run, *args):
    """Calls run(model, *args) in two threads. Both models are made first, because threads share torch's generator.

    The first error is raised at once, since the other thread may wait for the failed one's ranks.
    """
    errors = queue.Queue()

    def call(model):
        try:
            run(model, *args)
        except BaseException as e:
            errors.put(e)
        else:
            errors.put(None)

    threads = [threading.Thread(target=call, args=(network(),), daemon=True) for _ in range(2)]
    for thread in threads:
        thread.start()
    for _ in threads:
        if (error := errors.get(timeout=HANG_SECONDS)) is not None:
            raise error


def loss_of(model, x):
    return (model(x) - x.sum(1, keepdim=True)).pow(2).mean()


def flat(model):
    return torch.cat([t.detach().reshape(-1).float() for t in model.state_dict().values()])


@contextlib.contextmanager
def warnings():
    """Collects the package's warnings, except that a job is resumed."""
    lines, handler = [], logging.Handler()
    handler.emit = lambda record: "resuming" in record.msg or lines.append(record.getMessage())
    logging.getLogger("tributary").addHandler(handler)
    try:
        yield lines
    finally:
        logging.getLogger("tributary").removeHandler(handler)


class Jobs(unittest.TestCase):
    """Has a cluster, and gives each test jobs of its own."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def wrap(self, model, job="", parameters=None, **options):
        plain = torch.optim.SGD(model.parameters() if parameters is None else parameters, lr=0.05, momentum=0.5)
        opt = tributary.wrap(model, plain, f"{self._testMethodName}-{job}"[-60:].replace("_", "-").strip("-").lower(), nats=self.cluster.nats, **options)
        self.addCleanup(opt.close)
        return opt

    def turn(self, opt, model, x):
        opt.zero_grad()
        loss_of(model, x).backward()
        opt.step()

    def assert_warned(self, lines, *texts):
        self.assertEqual(len(lines), len(texts), lines)
        for line, text in zip(lines, texts):
            self.assertIn(text, line)


class Epochs(Jobs):
    def accumulated(self, opt, model, batches, accumulate):
        """Trains on batches, and returns the numbers of each."""
        seen = []
        for i, (x, numbers) in enumerate(batches, 1):
            seen.append(numbers.tolist())
            (loss_of(model, x) / accumulate).backward()
            if i % accumulate == 0:
                opt.step()
                opt.zero_grad()
        return seen

    def test_each_example_once(self):
        for n, size, ranks, accumulate in ((48, 4, 2, 3), (50, 8, 1, 1), (49, 4, 2, 3), (61, 4, 3, 1), (7, 8, 2, 1)):
            with self.subTest(n=n), warnings() as lines:
                model, steps = network(), tributary.epoch_steps(n, size, ranks, accumulate=accumulate)
                opt, orders = self.wrap(model, n, steps=2 * steps, ranks=ranks), []
                for epoch, batches in opt.epochs(numbered(n), size, accumulate=accumulate, seed=3):
                    seen = self.accumulated(opt, model, batches, accumulate)
                    self.assertEqual((epoch, len(seen), opt.version), (len(orders), len(batches), (epoch + 1) * steps))
                    self.assertTrue(all(2 <= len(batch) <= size for batch in seen), seen)
                    orders.append(sum(seen, []))
                    self.assertEqual(sorted(orders[-1]), list(range(n)))
                self.assertNotEqual(*orders)
                self.assertEqual(lines, [])

    def test_uneven_ranks_are_weighted(self):
        """The last step is torch's step on the examples that are left, even if a rank has none."""
        for n, size in ((13, 4), (5, 1)):
            data, model, plain = numbered(n), network(), network()
            opt, inner = self.wrap(model, n, steps=tributary.epoch_steps(n, size, 2), ranks=2), torch.optim.SGD(plain.parameters(), lr=0.05, momentum=0.5)
            for _, batches in opt.epochs(data, size, shuffle=False, seed=0):
                self.accumulated(opt, model, batches, 1)
            for x, _ in torch.utils.data.DataLoader(data, 2 * size):
                self.turn(inner, plain, x)
            torch.testing.assert_close(flat(model), flat(plain))

    def test_drop_last_and_length(self):
        model = network()
        opt = self.wrap(model, steps=5, ranks=2)
        with warnings() as lines:
            seen = [self.accumulated(opt, model, batches, 1) for _, batches in opt.epochs(numbered(30), 4, drop_last=True, seed=0)]
        self.assertEqual([[len(batch) for batch in epoch] for epoch in seen], [[4] * 6, [4] * 4])
        self.assert_warned(lines, "ends after 2 of the 3 steps of epoch 1: for whole epochs pass steps=6")

    def test_schedulers_survive_restarts(self):
        """A new process at any step gives torch's result, and the same bits as an undisturbed one."""
        data = numbered(24)

        def train(opt, model, epochs, kind, until=None):
            by_step = lr_scheduler.ExponentialLR(opt, 0.9) if kind == "both" else None
            by_epoch = lr_scheduler.ReduceLROnPlateau(opt, "max", 0.5, patience=0) if kind == "plateau" else lr_scheduler.StepLR(opt, 1, 0.5)
            for _, batches in epochs:
                for x, _ in batches:
                    if until is not None and opt.version == until:
                        return
                    self.turn(opt, model, x)
                    by_step and by_step.step()
                by_epoch.step(*[loss_of(model, data.tensors[0]).item()][:kind == "plateau"])

        for kind, ranks, restarts in (("epoch", 1, (1, 3, 7)), ("both", 2, (1, 2, 6)), ("plateau", 2, (6, 7, 10))):
            with self.subTest(kind), warnings() as lines:
                plain, models = network(), []
                train(torch.optim.SGD(plain.parameters(), lr=0.05, momentum=0.5), plain, enumerate([torch.utils.data.DataLoader(data, 8)] * 4), kind)
                for stops in ((), restarts):
                    for until in (*stops, None):
                        model = network()
                        opt = self.wrap(model, f"{kind}{len(stops)}", steps=12, ranks=ranks)
                        train(opt, model, opt.epochs(data, 8 // ranks, shuffle=False, seed=0), kind, until)
                        opt.close()
                    models.append(flat(model))
                torch.testing.assert_close(models[0], flat(plain))
                self.assertTrue(torch.equal(*models))
                unrepeated = [step for step in restarts if step % 3 == 0 and kind != "plateau"]
                self.assert_warned(lines, *(f"code after the batches of epoch {step // 3 - 1}" for step in unrepeated))

    def test_taking_the_lead(self):
        """The leading process leaves instead of validating. The other one validates."""
        def run(model):
            opt = self.wrap(model, steps=9, ranks=2, settings={"workers": 2})
            led_first = opt.leads
            for epoch, batches in opt.epochs(numbered(24), 4, seed=0):
                self.accumulated(opt, model, batches, 1)
                if epoch == 1 and led_first:
                    break
                if opt.leads:
                    validated.append((epoch, opt.version))
            opt.close()

        validated = []
        with warnings() as lines:
            side_by_side(run)
        self.assert_warned([line for line in lines if line.startswith("job")], "takes the lead after epoch 1")
        self.assertEqual(validated, [(0, 3), (1, 6), (2, 9)])

    def test_only_a_continued_launch_repeats_the_end_of_an_epoch(self):
        """Each process leaves after one epoch's end."""
        def ends(launch, index):
            model, folder = network(), self.cluster.path(launch)
            os.makedirs(folder, exist_ok=True)
            with mock.patch.dict(os.environ, TRIBUTARY_RUN_FOLDER=folder, TRIBUTARY_LOCAL_RANK=str(index)):
                opt = self.wrap(model, steps=12)
                for epoch, batches in opt.epochs(numbered(12), 4, seed=0):
                    self.accumulated(opt, model, batches, 1)
                    opt.close()
                    return epoch

        self.assertEqual([ends("first", 0), ends("first", 0), ends("first", 1), ends("second", 0)], [0, 1, 1, 2])

    def test_rollback_into_an_earlier_epoch(self):
        results = []
        for fails in (False, True):
            model, numbers = network(), []
            opt = self.wrap(model, fails, steps=9, ranks=2)
            scheduler = lr_scheduler.StepLR(opt, 1, 0.5)
            for epoch, batches in opt.epochs(numbered(24), 4, seed=0):
                numbers.append(epoch)
                if fails and numbers == [0, 1, 2]:
                    self.cluster.kill("ps-1")
                    self.cluster.serve("ps-1")
                self.accumulated(opt, model, batches, 1)
                scheduler.step()
            results.append(flat(model))
        self.assertEqual(numbers, [0, 1, 2] * 2)
        self.assertTrue(torch.equal(*results))

    def test_loader_counts_accumulation(self):
        """A pass of opt.loader has each example once, also across a restart, and whether accumulate= is given or not."""
        orders = []
        for accumulate in (None, 3):
            seen = []
            for batches in (12, 36):
                model = network()
                opt = self.wrap(model, accumulate, steps=4, ranks=2)
                with warnings() as lines:
                    loader = opt.loader(numbered(96), 4, accumulate=accumulate, seed=0)
                    seen += self.accumulated(opt, model, (b for _, b in zip(range(batches), loader)), 3)
                self.assertEqual(lines, [])
                opt.close()
            orders.append(sum(seen, []))
            self.assertEqual(sorted(orders[-1]), list(range(96)))
        self.assertEqual(*orders)

    def test_stored_job_keeps_its_order(self):
        """Release 0.2.0 stored no notes, and took the further batches of a step from orders of their own."""
        model = network()
        opt = self.wrap(model, steps=3)
        _ = opt.unit
        self.turn(opt, model, torch.ones(1, 4))
        opt.close()
        opt = self.wrap(model, steps=3)
        with warnings() as lines:
            seen = self.accumulated(opt, model, opt.loader(numbered(16), 2, seed=0), 2)
        self.assertEqual(seen, [[11, 5], [3, 8], [7, 14], [12, 7]])
        self.assert_warned(lines, "as accumulate=")

    def test_other_data_begin_a_pass(self):
        for call in ("loader", "epochs"):
            steps = 0
            for day, n in enumerate((30, 20, 30)):
                model, steps, data = network(), steps + n // 5, numbered(n, 100 * day)
                opt = self.wrap(model, call, steps=steps)
                [(epoch, batches)] = [(day, opt.loader(data, 5, seed=0))] if call == "loader" else [next(opt.epochs(data, 5, seed=0))]
                with warnings() as lines:
                    seen = self.accumulated(opt, model, batches, 1)
                self.assertEqual((epoch, sorted(sum(seen, [])), lines), (day, data.tensors[1].tolist(), []))

    def test_mistakes(self):
        model, data = network(), numbered(16)
        opt = self.wrap(model, "loader", steps=2)
        with warnings() as lines:
            loader = opt.loader(data, 8)
            with self.assertRaisesRegex(TypeError, "opt.epochs"):
                len(loader)
            self.assertEqual(len(self.accumulated(opt, model, loader, 1)), 2)
            with self.assertRaisesRegex(tributary.Refused, "would be empty.*opt.epochs.*second-pass"):
                next(iter(loader))
        self.assert_warned(lines)

        opt = self.wrap(model, "short", steps=4)
        epochs = opt.epochs(data, 4, seed=0)
        self.accumulated(opt, model, (b for _, b in zip(range(1), next(epochs)[1])), 1)
        with self.assertRaisesRegex(tributary.Refused, "left epoch 0 before its end.*Subset.*short-epoch"):
            next(epochs)

        opt = self.wrap(model, "epochs", steps=4, allow="short-epoch")
        with warnings() as lines:
            epochs = opt.epochs(data, 4, seed=0)
            self.accumulated(opt, model, (b for _, b in zip(range(2), next(epochs)[1])), 2)
            epoch, batches = next(epochs)
            self.assertEqual((epoch, len(batches)), (0, 3))
            with self.assertRaisesRegex(tributary.Invalid, "made no step in epoch 0"):
                next(epochs)
        self.assert_warned(lines, "more than the 1 batches")
        for options, error in (({"accumulate": 0}, tributary.Invalid), ({"sampler": []}, TypeError), ({"drop_last": True}, tributary.Invalid)):
            with self.assertRaisesRegex(error, next(iter(options))):
                opt.epochs(data, 32, seed=0, **options)


class Ending(Jobs):
    def test_stop(self):
        """One of two processes leads. It finishes the job at its step for both, and only more steps continue the job."""
        results = []

        def run(model, steps):
            opt = self.wrap(model, steps=steps, ranks=2, settings={"workers": 2})
            for epoch, batches in opt.epochs(numbered(24), 4, seed=0):
                for x, _ in batches:
                    self.turn(opt, model, x)
                if opt.leads and epoch == 1:
                    validated = flat(model)
                    opt.stop()
                    results.append(opt.ended and torch.equal(validated, flat(model)))
            results.append((opt.leads, opt.version, flat(model).tolist()))
            opt.close()

        side_by_side(run, 30)
        results.remove(True)
        weights = results[0][2]
        self.assertEqual(sorted(results), [(False, 6, weights), (True, 6, weights)])
        with warnings() as lines:
            run(network(), 30)
        self.assertEqual(results[-1], (True, 6, weights))
        self.assert_warned(lines, "finished at step 6 of 30", "code after the batches of the last epoch")
        with self.assertRaises(tributary.JobDiffers):  # a running job would take this setting
            self.wrap(network(), steps=30, ranks=2, settings={"on_bad": "null"})
        run(network(), 33)
        self.assertEqual(results[-1][:2], (True, 33))

    def test_break(self):
        """Leaving the loop does not end the job, unless stop() comes first."""
        for stops in (False, True):
            model = network()
            opt = self.wrap(model, stops, steps=6)
            with warnings() as lines:
                for _, batches in opt.epochs(numbered(12), 4, seed=0):
                    for x, _ in batches:
                        self.turn(opt, model, x)
                    stops and opt.stop()
                    break
                opt._loop.leave()  # as when the process exits
            self.assert_warned(lines, *["left the loop at step 3 of 6"] * (not stops))

    def member(self, index, results):
        torch.distributed.init_process_group("gloo", f"file://{self.cluster.path('group')}", rank=index, world_size=2)
        model, seen = torch.nn.parallel.DistributedDataParallel(network()), []
        opt = self.wrap(model, steps=30)
        for epoch, batches in opt.epochs(numbered(21), 4, seed=0):
            for x, numbers in batches:
                self.turn(opt, model, x)
                seen += numbers.tolist() if epoch == 0 else []
            if opt.leads:
                opt.stop()
        results.put((opt.leads, opt.version, flat(model).tolist(), seen))

    def test_leader_stops_a_process_group(self):
        fork = multiprocessing.get_context("fork")
        results = fork.Queue()
        for index in range(2):
            process = fork.Process(target=self.member, args=(index, results))
            process.start()
            self.addCleanup(process.join)
            self.addCleanup(process.kill)
        other, leader = sorted(results.get(timeout=60) for _ in range(2))
        self.assertEqual((other[:3], leader[:2]), ((False, 3, leader[2]), (True, 3)))
        self.assertEqual(sorted(other[3] + leader[3]), list(range(21)))

    def test_stop_in_any_job(self):
        cases = {"start": ({}, 0), "half": ({"ranks": 2}, 3), "stale": ({"ranks": 2, "settings": {"staleness": 1}}, 4), "sam": ({"rule": "sam", "ranks": 2}, 7),
                 "async": ({"ranks": 2, "settings": {"staleness": -1}}, 5), "decided": ({"recompute": False}, 3)}
        for job, (options, turns) in cases.items():
            with self.subTest(job):
                model = network()
                opt = self.wrap(model, job, steps=1000, **options)
                for i, (x, _) in enumerate(opt.loader(numbered(16), 4, seed=0)):
                    if i == turns:
                        opt.stop()
                    else:
                        opt.step(lambda: loss_of(model, x).backward())
                self.assertEqual((i, opt.ended), (turns, True))
                self.assertIn("finished", self.cluster.ps("status", opt.job))
                self.assertLess(opt.version, 10)


if __name__ == "__main__":
    unittest.main()
