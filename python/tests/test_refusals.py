"""A script that would get a wrong result stops its job at a checkpoint, unless it allows the finding."""

import unittest

import torch

import tributary
from cluster import Cluster, until
from test_run import Launch

# Only process 1 makes the mistake, so the launcher has a process that could take over.
THAWS = """
import os, sys
import torch, tributary

torch.manual_seed(0)
model = torch.nn.Linear(2, 1)
model.bias.requires_grad_(False)
opt = tributary.wrap(model, torch.optim.SGD(model.parameters(), lr=0.1), steps=30, allow=os.environ["ALLOW"].split())
while not opt.ended:
    rank, step = opt.unit
    if step == 3 and os.environ["TRIBUTARY_LOCAL_RANK"] == "1":
        model.bias.requires_grad_(True)
    opt.zero_grad()
    model(torch.full((2,), rank + 1.0)).square().sum().backward()
    opt.step()
print("saved")
"""


class UnderRun(Launch):
    def test_stops_the_job_without_a_restart(self):
        self.script("", start=THAWS)
        self.env["ALLOW"] = ""
        out = self.run_to_end("-n", "2", "fit.py", code=1)
        self.assertRegex(out, r"stopped at step [34] of 30, with a checkpoint")
        self.assertRegex(out.splitlines()[-1], r'is not started again: .*bias was frozen.*allow=\["unfrozen"\]$')
        self.assertNotIn("restart", out)
        self.assertNotIn("saved", out)
        self.env["ALLOW"] = "unfrozen"
        out = self.run_to_end("-n", "2", "fit.py")
        self.assertRegex(out, r"(?s)resuming job .* at step [34] of 30.*finished after 30 steps")


class OnACluster(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def wrap(self, model, **options):
        job = self.id().rsplit(".", 1)[1]
        sgd = torch.optim.SGD(model.parameters(), lr=0.1)
        opt = tributary.wrap(model, sgd, job, steps=9, nats=self.cluster.nats, **options)
        self.addCleanup(opt.close)
        return opt

    def test_stops_the_job_before_the_push(self):
        model = torch.nn.Linear(2, 1)
        model.bias.requires_grad_(False)
        opt = self.wrap(model)
        with self.assertRaisesRegex(tributary.Refused, "freeze it only after wrap"):
            while True:
                model.bias.requires_grad_(opt.unit[1] == 2)
                model(torch.ones(2)).sum().backward()
                opt.step()
        opt.close()
        until(lambda: "stopped" in self.cluster.ps("status", opt.job))
        self.cluster.ps("resume", opt.job)
        model.bias.requires_grad_(False)
        self.assertEqual(self.wrap(model).version, 2)

    def test_second_pass_over_an_epoch(self):
        model = torch.nn.Linear(2, 1)
        opt = self.wrap(model)
        _, batches = next(epochs := opt.epochs(torch.ones(8, 2), 4, seed=0))
        for x in batches:
            model(x).sum().backward()
            opt.step()
        self.assertRaisesRegex(tributary.Refused, "second-pass", list, batches)
        epochs.close()

    def test_sync_batch_norm(self):
        model = torch.nn.Sequential(torch.nn.Linear(2, 2), torch.nn.SyncBatchNorm(2))
        opt = self.wrap(model, ranks=2)
        model[0](torch.ones(2)).sum().backward()
        self.assertRaisesRegex(tributary.Refused, "SyncBatchNorm 1 would normalize over one of 2 ranks", opt.step)

    def test_unknown_name(self):
        with self.assertRaisesRegex(tributary.Invalid, "allow= has 'thawed': .*unfrozen"):
            self.wrap(torch.nn.Linear(2, 1), allow=["thawed"])


if __name__ == "__main__":
    unittest.main()
