"""States of optimizers in the workers that are divided among processes, spoiled in one, or in a driver's memory."""

import math
import os
import pathlib
import unittest
from unittest import mock

import numpy as np
import torch
import torch.distributed as dist
from torch.nn.parallel import DistributedDataParallel

import tributary
from cluster import HANG_SECONDS, long
from groups import Groups
from test_external import warnings_logged
from tributary._checks.optimizers import same_state
from tributary._checks.optimizers.state_reports import not_finite_in
from tributary._wrap.local_optimizers import LocalOptimizers


class Signs(torch.optim.Optimizer):
    """A value of its state that is not finite leaves the weights finite."""

    def __init__(self, params):
        super().__init__(params, {"lr": 0.05})

    def speed(self, p, grad):
        return self.state[p].setdefault("speed", torch.zeros_like(grad)).lerp_(grad, 0.1).nan_to_num().tanh()

    @torch.no_grad()
    def step(self):
        for p in self.param_groups[0]["params"]:
            p.sub_(self.speed(p, p.grad), alpha=0.05)


class Halves(Signs):
    """Each of two processes keeps the state of half the rows, so their states differ only in the values."""

    def speed(self, p, grad):
        whole = torch.empty_like(grad)
        dist.all_gather(list(whole.chunk(2)), super().speed(p, grad.chunk(2)[dist.get_rank()]))
        return whole


def zero(params):
    from torch.distributed.optim import ZeroRedundancyOptimizer

    return ZeroRedundancyOptimizer(params, torch.optim.Adam)


class States(Groups):
    def train(self, job, make=Signs, until=None, form="alone", fault=None, settings=None, allow=None):
        """Returns the weights or the error, and the warnings. `fault` has the streams that get a value at step 2."""
        def spoil(*_):
            if fault and opt.version == 2 and stream in fault[0]:
                opt.state[model.weight]["speed"][stream * 5, 1] = fault[1]
                opt.state[model.weight]["speed"][5 - stream * 5, 1] = fault[1]
                pathlib.Path(self.cluster.path(job + ".pid")).write_text(str(os.getpid()))

        torch.manual_seed(0)
        model = torch.nn.Linear(6, 6)
        called = DistributedDataParallel(model) if form == "ddp" else model
        ranks = 2 if form == "alone" else 1
        opt = None
        with warnings_logged() as lines:
            try:
                opt = tributary.wrap(called, make(model.parameters()), job, steps=12, ranks=ranks, rule="external", nats=self.nats, allow=allow,
                                     group=dist.group.WORLD if form == "group" else None,
                                     settings={"workers": ranks, "checkpoint": {"every": 3}, **(settings or {})})
                opt.register_step_post_hook(spoil)
                while not opt.ended and opt.version != until:
                    stream = opt.unit[0] + (form != "alone") * dist.get_rank()
                    x = torch.randn(8, 6, generator=torch.Generator().manual_seed(2 * opt.version + stream))
                    opt.zero_grad()
                    (called(x) - x).square().mean().backward()
                    opt.step()
                result = model.weight.tolist()
                dist.barrier()
            except tributary.TributaryError as e:
                result = f"{type(e).__name__}: {e}"
        if opt is not None:
            with warnings_logged():
                opt.close()
        return result, [line for line in lines if "resuming" not in line]

    def both(self, job, *args, **options):
        return self.finish(self.start(2, lambda: self.train(job, *args, **options)))

    def check_divided(self, job, make, until):
        self.assertRegex(str(self.both(job + "-refused", make, until)), "Refused: .* divides its state")
        self.both(job, make, until, allow="divided-state")
        for error, _ in self.both(job, make):
            self.assertRegex(error, "Invalid: .* cannot be continued, because the optimizer divides")
        self.both(job + "-ddp", make, until, form="ddp")
        calm = self.both(job + "-calm", make, allow="divided-state")[0][0]
        self.assertEqual(self.both(job + "-ddp", make, form="ddp"), [(calm, [])] * 2)

    def test_divided_state_is_refused_at_a_restart_and_kept_under_ddp(self):
        self.check_divided("halves", Halves, until=11)

    @long
    def test_zero_redundancy_optimizer(self):
        self.check_divided("zero", zero, until=1)

    def test_group_without_ddp(self):
        for error, _ in self.both("group", Halves, 2, form="group"):
            self.assertRegex(error, "Refused: .* have different gradients")

    def check_spoiled(self, job, stream, **options):
        with mock.patch.object(same_state, "PATIENCE", HANG_SECONDS):
            results = self.both(job, fault=([stream], math.nan), **options)
        pid = pathlib.Path(self.cluster.path(job + ".pid")).read_text()
        for error, _ in results:
            self.assertRegex(error, rf"Halted: .*step 2: .* 2 NaN or infinite values in process 0 \(pid {pid} ")
        self.cluster.ps("resume", job)
        return self.both(job, **options)[0]

    def test_spoiled_state_halts_before_the_checkpoint(self):
        calm = self.both("calm")[0][0]
        for rank in 0, 1:
            self.assertEqual(self.check_spoiled(f"spoiled-{rank}", rank), (calm, []))

    @long
    def test_spoiled_state_in_a_group(self):
        self.assertEqual(self.check_spoiled("in-group", 1, form="ddp"), self.both("calm-group", form="ddp")[0])

    def test_values_may_be_infinite_in_all_ranks(self):
        with mock.patch.object(same_state, "PATIENCE", 0.1):
            self.both("infinite", until=5, fault=([0, 1], math.inf))
            weights, lines = self.both("infinite")[0]
        self.assertEqual((type(weights), lines), (list, []))


