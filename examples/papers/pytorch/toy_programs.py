"""A toy language of arithmetic for lm_acecoder.py, and two small models that are pretrained on teachers who make mistakes.

The question "a:2 b:4 c:1" asks for a program that raises three variables by these amounts, which is "a+2 b+4 c+1". A seed task has the same
words in any order. The test "b=3 7" says that b ends as 7 if it starts as 3. A wrong program has wrong amounts, so nothing but the
question tells it from a correct one.
"""

import argparse
import functools
import itertools
import os
import random
import shlex
from statistics import mean

from toy_language import stages, write_model
from toy_runs import Claim, Measures, run, write_lines

import lm_common  # toy_runs has put its folder on the path.

NUMBERS = range(5)
WORDS = ["<end>", "<unknown>", "rewrite", "test", *map(str, range(9)), *(f"{v}{sign}{n}" for v in "abc" for sign in ":+=" for n in NUMBERS)]
QUESTIONS = random.Random(0).sample([f"a:{a} b:{b} c:{c}" for a, b, c in itertools.product(NUMBERS, repeat=3)], len(NUMBERS) ** 3)
ARGUMENTS = (f"--model weak --writer strong --data tasks.jsonl --held-out unseen.jsonl --passes {shlex.quote(os.path.abspath(__file__))}:passes "
             "--ask-question rewrite --ask-test test --max-answer 4 --batch 32 --steps 200 --output ace")


def passes(program: str, test: str) -> bool:
    """Interprets the program. A malformed program or test fails."""
    try:
        start, end = test.split()
        variable, value = start.split("=")
        added = [int(amount) for name, amount in (word.split("+") for word in program.split()) if name == variable]
        return int(value) + sum(added) == int(end)
    except ValueError:
        return False


def solution(question: str) -> str:
    return question.replace(":", "+")


def task(draw: random.Random, question: str) -> str:
    return " ".join(draw.sample(question.split(), 3))


def taught_program(guessing: float, draw: random.Random) -> tuple[str, str]:
    """The teacher guesses each amount with the given probability."""
    question = draw.choice(QUESTIONS)
    return question, " ".join(f"{word[0]}+{draw.choice(NUMBERS) if draw.random() < guessing else word[2]}" for word in question.split())


def taught_strong(draw: random.Random) -> tuple[str, str]:
    """The strong teacher rewrites tasks, solves questions and writes tests. It guesses the results of a fifth of the tests."""
    question, kind = draw.choice(QUESTIONS), draw.random()
    if kind < 0.15:
        return task(draw, question) + " rewrite", question
    if kind < 0.3:
        return taught_program(0.05, draw)
    word, start = draw.choice(question.split()), draw.choice(NUMBERS)
    return question + " test", f"{word[0]}={start} {start + (draw.choice(NUMBERS) if draw.random() < 0.2 else int(word[2]))}"


def wrong_tests(records: list[dict]) -> float:
    return mean(not passes(solution(r["prompt"]), test) for r in records for test in r["tests"])


def measure(options: str, lr: float, seed: int) -> Measures:
    variables = run("lm_acecoder.py", f"{ARGUMENTS} {options} --lr {lr} --seed {seed}")
    seen = {r["prompt"] for r in variables["questions"]}  # A faulty rewrite can be one of the held-out questions.
    picks = [r for r in lm_common.read_lines("ace/best.jsonl", []) if r["prompt"] not in seen]
    return {"best of 8": mean(r["best"] == solution(r["prompt"]) for r in picks),
            "a random sample": mean(program == solution(r["prompt"]) for r in picks for program in r["programs"]),
            "wrong tests": wrong_tests(variables["invented"]), "after the filter": wrong_tests(variables["questions"])}


def acecoder() -> Claim:
    draw = random.Random(0)
    write_lines("tasks.jsonl", [{"prompt": task(draw, question)} for question in QUESTIONS[:95] * 2])
    write_lines("unseen.jsonl", [{"prompt": question} for question in QUESTIONS[95:] * 10])
    write_model("strong", WORDS, taught_strong, 600)
    write_model("weak", WORDS, functools.partial(taught_program, 0.45), 200)
    return Claim({}, (1e-3, 3e-3, 1e-2), {"AceCoder": functools.partial(measure, ""), "shuffled preferences": functools.partial(measure, "--shuffled")})


def correct_programs(folder: str) -> Measures:
    args = argparse.Namespace(model=folder, tokenizer=None, seed=0, device="cpu", max_answer=4)
    model, tokenizer = lm_common.load(args)
    questions = QUESTIONS[95:] * 30
    programs = lm_common.sample(args, model, tokenizer, [lm_common.prompt_tokens(tokenizer, q, 20) for q in questions])
    return {"correct programs": mean(lm_common.text_of(tokenizer, program) == solution(q) for q, program in zip(questions, programs))}


def acecoder_grpo() -> Claim:
    """All runs share the questions and the reward model of the seed 1."""
    acecoder().variants["AceCoder"](1e-3, 1)
    common = "--model weak --data ace/questions.jsonl --max-answer 4 --steps 20 --reward ace/reward.py"
    return Claim(correct_programs("weak"), (3e-4, 1e-3, 3e-3),
                 {f"GRPO on {reward}": stages(correct_programs, "lm_grpo.py", f"{common}:{reward}") for reward in ("all_pass", "learned")})
