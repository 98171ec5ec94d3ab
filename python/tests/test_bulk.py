"""Hooks and clients exchange any arrays: tributary.Bulk on the way down, and results of any shapes on the way up."""

import concurrent.futures
import os
import random
import tempfile
import unittest

import numpy as np
import torch

import tributary
from test_simulate import InFolder
from tributary._federated.parallel.shared_file import LARGE, Reader, Writer

COLUMNS = 40_000  # The masks of a round exceed the limit of a config.
MASKS = [np.arange(COLUMNS) % (number + 1) == 0 for number in range(3)]
START = [np.zeros((2, COLUMNS), np.float32)]
JOB = dict(initial_parameters=START, federated={"clients": 3, "rounds": 3})


def hooks(**methods):
    return type("Hooks", (), {name: staticmethod(f) for name, f in methods.items()})()


def client(fit):
    return type("Client", (), {"__init__": lambda self, number: None, "fit": staticmethod(fit)})


class Narrow:
    """Trains the columns of its mask, and returns only those, beside a second array."""

    def __init__(self, number):
        self.number = number

    def fit(self, parameters, config):
        part = (parameters[0][:, config["mask"]] + config["shared"]["goal"][0] * (self.number + 1)) / 2
        config["shared"]["goal"][0] += 1  # No other client may see this.
        return [part, np.array([self.number])], 1, {}


def combine(parts):
    total = np.zeros_like(START[0])
    for number, part in parts:
        total[:, MASKS[number]] += part
    return total / sum(MASKS)


class Server:
    def configure(self, round, clients):
        shared = {"goal": [np.full(1, round, np.float32)]}
        return {n: {"mask": tributary.Bulk(MASKS[n]), "shared": tributary.Bulk(shared)} for n in clients}

    def aggregate(self, round, arrays, results):
        return [combine((r.arrays[1].item(), r.arrays[0]) for r in results)]


class AnyArrays(InFolder):
    def test_both_directions_equal_a_plain_loop(self):
        want = START[0]
        for round in 1, 2, 3:
            want = combine((n, (want[:, MASKS[n]] + round * (n + 1)) / 2) for n in range(3))
        result = tributary.simulate(Narrow, hooks=Server(), **JOB)
        np.testing.assert_allclose(result.arrays[0], want, atol=1e-6)
        with concurrent.futures.ThreadPoolExecutor(2) as executor:
            self.assertEqual(tributary.simulate(Narrow, hooks=Server(), executor=executor, **JOB).digest, result.digest)
        self.assertEqual(tributary.simulate(Narrow, hooks=Server(), processes=1, **JOB).digest, result.digest)

    def test_only_bulk_keeps_its_type_and_only_for_its_round(self):
        def configure(round, clients):
            values = {"array": tributary.Bulk(np.ones(2, np.int8)), "tensor": tributary.Bulk(torch.ones(2)), "plain": np.ones(2)}
            return {0: values} if round == 1 else None

        def fit(parameters, config):
            seen.append([type(config.get(key)) for key in ("array", "tensor", "plain")])
            return parameters, 1, {}

        seen = []
        tributary.simulate(client(fit), hooks=hooks(configure=configure), **JOB)
        self.assertEqual(seen, [[np.ndarray, torch.Tensor, list]] + [[type(None)] * 3] * 6)

    def test_refusals(self):
        def configuring(value):
            return hooks(configure=lambda round, clients: {0: {"x": value}})

        whole = client(lambda parameters, config: (parameters, 1, {}))
        narrow = client(lambda parameters, config: ([np.zeros(3)], 1, {}))
        broken = client(lambda parameters, config: ([np.zeros(3), np.array([1, np.inf])], 1, {}))
        for make_client, own, text in (
            (whole, configuring(np.zeros(COLUMNS)), r"want 65536 at most .*tributary.Bulk\(mask\)"),
            (whole, configuring([tributary.Bulk(1)]), r"x\[0\]: Bulk works only as a whole entry"),
            (whole, configuring(tributary.Bulk([1, print])), r"as Bulk\(…\)\[1\] in 'x' for client 0"),
            (narrow, hooks(aggregate=lambda *_: None), "aggregate returned None in round 1, and the arrays of client 0"),
            (narrow, configuring(1), r"array 0 from fit has shape \(3,\)"),
            (broken, hooks(aggregate=lambda round, arrays, results: arrays), "fit returned inf in array 1"),
        ):
            with self.subTest(text), self.assertRaisesRegex(tributary.Invalid, text):
                tributary.simulate(make_client, hooks=own, **JOB)


class SharedFile(unittest.TestCase):
    def setUp(self):
        file = tempfile.TemporaryFile()
        self.addCleanup(file.close)
        self.fd = file.fileno()

    def test_a_shared_value_is_written_once_and_read_once_in_each_process(self):
        writer, reader, shared = Writer(self.fd), Reader(self.fd), os.urandom(10 * LARGE)
        parcels = [writer.pack({"bulk": shared, "client": n}, n % 4) for n in range(20)]
        self.assertEqual(os.fstat(self.fd).st_size, len(shared))
        self.assertLess(max(len(pickled) for pickled, _ in parcels), 100)
        self.assertEqual(reader.unpack(parcels[0]), {"bulk": shared, "client": 0})
        self.assertIs(reader.unpack(parcels[4])["bulk"], reader.unpack(parcels[8])["bulk"])

    def test_room_is_used_again_but_never_while_a_reader_needs_it(self):
        rng = random.Random(0)
        strings = [rng.randbytes(rng.randint(LARGE, 3 * LARGE)) for _ in range(60)]
        writer, readers, unread = Writer(self.fd), [Reader(self.fd) for _ in range(3)], {}
        for _ in range(500):
            n = rng.randrange(3)
            if n in unread:
                self.assertEqual(readers[n].unpack(unread[n][0]), unread[n][1])
            value = rng.choices(strings, k=rng.randint(0, 2))
            unread[n] = writer.pack(value, n), value
        self.assertLess(os.fstat(self.fd).st_size, sum(map(len, strings)) / 3)


if __name__ == "__main__":
    unittest.main()
