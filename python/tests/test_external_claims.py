"""Jobs with the rule `external` whose workers send checksums in the second phase, and gradients during backward()."""

import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import torch

from cluster import HANG_SECONDS, until
from own_optimizers import LARS, Layers, Rounding, all_five, set_rates, train, train_plain, weights
from test_external import STEPS, Killed, WithFaults, expected, nothing
from tributary._wrap.two_phases import TwoPhases
from tributary._wrap.updates import Updates
from tributary._worker import Worker

REMOTE = ("--direct", "off")  # A server without a direct connection counts as one on another machine.
BUILT = threading.Lock()  # A model draws its first values from the global generator.


def rounding(seed):
    def make(model):
        optimizer = Rounding(model.parameters())
        optimizer.generator.manual_seed(seed)
        return [optimizer]

    return make


class WithRemoteServer(WithFaults):
    """Only the first of two servers is on the workers' machine."""

    servers = 1

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.flags = REMOTE
        cls.cluster.serve("ps-2")

    def wrap(self, model, optimizers, settings=None, **options):
        return super().wrap(model, optimizers, {"chunk": 64, "servers": 2, "shards": 4, **(settings or {})}, **options)

    def spy(self, owner, name):
        return self.enter(mock.patch.object(owner, name, autospec=True, side_effect=getattr(owner, name)))


