"""Code around step() means what it does under DDP: clipping, writes to weights, and tensors that take turns."""

import importlib.util
import copy
import subprocess
import unittest

import torch
from torch import optim
from torch.nn.utils import clip_grad_norm_, clip_grad_value_

import tributary
from cluster import HANG_SECONDS, PS
from own_optimizers import Layers, weights
from test_epochs import side_by_side
from test_external import STEPS, WithFaults


def nothing(*_):
    pass


def adamw(model):
    first = [p for p in model.parameters() if p.dim() > 1]
    rest = [p for p in model.parameters() if p.dim() <= 1]
    return optim.AdamW([{"params": first}, {"params": rest, "weight_decay": 0}], lr=0.01, eps=1e-4)


def scaled():
    """Returns a model whose `rare` layer gets gradients in few steps, and that has a single number."""
    model = Layers()
    model.scale = torch.nn.Parameter(torch.tensor(0.5))
    return model


def loss_of(model, rank, step):
    return model(rank, step) + model.scale * (-1 if step < 8 else 1)


def clamp(model, _):
    for p in model.layers.parameters():
        p.data.clamp_(-0.25, 0.25)
    with torch.no_grad():
        model.scale.clamp_(0, 0.53)


def decay(model, _):
    model.scale.data.mul_(0.9)


def normalize(model, _):
    model.layers[0].weight.data.div_(model.layers[0].weight.data.norm(dim=0))


def clip(model, step):
    clip_grad_value_(model.parameters(), 0.5)
    clip_grad_norm_(model.parameters(), 0.1 + step / 10)


def clip_parts(model, _):
    clip_grad_norm_(model.layers[0].parameters(), 0.01)
    clip_grad_norm_(model.layers[1].parameters(), 0.002, "inf")


def plain(before=nothing, after=nothing, make=adamw):
    model = scaled()
    optimizer = make(model)
    for step in range(STEPS):
        optimizer.zero_grad(set_to_none=True)
        for rank in 0, 1:
            (loss_of(model, rank, step) / 2).backward()
        before(model, step)
        optimizer.step()
        after(model, step + 1)
    return model, optimizer


class Loops(WithFaults):
    reaches = clip  # A thread's stack does not lead to the test, which names the function.

    def train(self, before=nothing, after=nothing, until=None, model=None, make=adamw, **options):
        """Trains as a new process would, and returns the weights."""
        model = model or scaled()
        self.opt = opt = self.wrap(model, make(model), **options)
        try:
            while not opt.ended and opt.version != until:
                rank, step = opt.unit
                opt.zero_grad(set_to_none=True)
                loss_of(model, rank, step).backward()
                before(model, step)
                opt.step()
                after(model, opt.version)
            self.state = opt.state_dict()
            return weights(model)
        finally:
            opt.close()

    def in_two_processes(self, *args, **options):
        models, results = [scaled(), scaled()], []
        settings = {"workers": 2, "timeouts": {"start": f"{HANG_SECONDS}s"}}
        side_by_side(lambda _: results.append(self.train(*args, model=models.pop(), settings=settings, **options)))
        return results

    def check(self, before=nothing, after=nothing, **options):
        """One process with two ranks gets torch's weights. Two processes, and restarts, get its weights bitwise."""
        self.new_job()
        alone = self.train(before, after, **options)
        torch.testing.assert_close(alone, weights(plain(before, after)[0]), atol=2e-6, rtol=0)
        self.new_job()
        self.assertEqual(self.in_two_processes(before, after, **options), [alone, alone])
        self.new_job()
        for until in 3, 7:
            self.train(before, after, until, **options)
        self.assertEqual(self.train(before, after, **options), alone)
        self.assertEqual([text for text in self.warnings if "resuming" not in text and "loop ends" not in text], [])

    def refused(self, pattern, *args, **options):
        self.new_job()
        with self.assertRaisesRegex(tributary.Refused, pattern):
            self.train(*args, **options)


class Clipping(Loops):
    def test_clips_the_mean(self):
        self.check(clip)

    @unittest.skipUnless(importlib.util.find_spec("accelerate"), "NOT RUN: accelerate is not installed")
    def test_accelerate_clips_the_mean(self):
        accelerator = importlib.import_module("accelerate").Accelerator(cpu=True)
        self.check(lambda model, _: accelerator.clip_grad_norm_(model.parameters(), 0.1))

    def test_any_call_with_an_optimizer_in_the_workers(self):
        self.check(clip_parts, rule="external")

    def test_refusals(self):
        def twice(model, step):
            clip(model, step)
            loss_of(model, 0, step).backward()

        def with_another(model, _):
            other = torch.ones(1, requires_grad=True)
            other.sum().backward()
            clip_grad_norm_([*model.parameters(), other], 1)

        self.refused('rule="external".*rank-clipping', clip_parts)
        self.refused("the gradients change after that", twice)
        self.refused("gradients that the job does not train", with_another)

    def test_a_job_without_clipping_takes_it_later(self):
        def late(model, step):
            if step >= 2:
                clip_grad_norm_(model.parameters(), 0.1)

        self.train(until=2, allow="rank-clipping")
        with self.assertRaisesRegex(tributary.Refused, r"also pass clip=0.1 to wrap\(\)"):
            self.train(late)
        torch.testing.assert_close(self.train(late, clip=0.1), weights(plain(late)[0]), atol=2e-6, rtol=0)

    def test_allowed_calls_clip_each_rank(self):
        norms = []
        self.train(lambda model, _: norms.extend(clip_grad_norm_(model.parameters(), 0.1) for _ in range(2)), allow="rank-clipping")
        self.assertAlmostEqual(float(norms[1]), 0.1, 5)


