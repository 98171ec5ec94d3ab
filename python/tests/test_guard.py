"""An error in a check that only warns does not end a run."""

import contextlib
import os
import unittest
from unittest import mock

import torch

import tributary
from tributary._base import guard
from tributary._base.guard import guarded, guarded_block


def failing(error=None):
    """Returns a function that raises an error outside of the user's code."""
    return mock.Mock(side_effect=error or NotImplementedError("no such operator\nsecond line"))


@contextlib.contextmanager
def as_for_users():
    with mock.patch.dict(os.environ, {guard.STRICT: ""}), mock.patch.object(guard, "_reported", set()):
        yield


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


if __name__ == "__main__":
    unittest.main()
