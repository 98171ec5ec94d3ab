"""The scripts of docs/research/paper-scripts.md. Their claims are measured by examples/papers/pytorch/claims.py."""

import itertools
import json
import math
import os
import pathlib
import random
import runpy
import subprocess
import sys
import unittest
from fractions import Fraction
from unittest import mock

import numpy as np
import torch

import tributary
from cluster import PS, PYTHONPATH, Cluster
from test_loss_examples import EXAMPLES, KILL, long, with_transformers

sys.path += [str(EXAMPLES), str(EXAMPLES.parent / "papers" / "pytorch")]

import diffusion_common  # noqa: E402
import lm_degrees  # noqa: E402
import lm_formulas  # noqa: E402
import lm_guidance  # noqa: E402
import lm_pass_rates  # noqa: E402
import rationale_measures  # noqa: E402
import toy_reviews  # noqa: E402
import toy_routes  # noqa: E402
from toy_runs import run, write_lines  # noqa: E402

POINTS = KILL.replace("CALLS", "30") + """
import torch
class Model(torch.nn.Module):
    '''The exact denoiser of a normal distribution with the variance 1 and a trained mean.'''
    alphas_cumprod = torch.linspace(0.99, 0.01, 20)
    def __init__(self):
        super().__init__()
        self.mean = torch.nn.Parameter(torch.zeros(2))
    def forward(self, x, t, condition):
        maybe_die()
        a = self.alphas_cumprod[t][:, None]
        return (1 - a).sqrt() * (x - a.sqrt() * self.mean)
class Scorer(torch.nn.Module):
    '''It has weights for each timestep, which begin at zero.'''
    def __init__(self):
        super().__init__()
        self.weight = torch.nn.Parameter(torch.zeros(20, 2))
    def forward(self, x, t, condition):
        return (x * self.weight[t]).sum(1)
"""
DIFFUSION = "--model points.py:Model --data points.pt --sampling-steps 5 --lr 0.05"
SEPPO = DIFFUSION + """ --steps 8 --iterations 4 --hyper '{"beta": 1}'"""
REWARDS = """
def by_kind(record, answer):
    return {"easy": 1, "impossible": 0, "often": sum(map(ord, answer)) % 4 > 0, "seldom": sum(map(ord, answer)) % 4 == 0}[record["kind"]]
def no_plus(record, answer):
    return "+" not in answer
"""
TASKS = """
def length(record, answer):
    return len(answer)
FIRST = {"data": "first.jsonl", "reward": length, "judges": [lambda record, answer: True, lambda record, answer: "+" not in answer]}
def two(offset=0):
    second = {"data": "second.jsonl", "reward": lambda *answered: offset - length(*answered), "hyper": {"form": "crraft"}, "weight": 3}
    return {"first": FIRST, "second": second}
def shifted():
    return two(100)
def misspelled():
    return {"first": {**FIRST, "judge": []}}
"""
CHEAPEST = """
import torch
class Pick:
    '''A solution is one node, and costs that node's only feature.'''
    def draw(self, count, nodes, clustered):
        return torch.rand(count, nodes, 1)
    def reset(self, instances):
        self.costs, self.open = instances[..., 0], True
        self.current, self.load = torch.zeros(len(instances), dtype=torch.long), torch.ones(len(instances))
    def mask(self):
        return torch.full(self.costs.shape, self.open)
    def step(self, chosen):
        self.open = False
        return self.costs.gather(1, chosen[:, None])[:, 0]
"""


def digest(variables):
    return next(line for line in variables["printed"].splitlines() if line.startswith("digest"))


