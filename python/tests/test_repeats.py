"""Under `tributary run`, a restart that changes the data or the untrained tensors gets one warning."""

import importlib.util
import itertools
import os
import random
import tempfile
import threading
import unittest
from unittest import mock

import numpy as np
import torch

import tributary
from test_external import WithJobs
from tributary._checks.checksums import checksum_of

DATA = torch.arange(64.0)[:, None]


class Buffered:
    """Shuffles in a buffer, which its state lacks, as a stream of Hugging Face does."""

    def __init__(self, rank, ranks):
        self.rank, self.read = rank, 0

    def state_dict(self):
        return {"read": self.read}

    def load_state_dict(self, state):
        self.read = state["read"]

    def __iter__(self):
        waiting = []
        while True:
            while len(waiting) < 16:
                waiting.append(2.0 * self.read + self.rank)
                self.read += 1
            random.Random(self.read).shuffle(waiting)
            yield torch.tensor([waiting.pop() for _ in range(4)])[:, None]


class Counted:
    """Follows the warning's advice: its state is the number of batches read."""

    def __init__(self, rank, ranks):
        self.rank, self.read = rank, 0

    state_dict, load_state_dict = Buffered.state_dict, Buffered.load_state_dict

    def __iter__(self):
        for batch in itertools.islice(Buffered(self.rank, 2), self.read, None):
            self.read += 1
            yield batch


class Files(Counted):
    """Its state names only the file, which has three batches."""

    def __init__(self, value, moves=1):
        self.value, self.moves, self.read = value, moves, 0

    def __iter__(self):
        while True:
            self.read += self.moves
            yield from (torch.tensor([[float(self.value(i))]]) for i in range(3))


