"""The option --drop of the PPO script."""

import contextlib
import io
import os
import pathlib
import runpy
import sys
import unittest
from unittest import mock

from cluster import Cluster
from test_loss_examples import ENVIRONMENT, EXAMPLES


class Drop(unittest.TestCase):
    def test_ppo_drops_the_lowest_pairwise_terms_of_each_sign(self):
        cluster = Cluster()
        self.addCleanup(cluster.close)
        folder = pathlib.Path(cluster.dir.name)
        (folder / "signs.py").write_text(ENVIRONMENT)

        def run(share):
            argv = ["ppo.py", f"--env={folder}/signs.py:Signs", f"--drop={share}",
                    "--rollouts=1", "--rollout-steps=32", "--epochs=1", "--minibatches=1"]
            with mock.patch.dict(os.environ, TRIBUTARY_NATS=cluster.nats), mock.patch.object(sys, "argv", argv):
                with contextlib.redirect_stdout(io.StringIO()):
                    return runpy.run_path(str(EXAMPLES / "ppo.py"))

        for share in ("-0.1", "0.91", "nan"):
            self.assertRaisesRegex(SystemExit, "from 0 to 0.9", run, share)
        script = run(0.5)
        script["opt"].close()
        self.assertIn(len(script["batch"]["actions"]), (16, 17))
        surrogate = script["torch"].tensor([1.0, 2, 3, 7, -1, -3])  # The pairwise terms are 8, 14, 18, 14, −10 and −36.
        self.assertEqual(surrogate[script["kept_rows"](surrogate, 0.5)].tolist(), [3, 7, -1])
        self.assertTrue(script["kept_rows"](surrogate, 0).all())