@long
class WithClaims(Groups):
    """The second server has no direct connections, so it counts as one on another machine."""

    train, both, check_spoiled = States.train, States.both, States.check_spoiled

    def test_spoiled_state(self):
        self.cluster.flags = ("--direct", "off")
        self.cluster.serve("ps-2")
        for rank in 0, 1:
            self.check_spoiled(f"spoiled-{rank}", rank, settings={"chunk": 16})


class WithoutServers(unittest.TestCase):
    def local(self, value=None, **attributes):
        model = torch.nn.Linear(2, 2)
        optimizer = Signs(model.parameters())
        if value is not None:
            optimizer.state[model.weight]["speed"] = value
            getattr(value, "__dict__", {}).update(attributes)
        return LocalOptimizers(model, [optimizer], {}, "job"), lambda: optimizer.state[model.weight]["speed"]

    def send(self, source, target):
        description = source.describe()
        data = torch.empty(16, dtype=torch.uint8)
        description.memory.read(0, 1, data)
        loader = target.loader(description.tree, 16)
        loader.memory.write(0, 1, data)
        target.load(loader)

    def test_paged_state(self):
        source, _ = self.local(torch.ones(4), is_paged=True, page_deviceid=0)
        fresh, restored = self.local()
        with warnings_logged() as lines:
            self.send(source, fresh)
            self.send(source, fresh)
            for sender in source, fresh:
                own = torch.zeros(4)
                paged, kept = self.local(own, is_paged=True, page_deviceid=1)
                self.send(sender, paged)
                self.assertIs(kept(), own)
                self.assertEqual((own.tolist(), vars(own)), ([1] * 4, {"is_paged": True, "page_deviceid": 1}))
        self.assertEqual((restored().tolist(), vars(restored())), ([1] * 4, {}))
        self.assertEqual(["paged state" in line for line in lines], [True])

    def test_values_that_are_not_finite(self):
        def found(value):
            return not_finite_in(self.local(value)[0].describe().values)

        self.assertEqual(found(torch.full([9], 3e38)), (0, 0))
        self.assertEqual(found(np.array([1, np.nan])), found(torch.tensor([1, math.inf], dtype=torch.bfloat16)))
        self.assertNotEqual(found(torch.tensor([1, math.inf])), found(torch.tensor([math.inf, 1])))
