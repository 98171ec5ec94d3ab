"""A script's own DataLoader in opt.epochs, opt.loader and epoch_steps. test_differential.py runs such scripts with kills."""

import importlib.util
import io
import itertools
import random
import unittest

import torch
from torch.utils.data import BatchSampler, DataLoader, DistributedSampler, WeightedRandomSampler

import tributary
from test_epochs import Jobs, network, numbered, side_by_side, warnings
from tributary._loop.given_loader import source_of

DATA = numbered(21)


def measured(batches):
    assert len(batches) == 4
    return batches


def collate(examples):
    x, numbers = torch.utils.data.default_collate(examples)
    return x, numbers + 100 * torch.utils.data.get_worker_info().num_workers


class Drawn:
    """A sampler whose epochs are what draw() returns."""

    def __init__(self, draw, **attributes):
        vars(self).update(attributes, draw=draw)

    def __len__(self):
        return 8

    def __iter__(self):
        return iter(self.draw(self))


class Reversed(BatchSampler):
    def __iter__(self):
        return (batch[::-1] for batch in super().__iter__())


class Loaders(Jobs):
    jobs = itertools.count()

    def seen(self, batches_of, steps=6, job=None, until=None):
        """Returns the numbers of the examples in each batch of a job with two ranks."""
        model, seen = network(), []
        opt = self.wrap(model, job or next(self.jobs), steps=steps, ranks=2)
        for x, numbers in itertools.islice(batches_of(opt), until):
            seen.append(numbers.tolist())
            self.turn(opt, model, x)
        opt.close()
        return seen

    def epochs(self, data, *args, **options):
        steps = 2 * tributary.epoch_steps(data, *args, ranks=2, drop_last=options.get("drop_last", False))
        return self.seen(lambda opt: (batch for _, batches in opt.epochs(data, *args, **options) for batch in batches), steps)

    def test_plain_loaders_give_the_batches_of_their_data_set(self):
        divided = DistributedSampler(DATA, 4, 3, seed=7)
        self.assertEqual(self.epochs(DataLoader(DATA, 4), seed=0), self.epochs(DATA, 4, shuffle=False, seed=0))
        self.assertEqual(self.epochs(DataLoader(DATA, batch_sampler=BatchSampler(divided, 4, True))), self.epochs(DATA, 4, seed=7, drop_last=True))
        self.assertEqual(self.seen(lambda opt: opt.loader(DataLoader(DATA, 4, shuffle=True), seed=2)), self.seen(lambda opt: opt.loader(DATA, 4, seed=2)))
        self.assertFalse(source_of(DataLoader(DATA, 4, sampler=DistributedSampler(DATA, 2, 1, shuffle=False)), None, None, {}).shuffle)
        self.assertEqual(tributary.epoch_steps(DataLoader(DATA, 4), 1, 2), 3)

    def test_own_sampler_is_dealt_to_the_ranks(self):
        own = DataLoader(DATA, batch_sampler=Reversed(DistributedSampler(DATA, 2, 1, shuffle=False), 7, False))
        a, b, c = (list(range(i + 6, i - 1, -1)) for i in (0, 7, 14))
        self.assertEqual(self.epochs(own), [a, b, c, a] * 2)
        self.assertEqual(self.seen(lambda opt: opt.loader(own), 3), [a, b, c] * 2)

    def test_options_and_a_sampler_that_changes_with_the_epoch(self):
        def batches_of(opt):
            loader = DataLoader(DATA, 2, sampler=WeightedRandomSampler(torch.ones(21), 4), collate_fn=collate, num_workers=1, persistent_workers=True)
            for epoch, batches in opt.epochs(loader, seed=0):
                batches.sampler.weights = torch.eye(21)[epoch]
                yield from batches

        self.assertEqual(self.seen(batches_of, 2), [[100, 100]] * 2 + [[101, 101]] * 2)
        self.assertEqual(self.seen(lambda opt: opt.loader(DataLoader(DATA, 2), seed=0), 1), [[0, 1], [2, 3]])

    def test_what_cannot_be_repeated(self):
        class Moving(DataLoader):
            def __iter__(self):
                return (batch for batch in super().__iter__())

        opt = self.wrap(network(), steps=1)
        for loader, text in ((Moving(DATA), "Moving has its own __iter__"), (DataLoader(torch.utils.data.ChainDataset([])), "IterableDataset"),
                             (DataLoader(DATA, sampler=iter([1])), "without a length"), (DataLoader(DATA, None), "no batch sampler"),
                             (DataLoader(DATA, sampler=Drawn(None, num_replicas=2)), "num_replicas=1"),
                             (DataLoader(DATA, sampler=Drawn(lambda _: random.Random().sample(range(21), 8))), "other batches each time")):
            for call in opt.epochs, opt.loader:
                self.assertRaisesRegex(tributary.Invalid, text, call, loader, seed=0)
        with self.assertRaisesRegex(tributary.Refused, "sampler that draws other batches"):
            for seed in 1, 2:
                loader = DataLoader(DATA, 2, sampler=Drawn(lambda self: self.rng.sample(range(21), 8), rng=random.Random(seed)))
                self.seen(lambda opt: opt.loader(loader, seed=0), job="unseeded", until=2)

    def check_moving_rank(self, job, read, warns):
        """`read` gets the batches of the epoch, and returns what the loop iterates over."""
        def run(model, job):
            opt = self.wrap(model, job, steps=4, ranks=2, settings={"workers": 2})
            for _, batches in opt.epochs(numbered(32), 4, seed=0):
                for x, _ in read(batches):
                    if opt.version == 2 and not opt.leads:
                        return opt.close()
                    self.turn(opt, model, x)
                    positions.extend([(batches.step, batches.steps)] * opt.leads)

        positions = []
        with warnings() as lines:
            side_by_side(run, job)
        self.assertEqual(positions, [(step, 4) for step in (0, 1, 2, 2, 3, 3)])
        self.assert_warned(lines, *["len(batches) was 4, and this process gets more"] * warns)

    def test_position_in_the_epoch_when_a_rank_moves(self):
        self.check_moving_rank("unread", iter, warns=False)
        self.check_moving_rank("read", measured, warns=True)

    @unittest.skipUnless(importlib.util.find_spec("tqdm"), "NOT RUN: tqdm is not installed")
    def test_length_that_only_a_progress_bar_reads(self):
        from tqdm.auto import tqdm

        self.check_moving_rank("bar", lambda batches: tqdm(batches, file=io.StringIO()), warns=False)
        self.check_moving_rank("measured-bar", lambda batches: measured(tqdm(batches, file=io.StringIO())), warns=True)


if __name__ == "__main__":
    unittest.main()
