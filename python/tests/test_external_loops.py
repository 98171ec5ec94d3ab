"""Optimizers that run in the workers, together with schedulers, `store=`, `stop()` and other habits of a loop."""

import copy
import threading
import unittest
import warnings

import torch
from torch import optim

import tributary
from own_optimizers import LARS, Averaged, Layers, Lookahead, train, train_plain, weights
from test_external import STEPS, WithFaults, expected, nothing


class Halving:
    """A wrapper that sets the rate by itself, as the Transformer's NoamOpt does."""

    def __init__(self, model):
        self.inner = optim.SGD(model.parameters(), lr=1.0)
        self.param_groups = self.inner.param_groups

    def step(self):
        self.inner.step()
        self.param_groups[0]["lr"] /= 2


def assert_same(got, want):
    """Compares weights bitwise. If they differ, assertEqual would spend seconds on a comparison of their texts."""
    torch.testing.assert_close(torch.tensor(got), torch.tensor(want), rtol=0, atol=0)


def descend(model, opt, batches, until=None):
    for _ in batches:
        if opt.version == until:
            break
        opt.zero_grad()
        model(*opt.unit).backward()
        opt.step()


class Loops(WithFaults):
    servers = 1

    def run_loader(self, make, until=None, **options):
        """Trains as a new process would, with a loader so that it replays a step for store=."""
        model = Layers()
        opt = self.wrap(model, make(model), **options)
        descend(model, opt, opt.loader(torch.zeros(8), 1), until)
        opt.close()
        return weights(model)

    def test_stop_after_eval(self):
        model = Layers()
        opt = self.wrap(model, Averaged(model.parameters()))
        opt.train()
        trained = weights(train(model, [], opt, 4, nothing))
        opt.eval()
        evaluated = weights(model)
        opt.stop()
        assert_same(weights(model), evaluated)
        opt.eval()
        assert_same(weights(model), evaluated)
        opt.train()
        torch.testing.assert_close(weights(model), trained, rtol=0, atol=1e-6)

    def test_job_from_a_checkpoint_in_eval_mode(self):
        twin = Layers()
        plain = Averaged(twin.parameters())
        plain.train()
        train_plain(twin, [plain], 3, before_step=nothing)
        plain.eval()
        model = copy.deepcopy(twin)
        optimizer = Averaged(model.parameters())
        optimizer.load_state_dict(copy.deepcopy(plain.state_dict()))
        opt = self.wrap(model, optimizer, steps=2)
        opt.train()
        plain.train()
        train(model, [], opt, before_step=nothing)
        assert_same(weights(model), weights(train_plain(twin, [plain], 2, before_step=nothing)))

    def test_train_of_the_optimizer_itself_after_a_restart(self):
        """The hooks of a LightningModule have only the optimizer, and not the result of wrap."""
        for until in 3, None:
            model = Layers()
            optimizer = Averaged(model.parameters())
            opt = self.wrap(model, optimizer, steps=5)
            while not opt.ended and opt.unit[1] != until:
                optimizer.train()
                opt.zero_grad()
                model(*opt.unit).backward()
                opt.step()
            opt.close()
        twin = Layers()
        plain = Averaged(twin.parameters())
        plain.train()
        assert_same(weights(model), weights(train_plain(twin, [plain], 5, before_step=nothing)))

    def test_scheduler_of_an_inner_optimizer(self):
        model = Layers()
        inner = optim.SGD(model.parameters(), lr=0.1)
        scheduler = optim.lr_scheduler.StepLR(inner, 1)
        opt = self.wrap(model, Lookahead(inner))
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            model(*opt.unit).backward()
            opt.step()
            scheduler.step()
        self.assertEqual([str(w.message) for w in caught if "lr_scheduler" in str(w.message)], [])

    def test_rate_that_the_optimizer_sets_after_a_restart(self):
        self.run_loader(Halving, until=3, store={"best": 0.0})
        got = self.run_loader(Halving, store={"best": 0.0})
        assert_same(got, expected(lambda model: [Halving(model)], before_step=nothing))
        self.assertEqual(self.said("learning rate"), [])

    def test_rate_that_the_optimizer_sets_after_a_takeover(self):
        """The leader leaves between two epochs, so the other process repeats the end of the first one."""
        def work(model):
            opt = self.wrap(model, Halving(model), settings={"workers": 2}, steps=6)
            for epoch, batches in opt.epochs(torch.zeros(6), 1, seed=0):
                descend(model, opt, batches)
                if epoch == 0 and not left:
                    both_ended.wait(180)  # Otherwise the other process might get the lead with its first pull.
                if opt.leads and not left:
                    left.append(model)
                    break
            opt.close()

        left, models, both_ended = [], [Layers(), Layers()], threading.Barrier(2)
        threads = [threading.Thread(target=work, args=(model,)) for model in models]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertTrue(self.said("repeats that epoch's last iteration"), self.warnings)
        models.remove(left[0])
        assert_same(weights(models[0]), expected(lambda model: [Halving(model)], steps=6, before_step=nothing))

    def test_hook_that_changes_the_store(self):
        def run(change, until=None):
            state = {"count": 0, "sum": torch.zeros(())}

            def make(model):
                optimizer = LARS(model.parameters())
                optimizer.register_step_post_hook(lambda *_: change(state))
                return optimizer

            self.run_loader(make, until, store=state)
            return state

        run(lambda state: state["sum"].add_(1), until=3)
        self.assertEqual(run(lambda state: state["sum"].add_(1))["sum"], STEPS)
        self.assertEqual(self.said("store="), [])
        self.new_job()
        with self.assertRaisesRegex(tributary.Refused, "a step hook changes the dictionary in store="):
            run(lambda state: state.update(count=state["count"] + 1), until=3)

    def test_restart_between_the_phases_waits_for_the_loop(self):
        """A hook that the script adds after wrap must see the update, and may need the result of wrap."""
        def make(model):
            return [LARS(model.parameters())]

        def shrink(*_):
            model.rare.bias.data.mul_(0.5)

        self.die_in_second_phase(3, 0, make=make, before_step=nothing, steps=5)
        model, twin = Layers(1), Layers()
        plain = make(twin)
        opt = self.wrap(model, make(model), steps=5, worker="only")
        opt.register_step_post_hook(shrink)
        opt.eval()
        assert_same(weights(model), weights(train_plain(twin, plain, 3, before_step=nothing)))
        opt.train()
        train(model, [], opt, before_step=nothing)
        for step in 3, 4:
            twin.zero_grad(set_to_none=True)
            for rank in 0, 1:
                (twin(rank, step) / 2).backward()
            plain[0].step()
            twin.rare.bias.data.mul_(0.5)
        assert_same(weights(model), weights(twin))

    def test_replay_after_a_restart_between_the_phases(self):
        def run():
            model, state = Layers(), {"steps": 0}
            optimizer = LARS(model.parameters())
            opt = self.wrap(model, optimizer, steps=6, store=state, worker="only")
            scheduler = optim.lr_scheduler.StepLR(optimizer, 1, 0.5)
            for epoch, batches in opt.epochs(torch.arange(4), 1, seed=0):
                for batch in batches:
                    opt.zero_grad()
                    model(int(batch), state["steps"]).backward()
                    opt.step()
                    state["steps"] += 1
                scheduler.step()
            opt.close()
            return weights(model)

        calm = run()
        self.new_job()
        for step in 2, 5:
            self.die_in_second_phase(step, 0, run)
        assert_same(run(), calm)

    def test_advice_after_a_nan(self):
        def run(examples):
            model = Layers()
            opt = self.wrap(model, LARS(model.parameters()), steps=3)
            while not opt.ended:
                is_bad = opt.unit == (1, 1)
                loss = model(*opt.unit) * (float("nan") if is_bad else 1)
                opt.zero_grad()
                loss.backward()
                opt.step(loss=loss, examples=examples if is_bad else 1)
            return torch.tensor(weights(model))

        with self.assertRaisesRegex(tributary.TributaryError, r"is NaN.*opt\.step\(examples=0\)") as caught:
            run(examples=1)
        self.assertNotIn("on_bad", str(caught.exception))
        self.new_job()
        self.assertTrue(run(examples=0).isfinite().all())

    def test_hook_that_writes_to_parameters(self):
        def clamp(*_):
            for p in model.parameters():
                p.data.clamp_(-0.1, 0.1)

        model = Layers()
        opt = self.wrap(model, LARS(model.parameters()), steps=2)
        opt.register_step_post_hook(clamp)
        self.assertLessEqual(max(map(abs, weights(train(model, [], opt, before_step=nothing)))), 0.1 + 1e-7)


if __name__ == "__main__":
    unittest.main()
