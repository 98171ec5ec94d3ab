"""What the losses assume about a batch: shapes, sets, groups, masked logits, and names from other libraries."""

import unittest

import torch
import torch.nn.functional as F

import tributary
from test_losses import catalog, example, randn, supported
from tributary import columns

INF = float("inf")
# The number of rows or the width of these columns is the user's choice.
FREE_ROWS = {"calibration", "queue_key", "features"}
FREE_WIDTH = {"observations", "ref_rewards", "degree_logits", "features"}


def batch_of(name, **hyper):
    torch.manual_seed(0)
    loss = tributary.loss(name, classes=2, inputs=3, **hyper).double().eval()
    return loss, {key: torch.as_tensor(x) for key, x in example(loss).items()}


def refused(loss, batch):
    try:
        loss(batch)
    except tributary.Invalid:
        return True
    return False


class EveryLoss(unittest.TestCase):
    def test_wrong_shapes_are_refused(self):
        accepted = []
        for name in supported():
            loss, batch = batch_of(name)
            for key, x in batch.items():
                wrong = {}
                if x.dim() > 0 and key not in FREE_ROWS and loss.columns != ["logp", "chosen", "answer", "len"]:
                    wrong.update(shorter=x[1:], lying=x.reshape(1, -1))
                if x.dim() == 1 and key not in FREE_WIDTH:
                    wrong.update(wider=x[:, None].expand(-1, 3))
                accepted += [f"{name} {key} {how}" for how, y in wrong.items() if not refused(loss, {**batch, key: y}) and key != "revisions"]
                if x.dim() == 1:
                    self.assertEqual(loss({**batch, key: x[:, None]}), loss(batch), (name, key))
        self.assertEqual(accepted, [])

    def test_columns_of_other_losses_are_refused(self):
        others = {"preference": torch.ones(2), "win_rate": torch.ones(4), "correct": torch.ones(4), "reward": torch.ones(4), "ref": -torch.ones(8),
                  "old": -torch.ones(8), "advantage": torch.ones(4), "baseline": torch.ones(8), "advantages": torch.ones(8), "weights": torch.rand(8)}
        ignored = []
        for name in supported():
            loss, batch = batch_of(name)
            for key, x in others.items():
                more = {**batch, key: x}
                from_groups = all(k in more for k in ("old", "group", "reward")) and key in ("old", "reward")
                if key not in batch and not from_groups and not refused(loss, more) and loss(more) == loss(batch):
                    ignored.append(f"{name} {key}")
        self.assertEqual(ignored, [])

    def test_entries_have_layouts(self):
        for x in catalog():
            for column in x["python"].get("columns", [])[:1]:
                self.assertRegex(x["python"]["layout"], rf"^{column}\b.*\(")

    def test_masked_logits(self):
        """A third class that is masked out everywhere changes no loss of probabilities, and makes no other loss or gradient NaN."""
        differ, refuse = set(), set()
        for name in supported():
            loss, batch = batch_of(name)
            if name in ("ppo", "a2c", "mdpo", "ippo", "itakura_saito", "ppo_token", "dae"):
                loss, batch = batch_of(name, ent_coef=0.1)
                batch = {**batch, "logits": randn(8, 2).requires_grad_(), "actions": torch.arange(8) % 2, "logp": None}
            if "logits" not in batch or name in ("cfg_diffusion", "optimality_margin", "latency_nas", "cdan"):
                continue
            wide = [k for k in batch if k.endswith("logits") or k in ("adversarial", "counterpart", "rationale", "advantage_outputs")]
            masked = {**batch, **{k: F.pad(batch[k], (0, 1), value=0 if k == "advantage_outputs" else -INF) for k in wide}}
            if refused(loss, masked):
                refuse.add(name)
                continue
            got, want = loss(masked), loss(batch)
            gradients = [torch.autograd.grad(value, batch["logits"], retain_graph=True)[0] for value in (got, want)]
            self.assertTrue(got.isfinite() and gradients[0].isfinite().all(), name)
            if not torch.allclose(got, want) or not torch.allclose(*gradients):
                differ.add(name)
        self.assertEqual(refuse, {"ctr_welfare", "ensloss", "legendretron", "meco", "nce", "road", "road_features"})  # They take two classes.
        self.assertEqual(differ, {"ldr", "ra_dpo"})  # They take a mean or a quantile over all classes.


