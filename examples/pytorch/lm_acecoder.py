"""AceCoder (Zeng et al., 2025): models invent tests for programming tasks, and the pass rates train a reward model.

    tributary run -n 2 examples/pytorch/lm_acecoder.py --model policy --writer strong --data tasks.jsonl --passes sandbox.py:passes --output ace
    tributary run -n 2 examples/pytorch/lm_grpo.py --model policy --data ace/questions.jsonl --reward ace/reward.py:all_pass --output tuned

Each line of the data has a seed task under `prompt`. This script executes no generated code. Your function gets the texts as the models
wrote them, and should run them in a sandbox. Every process repeats the stages 1 to 3, so the function must be deterministic:

    def passes(program: str, test: str) -> bool: ...

1. The writer rewrites each task as a clear question, and invents --tests tests, one in each sample. Duplicates are dropped.
2. The solver answers once. The tests that it fails are dropped, and then the questions with fewer than 5 tests.
3. The policy writes --group programs. One is preferred to another if its pass rate is above 0.8, the other's is above 0, and they differ
   by more than 0.4.
4. A job trains the policy's body and a scalar head on the last token as a reward model. It picks the best of --best-of programs for each
   question in --held-out.

--output gets questions.jsonl and reward.py for lm_grpo.py, the reward model's state_dict in reward_model.pt, and its picks in best.jsonl.
reward.py has two rewards: `all_pass` runs the tests, and `learned` asks the reward model.
"""

import argparse
import itertools
import json
import os
import pathlib
import random
import sys
from typing import Any

import torch

import lm_common
import lm_pass_rates
import lm_reward_model
import script_common

REWARD_FILE = '''import os
import runpy

passes = runpy.run_path({path!r})[{name!r}]


def all_pass(record, answer):
    return float(all(passes(answer, test) for test in record["tests"]))


def learned(record, answer):
    import lm_reward_model  # It is in the folder of lm_grpo.py.

    reward_model = lm_reward_model.load(os.path.join(os.path.dirname(__file__), "reward_model.pt"), **{options!r})
    return reward_model([(record["prompt"], answer)]).item()
'''

parser = lm_common.options(__doc__, "bradley_terry")
parser.add_argument("--data", required=True, help="JSON-lines file with the key prompt")
parser.add_argument("--passes", required=True, metavar="FILE.py:FUNCTION", help="function of a program's text and a test's text")
parser.add_argument("--writer", required=True, help="folder of the model that writes questions and tests")
parser.add_argument("--solver", help="folder of the model whose solutions filter the tests (default: the writer)")
parser.add_argument("--ask-question", default="Rewrite this as a clear programming question that names the function to write. Give only the question.",
                    metavar="TEXT", help="request that follows a task")
parser.add_argument("--ask-test", default="Write one assert statement that tests a solution. Give only that statement.",
                    metavar="TEXT", help="request that follows a question")
parser.add_argument("--tests", type=script_common.count, default=20, help="tests sampled for each question (default: %(default)s)")
parser.add_argument("--group", type=script_common.count, default=16, help="programs sampled for each question (default: %(default)s)")
parser.add_argument("--held-out", help="JSON-lines file with further questions under prompt")
parser.add_argument("--best-of", type=script_common.count, default=8, metavar="N", help="programs sampled for each of those (default: %(default)s)")
parser.add_argument("--shuffled", action="store_true", help="a control experiment: a coin decides which program of a pair is preferred")
args = parser.parse_args()

if not args.output or os.path.isfile(args.output):
    sys.exit("want --output FOLDER, for the questions and the reward model")
if args.tests < lm_pass_rates.MIN_TESTS:
    sys.exit(f"--tests {args.tests}: want {lm_pass_rates.MIN_TESTS} or more, because a question with fewer tests is dropped")
users_passes = script_common.defined("--passes", args.passes)
loss = script_common.make_loss(args, {"score", "chosen", "rejected"})
tasks = [record["prompt"] for record in lm_common.read_lines(args.data, ["prompt"])]
if not all(isinstance(task, str) for task in tasks):
    sys.exit(f"{args.data} has a list of messages under prompt: want each seed task as text")
held_out = lm_common.read_lines(args.held_out, ["prompt"]) if args.held_out else []


def passes(program: str, test: str) -> bool:
    result = users_passes(program, test)
    if result not in (True, False):
        sys.exit(f"{args.passes} returned {result!r} for the program {program!r} and the test {test!r}: want True or False")
    return bool(result)


