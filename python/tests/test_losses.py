"""tributary.loss and tributary.columns. They need the program worker, but no cluster."""

import concurrent.futures
import copy
import functools
import json
import os
import pickle
import subprocess
import unittest
from unittest import mock

import torch
import torch.nn.functional as F

import tributary
from cluster import PS
from tributary import columns
from tributary._losses import loss_process

torch.set_num_threads(1)

# These formulas stop or reverse some gradients on purpose, so finite differences do not apply. Their golden files check the gradients.
NOT_A_DERIVATIVE = set("cgpo colide correctness_aware cosmo dae_offpolicy ensloss full_step_dpo latency_nas mdpo_off meco online_nash "
                       "orchestrated_value p3o remax road robust_bellman vas wpo".split())


@functools.cache
def catalog():
    return json.loads(subprocess.run([PS, "rules", "--objective", "--json"], capture_output=True, text=True, check=True).stdout)


def supported():
    return [x["name"] for x in catalog() if "refused" not in x["python"]]


def randn(*shape):
    return torch.randn(*shape, dtype=torch.float64)


def example(loss):
    """Returns a batch with exactly the documented columns: 8 rows, which are also 4 answers of 2 tokens, or 2 pairs."""
    n = 4 if "chosen" in loss.columns and "answer" not in loss.columns else 8
    width = {"latency_nas": 128}.get(loss.name, 2)
    bits, half = torch.tensor([0, 1, 1, 0, 1, 0, 0, 1]), torch.tensor([0, 0, 0, 0, 1, 1, 1, 1])
    fixed = {
        "labels": bits, "actions": bits, "token": bits, "step_label": bits, "list": half, "auction": half, "turn": torch.arange(8) % 2,
        "group": half[::2] if "answer" in loss.columns else half, "answer": torch.arange(8) // 2, "len": torch.full((4,), 2),
        "chosen": [0, 2], "rejected": [1, 3], "generated": [1, 3], "calibration": [0, 2], "revisions": bits, "degree": [0, 3], "preference": [0.9, 0.7],
        "correct": [1, 0, 0, 1], "base": [1, 0, 0, 1], "format": [1, 1, 0, 1], "with_aux": [1, 0, 1, 0], "uses_aux": [1, 0, 0, 0], "judge": [1, 1, 1, 1],
        "level": [1, 2, 1, 3], "relevance": bits, "terminated": torch.arange(8) == 2, "truncated": torch.zeros(8), "finished": torch.ones(8),
        "win_rate": [0.2, 0.9, 0.5, 0.4], "duels": torch.rand(4, 2),
        "next_states": F.one_hot(bits), "episode_steps": 4, "epoch": 30, "progress": 0.5, "update": 500, "updates": 1000,
    }
    shapes = {"reward": (4,), "greedy_reward": (4,), "score": (4,), "other_rewards": (4, 1), "ref_rewards": (4, 3),
              "degree_logits": (2, 4), "features": (16, 3), "observations": (8, 3), "outputs": (8, 2), "reduced_costs": (8, 4), "queue_key": (5, 3)}
    if loss.name == "oko":
        fixed["labels"], n = bits[:6], 6
    if loss.name == "road_features":
        shapes["features"] = (8, 3)
    if loss.name == "sy_con":
        shapes.update(q=(8, 3), k=(8, 3))
    if loss.name == "orchestrated_value":
        shapes.update({"outputs": (8, 4), "target.next_outputs": (8, 4)})
    wide = ("logits", "_outputs", "adversarial", "counterpart", "rationale", "target_domain", "unconditional", "noise")
    batch = {}
    for name in loss.columns:
        x = randn(*shapes.get(name, (n, width) if name.endswith(wide) else (n,)))
        if name in ("logp", "ref", "old", "initial", "old_logp"):
            x = x / 20 - 1
        if loss.name == "sy_con":
            x = F.normalize(x)
        batch[name] = fixed[name] if name in fixed else (x.abs() + 5 if name in ("std", "bid") else x).requires_grad_()
    return {**batch, "seed": 1} if "seed" in loss._accepted else batch


