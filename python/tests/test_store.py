"""What store= keeps of each form of state, and what it says. test_differential.py runs these forms with kills."""

import collections
import copy
import random
import types
import unittest

import torch

import keepers
import tributary
from test_differential import State
from test_epochs import network, side_by_side, warnings
from test_restarts import Loops
from tributary._loop.store import Stored

CPU = torch.device("cpu")


class Division(unittest.TestCase):
    def test_released_forms_keep_their_names_and_notes(self):
        model, small = network(), State(bank=torch.zeros(20000))
        stored = Stored(model, {"a": torch.ones(1), "none": None, "b": [small, torch.nn.Linear(1, 1, bias=False)], "c": {"d": torch.ones(2)}})
        self.assertEqual(list(stored.tensors), ["tributary_store.0", "tributary_store.1.weight", "tributary_store.2"])
        self.assertEqual((stored.small, stored.save_fields()), ([small], {}))
        self.assertEqual(stored.in_words(" ".join(stored.tensors)), "store['a'] Linear.weight store['c']['d']")

    def test_entries_are_restored_in_place(self):
        def make():
            return {"best": None, "gone": 1, "low": torch.tensor(torch.inf), "log": collections.defaultdict(list, loss=[])}

        first, second = make(), {**make(), "added to the script": 3}
        stored, other, losses = Stored(network(), first), Stored(network(), second), second["log"]["loss"]
        initial = stored.save_fields()
        first.update(best=0.5, new=(1, 2), low=torch.tensor(2.0))
        first["log"]["loss"].append(first.pop("gone"))
        other.load_fields(stored.save_fields(), CPU)
        self.assertEqual((second, losses), ({**first, "added to the script": 3}, [1]))
        stored.load_fields(initial, CPU)
        self.assertEqual(first, make())

    def test_what_cannot_be_kept_is_named(self):
        state = {"weights": None, "n": 0}
        stored = Stored(network(), state)
        state["weights"] = torch.zeros(99999)
        stored.load_fields(stored.save_fields(), CPU)
        self.assertEqual(len(state["weights"]), 99999)
        self.assertIn("store['weights'] is too large", stored.lost())
        for store in 0.0, random.Random(), {"f": print}:
            self.assertRaisesRegex(tributary.Invalid, "a dictionary, as in", Stored, network(), store)

    def test_numbers_that_describe_a_cache_stay(self):
        teacher = network()
        stored = Stored(network(), teacher)
        teacher[0].cached_length, teacher[0].cache = 8, torch.ones(8)
        self.assertNotIn("cached_length", str(stored.save_fields()))


class Training(Loops):
    def test_tensor_that_only_the_leader_writes(self):
        def run(model, job):
            best, by_batch = torch.zeros(()), torch.zeros(())
            opt = self.wrap(model, job, steps=6, ranks=2, store=[by_batch, best], settings={"workers": 2})
            self.train(opt, model, before=lambda: by_batch.add_(opt.leads) * 0, epoch_end=lambda: best.add_(opt.leads or job == "all"))

        with warnings() as lines:
            side_by_side(run, "all")
        self.assertEqual(lines, [])
        with self.assertRaisesRegex(tributary.Refused, r"different values to the tensor store\[1\]"):
            side_by_side(run, "leader")

    def test_overlap_lasts_unless_a_unit_changes_numbers(self):
        for place in "nowhere", "after", "before":
            model, average, overlapped = network(), network(), []
            average.count = 0
            opt = self.wrap(model, place, steps=3, store=[average, {"best": 0.0}], overlap=True)
            with warnings() as lines:
                for x in opt.loader(torch.eye(4), 2, seed=0):
                    average.count += place == "before"
                    model(x).sum().backward()
                    overlapped.append(opt._loop.overlap.begun)
                    opt.step()
                    average.count += place == "after"
            self.assertEqual(overlapped, [place != "before"] * 3)
            self.assert_warned(lines, *["overlap=True has no effect"] * (place == "before"))

    def test_finished_job_and_other_objects(self):
        model = network()
        average, late = keepers.CopiedAverage(model), keepers.CopiedAverage(model)
        self.train(self.wrap(model, steps=3, store=average), model, before=average.update)
        with warnings():
            self.wrap(model, steps=3, store=late)
        torch.testing.assert_close(late.means, average.means, atol=0, rtol=0)
        with self.assertRaisesRegex(tributary.JobDiffers, "tensor SimpleNamespace.bank has shape"):
            self.wrap(model, steps=3, store=types.SimpleNamespace(bank=torch.ones(9999)))

    def test_extended_job_has_the_last_epoch(self):
        with warnings() as lines:
            for steps in 3, 6:
                model, state = network(), {"ends": []}
                opt = self.wrap(model, steps=steps, ranks=2, store=state)
                scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(opt, steps)
                self.train(opt, model, after=scheduler.step, epoch_end=lambda: state["ends"].append(opt.version))
        self.assertEqual(state["ends"], [3, 6])
        self.assert_warned(lines, "changes steps from 3 to 6")

    def test_copy_whose_first_parameter_is_constant(self):
        model = network()
        model[0].weight.requires_grad_(False)
        average = copy.deepcopy(model)
        with warnings() as lines:
            self.train(self.wrap(model, steps=12), model, after=lambda: keepers.blend(average.parameters(), model, 1))
        self.assert_warned(lines, "store=copy")


if __name__ == "__main__":
    unittest.main()
