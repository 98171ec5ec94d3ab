"""A simulated round needs no more memory for more clients, and copies a plain TorchClient's arrays only once."""

import subprocess
import sys
import unittest

import numpy as np
import torch

import tributary
from sites import batch_norm_client
from test_simulate import InFolder
from tributary._federated import client_arrays

# FedAvg with 3 M parameters and a counter, as batch normalization has one. It prints the peak megabytes and the digest.
STUDY = """
import glob, os, sys, numpy as np, tributary

base = (np.arange(3_000_000) % 1021).astype(np.float32) / 1024

class Client:
    def __init__(self, number):
        self.number = number

    def get_parameters(self, config):
        return [base, np.zeros((), np.int64)]

    def fit(self, parameters, config):
        parameters[0] *= np.float32(1 + self.number / 4096)
        return [parameters[0], parameters[1] + 2000 + self.number], 10 + self.number % 7, {}

def peak(round, arrays):
    pids = [os.getpid()] + [p for f in glob.glob("/proc/self/task/*/children") for p in open(f).read().split()]
    print(sum(int(line.split()[1]) for p in pids for line in open(f"/proc/{p}/status") if "VmHWM" in line) // 1024)

federated = {"clients": 2000, "rounds": 1, "fraction_train": int(sys.argv[1]) / 2000}
print(tributary.simulate(Client, evaluate=peak, federated=federated).digest[:12])
"""


class Jumping:
    """Adds its number to each parameter. Client 3 also moves the last one by 5000."""

    calls = 0

    def __init__(self, number):
        self.number = number

    def fit(self, parameters, config):
        Jumping.calls += 1
        parameters[0] += self.number
        parameters[0][-1] += 5000 * (self.number == 3)
        return parameters, 1, {}


class Memory(InFolder):
    @unittest.skipUnless(sys.platform == "linux", "it reads /proc")
    def test_200_clients_take_the_memory_of_20(self):
        few, many = (subprocess.check_output([sys.executable, "-c", STUDY, n], text=True).split() for n in ("20", "200"))
        self.assertLessEqual(int(many[0]), 1.3 * int(few[0]))
        self.assertEqual(many[1], "61deea4a6a2a")  # from release 0.5.0 with a larger memory_budget

    def test_a_large_element(self):
        job = dict(initial_parameters=[np.zeros(2**21, np.float32)], federated={"clients": 9, "rounds": 1})
        Jumping.calls = 0
        kept = tributary.simulate(Jumping, **job)
        self.assertEqual(Jumping.calls, 9)  # Without processes=, a repeated call could change a client.
        self.assertAlmostEqual(float(kept.arrays[0][-1]), 4 + 5000 / 9, places=3)
        self.assertEqual(tributary.simulate(Jumping, processes=2, **job).digest, kept.digest)
        with self.assertLogs("tributary", "WARNING") as logs:
            limited = tributary.simulate(Jumping, memory_budget="32MiB", closing={"quorum": 8}, **job)
        self.assertEqual(len(logs.output), 1)
        self.assertRegex(logs.output[0], "client 3 in round 1: a round exceeds memory_budget, .* above 1000")
        self.assertEqual(limited.arrays[0][-1], 33 / 8)


class Scribbling(tributary.TorchClient):
    def set_parameters(self, parameters):
        super().set_parameters(parameters)
        for x in parameters:
            x[...] = 0


class Views(InFolder):
    def test_a_plain_client_gets_and_gives_views(self):
        client = tributary.TorchClient(torch.nn.Linear(2, 2), lambda model, config: {"examples": 1})
        arrays = client_arrays.Arrays.of(client, client.get_parameters())
        vector = np.arange(6, dtype=np.float32)
        self.assertTrue(all(np.shares_memory(x, vector) for x in arrays.read(vector, copy=False)))
        weight = client.model.weight.detach().numpy()
        self.assertTrue(np.shares_memory(arrays.call(client, "fit", vector, {})[0][0], weight))
        self.assertFalse(np.shares_memory(client.fit(arrays.read(vector), {})[0][0], weight))

    def test_a_client_that_sees_its_arrays_gets_copies(self):
        def scribbling(number):
            client = batch_norm_client(number)
            client.__class__ = Scribbling
            return client

        job = dict(initial_parameters=batch_norm_client(0).get_parameters(), federated={"clients": 3, "rounds": 2, "config": {"batch": 8}})
        self.assertEqual(tributary.simulate(scribbling, **job).digest, tributary.simulate(batch_norm_client, **job).digest)

    def test_every_block_is_checked(self):
        shape = (3, client_arrays.BLOCK)
        arrays = client_arrays.Arrays.of(None, [np.zeros(shape)])
        vector = np.empty(arrays.size, np.float32)
        for order in "CF":
            x = np.asarray(np.arange(arrays.size, dtype=np.float64).reshape(shape), order=order)
            arrays.write([x], vector, "fit")
            np.testing.assert_array_equal(vector, np.arange(arrays.size))
            x[1, 7] = 1e39
            with self.assertRaisesRegex(client_arrays.BadUpdate, "fit returned inf in array 0"):
                arrays.write([x], vector, "fit")


if __name__ == "__main__":
    unittest.main()
