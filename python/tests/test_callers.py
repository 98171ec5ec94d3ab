"""The callers of an evaluation divide its batches, in virtual time."""

import heapq
import itertools
import json
import math
import random
import unittest

from cluster import LONG, SOAK
from tributary._evaluation.caller import Caller, Note, batches_in

SEEDS = range(200 if SOAK else 10 if LONG else 1)
BATCHES = 400
PACE = 0.1  # the seconds of a batch, which vary by a tenth


class Process:
    """A caller, and what happens to it. Callers of different kinds compute different results."""

    def __init__(self, arrives=0.0, dies=math.inf, pace=PACE, kind="a"):
        self.arrives, self.dies, self.pace, self.kind = arrives, dies, pace, kind
        self.notes = {}  # unread, by sender
        self.results = []
        self.computed = self.runs = 0
        self.finished = None

    def result(self, batch):
        return f"{self.kind} {batch}".encode()


class World:
    """Drives callers as `Sharing` does. With `large` results, those of a caller that has gone cannot be fetched."""

    def __init__(self, seed, processes, loss=0.0, large=False):
        self.random, self.loss, self.large = random.Random(seed), loss, large
        self.processes = {f"{self.random.getrandbits(64):x}": p for p in processes}
        order = itertools.count()
        events = [(p.arrives + self.random.uniform(0, PACE / 2), next(order), p, self.drive(name, p)) for name, p in self.processes.items()]
        heapq.heapify(events)
        while events and events[0][0] < 3 * BATCHES * PACE:
            self.now, _, p, steps = heapq.heappop(events)
            if self.now < p.dies and (seconds := next(steps, None)) is not None:
                heapq.heappush(events, (self.now + seconds, next(order), p, steps))

    def post(self, p):
        if note := p.caller.note(self.now):
            for other in self.processes.values():
                if other is not p and self.random.random() >= self.loss:
                    other.notes[p.caller.name] = note

    def listen(self, p):
        while p.notes:
            p.caller.hear(*p.notes.popitem(), self.now)
        for name, batch in p.caller.wanted():  # A board repeats a lost request after a second.
            lost = self.random.random() < self.loss
            heapq.heappush(p.results, (self.now + lost, name, batch, lost or self.large and batch > 0))
        while p.results and p.results[0][0] <= self.now:
            _, name, batch, needs_holder = heapq.heappop(p.results)
            holder = self.processes[name]
            if not needs_holder or self.now < holder.dies and holder.finished is None:
                p.caller.receive([(name, batch, holder.result(batch))], p.result(0).__eq__)

    def drive(self, name, p):
        p.caller = caller = Caller(name, BATCHES, self.now)
        caller.lingers = self.large
        plan = 1
        while not p.computed or not caller.is_finished(self.now):
            yield 0.001  # Other callers decide meanwhile, without this one's note.
            self.post(p)
            run = list(caller.run)
            yield len(run) * p.pace * self.random.uniform(0.9, 1.1) if plan else 0.05
            if plan:
                caller.computed({batch: p.result(batch) for batch in run}, self.now)
                p.computed += len(run)
                p.runs += 1
            self.listen(p)
            plan = caller.plan(self.now)
        caller.leave()
        self.post(p)
        p.finished = self.now


class Callers(unittest.TestCase):
    def run_all(self, seed, processes, **options):
        """Checks that the survivors finish with their own results. Returns the most batches of one, and the last one's time."""
        World(seed, processes, **options)
        survivors = [p for p in processes if p.dies == math.inf]
        for p in survivors:
            self.assertIsNotNone(p.finished, f"seed {seed}")
            self.assertEqual(p.caller.results, {i: p.result(i) for i in range(1, BATCHES)}, f"seed {seed}")
        return max(p.computed for p in survivors), max(p.finished for p in survivors)

    def test_calm_callers_have_equal_shares(self):
        for seed in SEEDS:
            most, seconds = self.run_all(seed, [Process() for _ in range(32)])
            self.assertLessEqual(most, 1.2 * BATCHES / 32, f"seed {seed}")
            self.assertLess(seconds, 1.4 * PACE * BATCHES / 32, f"seed {seed}")

    def test_deaths_late_arrivals_and_lost_posts(self):
        for seed, large in itertools.product(SEEDS, (False, True)):
            draw = random.Random(seed)
            processes = [Process() for _ in range(32)]
            for p in draw.sample(processes, 8):
                p.dies = draw.uniform(0, 1.5)
            for p in draw.sample(processes, 8):
                p.arrives = draw.uniform(0, 1.5)
            most, _ = self.run_all(seed, processes, loss=0.05, large=large)
            self.assertLessEqual(most, 3 * BATCHES / 24, f"seed {seed}")

    def test_callers_finish_however_much_is_lost(self):
        for seed, loss in itertools.product(SEEDS, (0.6, 1.0)):
            self.run_all(seed, [Process(), Process(), Process(), Process(dies=3)], loss=loss, large=True)

    def test_a_lone_caller_never_waits(self):
        self.assertLess(self.run_all(0, [Process()])[1], 1.02 * PACE * BATCHES)

    def test_a_caller_after_the_end_takes_what_is_left(self):
        for large, computed in ((False, 1), (True, BATCHES)):
            late = Process(arrives=30)
            self.run_all(0, [Process(), Process(), late], large=large)
            self.assertLessEqual(late.computed, computed)

    def test_fast_callers_help_a_slow_one(self):
        self.assertLess(self.run_all(0, [Process(), Process(), Process(pace=5 * PACE)])[1], 1.15 * PACE * BATCHES / 2.2)

    def test_short_batches_need_few_notes(self):
        processes = [Process(pace=0.001), Process(pace=0.001), Process(pace=0.004)]
        self.run_all(0, processes)
        self.assertLess(sum(p.runs for p in processes), BATCHES / 8)
        self.assertLess(sum(p.computed for p in processes), 1.25 * BATCHES)

    def test_long_sets(self):
        for count in (0, 3, 3000):
            numbers = sorted(random.Random(count).sample(range(5000), count))
            self.assertEqual(list(batches_in(sum(1 << i for i in numbers))), numbers)

    def test_different_evaluations_share_nothing(self):
        for seed in SEEDS:
            self.assertLess(self.run_all(seed, [Process(kind=kind) for kind in "aabb"], loss=0.05)[0], 0.6 * BATCHES)

    def test_malformed_notes(self):
        draw = random.Random(0)
        values = ["ff", "-1", "f" * 500, "x", None, [], {}, 1, 1e-300, -1.0, math.nan, math.inf, True]
        for _ in range(500):
            fields = json.loads(Note(1, 2, 4, 0.1, False).encode())
            fields[draw.randrange(5)] = draw.choice(values)
            caller = Caller("a", 8, 0)
            caller.computed({0: b""}, 1)
            caller.hear("b", json.dumps(fields)[: draw.choice([None, None, 9])], 1)
            self.assertLess(caller.plan(1), 1 << 8)
            self.assertEqual(caller.plan(100), 0b11111110)
