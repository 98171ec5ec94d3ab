"""An error in a check that only warns does not end a run."""

import contextlib
import itertools
import os
import tempfile
import unittest
from unittest import mock

import torch

import tributary
from cluster import Cluster
from groups import TOKENS, Groups, adamw, in_group, llama, train, vector
from tributary._base import guard
from tributary._base.guard import guarded, guarded_block
from tributary._checks.training.check import Check, UnguardedCheck
from tributary._checks.training.loop_checks import EVENTS

JOBS = (f"guard-{i}" for i in itertools.count())
# The checks look at tensors and code through these functions, and the training does not.
LOOKS = (
    "_checks.samples.sample", "_checks.training.changes.sample", "_checks.training.changes.differs", "_checks.training.gradient_edits.sample",
    "_checks.training.integers._writes", "_checks.training.integers._is_wide_integer", "_checks.optimizers.own_code._package",
    "_checks.optimizers.state_edits._versions", "_checks.world.script.WorldLines", "_checks.world.loader_lengths.outer_reader",
    "_checks.federated.examiner.Variables", "_checks.federated.frozen.checksum_of_whole", "_federated.shared_models.checksum_of_whole",
    "_checks.federated.lost_optimizers._state_tensors", "_core.model.inner_tensors",
)


def failing(error=None):
    """Returns a function that raises an error outside of the user's code."""
    return mock.Mock(side_effect=error or NotImplementedError("no such operator\nsecond line"))


@contextlib.contextmanager
def as_for_users():
    with mock.patch.dict(os.environ, {guard.STRICT: ""}), mock.patch.object(guard, "_reported", set()):
        yield


@contextlib.contextmanager
def broken_checks(test, names=LOOKS):
    """Makes functions of the package fail. Some of these errors must be logged, and none twice."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(as_for_users())
        for name in names:
            stack.enter_context(mock.patch(f"tributary.{name}", failing()))
        with test.assertLogs("tributary") as logs:
            yield
    errors = [line for line in logs.output if "a check has failed" in line]
    test.assertEqual(max(map(errors.count, errors), default=0), 1, logs.output)


def network():
    """It has a tensor for each check: frozen and trained ones, buffers, and a quantized base."""
    torch.manual_seed(0)
    model = torch.nn.Sequential(torch.nn.Linear(8, 8).requires_grad_(False), torch.nn.BatchNorm1d(8), torch.nn.Identity(), torch.nn.Linear(8, 1))
    model[2].register_buffer("codes", torch.ones(2, 2, dtype=torch.int8))
    return model


def descend(model, optimizer, batches):
    for x in batches:
        optimizer.zero_grad()
        model(x.float()).square().mean().backward()
        optimizer.step()
    return vector(model).tolist()


class Guard(unittest.TestCase):
    def test_an_error_fails_a_test(self):
        self.assertRaises(NotImplementedError, guarded(failing()))

    @as_for_users()
    def test_an_error_is_logged_once(self):
        with self.assertLogs("tributary") as logs:
            self.assertEqual([guarded(f, otherwise=7)(-1) for f in (failing(), abs, failing())], [7, 1, 7])
        self.assertEqual(len(logs.output), 1)
        self.assertIn("(NotImplementedError: no such operator), so the run continues", logs.output[0])

    @as_for_users()
    def test_what_still_ends_the_run(self):
        of_device = [RuntimeError("CUDA error: an illegal memory access was encountered"), torch.cuda.OutOfMemoryError()]
        for error in tributary.Invalid(), tributary.Lost(), BrokenPipeError(), KeyboardInterrupt(), SystemExit(), *of_device:
            with self.subTest(repr(error)):
                self.assertRaises(type(error), guarded(failing(error)))

    @as_for_users()
    def test_the_users_functions_raise_but_a_missing_operator_does_not(self):
        class Own:
            def state_dict(self):
                raise KeyError("of the user")

            def __len__(self):
                return self.state_dict()

        self.assertRaises(KeyError, guarded(Own().state_dict))
        with self.assertLogs("tributary"):
            self.assertIsNone(guarded(len)(Own()))

    @as_for_users()
    def test_a_block_runs_once_and_keeps_its_own_errors(self):
        for steps in [OSError()], [None, OSError()]:
            watch = guarded_block(mock.Mock(side_effect=lambda: mock.MagicMock(**{"__next__.side_effect": steps})))
            guard._reported.clear()
            with self.assertLogs("tributary"), watch():
                steps.append("ran")
            self.assertEqual(steps.count("ran"), 1)
        with self.assertRaises(OSError), guarded_block(lambda: (yield))():
            failing(OSError())()


class BrokenChecks(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)

    def train(self, **options):
        model = network()
        with contextlib.closing(tributary.wrap(model, adamw(model), next(JOBS), steps=9, ranks=2, nats=self.cluster.nats, **options)) as opt:
            loader = torch.utils.data.DataLoader(TOKENS, 4)
            self.assertEqual(len(loader), 24)
            return descend(model, opt, opt.loader(loader, seed=0))

    def test_wrap_trains_the_same_weights(self):
        for options in {"store": torch.zeros(2)}, {"rule": "external"}:
            with broken_checks(self):
                got = self.train(**options)
            self.assertEqual(got, self.train(**options))

    def test_every_event_is_guarded(self):
        checks = [cls for cls in Check.__subclasses__() if cls is not UnguardedCheck and cls.__name__ != "LoopChecks"]
        events = [f"{cls.__module__.partition('.')[2]}.{cls.__name__}.{event}" for cls in checks for event in EVENTS if event in vars(cls)]
        with broken_checks(self, events):
            got = self.train()
        self.assertEqual(got, self.train())

    def test_federated_clients_train_the_same_weights(self):
        def fit(model, _):
            descend(model, adamw(model), [TOKENS])
            return {"examples": 1}

        def simulate():
            with tempfile.TemporaryDirectory() as folder:
                result = tributary.simulate(lambda _: tributary.TorchClient(network(), fit), dir=folder, federated={"clients": 2, "rounds": 2})
            return [x.tolist() for x in result.arrays]

        with broken_checks(self):
            got = simulate()
        self.assertEqual(got, simulate())


class InAGroup(Groups):
    @in_group(2)
    def test_a_process_whose_checks_fail_joins_their_collectives(self):
        def run(job):
            model = llama()
            model.lm_head.requires_grad_(False)
            model = torch.nn.parallel.DistributedDataParallel(model)
            opt = tributary.wrap(model, adamw(model), job, steps=3, ranks=1, nats=self.nats)
            return train(model, opt, opt.loader(TOKENS, 2, seed=0))

        want = run("sound")
        for me in 0, 1:
            with broken_checks(self) if torch.distributed.get_rank() == me else contextlib.nullcontext():
                got = run(f"broken-{me}")
            self.assert_same(got, want)


if __name__ == "__main__":
    unittest.main()
