"""Starting, resuming and deleting a job, and the messages that go with it."""

import itertools
import logging
import os
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import progress_in_log, until
from test_arguments import WithCluster, backward, dataset, network
from tributary._base.messages import in_python_terms


def train(opt, model, batches=None):
    for x, y in itertools.islice(opt.loader(dataset(), batch_size=8, seed=0), batches):
        opt.zero_grad()
        backward(model, x, y)
        opt.step()


class Starting(WithCluster):
    def test_resuming_and_starting_over(self):
        model = network()
        with self.assertNoLogs("tributary", logging.WARNING):
            train(self.optimizer(model, "edited", steps=100), model, 17)
        with self.assertLogs("tributary", logging.WARNING) as logs:
            opt = self.optimizer(model, "edited", steps=100)
            train(opt, model, 2)
        said = [line for line in logs.output if "resuming" in line]
        self.assertEqual(len(said), 1)
        self.assertRegex(said[0], r"'edited'.* step 17 of 100.*tributary.delete\('edited'\)")
        self.assertTrue(tributary.delete("edited", nats=self.cluster.nats))  # closes opt
        self.assertFalse(tributary.delete("edited", nats=self.cluster.nats))
        model = network()
        opt = self.optimizer(model, "edited", steps=3, lr=0.5)
        self.assertEqual(opt.version, 0)
        self.assert_close(model, network())
        train(opt, model)
        self.assertEqual(opt.version, 3)

    def test_a_job_of_the_same_launch_is_not_called_old(self):
        options = dict(steps=5, ranks=2, nats=self.cluster.nats)
        model = network()
        first = {name: np.zeros(p.shape) for name, p in model.named_parameters()}
        with mock.patch.dict(os.environ, TRIBUTARY_LOCAL_WORLD_SIZE="2"), self.assertLogs("tributary", logging.WARNING) as logs:
            logging.getLogger("tributary").warning("start")
            tributary.join("siblings", first, rule="adamw", **options).close()
            with ThreadPoolExecutor(2) as pool:  # neither made the job, and one gets rank 0
                for opt in list(pool.map(lambda m: tributary.Optimizer(m, "siblings", **options), (model, network()))):
                    opt.close()
        self.assertNotIn("made before", "".join(logs.output))

    def test_a_job_that_others_train_needs_force(self):
        self.optimizer(network(), "in-use", steps=300)
        results = []

        def delete():
            with self.assertRaisesRegex(tributary.TributaryError, "being trained by .*force=True"):
                tributary.delete("in-use", nats=self.cluster.nats)
            results.append(tributary.delete("in-use", force=True, nats=self.cluster.nats))

        thread = threading.Thread(target=delete)
        thread.start()
        thread.join()
        self.assertEqual(results, [True])

    def test_a_process_without_a_rank_names_the_limit(self):
        def join():
            return tributary.join("one-rank", {"w": np.zeros(4)}, rule="sgd", steps=5, nats=self.cluster.nats)

        def second():
            with join() as s:
                s.pull()

        with join() as first, progress_in_log(), self.assertLogs("tributary", logging.WARNING) as logs:
            first.pull()
            thread = threading.Thread(target=second)
            thread.start()
            until(lambda: any("ranks=1 is the limit" in line for line in logs.output))
        thread.join()

    def test_model_file_without_frozen_tensors(self):
        for job, frozen in ("tuned", True), ("whole", False):
            model = network()
            model[0].requires_grad_(not frozen)
            train(self.optimizer(model, job, steps=2), model)
            said = self.cluster.ps("model", job, "-o", self.cluster.path(job + ".safetensors"))
            self.assertIn("saved in", said)
            self.assertEqual("2 frozen tensors" in said, frozen, said)

    def test_errors_name_arguments(self):
        def wide(n):
            return torch.nn.Sequential(*(torch.nn.Linear(n, n) for _ in range(4)))

        self.optimizer(wide(2), "terms", lr=0.5, clip=1.0, steps=300).close()
        self.optimizer(wide(2), "terms", lr=0.5, clip=1.0, betas=(0.9, 0.999), ranks=1).close()  # defaults, written out
        with self.assertRaises(tributary.JobDiffers) as caught:
            self.optimizer(wide(3), "terms", lr=0.25, clip=2.0, settings={"on_loss": "wait"})
        self.assertEqual(str(caught.exception).split("\n")[4:], [
            "and 5 more", "clip is 1 there and 2 here", "lr is 0.5 there and 0.25 here", 'settings["on_loss"] is "reassign" there and "wait" here'])
        with self.assertRaisesRegex(ValueError, "^lr: "):
            self.optimizer(wide(2), "negative", lr=-1)
        with self.assertRaisesRegex(ValueError, "worker"):
            self.optimizer(wide(2), "misnamed", worker="a b")
        self.assertNotIn("misnamed", self.cluster.ps("jobs"))

    def test_terms(self):
        self.assertEqual(in_python_terms("no broker: start one with ps broker, or give its address with --nats or --join"),
                         "no broker: start one with tributary broker, or give its address with nats= or join=")
        self.assertEqual(in_python_terms("run ps resume a --nats x; it maps model in /a/ps model"),
                         "run tributary resume a --nats x; it maps model in /a/ps model")


if __name__ == "__main__":
    unittest.main()