class Parts(unittest.TestCase):
    def test_key_phrases(self):
        """The word "tea" is in phrases of 3 words and of 1, so it scores 2; "green" and "hot" score 3."""
        text, stops = "Hot green tea is in the cup, with cold milk or tea<end>", lm_degrees.stop_words(None)
        self.assertEqual([text[a:b] for a, b in lm_degrees.key_phrases(text[:-5], stops)], ["Hot green tea", "cold milk", "tea", "cup"])
        random.seed(0)
        self.assertEqual({lm_degrees.degrade(text, stops, "<end>") for _ in range(50)},
                         {(text, 0), ("is in the cup, with cold milk or tea<end>", 1), ("is in the cup, with or tea<end>", 2),
                          ("is in the cup, with or<end>", 3)})
        self.assertEqual(lm_degrees.degrade("It is.", stops), ("It is.", 0))

    def test_thresholds_of_acecoder(self):
        for rate, other, want in [(81, 10, True), (80, 10, False), (100, 1, True), (100, 0, False), (100, 59, True), (100, 60, False),
                                  (81, 40, True), (81, 41, False), (10, 90, False)]:
            self.assertEqual(lm_pass_rates.preferred(Fraction(rate, 100), Fraction(other, 100)), want, (rate, other))
        for solution, want in [("abcde", "abcde"), ("abcd", "")]:
            self.assertEqual(lm_pass_rates.trusted_tests(str.__contains__, solution, "abcdefg"), list(want))

    def test_guidance(self):
        logits, top, values = torch.zeros(1, 3), torch.tensor([[2, 0]]), torch.eye(2)[None]
        torch.testing.assert_close(lm_guidance.guide(logits, top, values, [math.log(3), 0])[0, [2, 0]].softmax(0), torch.tensor([0.75, 0.25]))
        self.assertEqual(lm_guidance.guide(logits, top, values, [2, 2]).tolist(), [[0, 0, 0]])

    def test_formulas_equal_the_registered_losses(self):
        logps = (-30 * torch.rand(4, 6, dtype=torch.float64, generator=torch.Generator().manual_seed(0))).requires_grad_()
        chosen, rejected, *reference = logps[..., None]
        mask = torch.ones(6, 1, dtype=torch.bool)
        columns = tributary.columns.pairs(chosen, rejected, mask, mask, ref=tuple(reference))
        discopop = lm_formulas.MARGIN + "x = beta * margin\nmix = sigmoid(x / 0.05)\n-(1 - mix) * logsigmoid(x) + mix * exp(-x)"
        cases = [(lm_formulas.KNOWN[link], tributary.loss("dpo", link=link, beta=0.05)) for link in ("logistic", "hinge", "ipo")]
        for formula, loss in [*cases, (discopop, tributary.loss("discopop"))]:
            self.assertAlmostEqual(lm_formulas.evaluate(formula, *logps).mean().item(), loss(columns).item(), 6, formula)

    def test_formulas_are_only_arithmetic(self):
        for formula, message in [("chosen.sum()", "not allowed"), ("print(chosen)", "not allowed"), ("import math\nchosen", "NAME = EXPRESSION"),
                                 ("x = chosen", "last line"), ("chosen +", "cannot be evaluated"), ("", "cannot be evaluated"),
                                 ("mean(chosen)", "one value for each pair"), ("log(chosen)", "NaN"), ("sqrt(chosen - chosen)", "gradient"),
                                 ("9 ** 9 ** 9 * chosen", "infinite"), (1001 * "1+" + "chosen", "at most 2000")]:
            with self.subTest(formula[:30]), self.assertRaisesRegex(lm_formulas.Rejected, message):
                lm_formulas.check(formula)

    def test_plausibility(self):
        self.assertAlmostEqual(rationale_measures.plausibility(np.array([0.1, 0.4, 0.35, 0.8]), [0, 0, 1, 1]), (1 + 2 / 3) / 2)
        self.assertAlmostEqual(rationale_measures.plausibility(np.array([-1, -2, 0, -3]), [1, 0, 0, 0]), 1 / 4)

    def test_explanation(self):
        def model(texts):
            return torch.tensor([[0.0, ("good" in text) - 0.5 * ("but" in text)] for text in texts])

        effects = rationale_measures.explain(model, "it is good but long".split(), 1, 500)
        np.testing.assert_allclose(effects, [0, 0, 0.24, -0.12, 0], atol=0.015)

    def test_next_weight(self):
        """The losses x² and 4·(1 − x)² have a known frontier. The tangent at the middle of an interval of x is parallel to its segment."""
        points, found = {}, []
        for _ in range(5):
            w = rationale_measures.next_weight(points)
            found.append(4 * w / (1 + 3 * w))
            points[w] = found[-1] ** 2, 4 * (1 - found[-1]) ** 2
        np.testing.assert_allclose(found[:3] + sorted(found[3:]), [0, 1, 0.5, 0.25, 0.75], atol=1e-9)
        self.assertIsNone(rationale_measures.next_weight({0.0: (1, 1), 1.0: (2, 2)}))

    def test_transition(self):
        """With eta = 1, a step of DDIM is the posterior of Ho et al., equations 6 and 7."""
        model = mock.Mock(alphas_cumprod=torch.tensor([0.8, 0.4]))
        clean, noise, t = torch.tensor([[2.0]]), torch.tensor([[-1.0]]), torch.tensor([1])
        x = 0.4**0.5 * clean + 0.6**0.5 * noise
        mean, std = diffusion_common.transition(model, x, t, t - 1, noise)
        torch.testing.assert_close(mean, (0.8**0.5 * 0.5 * clean + 0.5**0.5 * 0.2 * x) / 0.6)
        self.assertAlmostEqual(std.item() ** 2, 0.2 / 0.6 * 0.5, 6)