class Claims(WithRemoteServer):
    def run_two(self, make_of, dies=None, **options):
        """Runs two workers, and returns the survivors' weights. make_of(rank) makes the optimizers of a first rank.

        `dies` has the rank, the step and the phase in which a worker is killed.
        """
        push = TwoPhases._second_phase

        def die_if(session, ranks, step, phase):
            if dies and (list(ranks), step, phase) == ([dies[0]], *dies[1:]) and not killed:
                killed.append(session._worker.process)
                killed[0].kill()
                killed[0].wait()
                raise Killed

        def second_phase(session, work):
            push(session, work)  # Its claims have left, or some of them.
            die_if(session, work.ranks, work.step, 1)

        def work(name):
            with BUILT:
                model = Layers()
            optimizers = make_of(0)(model)
            opt = self.wrap(model, optimizers, settings={"workers": 2}, worker=name, **options)
            if opt.unit[0] == 1 and make_of(1) is not make_of(0):
                optimizers[0].generator = make_of(1)(model)[0].generator
            try:
                train(model, optimizers, opt, before_step=lambda _, step: die_if(opt.session, opt._due.ranks, step, 0))
                return weights(model)
            except Killed:
                return None
            finally:
                opt.close()

        killed = []
        with mock.patch.object(TwoPhases, "_second_phase", second_phase), ThreadPoolExecutor(2) as pool:
            results = [future.result(HANG_SECONDS) for future in [pool.submit(work, name) for name in "ab"]]
        self.assertEqual(results.count(None), bool(dies))
        return [x for x in results if x is not None]

    def test_both_workers_write_copies(self):
        written, asked = self.spy(Updates, "write_parameters"), self.spy(Worker, "ask")
        self.assertEqual(self.run_two(lambda rank: all_five), [expected(before_step=nothing)] * 2)
        shares = [call for call in asked.call_args_list if call.args[1] == "share"]
        self.assertGreater(written.call_count, STEPS + STEPS // 2)  # The first steps may precede the connections.
        self.assertGreater(len(shares), STEPS // 2)

    def test_diverging_optimizer_follows_rank_0(self):
        makes = [rounding(1), rounding(2)]
        self.assertEqual(self.run_two(makes.__getitem__), [expected(makes[0], before_step=nothing)] * 2)
        self.assertTrue(self.said("other values"))

    def test_diverging_optimizer_loses_another_rank(self):
        makes = [rounding(1), rounding(2)]
        for phase in 0, 1:
            self.new_job()
            got = self.run_two(makes.__getitem__, dies=(1, 5, phase), replicas=2)
            self.assertEqual(got, [expected(makes[0], before_step=nothing)])

    def test_rank_0_dies_in_either_phase(self):
        for phase, replicas in (0, 1), (1, 1), (0, 2), (1, 2):
            self.new_job()
            got = self.run_two(lambda rank: all_five, dies=(0, 5, phase), replicas=replicas)
            self.assertEqual(got, [expected(before_step=nothing)])


def train_with_overlap(model, optimizers, opt, until=None):
    while not opt.ended and opt.unit[1] != until:
        rank, step = opt.unit
        opt.zero_grad()
        set_rates(optimizers, step)
        model(rank, step).backward()
        opt.step()
    return model


class FirstIsRare(Layers):
    """The head that few batches use is registered first, so that the layers before it can leave without it."""

    def __init__(self, seed=0):
        super().__init__(seed)
        self.layers = self._modules.pop("layers")


class Overlap(WithRemoteServer):
    def setUp(self):
        super().setUp()
        self.prefixes = self.spy(TwoPhases, "_push_prefix")

    def run_with_overlap(self, until=None, **options):
        model = FirstIsRare()
        optimizers = all_five(model)
        opt = self.wrap(model, optimizers, **options)
        try:
            return weights(train_with_overlap(model, optimizers, opt, until))
        finally:
            opt.close()

    def expected(self):
        model = FirstIsRare()
        return weights(train_plain(model, all_five(model), STEPS))

    def test_unused_tensors_stay_unused(self):
        self.run_with_overlap(until=5)
        self.assertEqual(self.run_with_overlap(), self.expected())
        self.assertGreater(self.prefixes.call_count, STEPS)

    def test_stop_and_join_between_the_phases(self):
        self.die_in_second_phase(6, 1, lambda: self.run_with_overlap(worker="only"))
        self.cluster.ps("stop", self.job)
        until(lambda: "stopped" in self.cluster.ps("status", self.job))
        self.cluster.ps("resume", self.job)
        self.assertEqual(self.run_with_overlap(), self.expected())

    def test_options_that_change_after_the_gradients_have_left(self):
        model = FirstIsRare()
        optimizers = all_five(model)
        opt = self.wrap(model, optimizers)
        while not opt.ended:
            rank, step = opt.unit
            opt.zero_grad()
            with opt._loop.overlap.promised():  # as under Trainer
                model(rank, step).backward()
            set_rates(optimizers, step)
            opt.step()
        self.assertEqual(weights(model), self.expected())
        self.assertGreater(self.prefixes.call_count, STEPS)

    def test_overlap_true_refuses_nothing(self):
        def run(overlap):
            self.new_job()
            model = FirstIsRare()
            opt = self.wrap(model, LARS(model.parameters()), overlap=overlap)
            while not opt.ended:
                opt.zero_grad()
                model(*opt.unit).backward()
                torch.nn.utils.clip_grad_norm_(model.parameters(), 0.01)
                opt.step()
            return weights(model)

        self.assertEqual(run(True), run(False))
        self.assertEqual((self.prefixes.call_count, self.said("overlap")), (0, []))

    def test_objects_in_store_allow_overlap(self):
        model = FirstIsRare()
        optimizer = LARS(model.parameters())
        scheduler = torch.optim.lr_scheduler.StepLR(optimizer, 2, 0.5)
        opt = self.wrap(model, optimizer, store=[scheduler], ranks=1)
        while not opt.ended:
            opt.zero_grad()
            model(*opt.unit).backward()
            opt.step()
            scheduler.step()
        twin = FirstIsRare()
        plain = LARS(twin.parameters())
        train_plain(twin, [plain], STEPS, 1, lambda _, step: plain.param_groups[0].update(lr=0.5 * 0.5 ** (step // 2)))
        self.assertEqual(weights(model), weights(twin))
        self.assertTrue(self.prefixes.called)


if __name__ == "__main__":
    unittest.main()
