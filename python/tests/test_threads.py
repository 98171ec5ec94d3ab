"""The package beside other threads of the script. Each test chooses the moment at which the other thread acts."""

import queue
import sys
import unittest
import warnings
import weakref
from concurrent.futures import ThreadPoolExecutor

import torch

from tributary._base import threads
from tributary._base.probing import is_probing, probing
from tributary._base.reach import Reach
from tributary._checks.federated.lost_optimizers import OptimizerWatch
from tributary._evaluation import draws, effects
from tributary._wrap.schedulers import advance


class Item:
    pass


class Threads(unittest.TestCase):
    def test_a_weak_set_grows_while_it_is_listed(self):
        items = [Item(), Item()]
        weak = weakref.WeakSet(items)

        def add_once(frame, event, _):
            if event == "return" and frame.f_code.co_name == "__iter__" and len(items) == 2:
                items.append(Item())
                weak.add(items[-1])

        sys.setprofile(add_once)
        try:
            found = threads.listed(weak)
        finally:
            sys.setprofile(None)
        self.assertLessEqual(set(items[:2]), set(found))

    def test_warnings_return_after_blocks_that_overlap(self):
        other = warnings.catch_warnings()

        class Scheduler:
            def step(self):
                warnings.warn("ignored")
                other.__enter__()

        with warnings.catch_warnings(record=True) as shown:
            warnings.simplefilter("always")
            advance([Scheduler()], 1)
            other.__exit__()
            warnings.warn("shown")
        self.assertEqual([str(w.message) for w in shown], ["shown"])

    def test_closures_of_two_threads_overlap(self):
        with ThreadPoolExecutor(1) as other:
            block = probing(False)
            with probing(True):
                self.assertTrue(other.submit(is_probing).result())  # as in a thread of autograd
                other.submit(block.__enter__).result()
                self.assertEqual((is_probing(), other.submit(is_probing).result()), (True, False))
            other.submit(block.__exit__, None, None, None).result()
        self.assertFalse(is_probing())

    def test_a_cache_grows_during_the_search_for_generators(self):
        cache = {0: Item()}
        held = draws._held_by(cache, Reach())
        next(held)
        cache[1] = Item()
        self.assertEqual(list(held), [])

    def test_an_evaluation_leaves_a_queue_alone(self):
        model = torch.nn.Linear(1, 1)
        model.items = items = queue.Queue()
        snapshot = effects.Snapshot({"model": model, "function": lambda: items})
        items.put(1)
        snapshot.restore()
        self.assertEqual(items.get_nowait(), 1)

    @unittest.skipUnless(hasattr(torch.optim.Optimizer, "register_step_pre_hook"), "this torch has no hooks on optimizers")
    def test_a_step_began_before_a_call_of_a_client(self):
        watched = OptimizerWatch()._uses(torch, 0)
        uses = []
        torch.optim.SGD([torch.zeros(1)], lr=1).step(lambda: uses.append(watched.__enter__()))
        watched.__exit__(None, None, None)
        self.assertEqual(uses, [{}])


if __name__ == "__main__":
    unittest.main()
