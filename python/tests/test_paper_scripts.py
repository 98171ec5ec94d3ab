"""The scripts that compare a paper's method with baselines. Short jobs on a real server show that each method's own part works."""

import contextlib
import csv
import io
import os
import pathlib
import runpy
import sys
import tempfile
import unittest
from unittest import mock

import torch

from cluster import PS, Cluster, long

EXAMPLES = pathlib.Path(__file__).parents[2] / "examples"
with mock.patch.object(sys, "path", [str(EXAMPLES / "pytorch"), *sys.path]):
    import antidote
    import cell_search
    import comparison
    import meta_discount
    import rate_control


@long
class Scripts(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cluster = Cluster()
        cls.addClassCleanup(cluster.close)
        environment = mock.patch.dict(os.environ, TRIBUTARY_NATS=cluster.nats)
        environment.start()
        cls.addClassCleanup(environment.stop)

    def setUp(self):
        torch.manual_seed(1)

    def test_generator_learns_comparable_rows(self):
        x, y = antidote.applicants(800)
        real, gan = antidote.pairs(x, y), antidote.Antidote()
        self.assertLess(antidote.comparable(x, gan(x)).float().mean(), 0.6)
        comparison.train("generator", gan, torch.optim.Adam(gan.parameters(), 0.01, (0.5, 0.9)), 150, lambda: gan.loss(real))
        self.assertGreater(antidote.comparable(x, gan(x)).float().mean(), 0.8)
        made = antidote.generate(gan, x)
        self.assertTrue((antidote.comparable(x[:, None], made) | (made == x[:, None]).all(2)).all())

    def test_search_follows_the_fitted_times(self):
        # In these made-up times, skipping is the slow operation.
        cells = cell_search.one_hot(torch.randint(5, (60, 3)))
        times = cells.sum(1) @ torch.tensor([4., 3, 3, 1, 3])
        predictor = cell_search.fit_predictor("predictor", cells, times, steps=60)
        self.assertLess((predictor(cells) * times.mean() / times - 1).abs().mean(), 0.08)
        self.assertEqual(cell_search.search("search", predictor, 10, steps=4).argmax(1).tolist(), [3, 3, 3])
        self.assertEqual(cell_search.measure(cells[:2]).shape, (2,))

    def test_outer_loss_samples_after_the_inner_step(self):
        agent = meta_discount.Agent()
        with mock.patch.object(meta_discount, "actor_loss", wraps=meta_discount.actor_loss) as sample:
            meta_discount.meta_loss(agent, True).backward()
        self.assertGreater(agent.logits.grad.abs().max(), 0.01)
        torch.testing.assert_close(sample.call_args[0][0], -meta_discount.RATE * agent.logits.grad)

    def test_only_the_outer_value_raises_the_discount_of_a_myopic_policy(self):
        for outer_value in (False, True):
            agent = meta_discount.Agent()
            agent.logits.data = torch.tensor([1., -9, -9, 0, -9])
            comparison.train(f"discount-{outer_value}".lower(), agent, torch.optim.Adam([agent.logits, agent.eta], 0.01), 5,
                             lambda: meta_discount.meta_loss(agent, outer_value))
            self.assertEqual(agent.eta.item() > 0, outer_value)

    def test_second_run_reads_the_finished_jobs(self):
        first = meta_discount.experiment(1, steps=2)
        with self.assertLogs("tributary", "WARNING"):
            self.assertEqual(meta_discount.experiment(1, steps=2), first)

    def test_policy_that_sees_the_run_beats_the_best_constant(self):
        constant, schedule, policy = rate_control.experiment(1, 4, steps=10).values()
        self.assertLess(policy, 0.9 * min(constant, schedule))


@long
class OfflineLogs(unittest.TestCase):
    def test_logs_lack_what_the_papers_do_without(self):
        script = runpy.run_path(str(EXAMPLES / "world" / "offline.py"))
        with tempfile.TemporaryDirectory() as folder:
            logs = {name: list(csv.DictReader(path.read_text().splitlines())) for name, path in script["write_logs"](pathlib.Path(folder)).items()}
        self.assertEqual({(bool(m["action"]), bool(m["reward"])) for m in logs["mahalo"]}, {(True, False), (False, True)})
        self.assertEqual((sum(m["preferred_to"] != "" for m in logs["oppo"]), {m["reward"] for m in logs["oppo"]}), (80, {""}))

    def test_commands_run(self):
        with mock.patch.dict(os.environ, TRIBUTARY_PS=PS):
            script = runpy.run_path(str(EXAMPLES / "world" / "offline.py"))
        run = script["subprocess"].run

        def briefly(command, **options):
            command = [word for word in command if word != "--seeds=3"] + ["--set=steps=2"]
            self.assertIn("return", run(command, capture_output=True, text=True, **options).stdout)

        for objective in ("mahalo", "oppo"):
            with mock.patch("subprocess.run", briefly), mock.patch("sys.argv", ["offline.py", objective]), contextlib.redirect_stdout(io.StringIO()):
                script["main"]()
