"""Training on two simulated GPUs: the results, the pinned memory, and how often the host waits."""

import ctypes
import gc
import itertools
import os
import unittest
from unittest import mock

import torch

import tributary
from cluster import Cluster
from device_cases import draws_of_closures
from gpus import GPUs
from tributary._core.memory import READ_ONLY
from tributary._worker import Regions

DATA = torch.randn(64, 4, generator=torch.Generator().manual_seed(0))
JOBS = (f"job-{i}" for i in itertools.count())
FORMS = {"plain": {}, "overlap": {"overlap": True}, "sam": {"rule": "sam"}}


class Net(torch.nn.ModuleList):
    def __init__(self, layers=2):
        torch.manual_seed(0)
        super().__init__(torch.nn.Sequential(torch.nn.Linear(4, 4), torch.nn.BatchNorm1d(4)) for _ in range(layers))

    def spread(self, *devices):
        for layer, device in zip(self, itertools.cycle(devices)):
            layer.to(device)
        return self

    def forward(self, x):
        for layer in self:
            x = layer(x.to(layer[0].weight.device)).tanh()
        return x


def step(model, optimizer, x):
    def closure():
        optimizer.zero_grad()
        loss = (model(x) - 1).square().mean()
        loss.backward()
        return loss

    optimizer.step(closure)


@unittest.skipUnless(hasattr(torch._C, "TensorBase"), "NOT RUN: the simulated GPUs need torch 2.2")
class Memory(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def wrap(self, model, steps=4, **options):
        plain = torch.optim.SGD(model.parameters(), lr=0.1)
        return tributary.wrap(model, plain, next(JOBS), steps=steps, nats=self.cluster.nats, **options)

    def train(self, model, form):
        if form == "diloco":
            stepped = torch.optim.SGD(model.parameters(), lr=0.1, foreach=False)
            job = tributary.DiLoCo(model, stepped, next(JOBS), every=2, steps=2, nats=self.cluster.nats)
        else:
            job = stepped = self.wrap(model, settings={"chunk": 16}, **FORMS[form])
        for x in job.loader(DATA, 8, seed=0):
            step(model, stepped, x)
        job.close()
        return {name: t.cpu().tolist() for name, t in model.state_dict().items()}

    def test_all_devices_give_the_same_bits(self):
        for form in *FORMS, "diloco":
            want = self.train(Net(), form)
            for devices in ["cuda:0"], ["cuda:1"], ["cuda:0", "cuda:1"]:
                with self.subTest(form, devices=devices), GPUs().installed() as gpus:
                    self.assertEqual(self.train(Net().spread(*devices), form), want)
                    self.assertEqual((gpus.pinned, gpus.flags), ({}, {0, READ_ONLY}))

    def test_memory_that_cannot_be_pinned(self):
        want = self.train(Net(), "plain")
        with GPUs(can_pin=False).installed(), self.assertLogs("tributary", "WARNING") as logs:
            self.assertEqual(self.train(Net().spread("cuda:1"), "plain"), want)
        self.assertEqual(["are slower" in line for line in logs.output], [True])

    def test_an_optimizer_that_is_never_closed(self):
        """Its memory is unpinned when it is collected, also in a cycle, but not by a forked process."""
        for in_cycle in False, True:
            with self.subTest(in_cycle), GPUs().installed() as gpus:
                model = Net().spread("cuda")
                opt = self.wrap(model)
                opt.cycle = opt if in_cycle else None
                for x in opt.loader(DATA, 8, seed=0):
                    step(model, opt, x)
                pid = os.fork()
                del opt, model
                gc.collect()
                if not pid:
                    os._exit(0 if gpus.pinned else 1)
                self.assertEqual((os.waitpid(pid, 0)[1], gpus.pinned), (0, {}))

    def test_a_device_that_lists_no_generators(self):
        """Like Apple's MPS, it has only functions for its state."""
        with GPUs().installed() as gpus, mock.patch.multiple(
                torch.cuda, default_generators=(), get_rng_state=lambda device: gpus.generators[device.index].get_state(),
                set_rng_state=lambda state, device: gpus.generators[device.index].set_state(state)):
            self.assertEqual(draws_of_closures("cuda:1", nats=self.cluster.nats), [1] * 4)

    def test_waits_do_not_grow_with_the_tensors(self):
        def waits(layers, options):
            with GPUs().installed() as gpus:
                model = Net(layers).spread("cuda:1")
                opt = self.wrap(model, steps=8, **options)
                counts = []
                for x in opt.loader(DATA, 8, seed=0):
                    before = gpus.waits
                    step(model, opt, x)
                    counts.append(gpus.waits - before)
                opt.close()
            return counts[5:7]  # At powers of two, a step compares the whole model with the job's.

        for form, options in FORMS.items():
            with self.subTest(form):
                self.assertEqual(waits(5, options), waits(1, options))

    def test_a_model_moves_after_wrap(self):
        with GPUs().installed() as gpus:
            model = Net()
            opt = self.wrap(model)
            model.spread("cuda:1")
            for x in opt.loader(DATA, 8, seed=0):
                self.assertEqual(gpus.generators[1].initial_seed(), torch.initial_seed())
                step(model, opt, x)
            self.assertTrue(gpus.pinned)
            opt.close()

    def test_a_later_process_on_the_first_gpu_is_warned(self):
        with GPUs().installed(), mock.patch.dict(os.environ, TRIBUTARY_LOCAL_RANK="1"):
            with self.assertLogs("tributary") as logs:
                self.train(Net().spread("cuda"), "plain")
            self.assertIn("--gpus 0,1", logs.output[0])
            with self.assertNoLogs("tributary"), mock.patch("torch.cuda.device_count", return_value=1):
                self.train(Net().spread("cuda"), "plain")

    def test_memory_is_unpinned_before_it_is_mapped_again(self):
        pinned_when_mapped = []

        def remap(regions, fd, region, *where, real=Regions.map):
            known = regions.all.get(region)
            real(regions, fd, region, *where)
            if known is not None:
                pinned_when_mapped.append(ctypes.addressof(ctypes.c_char.from_buffer(known)) in gpus.pinned)

        with GPUs().installed() as gpus, mock.patch.object(Regions, "map", remap):
            model = torch.nn.Linear(4, 22000).to("cuda")  # The servers share the memory of a model of this size.
            opt = self.wrap(model, steps=6, ranks=2, settings={"chunk": 16384})
            for i, x in enumerate(opt.loader(DATA, 8, seed=0)):
                if i == 8:  # The parameters will lie in another process's memory.
                    self.cluster.kill("ps-1")
                    self.cluster.serve("ps-1")
                    before = len(pinned_when_mapped)
                step(model, opt, x.to("cuda"))
            opt.close()
        self.assertGreater(len(pinned_when_mapped), before)
        self.assertNotIn(True, pinned_when_mapped)
