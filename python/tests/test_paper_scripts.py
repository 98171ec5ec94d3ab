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
    import in_context
    import meta_discount
    import pareto_da
    import rate_control
    import voice_moe


class Parts(unittest.TestCase):
    def test_target_loss_of_pareto_da(self):
        refined = pareto_da.refined(torch.zeros(2, 2), torch.tensor([[0.8, 0.2], [0.2, 0.8]]).logit())
        torch.testing.assert_close(refined[0], torch.tensor([0.8, 0.2]))
        self.assertAlmostEqual(pareto_da.target_loss(refined).item(), -0.192745, 5)

    def test_a_label_reaches_only_later_positions(self):
        x, labels = in_context.sequences(torch.tensor([5, 5, 6]), torch.arange(6).repeat(3, 1), 1 / 3)
        self.assertTrue(torch.equal(x[0], x[1]) and not torch.equal(x[1], x[2]))
        self.assertEqual([row == list(range(6)) for row in labels.tolist()], [True, False, False])
        model, changed = in_context.Learner(6, 8, 2, 2), labels.clone()
        changed[:, 3] = (changed[:, 3] + 1) % 10
        self.assertEqual((model(x, labels) != model(x, changed)).any(2).any(0).tolist(), 4 * [False] + 2 * [True])

    def test_mixture_of_experts(self):
        model, x = voice_moe.Mixture(6, 2, 4).eval(), torch.randn(5, 6)
        self.assertEqual(sum(p.numel() for p in model.parameters()), 402630)
        torch.testing.assert_close(model(x)[:1], model(x[:1]))
        second = torch.tensor([0.1, 0.4, 0.35, 0.8])
        found = voice_moe.measures(torch.stack([1 - second, second], 1), torch.tensor([0, 0, 1, 1]))
        torch.testing.assert_close(found, {"accuracy": 0.75, "F1": (0.8 + 2 / 3) / 2, "ROC-AUC": 0.75}, atol=1e-6, rtol=0)

    def test_tables_of_voices(self):
        with tempfile.TemporaryDirectory() as folder:
            path = pathlib.Path(folder, "voices.csv")
            path.write_text("pitch,jitter,state\n1,2,ill\n3,4,healthy\n")
            self.assertEqual([x.tolist() for x in voice_moe.read_table(str(path))], [[[1, 2], [3, 4]], [1, 0]])
            path.write_text("1,,ill\n3,4,healthy\n")
            with self.assertRaisesRegex(SystemExit, "voices.csv:1: want finite numbers"):
                voice_moe.read_table(str(path))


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

    def test_pareto_da_moves_the_heads_as_one_rank_does(self):
        alone, guided = (pareto_da.adapt(f"one-step-{ranks}", ranks, 1, steps=1) for ranks in (1, 4))
        torch.testing.assert_close(guided.heads(), alone.heads())
        self.assertFalse(torch.allclose(guided.features[0].weight, alone.features[0].weight))

    def test_one_task_is_learned_and_does_not_transfer(self):
        accuracy = in_context.meta_train(in_context.parse("--tasks 1 --share 0 --steps 40 --length 8 --lr 0.01".split()))
        self.assertTrue(accuracy["trained tasks"].mean() > 0.6 and accuracy["new tasks"].mean() < 0.15, accuracy)

    def test_mixture_learns_by_both_methods(self):
        for method in voice_moe.METHODS:
            arguments = ["--data", str(EXAMPLES.parent / "examples/data/digits.csv.gz"), "--method", method, "--steps", "15", "--lr", "1e-3"]
            self.assertGreater(voice_moe.train(voice_moe.parse(arguments))["ROC-AUC"], 0.65, method)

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