class Cases(unittest.TestCase):
    def setUp(self):
        torch.manual_seed(0)

    def test_masked_entropy_is_that_of_torch(self):
        outputs, actions = randn(6, 4).requires_grad_(), torch.arange(6) % 3
        logits = outputs.masked_fill(torch.eye(4, dtype=torch.bool)[(actions + 1) % 4], -INF)
        policy, a2c = torch.distributions.Categorical(logits=logits), tributary.loss("a2c", ent_coef=0.5, vf_coef=0)
        advantages = randn(6)
        want = -(policy.log_prob(actions) * advantages).mean() - 0.5 * policy.entropy().mean()
        got = a2c(logits=logits, actions=actions, advantages=advantages)
        torch.testing.assert_close(got, want)
        torch.testing.assert_close(*(torch.autograd.grad(x, outputs, retain_graph=True) for x in (got, want)))

    def test_advice_for_dapo_gives_its_formula(self):
        with self.assertRaisesRegex(tributary.Invalid, 'use "rpg" with kl=0; divide the rewards'):
            tributary.loss("dapo")
        logp, old, rewards, mask = -randn(6, 3).abs(), -randn(6, 3).abs(), randn(2, 3), torch.arange(3) < torch.tensor([1, 2, 3, 3, 1, 2])[:, None]
        a, ratio = ((rewards - rewards.mean(1, keepdim=True)) / rewards.std(1, keepdim=True)).view(6, 1), (logp - old).exp()
        want = -torch.min(ratio * a, ratio.clamp(0.8, 1.28) * a)[mask].mean()
        torch.testing.assert_close(tributary.loss("rpg", kl=0)(columns.groups(logp, mask, rewards / rewards.std(1, keepdim=True), old)), want)

    def test_images_are_rows(self):
        loss, batch = batch_of("step_spo")
        images = {key: randn(4, 2, 3) for key in ("mean", "ref_mean", "next")}
        self.assertEqual(loss(batch, **images), loss(batch, **{key: x.flatten(1) for key, x in images.items()}))

    def test_each_mistake_gets_one_line(self):
        def changed(name, **replaced):
            loss, batch = batch_of(name)
            return lambda: loss(batch, **replaced)

        logp, mask, loss = -torch.rand(4, 3), torch.ones(4, 3), tributary.loss
        for text, mistake in {
            r"a set has the labels \[0 1 2\]": lambda: loss("oko")(randn(3, 3), torch.arange(3)),
            r"a set has the labels \[0\]": lambda: loss("oko")(randn(4, 3), torch.tensor([1, 1, 0, 0])),
            "every group has only one row": lambda: loss("grpo")(columns.groups(logp, mask, torch.rand(4, 1))),
            "every list has only one row": changed("neural_ndcg", list=torch.arange(8)),
            'takes no column "preference", and would ignore it': changed("dpo", preference=[1, 0]),
            "preference has 70": changed("ipl", preference=[70, 30]),
            "2 groups have 1 base answers": changed("cgpo", base=[1, 0, 0, 0]),
            "a group does not have 1 answers": changed("online_nash", duels=torch.rand(4)),
            "several answers are mixed": changed("remax", answer=torch.arange(8) % 4),
            "logp has positive numbers": changed("orpo", logp=torch.rand(8) + 1),
            r"want \(examples, copies, classes\)": changed("antidote", counterpart=randn(3, 8, 2)),
            r"want \(copies, examples, classes\)": changed("correctness_aware", transformed=randn(8, 3, 2)),
            "first copy of all examples comes first": changed("correctness_aware", transformed=randn(8, 2)),
            "copies of one example are consecutive": changed("rationale_contrastive", rationale=randn(9, 2)),
            "features has 8 rows for 8 labelled": changed("dann", features=randn(8, 3)),
            "rows are unit vectors": changed("sy_con", q=3 * randn(8, 3)),
            "the loss is for 2 classes": changed("ensloss", labels=torch.arange(8)),
            "one logit per class": lambda: loss("comp_sum")(randn(4, 1), torch.zeros(4)),
            "mask no label": lambda: loss("comp_sum")(torch.tensor([[0, -INF]]), torch.tensor([1])),
            "whole groups of 2 or more": lambda: loss("rl4co").prepare(columns.rollout(torch.rand(2, 3)), group_size=2),
            "sppo_hard": lambda: loss("sppo")(columns.pairs(*logp.chunk(2), *mask.chunk(2), ref=logp.chunk(2))),
            'use "dpo" with link="ipo"': lambda: loss("dpo", loss_type="ipo"),
        }.items():
            with self.subTest(text):
                with self.assertRaisesRegex(tributary.Invalid, text) as caught:
                    mistake()
                self.assertNotIn("\n", str(caught.exception))


if __name__ == "__main__":
    unittest.main()