class EveryLoss(unittest.TestCase):
    def test_share_and_refusals(self):
        self.assertGreaterEqual(len(supported()), 0.8 * len(catalog()))
        for x in catalog():
            if "refused" in x["python"]:
                with self.assertRaises(tributary.Invalid) as caught:
                    tributary.loss(x["name"])
                self.assertEqual(str(caught.exception), f"{x['name']} does not work from Python: {x['python']['refused']}")

    def test_documented_columns_suffice_and_gradcheck(self):
        """The first documented column is what the model computes."""
        failed = set()
        for name in supported():
            with self.subTest(name):
                torch.manual_seed(0)
                loss = tributary.loss(name, classes=2, inputs=3).double().eval()
                batch, first = example(loss), loss.columns[0]
                value = loss(batch)
                value.backward()
                gradients = [x.grad for x in (batch[first], *loss.parameters())]
                self.assertTrue(value.isfinite() and all(g.isfinite().all() for g in gradients))
                self.assertEqual(any(g.any() for g in gradients), name != "madl")  # madl only evaluates
                if not torch.autograd.gradcheck(lambda x: loss(batch, **{first: x}), batch[first], raise_exception=False, fast_mode=True):
                    failed.add(name)
        self.assertEqual(failed, NOT_A_DERIVATIVE)


class AgainstTorch(unittest.TestCase):
    def setUp(self):
        torch.manual_seed(0)

    def same(self, got, want, *variables):
        torch.testing.assert_close(got, want)
        torch.testing.assert_close(torch.autograd.grad(3 * got, variables, retain_graph=True), torch.autograd.grad(3 * want, variables))

    def test_classes(self):
        logits, labels = torch.randn(2, 3, 5, requires_grad=True), torch.tensor([[1, -100, 4], [0, 2, -100]])
        self.same(tributary.loss("comp_sum")(columns.classes(logits, labels)), F.cross_entropy(logits.transpose(1, 2), labels), logits)
        weights, labels = torch.rand(3), torch.tensor([1, 0, 4])
        want = (F.cross_entropy(logits[0], labels, reduction="none") * weights).sum() / weights.sum()
        self.same(tributary.loss("comp_sum")(logits[0], labels, weights=weights), want, logits)

    def test_pairs_ignore_padding(self):
        masks = [torch.tensor([[0, 1, 1], [0, 1, 0]]), torch.tensor([[1, 1, 1, 1], [0, 0, 1, 0]])]
        logp = [(-torch.rand(m.shape)).masked_fill(m == 0, float("nan")).requires_grad_() for m in masks]
        ref = [-torch.rand(m.shape) for m in masks]
        gain = [(x - r).masked_fill(m == 0, 0).sum(1) for x, r, m in zip(logp, ref, masks)]
        self.same(tributary.loss("dpo", beta=0.3)(columns.pairs(*logp, *masks, ref=tuple(ref))), -F.logsigmoid(0.3 * (gain[0] - gain[1])).mean(), *logp)

    def test_groups(self):
        logits, tokens, rewards = randn(6, 3, 5).requires_grad_(), torch.randint(5, (6, 3)), randn(2, 3)
        mask = torch.arange(3) < torch.tensor([1, 2, 3, 3, 1, 2])[:, None]
        logp = columns.token_logp(logits, tokens)
        torch.testing.assert_close(logp, -F.cross_entropy(logits.transpose(1, 2), tokens, reduction="none"))
        advantage = ((rewards - rewards.mean(1, keepdim=True)) / rewards.std(1, keepdim=True)).reshape(6, 1)
        want = -(((logp - logp.detach()).exp() * advantage * mask).sum(1) / mask.sum(1)).mean()
        self.same(tributary.loss("grpo")(columns.groups(logp, mask, rewards)), want, logits)

    def test_ppo(self):
        rewards, values, following, old = (randn(4, 2) for _ in range(4))
        ended, cut = torch.zeros(4, 2), torch.zeros(4, 2)
        ended[1, 0] = cut[2, 1] = 1
        want, later = torch.zeros_like(rewards), 0
        for t in reversed(range(4)):
            want[t] = later = rewards[t] + 0.9 * (1 - ended[t].double()) * (following[t] + 0.5 * (1 - cut[t]) * later) - values[t]
        ppo = tributary.loss("ppo", gamma=0.9, lambda_=0.5, normalize="none")
        prepared = ppo.prepare(columns.rollout(rewards, values=values, next_values=following, terminated=ended, truncated=cut, old_logp=old))
        torch.testing.assert_close(prepared["advantages"], want.T.flatten())
        batch, logp, v = columns.minibatch(prepared, torch.tensor([6, 1, 3])), randn(3).requires_grad_(), randn(3).requires_grad_()
        ratio, a = (logp - batch["old_logp"]).exp(), batch["advantages"]
        self.same(ppo(batch, logp=logp, values=v), -torch.min(ratio * a, ratio.clamp(0.8, 1.2) * a).mean() + 0.5 * F.mse_loss(v, batch["returns"]), logp, v)

    def test_second_derivatives(self):
        loss, labels = tributary.loss("antidote"), torch.tensor([0, 2, 1])
        self.assertTrue(torch.autograd.gradgradcheck(lambda a, b: loss(a, labels, counterpart=b), (randn(3, 4).requires_grad_(), randn(3, 4).requires_grad_())))

    def test_scaled_float16_does_not_underflow(self):
        logits, labels = torch.tensor([[20.0, 0.0]], dtype=torch.float16, requires_grad=True), torch.tensor([0])
        (tributary.loss("comp_sum")(logits, labels) * 2**20).backward()
        self.assertAlmostEqual(logits.grad[0, 1].item(), 2.06e-9 * 2**20, places=4)