class Writes(Loops):
    def test_clamps_last(self):
        self.check(after=clamp)

    def test_a_write_acts_once_in_a_step(self):
        self.check(after=decay)

    def test_any_write_lasts_with_an_optimizer_in_the_workers(self):
        self.check(after=lambda *args: (normalize(*args), decay(*args)), rule="external")

    def test_a_restart_between_the_phases(self):
        options = {"after": decay, "rule": "external", "worker": "only"}
        self.die_in_second_phase(4, 0, lambda: self.train(**options))
        torch.testing.assert_close(self.train(**options), weights(plain(after=decay)[0]), atol=2e-6, rtol=0)

    def test_a_restarted_script_does_not_replace_the_weights(self):
        def load(model):
            opt = tributary.wrap(model, adamw(model), self.job, steps=STEPS, ranks=2, rule="external", nats=self.cluster.nats)
            self.addCleanup(opt.close)
            for p in model.parameters():
                p.data.mul_(1.005)
            return opt

        self.train(after=decay, until=5, rule="external")
        self.wrap = lambda model, _: load(model)
        torch.testing.assert_close(self.train(after=decay), weights(plain(after=decay)[0]), atol=2e-6, rtol=0)

    def test_stop_and_eval_keep_the_write(self):
        def stop(model, version):
            decay(model, version)
            written = model.scale.item()
            self.opt.eval()
            self.opt.train()
            if version == 3:
                self.opt.stop()
            self.assertEqual(model.scale.item(), written)

        self.train(after=stop, ranks=1)

    def test_other_writes_are_refused(self):
        def one_value(model, _):  # which is not among the samples
            model.rare.weight.data[0, 1] += 0.01

        self.refused('layers.0.weight, because the servers repeat only clamps.*rule="external"', after=normalize)
        self.refused("rare.weight", after=one_value)
        self.refused("because the job has staleness", after=decay, settings={"staleness": 1})

    def test_rounding_is_no_write(self):
        def there_and_back(model, _):
            for p in model.parameters():
                p.data.add_(0.1).sub_(0.1)

        torch.testing.assert_close(self.train(after=there_and_back), weights(plain()[0]), atol=2e-6, rtol=0)

    def test_different_writes_are_refused(self):
        self.refused("rank 0 and rank 1 write different values", lambda model, _: model.scale.data.fill_(self.opt.unit[0]))
        self.new_job()
        models, ends = [scaled(), scaled()], []
        first = models[0]

        def run(_):
            try:
                self.train(after=lambda model, _: model is first and decay(model, 0), model=models.pop(), settings={"workers": 2})
            except tributary.TributaryError as end:
                ends.append(type(end))

        side_by_side(run)
        self.assertEqual(ends, [tributary.Refused])
        self.assertIn("stopped", self.cluster.ps("status", self.job))


