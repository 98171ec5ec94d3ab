"""A restart loses no attribute of an optimizer in the workers, and no argument of the script, without a message."""

import json
import pathlib
import unittest

import torch

from own_optimizers import LARS, Layers, Members
from test_external import WithJobs, expected, nothing, warnings_logged
from tributary._wrap.local_optimizers import LocalOptimizers
from tributary._wrap.object_state import fields_of

RELEASED = json.loads((pathlib.Path(__file__).parent / "testdata/optimizer-state-0.6.0.json").read_text())


def members(**arguments):
    return lambda model: [Members(model, **arguments)]


class Resumed(WithJobs):
    servers = 1

    def train(self, until=None, **arguments):
        return self.run_job(members(**arguments), until, nothing)

    def test_names_like_those_of_torch_travel(self):
        self.train(until=5)
        self.assertEqual(self.train(), expected(members(), before_step=nothing))
        self.assertEqual(self.said("Members."), [])

    def test_loaded_optimizer_gets_no_warning(self):
        def make(model, loads):
            optimizer = LARS(model.parameters())
            if loads:
                optimizer.load_state_dict(optimizer.state_dict())
            return [optimizer]

        for first in False, True:
            self.new_job()
            self.run_job(lambda model: make(model, first), 1, nothing)
            self.run_job(lambda model: make(model, not first), 2, nothing)
        self.assertEqual(self.said("defaults"), [])

    def test_another_argument_counts_and_is_said_once(self):
        def change(optimizers, step):
            if step == 4:
                optimizers[0].config["shrink"] = 0.5
                optimizers[0].period = [3]

        self.train(until=4)
        self.train(until=8, shrink=0.5, period=[3])
        self.assertEqual(self.train(shrink=0.5, period=[3]), expected(members(), before_step=change))
        self.assertEqual(self.said("Members."), [f"job {self.job!r} continues with other arguments of the optimizer: "
                                                 "Members.config['shrink'] is 0.5 instead of 0.99; Members.period is (3) instead of (2)"])

    def test_a_counter_stays_the_jobs_although_it_is_back_at_its_first_value(self):
        self.train(until=3)
        self.train(until=4)
        self.assertEqual(self.train(count=1), expected(members(), before_step=nothing))
        self.assertEqual(len(self.said("Members.count began as 0 and is now 0, where this script has 1")), 1, self.warnings)


class Process:
    def __init__(self, **arguments):
        model = Layers(width=2)
        self.optimizer = Members(model, **arguments)
        self.local = LocalOptimizers(model, [self.optimizer], {}, "job")

    def state(self):
        description = self.local.describe()
        data = torch.empty(description.memory.bounds(0, 1)[1], dtype=torch.uint8)
        description.memory.read(0, 1, data)
        return {"tree": description.tree, "bytes": data.tolist()}

    def load(self, state):
        """Returns the warnings."""
        with warnings_logged() as warnings:
            loader = self.local.loader(json.loads(json.dumps(state["tree"])), len(state["bytes"]))
            loader.memory.write(0, 1, torch.tensor(state["bytes"], dtype=torch.uint8))
            self.local.load(loader)
        return warnings


class States(unittest.TestCase):
    def test_state_of_the_release(self):
        process = Process(shrink=0.5)
        optimizer = process.optimizer
        inner = optimizer._optimizer_list
        warnings = process.load(RELEASED)
        self.assertEqual(len(warnings), 1, warnings)
        self.assertRegex(warnings[0], r"0\.6\.0 did not store Members\._optimizer_list, Members\._warned_of_nothing .* this script's value")
        self.assertIs(optimizer._optimizer_list, inner)
        self.assertEqual((optimizer.config, optimizer.count, [scale() for scale in optimizer.scales]), ({"shrink": 0.99}, 1, [0.5, 1]))
        for state in map(optimizer.last.state.get, optimizer.last.param_groups[0]["params"]):
            torch.testing.assert_close(state["momentum_buffer"], torch.full_like(state["momentum_buffer"], 2.71))

        later = Process(shrink=0.5)
        self.assertEqual(later.load(process.state()), [])
        self.assertEqual(later.optimizer.config, {"shrink": 0.99})

    def test_going_back_gives_the_scripts_argument_again(self):
        before = Process().state()
        process = Process(shrink=None)
        self.assertEqual([len(process.load(before)) for _ in range(2)], [1, 0])
        self.assertEqual(process.optimizer.config, {"shrink": None})

    def test_argument_that_is_plain_on_one_side(self):
        process = Process(shrink=torch.tensor(0.5))
        self.assertRegex(process.load(Process().state())[0], r"keeps its own value .*config\['shrink'\] began as 0.99")
        self.assertEqual(process.optimizer.config, {"shrink": 0.99})

    def test_long_arguments_that_differ_at_their_ends(self):
        process = Process(period=[2] * 99 + [3])
        self.assertEqual(len(process.load(Process(period=[2] * 100).state())), 1)
        self.assertEqual(process.optimizer.period[-1], 3)

    def test_checkpoint_of_the_same_step_gets_no_warning(self):
        job = Process()
        job.optimizer.count = 1
        self.assertEqual(Process(count=1).load(job.state()), [])

    def test_all_attributes_of_this_torch_are_known(self):
        optimizer = torch.optim.Adam(Layers().parameters())
        torch.optim.lr_scheduler.StepLR(optimizer, 1)
        optimizer.step()
        self.assertEqual(fields_of(optimizer).keys() - {"_step_count"}, {"defaults", "param_groups", "state"})


if __name__ == "__main__":
    unittest.main()