class State(unittest.TestCase):
    def test_own_tensors_train_and_travel(self):
        torch.manual_seed(0)
        loss, logits, labels = tributary.loss("legendretron", classes=3), torch.randn(32, 3), torch.zeros(32, dtype=torch.long)
        loss.initialize(logits, labels)
        self.assertTrue(loss.n1_shift.any())
        before, sgd = loss(logits, labels), torch.optim.SGD(loss.parameters(), lr=0.01)
        before.backward()
        sgd.step()
        self.assertLess(loss(logits, labels), before)
        torch.testing.assert_close(F.nll_loss(loss.predict(logits), labels), loss(logits, labels))
        for twin in (copy.deepcopy(loss), pickle.loads(pickle.dumps(loss))):
            self.assertEqual(twin(logits, labels), loss(logits, labels))

    def test_buffers_change_only_in_training(self):
        loss, batch = tributary.loss("meco"), (torch.tensor([[0.0, 2.0], [0.0, 1.0]]), torch.tensor([0, 1]))
        loss.eval()(*batch)
        self.assertEqual(loss.log_u, 0)
        loss.train()(*batch)
        self.assertAlmostEqual(loss.log_u.item(), 0.4940, places=4)  # ln(0.9 + 0.1·e²)

    def test_random_draws_follow_torch(self):
        loss, batch, values = tributary.loss("ensloss"), (torch.randn(8, 2), torch.arange(8) % 2), []
        for seed in (1, 2, 1):
            torch.manual_seed(seed)
            values.append(loss(*batch).item())
        self.assertTrue(values[0] == values[2] != values[1])
        state = torch.get_rng_state()
        tributary.loss("ldr")(*batch)
        self.assertTrue(torch.equal(torch.get_rng_state(), state))

    def test_killed_child_threads_and_fork(self):
        loss, batch = tributary.loss("ldr"), (torch.randn(8, 3), torch.arange(8) % 3)
        want = loss(*batch)
        loss_process._child.process.kill()
        loss_process._child.process.wait()
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            self.assertEqual(list(pool.map(lambda _: loss(*batch), range(16))), [want] * 16)
        loader = torch.utils.data.DataLoader([0], num_workers=1, collate_fn=lambda _: loss(*batch).item(), multiprocessing_context="fork")
        self.assertEqual([*loader, loss(*batch)], [want, want])

    def test_interrupted_request_leaves_no_stale_reply(self):
        loss, labels = tributary.loss("comp_sum"), torch.tensor([0])
        with mock.patch.object(loss_process._Child, "_receive", side_effect=KeyboardInterrupt), self.assertRaises(KeyboardInterrupt):
            loss(torch.tensor([[0.0, 9.0]]), labels)
        self.assertAlmostEqual(loss(torch.zeros(1, 2), labels).item(), 0.693147, places=5)

    def test_program_without_the_command(self):
        loss_process._end_child()
        with mock.patch.dict(os.environ, TRIBUTARY_WORKER=PS), self.assertRaisesRegex(tributary.Lost, "this release"):
            tributary.loss("dpo")


