"""Several rewards, judges and proposed losses for the topics of toy_language.py. A word is marked if it ends in a."""

import argparse
import json
import os
import shlex
import tempfile
from typing import Any

import torch

from toy_language import TOPICS, WORDS, mean_reward, on_topic, prepare, stages, taught_topic
from toy_runs import Claim, Measures, run, write_lines

import lm_common  # toy_runs has put its folder on the path.
import lm_formulas

HERE = shlex.quote(os.path.abspath(__file__))
PROMPTS = [{"prompt": topic} for topic in TOPICS]
# These messages stand in for a language model that proposes losses.
PROPOSALS = {
    "broken": "margin ** 2",
    "reversed": lm_formulas.MARGIN + "-logsigmoid(-beta * margin)",
    "discopop": lm_formulas.MARGIN + "x = beta * margin\nmix = sigmoid(x / 0.05)\n-(1 - mix) * logsigmoid(x) + mix * exp(-x)",
}


def marked(record: dict, answer: str) -> float:
    return float(sum(word.startswith("word") and word.endswith("a") for word in answer.split()))


def unmarked(record: dict, answer: str) -> bool:
    return not marked(record, answer)


def tasks(judges: tuple = (unmarked,)) -> dict[str, dict]:
    """The second task's rewards are ten times those of the first, and it has another optimizer."""
    return {"first": {"data": "first.jsonl", "reward": on_topic, "judges": judges},
            "second": {"data": "second.jsonl", "reward": lambda *answered: 10 * on_topic(*answered), "judges": judges, "hyper": {"form": "crraft"}}}


def tasks_without_judges() -> dict[str, dict]:
    return tasks(())


def write_prompts() -> None:
    for name, records in {"first": PROMPTS[:2], "second": PROMPTS[2:], "prompts": 25 * PROMPTS}.items():
        write_lines(f"{name}.jsonl", records)


def scripted(messages: list[dict]) -> str:
    name = list(PROPOSALS)[sum(m["role"] == "assistant" for m in messages)]
    return json.dumps({"thought": "This proposal is scripted.", "name": name, "formula": PROPOSALS[name]})


def fitness(model: Any, tokenizer: Any) -> float:
    torch.manual_seed(0)
    records = 100 * PROMPTS
    answers = lm_common.sample(argparse.Namespace(device="cpu", max_answer=8), model, tokenizer, [[WORDS.index(r["prompt"])] for r in records])
    return sum(on_topic(r, lm_common.text_of(tokenizer, a)) for r, a in zip(records, answers)) / len(records)


def cgpo() -> Claim:
    def measure(folder: str) -> Measures:
        return {"words on topic": mean_reward(folder, 250 * PROMPTS, on_topic), "passing": mean_reward(folder, 250 * PROMPTS, unmarked)}

    prepare("topics", taught_topic, 300)
    write_prompts()
    common = f"--model topics --max-answer 8 --steps 20 --tasks {HERE}"
    variants = {"CGPO": stages(measure, "lm_tasks.py", f"{common}:tasks"), "without judges": stages(measure, "lm_tasks.py", f"{common}:tasks_without_judges")}
    return Claim(measure("topics"), (3e-4, 1e-3, 3e-3), variants)


def vas() -> Claim:
    strengths = ("3 0", "0 3", "3 3", "0 0")

    def variant(lr: float, seed: int) -> Measures:
        means = run("lm_values.py", f"--model topics --data prompts.jsonl --held-out prompts.jsonl --reward {HERE}:on_topic --reward {HERE}:marked "
                                    f"--max-answer 8 --batch 50 --steps 60 --output guided --lr {lr} --seed {seed} "
                                    + " ".join(f"--strengths {x}" for x in strengths))["means"]
        return {f"{name} at {x}": mean for x, row in zip(strengths, means) for name, mean in zip(("on topic", "marked"), row)}

    prepare("topics", taught_topic, 300)
    write_prompts()
    return Claim({}, (1e-3, 3e-3, 1e-2), {"value augmented sampling": variant})


def discopop() -> Claim:
    def variant(lr: float, seed: int) -> Measures:
        candidates = run("lm_discover.py", f"--model topics --data topics.jsonl --propose {HERE}:scripted --fitness {HERE}:fitness --rounds 3 --max-answer 8 "
                                           f"--batch 16 --steps 20 --output {tempfile.mkdtemp(dir='.')} --lr {lr} --seed {seed}")["candidates"]
        return {c["name"]: c["fitness"] for c in candidates if "fitness" in c}

    prepare("topics", taught_topic, 300)
    return Claim({}, (1e-3, 3e-3, 1e-2), {"scripted proposals": variant})
