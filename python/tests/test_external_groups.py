"""Optimizers that run in the workers, in real processes beside real DDP over gloo. All comparisons are bitwise."""

import os
import signal
from unittest import mock

import torch
import torch.distributed as dist
from torch.nn.parallel import DistributedDataParallel

import tributary
from cluster import long
from groups import Groups, in_group
from own_optimizers import LARS, Layers, all_five, set_rates, train, weights
from test_around_step import STEPS as PLAIN_STEPS, adamw, clamp, loss_of, plain, scaled
from tributary._wrap.updates import Updates

STEPS = 10


class Divided(LARS):
    """Each process of a group updates some tensors and keeps only their state, as the original Muon does."""

    @torch.no_grad()
    def step(self):
        parameters = self.param_groups[0]["params"]
        for i, p in enumerate(parameters):
            if i % dist.get_world_size() != dist.get_rank():
                p.grad = None
        super().step()
        for i, p in enumerate(parameters):
            dist.broadcast(p, i % dist.get_world_size())


def divided(model):
    return [Divided(model.parameters())]


class UnderDDP(torch.nn.Module):
    """Gives each process of a group the batches of one rank."""

    def __init__(self, model):
        super().__init__()
        self.model = model

    def forward(self, rank, step):
        return self.model(dist.get_rank(), step)


def train_ddp(make):
    model = Layers()
    ddp = DistributedDataParallel(model, find_unused_parameters=True)
    optimizers = make(model)
    for step in range(STEPS):
        model.zero_grad(set_to_none=True)
        ddp(dist.get_rank(), step).backward()
        set_rates(optimizers, step)
        for optimizer in optimizers:
            optimizer.step()
    return weights(model)


def die(*_):
    os.kill(os.getpid(), signal.SIGKILL)


class External(Groups):
    def ddp(self, make):
        return self.finish(self.start(2, train_ddp, make))[0]

    def train_group(self, job, make, until=None, ranks=1):
        model = Layers()
        ddp = DistributedDataParallel(UnderDDP(model), find_unused_parameters=True)
        optimizers = make(model)
        opt = tributary.wrap(ddp, optimizers, job, steps=STEPS, ranks=ranks, nats=self.nats)
        train(ddp, optimizers, opt, until)
        opt.close()
        return weights(model)

    def test_groups_restart(self):
        for job, make, ranks in ("same", all_five, 1), ("divided", divided, 2):
            self.finish(self.start(2, self.train_group, job, make, 5, ranks))
            self.assertEqual(self.finish(self.start(2, self.train_group, job, make, None, ranks)), [self.ddp(make)] * 2, job)

    def test_errors_reach_all_processes(self):
        def refused(pattern, job, make):
            self.assert_refused(pattern, self.train_group, job, make)

        self.finish(self.start(2, self.train_group, "refused", divided, 2))
        self.finish(self.start(2, refused, "that of Divided with", "refused", all_five))
        self.finish(self.start(3, refused, "use groups of 2", "refused", divided))

    def train_alone(self, job, first_phase=None, second_phase=None, workers=1):
        """Trains without a group, and is killed in a phase of the step that one of the arguments names."""
        write_share = Updates.write_share
        model = Layers()
        optimizers = all_five(model)

        def dying(updates, rank, allocate):
            return (die if updates.count - 1 == second_phase else write_share)(updates, rank, allocate)

        with mock.patch.object(Updates, "write_share", dying):
            opt = tributary.wrap(model, optimizers, job, steps=STEPS, ranks=2, nats=self.nats, settings={"workers": workers})
            train(model, optimizers, opt, first_phase)
        return weights(model) if opt.ended else die()

    @long
    def test_only_worker_is_killed(self):
        for first, second in (2, None), (None, 4), (None, 7):
            self.finish(self.start(1, self.train_alone, "alone", first, second), -signal.SIGKILL)
        self.assertEqual(self.finish(self.start(1, self.train_alone, "alone")), [self.ddp(all_five)])

    def test_survivor_completes_the_second_phase(self):
        doomed = self.start(1, self.train_alone, "two", None, 4, 2)
        survivor = self.start(1, self.train_alone, "two", None, None, 2)
        self.finish(doomed, -signal.SIGKILL)
        self.assertEqual(self.finish(survivor), [self.ddp(all_five)])


@long
class WithClaims(Groups):
    """The second server has no direct connections, so it counts as one on another machine."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.flags = ("--direct", "off")
        cls.cluster.serve("ps-2")

    def train_beside(self, job, make, dies_in=None):
        """Trains as one of two groups. The one with rank 0 is killed in the given phase of step 4."""
        model = Layers()
        ddp = DistributedDataParallel(UnderDDP(model), find_unused_parameters=True)
        optimizers = make(model)
        opt = tributary.wrap(ddp, optimizers, job, steps=STEPS, ranks=2, nats=self.nats, replicas=2, settings={"workers": 2, "chunk": 64})
        doomed, update = opt.unit[0] == 0, Updates._update

        def _update(updates, step, *args, **options):
            update(updates, step, *args, **options)
            if doomed and (step, dies_in) == (4, 1):
                die()

        with mock.patch.object(Updates, "_update", _update):
            train(ddp, optimizers, opt, 4 if doomed and dies_in == 0 else None)
        if not opt.ended:
            die()
        opt.close()
        return weights(model)

    def test_group_of_rank_0_dies(self):
        for job, make, phase in ("same", all_five, 0), ("divided", divided, 1):
            processes = self.start(2, self.train_beside, job, make, phase) + self.start(2, self.train_beside, job, make, phase)
            self.assertEqual(self.finish(processes, None), self.finish(self.start(2, train_ddp, make)), job)


class Writes(Groups):
    @in_group(2)
    def test_the_first_step_has_no_write_for_any_rank(self):
        model = scaled()
        opt = tributary.wrap(model, adamw(model), "group", steps=PLAIN_STEPS, ranks=2, group=dist.group.WORLD, nats=self.nats)
        while not opt.ended:
            rank, step = opt.unit
            opt.zero_grad(set_to_none=True)
            loss_of(model, rank, step).backward()
            opt.step()
            clamp(model, step)
        torch.testing.assert_close(weights(model), weights(plain(after=clamp)[0]), atol=2e-6, rtol=0)