class Mistakes(unittest.TestCase):
    def test_each_gets_one_line(self):
        logits, labels, x, mask = torch.zeros(3, 2), torch.tensor([0, 1, 0]), torch.zeros(2, 3), torch.ones(2, 3)
        step = {name: torch.zeros(3) for name in ("logp", "old_logp", "advantages", "returns")}
        loss = tributary.loss
        for text, mistake in {
            'did you mean "simpo"': lambda: loss("simpoo"),
            'did you mean "beta"': lambda: loss("dpo", betta=1),
            "beta=nan: want a finite number": lambda: loss("dpo", beta=float("nan")),
            "pass classes=": lambda: loss("legendretron"),
            "pass inputs=": lambda: loss("dann"),
            'normalize="all" does not work from Python': lambda: loss("ppo", normalize="all"),
            'did you mean "weights"': lambda: loss("ldr")(logits, labels, weigths=torch.ones(3)),
            'takes no column "weights"': lambda: loss("oko")(logits, labels, weights=torch.ones(3)),
            "lacks labels": lambda: loss("oko")(logits),
            "labels has 2 rows and logits has 3": lambda: loss("ldr")(logits, labels[:2]),
            "labels has -100": lambda: loss("ldr")(logits, torch.tensor([0, -100, 1])),
            "do not fit together": lambda: loss("ldr")(logits, labels + 1),
            "not an array of numbers": lambda: loss("ldr")(logits, ["a", "b", "c"]),
            "dpo: the batch lacks ref;": lambda: loss("dpo")(columns.pairs(x, x, mask, mask)),
            "logp is 2×3": lambda: loss("dpo")(logp=x, ref=x, chosen=[0], rejected=[1]),
            "want a tuple": lambda: columns.pairs(x, x, mask, mask, ref=x),
            "the shape of the mask": lambda: columns.pairs(x, x[:, 1:], mask, mask),
            r"want \(prompts, answers per prompt\)": lambda: columns.groups(x, mask, torch.zeros(2)),
            "lacks values;": lambda: loss("ppo")(step),
            "lacks entropy or logits": lambda: loss("ppo", ent_coef=0.1)(step, values=torch.zeros(3)),
            "pass epoch=": lambda: loss("vc_ppo")(step, episode_steps=3),
            "continuous=True": lambda: loss("cloning")(logits, torch.rand(3)),
        }.items():
            with self.subTest(text):
                with self.assertRaisesRegex(tributary.Invalid, text) as caught:
                    mistake()
                self.assertNotIn("\n", str(caught.exception))


if __name__ == "__main__":
    unittest.main()