class Timing(Loops):
    def test_a_first_write_that_meets_a_restart(self):
        def once(model, version):
            if version == 3:
                model.scale.data.mul_(0.5)

        self.check(after=once)

    def test_a_write_at_the_end_of_an_epoch(self):
        def run(until=None):
            model = scaled()
            opt = self.wrap(model, adamw(model))
            for _, batches in opt.epochs(torch.zeros(6), 1, seed=0):
                for _ in batches:
                    if opt.version == until:
                        return opt.close()
                    opt.zero_grad(set_to_none=True)
                    loss_of(model, *opt.unit).backward()
                    opt.step()
                decay(model, 0)
            return weights(model)

        calm = run()
        self.new_job()
        run(until=6)
        self.assertEqual(run(), calm)

    def test_one_value_through_data_between_full_comparisons(self):
        def one_value(model, version):  # which is not among the samples
            if version == 5:
                model.rare.weight.data[0, 1] += 0.01

        self.check(after=one_value, rule="external")

    def test_a_decay_as_small_as_rounding_errors(self):
        self.refused("rare.weight", after=lambda model, _: model.rare.weight.data.mul_(1 - 1e-6))

    def test_a_write_that_torch_does_not_count(self):
        def through_numpy(model, _):
            model.rare.weight.detach().numpy()[0, 1] += 0.01

        self.refused("torch does not count", after=through_numpy, rule="external")

    def test_the_last_write_is_not_left_out(self):
        file = self.cluster.path("written.safetensors")
        self.train(after=decay)
        self.assertRaisesRegex(tributary.Refused, "after the last step: save", tributary.export, file, self.job, nats=self.cluster.nats)
        self.assertEqual(tributary.export(file, self.job, nats=self.cluster.nats, allow="last-write"), STEPS)
        self.assertRaisesRegex(tributary.Refused, "after the last step: save", tributary.load, self.job, scaled(), nats=self.cluster.nats)
        self.assertEqual(tributary.load(self.job, scaled(), nats=self.cluster.nats, allow="last-write"), STEPS)
        command = [PS, "model", self.job, "-o", file, "--nats", self.cluster.nats]
        self.assertRegex(subprocess.run(command, capture_output=True, text=True).stderr, "after the last step: .* pass --allow last-write")
        subprocess.run([*command, "--allow", "last-write"], capture_output=True, check=True)
        self.assertRaisesRegex(tributary.Refused, "repeat the write after the loop", self.train, after=decay)

    def test_data_acts_as_before_under_compile(self):
        model = scaled()
        self.wrap(model, adamw(model))
        self.assertEqual(torch.compile(lambda: model.scale.data * 2, backend="eager", fullgraph=True)().item(), 1)


class Edits(Loops):
    def test_masks_and_fixed_factors_commute_with_the_mean(self):
        def edit(model, _):
            model.layers[0].weight.grad.mul_(0.25)
            model.layers[1].weight.grad[:, ::2] = 0
            model.layers[1].bias.grad.data.div_(3)

        self.check(edit)

    def test_others_are_refused(self):
        def late(grad, step):
            if step > 8:
                grad.clamp_(max=grad.max() / 2)

        def largest(grad, _):
            grad.mul_(grad.abs() > grad.abs().median())

        for edit in (late, largest, lambda grad, _: grad.div_(grad.norm()), lambda grad, _: grad.add_(0.01), lambda grad, _: grad.sign_()):
            def before(model, step):
                model.scale.grad.mul_(1)
                edit(model.layers[1].weight.grad, step)

            self.refused("changes the gradient of layers.1.weight.*gradient-edit", before)
        self.new_job()
        self.train(before, allow="gradient-edit")


class Counts(Loops):
    def test_each_tensor_counts_its_updates(self):
        self.check()
        want = plain()[1].state_dict()
        self.assertEqual(self.state.keys(), want.keys())
        self.assertEqual(*({i: int(x["step"]) for i, x in state["state"].items()} for state in (self.state, want)))

    def test_a_job_begins_with_uneven_counts(self):
        def loaded(model):
            optimizer = adamw(model)
            optimizer.load_state_dict(copy.deepcopy(self.state))
            return optimizer

        model = scaled()
        self.train(model=model, steps=5)
        twin = copy.deepcopy(model)
        optimizer = loaded(twin)
        for step in range(4):
            optimizer.zero_grad(set_to_none=True)
            sum(loss_of(twin, rank, step) / 2 for rank in (0, 1)).backward()
            optimizer.step()
        self.new_job()
        torch.testing.assert_close(self.train(model=model, make=loaded, steps=4), weights(twin), atol=2e-6, rtol=0)


class StateDict(Loops):
    def test_has_the_keys_of_torch(self):
        def two(model):
            return [optim.Adam(model.layers.parameters()), optim.SGD([*model.rare.parameters(), model.scale], 0.1, 0.9)]

        self.train(make=two, rule="external", steps=2)
        self.assertEqual(list(self.state), ["param_groups", "state"])
        self.assertEqual(sorted(self.state["state"]), [i for group in self.state["param_groups"] for i in group["params"]])

    def test_a_new_job_refuses_a_state_without_tensors(self):
        def loaded(model):
            optimizer = adamw(model)
            optimizer.load_state_dict(self.state)
            return optimizer

        self.train()
        self.train()
        self.train(make=loaded)
        self.refused("would begin without the optimizer's state", make=loaded)

    def test_states_of_earlier_releases_load(self):
        self.train(until=2)
        groups = [{key: x for key, x in group.items() if key != "tributary"} for group in self.state["param_groups"]]
        model = scaled()
        opt = self.wrap(model, adamw(model))
        opt.load_state_dict(self.state)
        opt.load_state_dict({"state": self.state["state"], "param_groups": groups, "job": self.job, "job_step": 2})
        with self.assertRaisesRegex(tributary.TributaryError, "has its optimizer state on the servers"):
            opt.load_state_dict({"state": self.state["state"], "param_groups": groups, "job": "other"})


if __name__ == "__main__":
    unittest.main()
