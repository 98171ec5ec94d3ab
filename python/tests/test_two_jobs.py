"""Two jobs that one loop steps in turn, as in a GAN."""

import itertools
import multiprocessing
import unittest

import torch

import tributary
from test_epochs import Jobs, flat, loss_of, network, numbered, warnings
from tributary._loop.siblings import siblings

STEPS = 6


class TwoJobs(Jobs):
    def setUp(self):
        siblings.__init__()  # earlier tests of this process may have left optimizers open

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

    def test_second_job_stores_an_average(self):
        """No loader begins its units, and its gradients leave during backward()."""
        results = []
        for overlap in False, True:
            critic, generator, average = network(), network(), torch.zeros(6)
            first = self.wrap(critic, f"critic{overlap}", steps=STEPS)
            second = self.wrap(generator, overlap, steps=STEPS, store=average, overlap=overlap, settings={"chunk": 8})
            with warnings():
                for x, _ in first.loader(numbered(32), 4, seed=0):
                    self.turn(first, critic, x)
                    self.turn(second, generator, x)
                    average.lerp_(generator[0].bias.detach(), 0.5)
            results.append((second.version, average.tolist()))
        self.assertEqual(results[1], (STEPS, results[0][1]))

    def test_job_that_fell_behind(self):
        """Each restart between the two steps costs the second job a step, also in the last iteration, and it finishes nevertheless."""
        for restarts in (2,), (2, 4, STEPS):
            with self.subTest(restarts):
                for until in (*restarts, None):
                    critic, generator, name = network(), network(), "".join(map(str, restarts))
                    first = self.wrap(critic, f"critic{name}", steps=STEPS)
                    second = self.wrap(generator, f"generator{name}", steps=STEPS, recompute=False)
                    with warnings() as lines:
                        for x, _ in first.loader(numbered(32), 4, seed=0):
                            self.turn(first, critic, x)
                            if first.version == until:
                                break
                            self.turn(second, generator, x)
                    first.close(), second.close()
                self.assertEqual(second.version, STEPS)
                self.assertIn(f"skips its last {len(restarts)} steps", lines[-1])

    def test_finished_job_that_stays_open(self):
        """A job that has finished earlier in the process, such as pretraining, is no part of the loop."""
        model = network()
        pretraining = self.wrap(model, "pretraining", steps=1)
        for x, _ in pretraining.loader(numbered(32), 4, seed=0):
            self.turn(pretraining, model, x)
        self.test_job_that_fell_behind()

    def test_later_job_keeps_its_last_step(self):
        """Jobs that are trained one after the other share no loop."""
        for until in (STEPS - 1, None):
            models = network(), network()
            jobs = [self.wrap(model, i, steps=STEPS, keep=[]) for i, model in enumerate(models)]
            turns = 0
            for opt, model in zip(jobs, models):
                for x, _ in opt.loader(numbered(32), 4, seed=0):
                    if opt is jobs[1] and opt.version == until:
                        break
                    self.turn(opt, model, x)
                    turns += 1
                opt.close()
        self.assertEqual(turns, 1)

    def test_one_job_in_turns(self):
        """The way that the warning names: with two ranks it gives torch's alternating updates, and restarts change no bit."""
        data = numbered(32)

        def losses(critic, generator, x):
            fake = x + generator(x)
            return critic(fake.detach()).mean() - critic(x).mean(), -critic(fake).mean()

        def make():
            models = torch.nn.ModuleList([network(), network()])
            return models, [torch.optim.SGD(m.parameters(), lr=0.05, momentum=0.5) for m in models]

        results = []
        for job, restarts in ("calm", ()), ("restarted", (3, 6, 7)):
            for until in (*restarts, None):
                models, inner = make()
                opt = tributary.wrap(models, inner, job, steps=8, ranks=2, nats=self.cluster.nats)
                for _, batches in opt.epochs(data, 2, shuffle=False, seed=0):
                    for x, _ in itertools.takewhile(lambda _: opt.version != until, batches):
                        turn = opt.version % 2
                        opt.zero_grad()
                        losses(*models, x)[turn].backward(inputs=list(models[turn].parameters()))
                        opt.step()
                    break
                opt.close()
            results.append(flat(models))
        models, inner = make()
        for step, (x, _) in enumerate(torch.utils.data.DataLoader(data, 4)):
            inner[step % 2].zero_grad()
            losses(*models, x)[step % 2].backward()
            inner[step % 2].step()
        torch.testing.assert_close(results[0], flat(models))
        self.assertTrue(torch.equal(*results))


if __name__ == "__main__":
    unittest.main()
