"""DiscoPOP's search (Lu et al., 2024): a language model proposes preference losses, and is told how well each one trains.

    tributary run -n 1 examples/pytorch/lm_discover.py --model my-model --data pairs.jsonl --propose mine.py:ask --fitness mine.py:rate --output found

The data are pairs, as for lm_preferences.py. You write two functions:

    def ask(messages: list[dict]) -> str: ...     # a capable model's next message in a conversation
    def rate(model, tokenizer) -> float: ...      # the quality of a trained model; higher is better

The search begins with four known losses. Each loss trains the same initial model in a job of its own. OUTPUT/candidates.json
keeps all proposals and results, so a restarted search neither asks nor trains twice.

The search follows luchris429/DiscoPOP; the paper's text was not read. The authors execute generated Python. Here a proposal is an
arithmetic formula (lm_formulas.py).
"""

import copy
import hashlib
import json
import math
import os
import pathlib
import sys
from typing import Any, Optional

import torch

import lm_common
import lm_data
import lm_formulas
import script_common
from lm_formulas import Rejected

INSTRUCTIONS = f"""You design loss functions for the offline preference optimisation of a language model. Propose one loss in each message.
Answer with a JSON object that has the keys "thought", "name" and "formula". A formula is lines of the form NAME = EXPRESSION, followed by one
expression that gives the loss of each pair. It may use numbers, + - * / **, the functions {", ".join(lm_formulas.FUNCTIONS)}, and the names beta,
{", ".join(lm_formulas.INPUTS)}. beta is {lm_formulas.BETA}. The other names are the log-probabilities of the chosen and the rejected
answers, under the trained model and under the reference model. You are told the fitness of each proposal. Find a loss with a higher fitness."""

parser = lm_common.options(__doc__, None)
parser.add_argument("--data", required=True, help="file of prompt, chosen and rejected")
parser.add_argument("--propose", required=True, metavar="FILE.py:FUNCTION", help="function of a list of messages that returns the next message's text")
parser.add_argument("--fitness", required=True, metavar="FILE.py:FUNCTION", help="function of a trained model and its tokenizer")
parser.add_argument("--rounds", type=script_common.count, default=5, help="proposals to ask for, including those that fail (default: %(default)s)")
args = parser.parse_args()

if not args.output or os.path.isfile(args.output):
    sys.exit("want --output FOLDER, for the proposals and their results")
if any(os.environ.get(name, "1") != "1" for name in ("TRIBUTARY_LOCAL_WORLD_SIZE", "WORLD_SIZE")):
    sys.exit("each process would get other proposals: start one, with tributary run -n 1, and set the number of batches per step with --ranks")
propose, fitness = script_common.defined("--propose", args.propose), script_common.defined("--fitness", args.fitness)
initial, tokenizer = lm_common.load(args)
pairs = lm_data.pairs(args.data, tokenizer, "prompt")
path = pathlib.Path(args.output, "candidates.json")


def log_probabilities(records: list[dict], model: Any) -> tuple[torch.Tensor, ...]:
    """Returns those of the chosen answers, and those of the rejected ones."""
    prompts = 2 * [lm_common.prompt_tokens(tokenizer, r["prompt"], args.max_prompt, r["chat"]) for r in records]
    answers = [(tokenizer.encode(r[side], add_special_tokens=False) + ([] if r["chat"] else [tokenizer.eos_token_id]))[:args.max_answer]
               for side in ("chosen", "rejected") for r in records]
    batch = lm_common.Sequences(prompts, answers, args.device)
    return (batch.score(model)[0] * batch.mask).sum(1).chunk(2)


def trained_fitness(formula: str) -> float:
    """Trains a copy of the initial model with a formula, and rates it."""
    model, errors = copy.deepcopy(initial), list[Rejected]()

    def pair_loss(records: list[dict], opt: Any) -> Optional[torch.Tensor]:
        if errors:  # The job passes its remaining steps without an update.
            return None
        with torch.no_grad():
            reference = log_probabilities(records, initial)
        try:
            return lm_formulas.evaluate(formula, *log_probabilities(records, model), *reference).mean()
        except Rejected as e:
            errors.append(Rejected(f"in step {opt.version} of the training, {e}"))
            return None

    job = f"{args.job or 'lm-discover'}-{hashlib.sha256(formula.encode()).hexdigest()[:8]}"
    script_common.fit(args, job, model, pairs, pair_loss, steps=args.steps, lr=args.lr)
    if errors:
        raise errors[0]
    value = fitness(model, tokenizer)
    if not hasattr(value, "__float__") or not math.isfinite(value):
        sys.exit(f"{args.fitness} returned {value!r}: want a finite number")
    return float(value)


def judged(message: str) -> dict:
    """Returns the name, the formula and the fitness of a proposal, or the error that it caused."""
    try:
        proposal = json.loads(message[message.find("{"):message.rfind("}") + 1])
        name, formula = str(proposal["name"]), str(proposal["formula"])
    except (ValueError, KeyError):
        return {"error": 'the message must be a JSON object with the keys "thought", "name" and "formula"'}
    try:
        lm_formulas.check(formula)
        return {"name": name, "formula": formula, "fitness": trained_fitness(formula)}
    except Rejected as e:
        return {"name": name, "error": str(e)}


def feedback(candidate: dict) -> str:
    return f"Error: {candidate['error']}." if "error" in candidate else f"Fitness: {candidate['fitness']:.4g}."


def conversation(earlier: list[dict]) -> list[dict]:
    known, proposed = earlier[:len(lm_formulas.KNOWN)], earlier[len(lm_formulas.KNOWN):]
    messages = [("system", INSTRUCTIONS), ("user", "".join(f"{c['message']}\n{feedback(c)}\n" for c in known) + "Propose the next loss.")]
    for c in proposed:
        messages += [("assistant", c["message"]), ("user", feedback(c) + " Propose the next loss.")]
    return [{"role": role, "content": text} for role, text in messages]


def save() -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path.with_suffix(".tmp"), "w") as file:
        json.dump(candidates, file, indent=1)
        file.flush()
        os.fsync(file.fileno())
    os.replace(file.name, path)


candidates = [{"message": json.dumps({"name": name, "formula": formula})} for name, formula in lm_formulas.KNOWN.items()]
if path.exists():
    candidates = json.loads(path.read_text())
    print(f"continuing the search in {path}; choose another --output and --job for a new one", flush=True)
for number in range(len(lm_formulas.KNOWN) + args.rounds):
    if number == len(candidates):
        message = propose(conversation(candidates))
        if not isinstance(message, str):
            sys.exit(f"{args.propose} returned {message!r}: want the text of a message")
        candidates.append({"message": message})
        save()
    if not {"fitness", "error"} & candidates[number].keys():
        candidates[number].update(judged(candidates[number]["message"]))
        save()
    print(f"loss {number + 1}, {candidates[number].get('name', 'without a name')}. {feedback(candidates[number])}", flush=True)

ranking = sorted((c for c in candidates if "fitness" in c), key=lambda c: c["fitness"], reverse=True)
if not ranking:
    sys.exit(f"no loss could be trained: {path} has the errors; try a lower --lr, with another --output and --job")
print(f"the best loss is {ranking[0]['name']}:\n{ranking[0]['formula']}")
