"""The search for schedulers and copies of the model among the objects of the process."""

import abc
import gc
import sys
import threading
import unittest

import torch

from cluster import HANG_SECONDS
from test_epochs import Jobs, network, numbered
from tributary._base.heap import collect_if_near, direct_instances_of, instances_of
from tributary._checks.training.changes import COPIES_FROM


class Search(unittest.TestCase):
    def test_finds_subclasses_and_asks_no_object(self):
        class Base(abc.ABC):
            pass

        class Derived(Base):
            pass

        @Base.register
        class Proxy:
            def __getattribute__(self, name):
                raise AssertionError(name)

        objects = Base(), Derived(), Proxy()
        self.assertEqual(set(map(id, instances_of(Base))), set(map(id, objects[:2])))
        self.assertEqual(list(map(id, direct_instances_of(Base))), [id(objects[0])])

    def test_a_full_collection_is_made_only_when_it_is_near(self):
        gc.collect()
        for young_collections, full in (0, 0), (gc.get_threshold()[2] // 2, 1):
            for _ in range(young_collections):
                gc.collect(1)
            before = gc.get_stats()[2]["collections"]
            collect_if_near()
            self.assertEqual(gc.get_stats()[2]["collections"] - before, full)

    def test_another_thread_finishes_its_tuple(self):
        """The other thread completes one tuple, and begins the next, whenever the search calls or returns."""
        paused, resumed, errors, done = threading.Semaphore(0), threading.Semaphore(0), [], []

        def items():
            yield []
            paused.release()
            resumed.acquire()

        def build():
            while not done:
                try:
                    tuple(items())
                except SystemError as e:
                    errors.append(e)

        def switch(*_):
            resumed.release()
            paused.acquire(timeout=HANG_SECONDS)

        thread = threading.Thread(target=build)
        thread.start()
        paused.acquire()
        sys.setprofile(switch)
        try:
            found = instances_of(Search)
        finally:
            sys.setprofile(None)
            done.append(True)
            resumed.release()
            thread.join()
        self.assertEqual(errors, [])
        self.assertIn(self, found)


class Training(Jobs):
    def test_no_search_holds_a_tuple_when_threads_can_switch(self):
        model, holders = network(), set()
        probe = [(type(model), [])]  # Before Python 3.11, a hook adds references to the values of local variables.
        usual = sys.getrefcount(probe[0])

        def watch(frame, *_):
            if sys.getrefcount(probe[0]) > usual:
                holders.add(frame.f_code.co_filename)

        opt = self.wrap(model, steps=2 * COPIES_FROM)
        scheduler = torch.optim.lr_scheduler.ExponentialLR(opt, 0.5)
        sys.setprofile(watch)
        try:
            for x, _ in opt.loader(numbered(16), 4, seed=0):
                self.turn(opt, model, x)
                scheduler.step()
        finally:
            sys.setprofile(None)
        self.assertEqual(holders, set())


if __name__ == "__main__":
    unittest.main()