class Author:
    """A language model that answers questions."""

    def __init__(self, **options: Any) -> None:
        self.model, self.tokenizer = lm_common.load(argparse.Namespace(**{**vars(args), **options}))

    def prompt(self, question: Any) -> Any:
        return lm_reward_model.as_prompt(self.tokenizer, question)

    def start(self, question: Any) -> list[int]:
        return lm_common.prompt_tokens(self.tokenizer, self.prompt(question), args.max_prompt)

    def answers(self, questions: list, count: int) -> list[list[str]]:
        groups = lm_common.sample_groups(args, self.model, self.tokenizer, [self.start(q) for q in questions], count)
        return [[lm_common.text_of(self.tokenizer, tokens) for tokens in group] for group in groups]


def invent(writer: Author) -> list[dict]:
    """Returns a question and its tests for each seed task."""
    texts = [text.strip() for text, in writer.answers([f"{task}\n\n{args.ask_question}\n" for task in tasks], 1)]
    groups = writer.answers([f"{text}\n\n{args.ask_test}\n" for text in texts], args.tests)
    return [{"prompt": text, "tests": sorted({test.strip() for test in tests} - {""})} for text, tests in zip(texts, groups)]


def filtered(solver: Author, records: list[dict]) -> list[dict]:
    solutions = solver.answers([r["prompt"] for r in records], 1)
    trusted = [lm_pass_rates.trusted_tests(passes, solution, r["tests"]) for r, (solution,) in zip(records, solutions)]
    return [{**r, "tests": tests} for r, tests in zip(records, trusted) if tests]


def preferences(records: list[dict]) -> list[list[tuple[str, str]]]:
    """Returns pairs of the policy's programs, the preferred one first. Each side has the question and the program."""
    found = []
    for i, (r, programs) in enumerate(zip(records, policy.answers([r["prompt"] for r in records], args.group))):
        if i % 100 == 0:
            print(f"testing programs: question {i + 1} of {len(records)}", flush=True)
        rates = {program: lm_pass_rates.pass_rate(passes, program, r["tests"]) for program in dict.fromkeys(programs)}
        found += [[(r["prompt"], a), (r["prompt"], b)] for a, b in itertools.permutations(rates, 2) if lm_pass_rates.preferred(rates[a], rates[b])]
    return found


def pair_loss(drawn: list, opt: Any) -> torch.Tensor:
    rows = torch.arange(2 * len(drawn))
    return loss(score=reward_model([side for pair in drawn for side in pair]), chosen=rows[::2], rejected=rows[1::2])


@torch.no_grad()
def with_best(record: dict, programs: list[str]) -> dict:
    rated = reward_model([(record["prompt"], program) for program in programs])
    return {**record, "best": programs[int(rated.argmax())], "programs": programs, "scores": rated.tolist()}


def write_lines(name: str, records: list[dict]) -> None:
    pathlib.Path(args.output, name).write_text("".join(json.dumps(r) + "\n" for r in records))


# Only one model is in memory at a time. Each has its own seed, so that their mistakes are independent.
invented = invent(Author(model=args.writer, tokenizer=None, seed=3 * args.seed))
questions = filtered(Author(model=args.solver or args.writer, tokenizer=None, seed=3 * args.seed + 1), invented)
summary = (f"{len(questions)} of {len(invented)} questions are kept, with {sum(len(r['tests']) for r in questions)} "
           f"of {sum(len(r['tests']) for r in invented)} tests")
if not questions:
    sys.exit(f"{summary}: check {args.passes}, raise --tests, or choose a stronger --solver")
print(summary, flush=True)

policy = Author(seed=3 * args.seed + 2)
if script_common.saves():
    os.makedirs(args.output, exist_ok=True)
    write_lines("questions.jsonl", [{**r, "prompt": policy.prompt(r["prompt"])} for r in questions])
    path, _, name = args.passes.rpartition(":")
    folders = {key: os.path.abspath(x) if x and os.path.exists(x) else x for key, x in (("model", args.model), ("tokenizer", args.tokenizer))}
    options = {**folders, "max_prompt": args.max_prompt, "device": args.device}
    pathlib.Path(args.output, "reward.py").write_text(REWARD_FILE.format(path=os.path.abspath(path), name=name, options=options))

pairs = preferences(questions)
if len(pairs) < args.batch:
    sys.exit(f"the pass rates give {len(pairs)} pairs of programs: want at least --batch={args.batch}; raise --group, or add tasks")
if args.shuffled:
    coin = random.Random(args.seed)
    pairs = [coin.sample(pair, 2) for pair in pairs]

reward_model = lm_reward_model.RewardModel(policy.model, policy.tokenizer, args.max_prompt)
candidates = policy.answers([r["prompt"] for r in held_out], args.best_of)  # This comes first, because training changes the policy's body.
script_common.fit(args, args.job or "lm-acecoder", reward_model, pairs, pair_loss, steps=args.steps, lr=args.lr)
if script_common.saves():
    torch.save(reward_model.state_dict(), os.path.join(args.output, "reward_model.pt"))
    write_lines("best.jsonl", [with_best(r, programs) for r, programs in zip(held_out, candidates)])
script_common.print_digest(reward_model)
