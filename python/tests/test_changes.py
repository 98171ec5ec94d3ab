"""Settings that a restarted script, or `tributary resume --set`, changes in an existing job."""

import re
import unittest

import numpy as np

import tributary
from cluster import Cluster, until

ROW = {"dim": 1, "rule": "sgd", "hyper": {"lr": 1}, "init": {"kind": "zeros"}}


class Changes(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def join(self, lr=1, steps=50, **settings):
        job = self.id().rsplit(".", 1)[1]
        s = tributary.join(job, {"w": np.zeros(1)}, nats=self.cluster.nats, rule="sgd", lr=lr, steps=steps, settings=settings)
        self.addCleanup(s.close)
        return s

    def step(self, s, gradient=1.0, ids=None):
        """Makes one step, and returns the work of the next."""
        rows = {} if ids is None else {"user": (np.asarray(ids), np.ones((len(ids), s._dims["user"]), np.float32))}
        s.push(s.pull().ranks[0], {"w": [gradient]}, embeddings=rows)
        return s.pull()

    def test_on_bad_after_a_nan(self):
        s = self.join(checkpoint={"every": 1})
        with self.assertRaisesRegex(tributary.TributaryError, "on_bad: null"):
            self.step(s, np.nan)
        s.close()
        until(lambda: "halted" in self.cluster.ps("status", s.job))
        with self.assertLogs("tributary") as logs:
            s = self.join(on_bad="null")
        self.assertIn('on_bad from "halt" to "null"', logs.output[0])
        self.step(s, np.nan)
        work = self.step(s)
        self.assertEqual((work.step, work.params["w"][0]), (2, -1))

    def test_script_and_command_take_turns(self):
        s = self.join()
        self.step(s)
        with self.assertRaisesRegex(tributary.JobDiffers, "(?s)lr is 1 there and 2 here.*while it has no workers"):
            self.join(lr=2)
        s.close()
        s = self.join(lr=2)  # The job is not at a checkpoint, and loses no step.
        self.assertEqual(self.step(s).params["w"][0], -3)
        s.close()
        self.cluster.ps("stop", s.job)
        self.assertIn("resumes", self.cluster.ps("resume", s.job, "--set", "optimizer.hyper.lr=4"))
        with self.assertLogs("tributary") as logs:
            s = self.join(lr=2)  # The unchanged script does not undo the command.
        self.assertIn("optimizer.hyper.lr from 2 to 4", logs.output[0])
        self.assertEqual(self.step(s).params["w"][0], -7)
        s.close()
        self.assertEqual(self.step(self.join(lr=8)).params["w"][0], -15)

    def test_command_scales_the_rates_of_a_loop(self):
        import torch

        def moves(lr, steps):
            """Returns how far each step moves two groups, whose gradients are 1 and whose rates a scheduler halves."""
            model = torch.nn.Linear(1, 1)
            sgd = torch.optim.SGD([{"params": model.weight}, {"params": model.bias, "lr": 2.0}], lr=lr)
            opt = tributary.wrap(model, sgd, "scaled", steps=4, nats=self.cluster.nats)
            scheduler = torch.optim.lr_scheduler.ExponentialLR(opt, 0.5)
            found = []
            for x in opt.loader(torch.ones(8, 1), 1):
                before, step = [p.item() for p in model.parameters()], opt.version
                opt.zero_grad()
                model(x).sum().backward()
                opt.step()
                scheduler.step()
                if opt.version > step:
                    found.append([round(was - p.item(), 4) for was, p in zip(before, model.parameters())])
                if opt.version == steps:
                    break
            opt.close()
            return found

        self.assertEqual(moves(1.0, 1), [[1, 2]])
        self.cluster.ps("stop", "scaled")
        self.assertIn("resumes", self.cluster.ps("resume", "scaled", "--set", "optimizer.hyper.lr=8"))
        self.assertEqual(moves(1.0, 3), [[4, 1], [2, 0.5]])
        self.assertEqual(moves(8.0, 4), [[1, 0.25]])  # The script has got the same rates.

    def test_rate_and_expiry_of_a_table(self):
        def rows(s):
            return s.lookup("user", [1, 2, 3]).ravel().tolist()

        s = self.join(embeddings={"user": ROW})
        for ids in [1], [1], [1], [1, 2]:
            self.step(s, ids=ids)
        s.close()
        s = self.join(embeddings={"user": {**ROW, "hyper": {"lr": 0.5}, "expire": 2}})
        self.step(s, ids=[2, 3])
        self.assertEqual(rows(s), [-4, -1.5, -0.5])
        self.step(s, ids=[3])
        self.assertEqual(rows(s), [0, -1.5, -1])
        s.close()
        s = self.join(embeddings={"user": {**ROW, "hyper": {"lr": 0.5}}})
        for _ in range(3):
            self.step(s)
        self.assertEqual(rows(s), [0, -1.5, -1])

    def test_large_batch_of_ids(self):
        tables, ids = {"user": {**ROW, "dim": 1024}}, np.arange(17000)  # 66 MiB
        s = self.join(embeddings=tables, memory_budget="64MiB")
        with self.assertRaises(tributary.TributaryError) as caught:
            self.step(s, ids=ids)
        s.close()
        for command in re.findall("`tributary (.*?)`", str(caught.exception)):
            self.cluster.ps(*command.split())
        s = self.join(embeddings=tables, memory_budget="64MiB")
        self.step(s, ids=ids)
        self.assertTrue((s.lookup("user", ids[::100]) == -1).all())


if __name__ == "__main__":
    unittest.main()
