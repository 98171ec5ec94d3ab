"""The parts of Optimizer that need no server: the job's description, what is due, and the replay of schedulers."""

import copy
import unittest

import torch

from tributary._loop.description import TensorRoles, describe_job
from tributary._loop.due import Assignment, Due
from tributary._wrap.schedulers import SchedulerReplay
from tributary._core.model import tensors_of


def halving(optimizer):
    return torch.optim.lr_scheduler.ExponentialLR(optimizer, 0.5)


class Description(unittest.TestCase):
    def setUp(self):
        self.model = torch.nn.Sequential(torch.nn.Linear(2, 2), torch.nn.Linear(2, 2, bias=False).requires_grad_(False))

    def describe(self, options, **arguments):
        return describe_job(self.model, TensorRoles(*tensors_of(self.model)), options, rule="adamw", **arguments)

    def test_groups_become_those_of_the_job(self):
        job = self.describe({"lr": 0.1}, param_groups=[{"params": self.model[0].bias, "lr": 0.5, "maximize": True}])
        self.assertEqual(job.options["settings"], {"optimizer": {"groups": [{"tensors": ["0.bias"], "hyper": {"lr": 0.5}}]}})
        self.assertEqual((job.options["lr"], job.options["maximize"], job.rate_of), (0.1, ["0.bias"], [0, 1]))

    def test_stored_tensors_become_buffers(self):
        self.assertEqual(list(self.describe({}).tensors.kept), ["1.weight"])
        tensors = self.describe({}, store=self.model[1]).tensors
        self.assertEqual((list(tensors.buffers), tensors.kept, tensors.frozen), (["1.weight"], {}, {}))

    def test_a_state_brings_its_updates(self):
        adam = torch.optim.AdamW(self.model.parameters())
        self.model(torch.ones(2)).sum().backward()
        adam.step()
        adam.step()
        self.assertEqual(self.describe({}, state=adam.state_dict()).options["settings"], {"optimizer": {"updates": 2}})

    def test_arguments_stay_unchanged(self):
        options, settings = given = {"lr": 1.0, "steps": 3}, {"optimizer": {"project": "box 0 1"}}
        before = copy.deepcopy(given)
        job = self.describe(options, settings=settings, schedule=halving)
        self.assertEqual(set(job.options["settings"]["optimizer"]), {"project", "schedule"})
        self.assertEqual(given, before)


class Position(unittest.TestCase):
    def test_a_turn_lasts_while_the_same_units_are_due(self):
        due = Due()
        work = Assignment(step=4, phase=0, version=4, ranks=[1, 3], gained=[], lr=[0.1], needs=[], leads=False)
        due.assign(work)
        due.next_rank()
        self.assertEqual((due.rank, due.turn, due.ranks), (3, 2, [1, 3]))
        due.assign(work._replace(ranks=[3]))
        self.assertEqual((due.rank, due.turn), (3, 2))
        due.assign(work._replace(ranks=[3], step=2))
        self.assertEqual((due.step, due.turn), (2, 3))

    def test_schedulers_move_forwards_and_back(self):
        sgd = torch.optim.SGD([torch.zeros(1)], lr=1.0)
        replay = SchedulerReplay([halving(sgd)], lambda: sgd.param_groups)
        for step in 3, 3, 1, 6, 0, 2:
            replay.move(step)
            self.assertEqual(sgd.param_groups[0]["lr"], 0.5**step)