class UnderTheLauncher(WithJobs):
    servers = 1

    def setUp(self):
        super().setUp()
        self.enter(mock.patch.dict(os.environ, TRIBUTARY_RUN_FOLDER=self.enter(tempfile.TemporaryDirectory())))

    def train(self, data=DATA, until=None, seed=0, batches=1, **options):
        """Trains as a new process would, and returns the weight. It leaves when it has the batch of the step `until`."""
        torch.manual_seed(seed)
        model = torch.nn.Linear(1, 1)
        model.register_buffer("waves", torch.randn(3), persistent=False)
        model.register_buffer("sparse", torch.eye(2).to_sparse(), persistent=False)
        opt = self.wrap(model, torch.optim.SGD(model.parameters(), lr=1e-4), **options)
        for i, x in enumerate(opt.loader(data, None if callable(data) else 4, seed=0), 1):
            if opt.version == until:
                break
            model(x).mean().backward()
            if i % batches == 0:
                opt.step()
                opt.zero_grad()
        opt.close()
        return model.weight.item()

    def test_stream_that_loses_its_buffer(self):
        for until in 4, 8, None:
            self.train(Buffered, until)
        self.assertEqual(len(self.said("does not repeat")), 1, self.warnings)
        self.assertRegex(self.said("does not repeat")[0], rf"job '{self.job}'.* rank 0 .* step 4 .*state_dict\(\).* number of batches read")

    def test_stream_that_follows_the_advice(self):
        calm = self.train(Counted)
        self.new_job()
        self.train(Counted, until=4)
        self.assertEqual(self.train(Counted), calm)
        self.assertEqual(self.said("does not repeat"), [])

    def test_coarse_state_in_a_calm_run(self):
        for value, moves in (lambda i: torch.rand(()), 1), (lambda i: np.random.rand(), 1), (lambda i: random.random(), 1), (lambda i: 1, 1), (int, 0):
            self.train(lambda *_: Files(value, moves), steps=5)
            self.new_job()
        self.train(Counted, steps=5)
        self.assertEqual(self.said("state_dict()"), [])
        self.new_job()
        with self.assertRaisesRegex(tributary.Refused, "was the same before steps 1 and 2"):
            self.train(lambda *_: Files(int))

    @unittest.skipUnless(importlib.util.find_spec("datasets"), "NOT RUN: the package datasets is missing")
    def test_shuffle_buffer(self):
        import datasets

        def stream(*_):
            return datasets.Dataset.from_dict({"x": list(range(20))}).to_iterable_dataset().shuffle(seed=0, buffer_size=4)

        self.assertRaisesRegex(tributary.Refused, "lacks the examples in its shuffle buffer", self.train, stream)

    def test_data_set_that_differs(self):
        self.train(until=4)
        self.train(DATA + 1, allow=["other-data"])
        self.assertRegex("".join(self.said("does not repeat")), "step 4 .* seed what the script draws")
        self.assertEqual(self.said("result differs"), [])

    def test_what_may_differ_gets_no_warning(self):
        for options in {"store": {"best": 0}}, {"batches": 2}:
            self.new_job()
            for until in 0, 4, 4, None:
                self.train(until=until, **options)
        tributary.delete(self.job, nats=self.cluster.nats)
        self.train(DATA + 1)
        self.new_job()
        self.train(Buffered, until=4, recompute=False)
        self.train(Buffered, recompute=False)
        self.assertEqual(self.said("does not repeat"), [])

    def test_lost_folder_ends_no_training(self):
        calm = self.train()
        self.new_job()
        os.environ["TRIBUTARY_RUN_FOLDER"] += "/gone"
        self.assertEqual(self.train(), calm)

    def test_unseeded_buffer_after_a_restart(self):
        self.train(until=2)
        os.environ["TRIBUTARY_RUN_RESTARTED"] = "1"
        self.train(until=4)
        self.assertEqual(self.said("non-persistent"), [])
        self.train(seed=1)
        self.assertRegex("".join(self.said("non-persistent")), "before this process's restart.* torch.manual_seed")

    def test_unseeded_buffer_in_another_process(self):
        def run(value):
            model = torch.nn.Linear(1, 1)
            model.register_buffer("waves", torch.tensor(value), persistent=False)
            opt = self.wrap(model, torch.optim.SGD(model.parameters(), lr=1e-4), settings={"workers": 2}, steps=3)
            for x in opt.loader(DATA, 4, seed=0):
                model(x).mean().backward()
                opt.step()
            opt.close()

        for values, warnings in ((1.0, 1.0), 0), ((1.0, 2.0), 1):
            self.new_job()
            other = threading.Thread(target=run, args=values[:1])
            other.start()
            run(values[1])
            other.join()
            self.assertEqual(len(self.said("torch.manual_seed with")), warnings, self.warnings)
        self.assertIn("with rank 0: the digest of non-persistent buffers is", self.said("torch.manual_seed with")[0])

    def test_a_resume_is_said_once(self):
        for until in 2, 2, 2, 4, None:
            self.train(until=until)
        self.assertEqual(len(self.said("resuming at step")), 2, self.warnings)

    def test_refusals_of_streams_name_the_function(self):
        stream = torch.utils.data.ChainDataset([])
        model = torch.nn.Linear(1, 1)
        opt = self.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1))
        for data in stream, torch.utils.data.DataLoader(stream), lambda rank, ranks: [DATA]:
            with self.assertRaisesRegex(tributary.TributaryError, r"function of \(rank, ranks\) .* state_dict\(\)"):
                for x in opt.loader(data, seed=0):
                    model(x).mean().backward()
                    opt.step()


class Checksums(unittest.TestCase):
    def test_values_count_and_their_layout_does_not(self):
        def batches(k):
            x = torch.arange(600.0).reshape(20, 30) + k
            return [x, x.bfloat16(), x > 300 * k, torch.complex(x, x).conj(), torch.nn.Parameter(x), x.numpy(), np.float32(k), k, str(k) * 999,
                    [str(k)] * 99, [{"image": x}] * 99, ([], {"a": (None, x)})]

        for first, second in zip(batches(0), batches(1)):
            self.assertNotEqual(checksum_of(first), checksum_of(second), type(first))
        x = torch.randn(20, 30)
        self.assertEqual(checksum_of({"a": x.T, "b": 1}), checksum_of({"b": 1, "a": x.T.contiguous()}))

    def test_images_with_equal_borders_differ(self):
        images = torch.zeros(64, 1, 28, 28)
        blank = checksum_of(images)
        images[:, :, 8:20, 8:20] = 1
        self.assertNotEqual(checksum_of(images), blank)

    def test_a_large_batch_is_not_read_whole(self):
        checksum_of(torch.ones(1).expand(1 << 20, 1 << 20))

    def test_other_devices_and_objects_are_left_out(self):
        self.assertEqual(checksum_of([torch.ones(2, device="meta"), torch.eye(2).to_sparse(), object(), np.array([object()])]), 0)


if __name__ == "__main__":
    unittest.main()
