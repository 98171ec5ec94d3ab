"""The warning that ranks read the same data."""

import itertools
import logging
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

import torch

import tributary
from cluster import until
from test_arguments import WithCluster, backward, dataset, network


class SameData(WithCluster):
    def run_two(self, job, train):
        """Runs train() twice, as two workers that start together, and returns their warnings about data."""
        with self.assertLogs("tributary", logging.WARNING) as logs, ThreadPoolExecutor(2) as pool:
            logging.getLogger("tributary").warning("start")
            for future in [pool.submit(train, model) for model in (network(), network())]:
                future.result()
        return [line for line in logs.output if "read the same data" in line and job in line]

    @staticmethod
    def own_batches():
        return itertools.cycle(torch.utils.data.DataLoader(dataset(), batch_size=8))

    def test_gradients(self):
        for job, encoding, own in ("same", "f32", True), ("same-int8", "int8", True), ("divided", "f32", False):
            def train(model):
                opt = tributary.Optimizer(model, job, steps=4, ranks=2, recompute=False, settings={"workers": 2, "encoding": encoding}, nats=self.cluster.nats)
                for x, y in self.own_batches() if own else opt.loader(dataset(), batch_size=8, seed=0):
                    opt.zero_grad()
                    backward(model, x, y)
                    opt.step()
                    if opt.ended:
                        break
                opt.close()

            with self.subTest(job):
                warnings = self.run_two(job, train)
                self.assertEqual(len(warnings), 2 * own)
                self.assertTrue(all("ranks 0 and 1" in line and "opt.loader" in line for line in warnings), warnings)
                self.assertEqual("read the same data" in self.cluster.ps("status", job), own)

    def test_diloco(self):
        fragments = dict(fragments=2, overlap=0, quorum=2, encoding="int4")
        for job, options, own in ("rounds", {}, True), ("learners", fragments, True), ("shares", fragments, False):
            # Rounds do not wait for a learner that has taken no step. If one closed first, the first gradients would be at different parameters.
            first_steps = threading.Barrier(2, timeout=120)

            def train(model):
                inner = torch.optim.SGD(model.parameters(), lr=0.01)
                sync = tributary.DiLoCo(model, inner, job, every=4, steps=4, ranks=2, settings={"workers": 2, "chunk": 8}, nats=self.cluster.nats, **options)
                for i, (x, y) in enumerate(self.own_batches() if own else sync.loader(dataset(), global_batch=16, seed=0)):
                    inner.zero_grad()
                    backward(model, x, y)
                    inner.step()
                    if i == 0:
                        first_steps.wait()
                    if sync.ended:
                        break
                sync.close()

            with self.subTest(job):
                warnings = self.run_two(job, train)
                self.assertEqual(len(warnings), 2 * own)
                self.assertTrue(all("sync.loader" in line for line in warnings), warnings)
                if own:
                    until(lambda: "read the same data" in self.cluster.ps("status", job))


if __name__ == "__main__":
    unittest.main()
