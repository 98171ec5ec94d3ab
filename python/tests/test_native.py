"""Models in bfloat16 under the encoding `native`, beside the same jobs in float32."""

import contextlib
import itertools
import unittest
from unittest import mock

import torch

import tributary
from cluster import Cluster, long
from tributary._loop import sharded, tensors
from tributary._wrap.parameter_hash import ROW, ParameterHash
from tributary._wrap.updates import Updates

torch.set_num_threads(1)
NAMES = (f"native-{i}" for i in itertools.count())


def network(dtype=torch.bfloat16):
    """Returns a model with a float32 norm, whose initial values are the same in every type."""
    torch.manual_seed(0)
    first, *others = (torch.nn.Linear(16, 16).bfloat16().to(dtype) for _ in range(3))
    return torch.nn.Sequential(first, torch.nn.LayerNorm(16), *others)


def loss_of(model, x):
    for layer in model:
        x = layer(x.to(layer.weight.dtype)).tanh()
    return x.float().square().mean()


def train(model, opt, loss=loss_of, before_step=lambda step: None):
    with contextlib.closing(opt):
        while not opt.ended:
            rank, step = opt.unit
            opt.zero_grad()
            loss(model, torch.randn(4, 16, generator=torch.Generator().manual_seed(10 * step + rank))).backward()
            before_step(step)
            opt.step()
    return torch.cat([p.detach().float().flatten() for p in model.parameters()]).tolist()


class Native(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def wrap(self, model, encoding, job=None, steps=4, ranks=2, **options):
        adam = torch.optim.AdamW(model.parameters(), lr=0.01)
        settings = {"chunk": 64, "encoding": encoding}
        return tributary.wrap(model, adam, job or next(NAMES), steps=steps, ranks=ranks, nats=self.cluster.nats, settings=settings, **options)

    def test_same_bits_as_float32(self):
        def result(encoding):
            model = network()
            return train(model, self.wrap(model, encoding, **options))

        for options in {}, {"clip": 0.1}, {"rule": "external"}:
            with self.subTest(options):
                self.assertEqual(result("native"), result("f32"))

    def test_model_that_is_converted_after_wrap_gets_all_digits(self):
        def result(encoding):
            model = network()
            opt = self.wrap(model, encoding, **options)
            return train(model.float(), opt)

        for options in {}, {"rule": "external"}:
            with self.subTest(options), self.assertLogs("tributary", "WARNING") as logs:
                self.assertEqual(result("native"), result("f32"))
            self.assertEqual("".join(logs.output).count("convert the model before you make the optimizer"), 1)

    def test_resume_with_another_type_amends_the_job(self):
        def result(encoding):
            job, model = next(NAMES), network()
            train(model, self.wrap(model, encoding, job, steps=2))
            self.wrap(model, encoding, job).close()
            model = network(torch.float32)
            return train(model, self.wrap(model, encoding, job))

        with self.assertLogs("tributary", "WARNING") as logs:
            self.assertEqual(result("native"), result("f32"))
        self.assertIn("changes which parameters travel as bfloat16", "".join(logs.output))
        self.assertNotIn("pulls float32", "".join(logs.output))

    def test_external_copies_only_the_mean_to_the_device(self):
        def count(t, x, copy=tensors.set_value):
            copied[-1] += x.numel()
            copy(t, x)

        model, copied = network(), [0]
        with mock.patch.object(tensors, "set_value", count), mock.patch.object(sharded, "set_value", count):
            result = train(model, self.wrap(model, "native", ranks=1, rule="external"), before_step=lambda _: copied.append(0))
        self.assertEqual(copied[2:4], [len(result)] * 2)

    def test_external_undoes_a_write_that_torch_does_not_count(self):
        def result(change):
            def write(step):
                model[0].weight.detach().data[3, 5] += change * (step == 3)

            model = network()
            return train(model, self.wrap(model, "native", ranks=1, rule="external"), before_step=write)

        self.assertEqual(result(1), result(0))

    def test_external_reloads_a_result_that_is_not_that_of_rank_0(self):
        def write_and_spoil(updates, target, write=Updates.write_parameters):
            write(updates, target)
            model[0].weight.data[3, 5] += updates.count == 3  # No sample has this value.

        def differing(updates, *arguments, compare=Updates.differing_parameter):
            updates.hash = updates._hash_parameters()
            return compare(updates, *arguments)

        model = network()
        want = train(model, self.wrap(model, "native", ranks=1, rule="external"))
        model = network()
        with mock.patch.multiple(Updates, write_parameters=write_and_spoil, differing_parameter=differing):
            self.assertEqual(train(model, self.wrap(model, "native", ranks=1, rule="external")), want)

    @long
    @unittest.skipUnless(hasattr(torch.nn.Module, "compile"), "NOT RUN: this torch cannot compile")
    def test_one_compiled_graph_warns_and_compiled_blocks_do_not(self):
        def warnings(loss):
            with mock.patch("tributary._base.once.log") as log:
                train(model, self.wrap(model, "native", overlap=True), loss)
            return str(log.warning.call_args_list).count("block.compile()")

        model = network()
        self.assertEqual(warnings(torch.compile(loss_of, backend="aot_eager")), 1)
        model = network()
        for block in model:
            block.compile(backend="aot_eager")
        self.assertEqual(warnings(loss_of), 0)


class Hash(unittest.TestCase):
    def test_every_bit_and_position_counts(self):
        of = ParameterHash().of
        x = torch.randn(4 * ROW + 3).bfloat16()
        negated, swapped, last = x.clone(), x.clone(), x.clone()
        negated[[3, 7]] *= -1
        swapped[: 4 * ROW] = x[: 4 * ROW].roll(2 * ROW)
        last.view(torch.int16)[-1] ^= 1
        self.assertEqual(len({of([y]) for y in (x, negated, swapped, last, x.roll(2), x.view(torch.float16))}), 6)
        for y in x[1:], x[::2], x[:0], x[5], x[::2][:1]:
            self.assertEqual(of([y]), of([y.clone()]))


if __name__ == "__main__":
    unittest.main()
