"""What a loop does to the model outside of the optimizer is honoured, or named with the way that works."""

import gc
import io
import sys
import unittest
from unittest import mock

import torch
from torch import nn

import tributary
from test_epochs import Jobs, flat, loss_of, network, numbered, warnings


class Changes(Jobs):
    def train(self, opt, model, after=lambda: None, until=None):
        for x, _ in opt.loader(numbered(32), 4, seed=0):
            if opt.version == until:
                break
            self.turn(opt, model, x)
            with torch.no_grad():
                after()
        opt.close()

    def test_whole_model_is_saved(self):
        model, file = network(), io.BytesIO()
        self.train(self.wrap(model, steps=2), model, lambda: torch.save(model, file))
        self.assertNotIn(b"tributary", file.getvalue())

    def test_average_outside_of_the_model(self):
        model = network()
        average = torch.optim.swa_utils.AveragedModel(model)
        with warnings() as lines:
            self.train(self.wrap(model, steps=10), model, lambda: average.update_parameters(model))
        self.assert_warned(lines, "store=copy")

    def test_stored_average(self):
        """The advice of that warning works: neither a restart nor two ranks in one process change the average."""
        def run(job, ranks, until=None):
            model = network()
            both = nn.ModuleList([model, torch.optim.swa_utils.AveragedModel(model)])
            opt = self.wrap(both, job, model.parameters(), steps=5, ranks=ranks, store=both[1])
            for _, batches in opt.epochs(numbered(40), 8 // ranks, shuffle=False, seed=0):
                for x, _ in batches:
                    if opt.version == until:
                        return opt.close()
                    self.turn(opt, model, x)
                    both[1].update_parameters(model)
                    opt.eval(), opt.train()
            return flat(both)

        model = network()
        both, plain = nn.ModuleList([model, torch.optim.swa_utils.AveragedModel(model)]), torch.optim.SGD(model.parameters(), lr=0.05, momentum=0.5)
        for x, _ in torch.utils.data.DataLoader(numbered(40), 8):
            self.turn(plain, model, x)
            both[1].update_parameters(model)
        with warnings() as lines:
            calm, _, resumed = run("calm", 2), run("resumed", 2, until=3), run("resumed", 2)
        torch.testing.assert_close(calm, flat(both))
        self.assertTrue(torch.equal(calm, resumed))
        self.assertEqual(lines, [])
        for store, text in ((torch.tensor(torch.inf), "inf or NaN"), (model[0], "0.weight is in the optimizer"), (["0"], "has a str")):
            with self.assertRaisesRegex(tributary.Invalid, text):
                self.wrap(model, "refused", store=store)

    def test_observers(self):
        """Buffers that get their shape in the first pass are refused by name, and train after one pass."""
        from torch.ao import quantization

        def quantized():
            model = nn.Sequential(quantization.QuantStub(), *network(), quantization.DeQuantStub())
            model.qconfig = quantization.get_default_qat_qconfig("fbgemm")
            return quantization.prepare_qat(model.train())

        model = quantized()
        with self.assertRaisesRegex(tributary.Invalid, r"buffer 1.weight_fake_quant.\w+ has changed its shape.*one forward pass"):
            self.train(self.wrap(model, "fresh", steps=2), model)
        model, stored = quantized(), quantized()
        model(torch.randn(4, 4)), stored(torch.ones(4, 4))
        opt = self.wrap(model, steps=2)
        with warnings() as lines:
            self.train(opt, model)
        tributary.load(opt.job, stored, nats=self.cluster.nats)
        self.assertEqual((lines, flat(stored).tolist()), ([], flat(model).tolist()))

    def test_autocast_sees_new_weights(self):
        """Closures, the shadow and ZerothOrder give the same bits with autocast's cache as without it."""
        x, nats = numbered(8).tensors[0], self.cluster.nats

        def with_shadow(opt, model):
            with opt.shadow():
                reference = model(x)
            (model(x) - reference - 1).pow(2).mean().backward()
            opt.step()
            opt.zero_grad()

        def with_closure(opt, model):
            opt.step(lambda: loss_of(model, x))

        shadow = {"optimizer": {"shadow": {"reference": True, "rate": 1, "every": 100}}}
        for name, kind, options, step in (("sam", tributary.Optimizer, {"rule": "sam", "rho": 0.5}, with_closure),
                                          ("zeroth", tributary.ZerothOrder, {"mu": 0.1}, with_closure),
                                          ("shadow", tributary.Optimizer, {"rule": "sgd", "settings": shadow}, with_shadow)):
            results = []
            for cache in (False, True):
                model = network()
                opt = kind(model, f"autocast-{name}-{int(cache)}", lr=0.05, steps=3, nats=nats, **options)
                self.addCleanup(opt.close)
                with torch.autocast("cpu", torch.bfloat16, cache_enabled=cache):
                    while not opt.ended:
                        opt.seed_unit(0)
                        step(opt, model)
                results.append(flat(model))
            self.assertTrue(torch.equal(*results), name)

    def test_scaler_with_closure(self):
        model = network()
        opt = self.wrap(model, steps=2, rule="sam")
        with self.assertRaisesRegex(tributary.Invalid, "without the scaler"):
            opt.step(lambda: loss_of(model, torch.ones(2, 4)), grad_scaler=object())  # as torch 1.13 calls it
        opt.grad_scale, opt.found_inf = torch.tensor(1024.0), torch.tensor(0.0)  # as torch 2 calls it
        with self.assertRaisesRegex(tributary.Invalid, "without the scaler"):
            opt.step(lambda: loss_of(model, torch.ones(2, 4)))

    def test_failed_optimizer_is_collected_quietly(self):
        """An exception from a destructor would be the last line of the script, in place of its own."""
        with mock.patch.object(sys, "unraisablehook") as hook, mock.patch("tributary._loop.tensors.UnusedTensors", side_effect=MemoryError):
            with self.assertRaises(MemoryError):
                self.wrap(network(), steps=2)
            gc.collect()
        hook.assert_not_called()


if __name__ == "__main__":
    unittest.main()
