"""Value augmented sampling (Han et al., 2024): learned values of several rewards guide a frozen language model.

    tributary run -n 2 examples/pytorch/lm_values.py --model my-model --data prompts.jsonl --held-out new.jsonl \\
        --reward rewards.py:helpful --reward rewards.py:short --strengths 3 0 --strengths 3 1 --output guided

The files and the reward functions are those of lm_grpo.py. A job trains a copy of the model's body, with one head for each reward, on answers of
the frozen model. The script then answers the held-out prompts once for each --strengths, which has one number for each reward. With other
strengths, the same command finds the job finished and only samples.

--output gets the answers in answers.jsonl, and the value model's state_dict in values.pt. The paper's text was not read.
"""

import copy
import json
import math
import os
import pathlib
import sys
from typing import Any

import torch

import lm_common
import lm_guidance
import script_common
import tributary

parser = lm_common.options(__doc__, None)
parser.add_argument("--data", required=True, help="JSON-lines file with the key prompt")
parser.add_argument("--held-out", required=True, help="such a file with the prompts to answer")
parser.add_argument("--reward", required=True, action="append", metavar="FILE.py:FUNCTION", help="function of a line's object and an answer's text; repeatable")
parser.add_argument("--strengths", required=True, action="append", nargs="+", type=float, metavar="BETA", help="one number for each --reward; repeatable")
parser.add_argument("--top", type=script_common.count, default=20, help="likeliest next tokens whose logits are changed (default: %(default)s)")
parser.add_argument("--hyper", type=json.loads, default={}, help="""the hyperparameters of the loss vas as JSON, such as '{"lam": 1}'""")
parser.set_defaults(loss="vas")
args = parser.parse_args()

if not args.output or os.path.isfile(args.output):
    sys.exit("want --output FOLDER, for the answers and the value model")
for strengths in args.strengths:
    if len(strengths) != len(args.reward) or not all(map(math.isfinite, strengths)):
        sys.exit(f"--strengths {' '.join(f'{x:g}' for x in strengths)}: want {len(args.reward)} finite numbers, one for each --reward")
rewards = [lm_common.checked_reward(name, script_common.defined("--reward", name)) for name in args.reward]
loss = lm_common.make_loss(args, {"value", "token_reward"})
prompts, held_out = lm_common.read_lines(args.data, ["prompt"]), lm_common.read_lines(args.held_out, ["prompt"])
if not held_out:
    sys.exit(f"{args.held_out} has no prompts")
model, tokenizer = lm_common.load(args)
value_model = torch.nn.ModuleDict({"body": copy.deepcopy(model.base_model), "heads": lm_common.new_head(model, len(rewards))})


def starts_of(records: list[dict]) -> list[list[int]]:
    return [lm_common.prompt_tokens(tokenizer, r["prompt"], args.max_prompt) for r in records]


def earned(records: list[dict], answers: list[list[int]]) -> torch.Tensor:
    """Returns each reward of each answer."""
    return torch.tensor([[reward(r, lm_common.text_of(tokenizer, a)) for reward in rewards] for r, a in zip(records, answers)])


def values(batch: lm_common.Sequences) -> torch.Tensor:
    """Returns each reward's value of the text up to and including each token."""
    return value_model["heads"](batch.states(value_model["body"]))


def value_loss(records: list[dict], opt: Any) -> torch.Tensor:
    answers = lm_common.sample(args, model, tokenizer, starts_of(records))
    batch = lm_common.Sequences(starts_of(records), answers, args.device)
    predicted = values(batch)
    by_token = torch.zeros_like(predicted)
    by_token[batch.last] = earned(records, answers).to(by_token)
    losses = (loss(tributary.columns.answers(batch.mask, value=predicted[..., k], token_reward=by_token[..., k])) for k in range(len(rewards)))
    return sum(losses, predicted.new_zeros(()))


@torch.no_grad()
def guided_answers(starts: list[list[int]], strengths: list[float]) -> list[list[int]]:
    answers: list[list[int]] = [[] for _ in starts]
    while going := [i for i, a in enumerate(answers) if len(a) < args.max_answer and a[-1:] != [tokenizer.eos_token_id]]:
        texts = [starts[i] + answers[i] for i in going]
        batch = lm_common.Sequences(texts, len(texts) * [[tokenizer.eos_token_id]], args.device)
        logits = batch.score(model)[1][batch.last]
        top = logits.topk(min(args.top, logits.shape[1])).indices
        continued = lm_common.Sequences([text for text in texts for _ in range(top.shape[1])], top.view(-1, 1).tolist(), args.device)
        guided = lm_guidance.guide(logits, top, values(continued)[continued.last].view(*top.shape, -1), strengths)
        for i, token in zip(going, guided.softmax(1).multinomial(1)[:, 0].tolist()):
            answers[i].append(token)
    return answers


script_common.fit(args, args.job or "lm-values", value_model, prompts, value_loss, steps=args.steps, lr=args.lr)
if script_common.saves():
    os.makedirs(args.output, exist_ok=True)
    torch.save(value_model.state_dict(), os.path.join(args.output, "values.pt"))
    lines, means = [], []
    for strengths in args.strengths:
        torch.manual_seed(args.seed)
        answers = [a for i in range(0, len(held_out), args.batch) for a in guided_answers(starts_of(held_out[i:i + args.batch]), strengths)]
        found = earned(held_out, answers)
        means.append(found.mean(0).tolist())
        print(f"strengths {strengths}: mean rewards {', '.join(f'{x:.3f}' for x in means[-1])}", flush=True)
        for record, answer, row in zip(held_out, answers, found.tolist()):
            lines.append(json.dumps({**record, "strengths": strengths, "answer": lm_common.text_of(tokenizer, answer), "rewards": row}) + "\n")
    pathlib.Path(args.output, "answers.jsonl").write_text("".join(lines))
script_common.print_digest(value_model)
