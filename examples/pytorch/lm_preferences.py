"""Trains a Hugging Face language model on preference pairs, with any pairwise loss of the registry.

    tributary run -n 2 examples/pytorch/lm_preferences.py --model my-model --data pairs.jsonl --loss dpo --output tuned

The file is JSON lines, a JSON list (both also with gzip) or Parquet. Each record has `chosen`, `rejected` and `prompt`, as texts or as lists of messages
for the tokenizer's chat template. Without `prompt`, it is the beginning that both sides share. The servers keep the reference model.
The script ends with the share of held-out pairs whose chosen answer has the higher implicit reward.
"""

import copy
import hashlib
import sys
from typing import Any

import torch

import lm_common
import lm_data
import tributary

parser = lm_common.options(__doc__, "dpo")
parser.add_argument("--data", required=True, help="file of prompt, chosen and rejected")
parser.add_argument("--prompt-key", default="prompt", help="name of the prompt in the file, such as question (default: %(default)s)")
parser.add_argument("--held-out", help="a second such file to evaluate on (default: about a tenth of the prompts of --data)")
args = parser.parse_args()

loss = lm_common.make_loss(args, {"chosen", "rejected", "initial", "old", "turn", "reward", "win_rate", "preference", "calibration"})
if "chosen" not in loss.columns:
    sys.exit(f"{args.loss} is not a loss over pairs: choose another --loss, such as dpo or simpo")
model, tokenizer = lm_common.load(args)
train = lm_data.pairs(args.data, tokenizer, args.prompt_key)
if args.held_out:
    held_out = lm_data.pairs(args.held_out, tokenizer, args.prompt_key)
else:  # Split by prompt, so that no held-out prompt is trained on.
    held = [int(hashlib.sha256(r["prompt"].encode()).hexdigest(), 16) % 10 == 0 for r in train]
    train, held_out = [r for r, h in zip(train, held) if not h], [r for r, h in zip(train, held) if h]
if len(train) < args.batch or not held_out:
    sys.exit(f"there are {len(train)} pairs to train on and {len(held_out)} held out: want at least --batch={args.batch} and 1; add pairs, or pass --held-out")


def encode(records: list[dict]) -> lm_common.Sequences:
    """Returns all chosen answers, then all rejected ones."""
    prompts = [lm_common.prompt_tokens(tokenizer, r["prompt"], args.max_prompt, r["chat"]) for r in records]
    answers = [tokenizer.encode(r[side], add_special_tokens=False) + ([] if r["chat"] else [tokenizer.eos_token_id])
               for side in ("chosen", "rejected") for r in records]
    return lm_common.Sequences(2 * prompts, [a[:args.max_answer] for a in answers], args.device)


@torch.no_grad()
def held_out_margins() -> torch.Tensor:
    """Returns by how much each chosen answer is likelier than the rejected one: in total if the loss has a reference, and else per token."""
    margins = []
    for start in range(0, len(held_out), args.batch):
        batch = encode(held_out[start:start + args.batch])
        total = (batch.score(model)[0] * batch.mask).sum(1)
        chosen, rejected = (total if loss.shadow else total / batch.mask.sum(1)).chunk(2)
        margins.append(chosen - rejected)
    return torch.cat(margins)


def pair_columns(batch: lm_common.Sequences) -> dict[str, Any]:
    found = batch.columns(model, opt, loss.columns, reference=loss.shadow is not None)
    if initial is not None:
        found["initial"] = batch.score(initial)[0]
    n = len(batch.mask) // 2
    won = torch.cat([torch.ones(n), torch.zeros(n)])
    # A plain pair is one turn with a certain label, which is what these columns of some losses say.
    implied = {"old": found["logp"].detach(), "turn": torch.zeros_like(batch.tokens), "reward": won, "win_rate": won}
    sides: dict[str, Any] = {name: tuple(x.chunk(2)) for name, x in {**implied, **found}.items() if name in found or name in loss.columns}
    of_pairs = {name: x for name, x in {"preference": torch.ones(n), "calibration": torch.arange(n)}.items() if name in loss.columns}
    (chosen, rejected), (chosen_mask, rejected_mask) = sides.pop("logp"), batch.mask.chunk(2)
    return tributary.columns.pairs(chosen, rejected, chosen_mask, rejected_mask, **sides, **of_pairs)


# These two need the initial weights, which the optimizer replaces with the job's current ones.
reference_margins = held_out_margins() if loss.shadow else 0
initial = copy.deepcopy(model).requires_grad_(False) if "initial" in loss.columns else None

opt = lm_common.optimizer(args, model, loss.shadow)
for records in opt.loader(train, args.batch, seed=args.seed, collate_fn=list):
    value = loss(pair_columns(encode(records)))
    if opt.unit[0] == 0 and opt.version % 10 == 0:
        print(f"step {opt.version}: loss {value.item():.4f}", flush=True)
    opt.zero_grad()
    value.backward()
    opt.step(loss=value)

lm_common.finish(args, model, tokenizer)
print(f"held-out preference accuracy on {len(held_out)} pairs: {(held_out_margins() > reference_margins).float().mean():.3f}")
