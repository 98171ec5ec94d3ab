"""Adapters on the quantized weights of bitsandbytes and torchao. The weekly workflow installs them."""

import contextlib
import copy
import importlib.util
import json
import os
import unittest

import torch

import tributary
from cluster import HERE, Cluster
from test_run import Launch
from tributary._evaluation.inputs import checksums_of_modules


def needs(*names):
    return unittest.skipUnless(all(map(importlib.util.find_spec, names)), f"NOT RUN: it needs {' and '.join(names)}")


@needs("peft")
class LoRA(Launch):
    def setUp(self):
        import transformers

        super().setUp()
        self.env["HF_HUB_OFFLINE"] = "1"
        torch.manual_seed(0)
        config = transformers.LlamaConfig(vocab_size=32, hidden_size=64, intermediate_size=128, num_hidden_layers=1, num_attention_heads=2)
        transformers.LlamaForCausalLM(config).save_pretrained(self.dir / "base")

    def train(self, library, name, *kill):
        """Returns the saved adapter, and the losses of the evaluations."""
        from safetensors.torch import load_file

        out = self.run_to_end("-n", "2", "--dir", f"{name}-state", os.fspath(HERE / "qlora.py"), library, "base", name, *kill)
        self.assertIn(f"base: {library}", out)
        self.assertNotRegex(out, "Traceback|an evaluation is not divided|the digest of|a restart resets")
        self.assertEqual((self.dir / name / "killed").exists(), bool(kill))
        history = json.loads((self.dir / name / "checkpoint-12" / "trainer_state.json").read_text())["log_history"]
        return load_file(self.dir / name / "adapter_model.safetensors"), [x["eval_loss"] for x in history if "eval_loss" in x]

    def assert_a_kill_changes_nothing(self, library):
        (adapter, losses), killed = self.train(library, "undisturbed"), self.train(library, "killed", "7")
        self.assertTrue(adapter and all(t.any() for t in adapter.values()))  # Half of them begin with zeros.
        self.assertLess(losses[1], losses[0])
        torch.testing.assert_close(killed, (adapter, losses), rtol=0, atol=0)

    @needs("bitsandbytes")
    def test_bitsandbytes(self):
        self.assert_a_kill_changes_nothing("bitsandbytes")

    @needs("torchao")
    def test_torchao(self):
        self.assert_a_kill_changes_nothing("torchao")


class Weights(unittest.TestCase):
    def assert_trains_and_shows_its_scales(self, quantize):
        """`quantize` returns a linear layer with quantized weights."""
        torch.manual_seed(0)
        linear, x = torch.nn.Linear(256, 256, bias=False).bfloat16().requires_grad_(False), torch.randn(4, 256).bfloat16()
        doubled = copy.deepcopy(linear)
        doubled.weight.mul_(2)  # It gets the same codes.
        base, same, other = (quantize(copy.deepcopy(layer)) for layer in (linear, linear, doubled))
        model = torch.nn.Sequential(base, torch.nn.Linear(256, 2).bfloat16())
        before = model[1].weight.clone()
        with contextlib.closing(Cluster()) as cluster:
            opt = tributary.wrap(model, torch.optim.SGD(model[1].parameters(), lr=0.1), "adapter", steps=2, nats=cluster.nats)
            with contextlib.closing(opt):
                for batch in opt.loader(x, 2, seed=0):
                    opt.zero_grad()
                    model(batch).square().mean().backward()
                    opt.step()
                with torch.autocast("cpu", torch.bfloat16):
                    torch.testing.assert_close(opt.map(model, [x, x + 1]), [model(x), model(x + 1)])
        self.assertFalse(torch.equal(model[1].weight, before))
        other(x)
        self.assertEqual([checksums_of_modules([m]) == checksums_of_modules([base]) for m in (same, other)], [True, False])

    @needs("bitsandbytes")
    def test_bitsandbytes(self):
        from bitsandbytes import nn

        for layer in nn.LinearNF4(256, 256, False), nn.LinearFP4(256, 256, False), nn.Linear8bitLt(256, 256, False, has_fp16_weights=False):
            def quantize(linear):
                made = copy.deepcopy(layer)
                made.load_state_dict(linear.state_dict())
                return made.requires_grad_(False).to("cpu")

            with self.subTest(type(layer).__name__):
                self.assert_trains_and_shows_its_scales(quantize)

    @needs("torchao")
    def test_torchao(self):
        from torchao import quantization as q

        def to_nf4(linear):
            linear.weight = torch.nn.Parameter(q.to_nf4(linear.weight), requires_grad=False)
            return linear

        with self.subTest("NF4"):
            self.assert_trains_and_shows_its_scales(to_nf4)
        for config in (q.Int8WeightOnlyConfig, q.Int8DynamicActivationInt8WeightConfig, q.Float8WeightOnlyConfig,
                       q.IntxWeightOnlyConfig, q.Int8DynamicActivationIntxWeightConfig):
            with self.subTest(config.__name__):
                self.assert_trains_and_shows_its_scales(lambda linear: q.quantize_(linear, config()) or linear)


if __name__ == "__main__":
    unittest.main()