@long
class Scripts(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cluster, cls.ps = Cluster(), os.path.abspath(PS)
        cls.addClassCleanup(cluster.close)
        paths = {name: os.path.abspath(os.environ[name]) for name in ("TRIBUTARY_WORKER",) if name in os.environ}
        for patch in (mock.patch.dict(os.environ, paths, TRIBUTARY_NATS=cluster.nats), mock.patch.object(sys, "path", [*map(os.path.abspath, sys.path)])):
            patch.start()
            cls.addClassCleanup(patch.stop)
        cls.addClassCleanup(os.chdir, os.getcwd())
        os.chdir(cluster.dir.name)
        pathlib.Path("points.py").write_text(POINTS)
        pathlib.Path("rewards.py").write_text(REWARDS)
        x = torch.randn(2, 64, 2, generator=torch.Generator().manual_seed(0))
        torch.save({"chosen": x[0] + torch.tensor([2, -2]), "rejected": x[1]}, "points.pt")

    def language(self):
        """Writes a model with random weights and a token for each word, and returns the module of its tasks."""
        import toy_language
        toy_language.prepare("random", toy_language.taught_sum, 0)
        return toy_language

    def test_seppo(self):
        v = run("diffusion_seppo.py", SEPPO + " --job seppo")
        self.assertEqual([line[-1] for line in v["printed"].splitlines() if "reference" in line], list("0102"))
        self.assertEqual(len({tuple(c["mean"].tolist()) for c in v["checkpoints"]}), 4)
        self.assertTrue(torch.equal(v["reference"].mean, v["checkpoints"][2]["mean"]))
        self.assertEqual(v["model"].mean.sign().tolist(), [1, -1])
        with self.assertLogs("tributary"):  # A second start finds all iterations finished, and gets the checkpoints from the servers.
            again = run("diffusion_seppo.py", SEPPO + " --job seppo")
        self.assertTrue(digest(again) == digest(v) and torch.equal(again["reference"].mean, v["reference"].mean))

    def test_step_aware_preferences(self):
        """The policy can learn only if the scorer has learned for noisy timesteps."""
        arguments = DIFFUSION + " --scorer points.py:Scorer --scorer-steps 40 --scorer-lr 0.1 --steps 10"
        v = run("diffusion_steps.py", arguments)
        self.assertEqual(v["scorer"].weight[:15].sign().tolist(), 15 * [[1, -1]])
        self.assertGreater((v["model"].mean * torch.tensor([1, -1])).min(), 0.2)
        v = run("diffusion_steps.py", arguments + " --scorer-steps 1 --steps 2 --gap 0.99")
        self.assertIn("no pair to learn from", v["printed"])
        self.assertEqual(v["model"].mean.tolist(), [0, 0])

    def test_rationales(self):
        toy_reviews.prepare(held_out=60)
        run("rationales.py", f"{toy_reviews.FILES} --models 3 --steps 40 --lr 0.1 --penalty 0.01 --samples 60 --output frontier")
        labels, rationales, mixed = json.loads(pathlib.Path("frontier/frontier.json").read_text())["models"]
        self.assertTrue(labels["label loss"] < mixed["label loss"] < rationales["label loss"])
        self.assertTrue(labels["rationale loss"] > mixed["rationale loss"] > rationales["rationale loss"])
        self.assertGreater(mixed["plausibility"], labels["plausibility"] + 0.05)

    @with_transformers
    def test_difficulty_prior(self):
        import lm_common
        toy = self.language()
        write_lines("kinds.jsonl", [{"prompt": str(i), "kind": kind} for i, kind in enumerate(["easy", "impossible", "often", "seldom"])])
        arguments = "--model random --data kinds.jsonl --reward rewards.py:by_kind --loss difficulty_prior --group 64 --batch 2 --steps 1 --max-answer 4"
        with mock.patch.object(lm_common, "Sequences", wraps=lm_common.Sequences) as batches:
            run("lm_grpo.py", arguments + " --solved 0.05 0.95 --hint careful")
        self.assertEqual({" ".join(toy.WORDS[i] for i in prompt) for prompt in batches.call_args[0][0]}, {"2", "3 careful"})
        with self.assertRaisesRegex(SystemExit, "1 of 4 prompts are kept.* 3 are too hard"):
            run("lm_grpo.py", arguments + " --solved 1 1")

    @with_transformers
    def test_process_rewards(self):
        """A solution is wrong if it has a plus sign. From the outcomes alone, the reward model learns at which step that happens."""
        toy = self.language()
        arguments = "--model random --data sums.jsonl --reward rewards.py:no_plus --batch 64 --max-answer 5 --steps 1 --reward-lr 1e-2"
        v = run("lm_steps.py", arguments + " --step-end word --reward-steps 40")
        before, after = [], []
        for good, (wrong, rewards) in v["pairs"]:
            self.assertTrue(good[0].correct and not wrong.correct)
            mistake = next(i for i, token in enumerate(wrong.tokens) if "+" in toy.WORDS[token])
            before += [rewards[end].item() for end in wrong.ends if end < mistake]
            after += rewards[mistake:].tolist()
        self.assertGreater(np.mean(before), np.mean(after) + 0.3)
        loss = mock.Mock(columns=v["loss"].columns, shadow=None)
        with mock.patch.dict(v["pair_loss"].__globals__, loss=loss):
            v["pair_loss"](v["pairs"][:1], None)
        self.assertEqual(loss.call_args[1]["step_reward"].tolist(), [x for _, rewards in v["pairs"][0] for x in rewards.tolist()])
        with self.assertRaisesRegex(SystemExit, "no solution has a second step"):
            run("lm_steps.py", arguments)

    @with_transformers
    def test_revisions(self):
        toy = self.language()
        write_lines("pair.jsonl", [{"prompt": "0", "chosen": "1", "rejected": "2"}])
        import lm_common
        with mock.patch.object(lm_common, "sample", wraps=lm_common.sample) as sample:
            v = run("lm_preferences.py", "--model random --data pair.jsonl --held-out pair.jsonl --loss srpo --request again --batch 1 --steps 2 "
                                         "--lr 1e-3 --max-answer 3 --revisions 2 --output revised")
        columns, rows = v["columns"], [" ".join(toy.WORDS[i] for i in row if i) for row in v["encode"](v["train"], True).ids]
        self.assertEqual([rows[i] for i in (*columns["chosen"], *columns["rejected"], *columns["revisions"][0])],
                         ["0 1", "0 2", "0 1 again 1", "0 2 again 1", "0 1 again 2", "0 2 again 2"])
        answers = json.loads(pathlib.Path("revised/revisions.jsonl").read_text())["answers"]
        self.assertEqual([[toy.WORDS[i] for i in call[0][3][0]] for call in sample.call_args_list],
                         [["0"], *(["0", *answer.split(), "again"] for answer in answers[:2])])

    @with_transformers
    def test_revisions_in_a_chat(self):
        import lm_revisions
        import transformers
        tokenizer = transformers.ByT5Tokenizer(extra_ids=0)
        tokenizer.chat_template = "{% for m in messages %}{{ m.role[0] }}:{{ m.content }}|{% endfor %}{% if add_generation_prompt %}a:{% endif %}"
        args = mock.Mock(request="Better", max_prompt=99, max_answer=99)
        for earlier in ("No|", "No"):  # from the file, and sampled
            self.assertEqual(tokenizer.decode(lm_revisions.prompt(args, tokenizer, {"prompt": "u:Why|a:", "chat": True}, earlier)), "u:Why|a:No|u:Better|a:")

    @with_transformers
    def test_degrees(self):
        """The head can tell the degree only if the model reads answers from which that many phrases are gone."""
        toy = self.language()
        v = run("lm_preferences.py", f"{toy.PAIRS} --model random --loss degree --steps 40 --lr 1e-2")
        found = v["degree_columns"](v["held_out"])
        self.assertEqual(set(found["degree"].tolist()), {0, 1, 2, 3})
        self.assertGreater((found["degree_logits"].argmax(1) == found["degree"]).float().mean(), 0.7)

    @with_transformers
    def test_acecoder(self):
        import toy_programs
        train, train_shuffled = toy_programs.acecoder().variants.values()
        runs = [train(1e-3, seed) for seed in (1, 2, 3)]  # The best of 8 deviates by 0.13 between seeds.
        learned, shuffled = {name: np.mean([one[name] for one in runs]) for name in runs[0]}, train_shuffled(1e-3, 1)
        self.assertLess(learned["after the filter"], learned["wrong tests"] / 2)
        self.assertGreater(learned["best of 8"], learned["a random sample"] + 0.1)
        self.assertLess(shuffled["best of 8"], shuffled["a random sample"])
        v = run("lm_grpo.py", "--model weak --data ace/questions.jsonl --reward ace/reward.py:all_pass --max-answer 4 --steps 2")
        self.assertEqual(set(v["earned"]), {0, 1})
        learned = runpy.run_path("ace/reward.py")["learned"]
        for record in map(json.loads, pathlib.Path("ace/best.jsonl").read_text().splitlines()[:5]):
            np.testing.assert_allclose([learned(record, program) for program in record["programs"]], record["scores"], atol=1e-4)
            self.assertEqual(max(record["programs"], key=lambda program: learned(record, program)), record["best"])
        self.assertEqual([v["reward"]({"tests": ["a=1 3", "b=1 2"]}, program) for program in ("a+2 b+1", "a+2 b+2")], [1, 0])

    @with_transformers
    def test_tasks(self):
        self.language()
        import toy_rewards
        toy_rewards.write_prompts()
        pathlib.Path("tasks.py").write_text(TASKS)
        arguments = "--model random --max-answer 4 --steps 2 --lr 1e-2 --tasks tasks.py:"
        v = run("lm_tasks.py", arguments + "two")
        first, second = v["rollouts"]
        self.assertEqual((set(first["judge"].tolist()), set(second["judge"].tolist())), ({0, 1}, {1}))
        self.assertEqual(first["base"].tolist(), 8 * [0, 0, 0, 0, 1])
        want = tributary.loss("cgpo")(first) + 3 * tributary.loss("cgpo", form="crraft")(second)
        self.assertTrue(v["value"].item() == want.item() != 0)
        self.assertEqual(digest(run("lm_tasks.py", arguments + "shifted")), digest(v))
        with self.assertRaisesRegex(SystemExit, "task first: .* no other keys"):
            run("lm_tasks.py", arguments + "misspelled")

    @with_transformers
    def test_values_guide_each_reward(self):
        self.language()
        import toy_rewards
        toy_rewards.write_prompts()
        arguments = (f"--model random --data prompts.jsonl --held-out prompts.jsonl --reward rewards.py:no_plus --reward {toy_rewards.HERE}:marked "
                     "--max-answer 2 --batch 100 --steps 30 --lr 1e-2 --top 60 --output guided --strengths ")
        plain, no_plus, marked = run("lm_values.py", arguments + "0 0 --strengths -6 0 --strengths 0 6")["means"]
        self.assertTrue(no_plus[0] < plain[0] - 0.4 and marked[1] > plain[1] + 1, (plain, no_plus, marked))
        with self.assertRaisesRegex(SystemExit, "want 2 finite numbers"):
            run("lm_values.py", arguments + "1")

    @with_transformers
    def test_discovery(self):
        toy = self.language()
        import toy_rewards
        toy.prepare("topics", toy.taught_topic, 100)
        arguments = (f"--model topics --data topics.jsonl --fitness {toy_rewards.HERE}:fitness --rounds 3 --max-answer 8 --batch 16 --steps 15 --lr 3e-3 "
                     "--output found --propose ")
        v = run("lm_discover.py", arguments + f"{toy_rewards.HERE}:scripted")
        self.assertRegex(v["conversation"](v["candidates"])[3]["content"], "^Error: margin is not allowed")
        self.assertEqual((len(v["ranking"]), v["ranking"][-1]["name"]), (6, "reversed"))
        with self.assertRaisesRegex(lm_formulas.Rejected, "in step 0 of the training"), mock.patch("builtins.print"):
            v["trained_fitness"]("log(10 + chosen)")
        again = run("lm_discover.py", arguments + "rewards.py:no_plus")  # This function would fail if it were asked.
        self.assertEqual((again["candidates"], "step" in again["printed"]), (v["candidates"], False))

    def test_trained_tours_are_near_the_optimum(self):
        for baseline in "shared", "rollout":
            costs = toy_routes.costs("tours", baseline, 3e-3, 1)
            self.assertTrue(costs["optimum"] <= costs["trained"] < 1.05 * costs["optimum"] < costs["0 samples"], costs)

    def test_routes_are_feasible(self):
        for env in "tours", "deliveries":
            v = run("rl4co.py", f"--env {env} --steps 2")
            for instances, samples in itertools.product(v["held_out"].values(), (0, 1)):
                found = v["policy"](v["env"], instances, samples)
                for instance, nodes, cost in zip(instances, found.nodes.tolist(), found.cost):
                    trips = [list(trip) for away, trip in itertools.groupby(nodes, bool) if away]
                    self.assertEqual((sorted(sum(trips, [])), nodes[-1]), (list(range(1, len(instance))), 0))
                    self.assertLessEqual(len(trips) if env == "tours" else max(instance[trip, 3].sum() for trip in trips), 1)
                    self.assertAlmostEqual(instance[[0, *nodes], :2].diff(dim=0).norm(dim=1).sum().item(), cost.item(), 4)

    def test_own_environment(self):
        """The lowest of 8 uniform numbers is 1/9 on average."""
        pathlib.Path("cheapest.py").write_text(CHEAPEST)
        v = run("rl4co.py", "--env cheapest.py:Pick --steps 40")
        self.assertLess(v["greedy_cost"](v["held_out"]["trained"]).mean(), 0.15)

    def test_mistakes(self):
        write_lines("short.jsonl", [{"text": "two words", "label": 1, "rationale": [1]}])
        torch.save({"chosen": torch.zeros(40, 2)}, "unpaired.pt")
        for script, arguments, message in [
            ("diffusion_seppo.py", DIFFUSION + " --steps 10", "multiple of --iterations=7"),
            ("diffusion_seppo.py", DIFFUSION + " --data points.py", "want a dictionary of tensors"),
            ("diffusion_seppo.py", DIFFUSION + " --model points.py:Scorer", "alphas_cumprod"),
            ("diffusion_seppo.py", DIFFUSION + " --output none/tuned.pt", "a folder that exists"),
            ("diffusion_seppo.py", DIFFUSION + " --batch 65", "64 records"),
            ("diffusion_steps.py", DIFFUSION + " --scorer points.py:Scorer --data unpaired.pt", "under chosen and rejected"),
            ("rl4co.py", "--env tour", "want tours, deliveries"),
            ("rl4co.py", "--env points.py:Model", "lacks draw, reset, mask, step"),
            ("rl4co.py", "--group 5", "divisor of --batch=64"),
            ("rationales.py", "--data short.jsonl --held-out short.jsonl", "short.jsonl:1: .* each of the 2 words"),
        ]:
            with self.subTest(message), self.assertRaisesRegex(SystemExit, message):
                run(script, arguments)

    @long
    def test_kill_between_checkpoints(self):
        """One of two processes is killed in a later iteration of SePPO. It recovers the earlier checkpoints, and no bit changes."""
        want = digest(run("diffusion_seppo.py", SEPPO + " --ranks 2"))
        pathlib.Path("kill").touch()
        env = {**{name: x for name, x in os.environ.items() if name != "TRIBUTARY_NATS"}, "PYTHONPATH": PYTHONPATH}
        launched = subprocess.run(f"{self.ps} run -n 2 --python {sys.executable} {EXAMPLES}/diffusion_seppo.py {SEPPO}", shell=True, env=env,
                                  capture_output=True, text=True)
        self.assertEqual((launched.returncode, os.path.exists("kill"), launched.stdout.count(want)), (0, False, 2), launched.stdout + launched.stderr)


if __name__ == "__main__":
    unittest.main()
