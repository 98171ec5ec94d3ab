"""A loop that resets `optimizer.state`, as ReLoRA does, gets a warning with a way that works."""

import collections
import copy
import importlib.util
import pickle
import unittest

from torch import optim

import tributary
from own_optimizers import Layers, Lookahead, train, weights
from test_external import WithFaults, expected, nothing
from test_external_loops import assert_same


def first(optimizer):
    return optimizer.param_groups[0]["params"][0]


def zero_moments(optimizer):
    for state in optimizer.state.values():
        state["exp_avg"].zero_()


RESETS = {
    "clear": lambda o: o.state.clear(),
    "pop": lambda o: o.state.pop(first(o), None),
    "one entry": lambda o: o.state[first(o)].clear(),
    "in place": zero_moments,
    "replace": lambda o: setattr(o, "state", collections.defaultdict(dict)),
}


def adam(model):
    return [optim.Adam(model.parameters(), lr=0.01)]


class OptimizerState(WithFaults):
    servers = 1

    def warnings_of(self, action, on_result=False, **options):
        """Returns the warnings of a new job whose loop calls action(optimizer) between its steps."""
        self.new_job()
        self.warnings.clear()
        model = Layers()
        optimizers = adam(model)
        opt = self.wrap(model, optimizers, steps=3, **options)
        try:
            train(model, [], opt, before_step=lambda _, step: step and action(opt if on_result else optimizers[0]))
        except tributary.Refused as refusal:
            opt.close()
            return [str(refusal)]
        opt.close()
        return list(self.warnings)

    def test_rule_of_the_servers(self):
        for name, reset in RESETS.items():
            for on_result in False, True:
                with self.subTest(name, on_result=on_result):
                    [warning] = self.warnings_of(reset, on_result)
                    what = "replacing" if name == "replace" else r"test_optimizer_state.py:\d+ uses"
                    self.assertRegex(warning, what + ' optimizer.state.*rule="external"')

    def test_optimizer_in_the_workers(self):
        for name, reset in RESETS.items():
            for on_result in False, True:
                with self.subTest(name, on_result=on_result):
                    [warning] = self.warnings_of(reset, on_result, rule="external")
                    self.assertRegex(warning, "changes the state of Adam .*register_step_post_hook")

    def test_saving_gets_no_warning(self):
        def save(optimizer):
            optimizer.state_dict()
            self.assertIs(type(copy.deepcopy(optimizer).state), collections.defaultdict)
            self.assertNotIn(b"WatchedState", pickle.dumps(optimizer))

        for rule in None, "external":
            self.assertEqual(self.warnings_of(save, rule=rule), [])
            self.assertEqual(self.warnings_of(lambda opt: opt.state_dict(), on_result=True, rule=rule), [])

    def test_reset_in_a_hook_survives_restarts(self):
        def run(until=None):
            model = Layers()
            opt = self.wrap(model, adam(model), rule="external", worker="only")
            opt.register_step_post_hook(lambda *_: reset(opt) if opt.version in (3, 7) else None)
            try:
                return weights(train(model, [], opt, until, nothing))
            finally:
                opt.close()

        reset = RESETS["replace"]
        run(until=4)
        self.die_in_second_phase(7, 0, run)
        assert_same(run(), expected(adam, before_step=lambda o, step: reset(o[0]) if step in (4, 8) else None))
        self.assertEqual(self.said("changes the state"), [])

    @unittest.skipUnless(importlib.util.find_spec("lightning_fabric"), "NOT RUN: Lightning is not installed")
    def test_fabric_shows_the_state(self):
        """Fabric's wrapper inherits from the optimizer's class, and forwards only the attributes that the class lacks."""
        model = Layers()
        optimizers = adam(model)
        opt = self.wrap(model, optimizers, rule="external")
        fabric = importlib.import_module("lightning_fabric").Fabric(accelerator="cpu", devices=1)
        self.assertIs(fabric.setup_optimizers(opt).state, optimizers[0].state)

    def test_optimizer_of_an_earlier_job(self):
        def make(model):
            return [Lookahead(*adam(model))]

        model = Layers()
        inner = adam(model)
        self.wrap(model, inner).close()
        self.new_job()
        opt = self.wrap(model, Lookahead(*inner))
        train(model, [], opt, 4, nothing)
        opt.close()
        assert_same(self.run_job(make, before_step=nothing), expected(make, before_step=nothing))


if __name__ == "__main__":
    unittest.main()
