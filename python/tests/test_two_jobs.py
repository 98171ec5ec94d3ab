"""Two jobs that one loop steps in turn, as in a GAN."""

import multiprocessing
import unittest

import torch

from test_epochs import Jobs, loss_of, network, numbered, warnings

STEPS = 4


class TwoJobs(Jobs):
    def process(self, out_of_phase, results):
        critic, generator = network(), network()
        options = {"steps": STEPS, "ranks": 2, "settings": {"workers": 2}}
        first, second = self.wrap(critic, "critic", **options), self.wrap(generator, "generator", recompute=False, **options)
        with warnings() as lines:
            for i, (x, _) in enumerate(first.loader(numbered(32), 4, seed=0)):
                pending = loss_of(generator, x)
                self.turn(first, critic, x)
                if not (out_of_phase and i == 1):  # as after a restart between the two steps
                    second.zero_grad()
                    pending.backward()
                    second.step()
        results.put((first.version, second.version, bool(torch.isfinite(generator[0].weight).all()), any("goes on without" in line for line in lines)))

    def test_deadlock(self):
        """Each process waits in one job for the other. The one that is ahead gives way, and both jobs finish."""
        fork = multiprocessing.get_context("fork")
        results = fork.Queue()
        for out_of_phase in (False, True):
            process = fork.Process(target=self.process, args=(out_of_phase, results))
            process.start()
            self.addCleanup(process.join)
            self.addCleanup(process.kill)
        self.assertEqual(sorted(results.get(timeout=60) for _ in range(2)), [(STEPS, STEPS, True, False), (STEPS, STEPS, True, True)])

    def test_job_that_fell_behind(self):
        """A restart between the two steps costs the second job a step, and it finishes nevertheless."""
        for until in (2, None):
            critic, generator = network(), network()
            first, second = self.wrap(critic, "critic", steps=STEPS), self.wrap(generator, "generator", steps=STEPS, recompute=False)
            with warnings() as lines:
                for x, _ in first.loader(numbered(32), 4, seed=0):
                    self.turn(first, critic, x)
                    if first.version == until:
                        break
                    self.turn(second, generator, x)
            first.close(), second.close()
        self.assertEqual(second.version, STEPS)
        self.assert_warned(lines, "share a loop", "skips its last 1 steps")


if __name__ == "__main__":
    unittest.main()
