"""Two small tasks for a GPT-2 of one layer with a token for each word. It is pretrained on the answers of a teacher that makes mistakes.

Sums: the prompt "2 +4 +1 +3" wants the running sums modulo 7, "+4 6; +1 0; +3 3;". Only the last one is checked.
Topics: the prompt "topic2" wants four different words of that topic, as in "word2a and word2e and word2c and word2b".
"""

import argparse
import functools
import json
import os
import random
import shlex
from typing import Any, Callable

import tokenizers
import torch
import transformers

from toy_runs import Claim, Measures, pretrain, run, write_lines

import lm_common  # toy_runs has put its folder on the path.

HERE = shlex.quote(os.path.abspath(__file__))
MISTAKES = {4: 0.3, 5: 0.6, 6: 0.8}  # how often the teacher's sum is one too low, by the number that it adds; half as often after the hint
TOPICS = {f"topic{i}": [f"word{i}{letter}" for letter in "abcdef"] for i in range(4)}
TOPIC_WORDS = [word for words in TOPICS.values() for word in words]
WORDS = ["<end>", "<unknown>", "careful", "again", "and", *TOPICS, *TOPIC_WORDS, *(form.format(i) for form in ("{}", "+{}", "{};") for i in range(7))]
SUMS = f"--model sums --data sums.jsonl --reward {HERE}:correct --max-answer 7"
PAIRS = "--model topics --data topics.jsonl --held-out topics-held-out.jsonl --max-answer 8 --request again --batch 16 --steps 60"
transformers.logging.set_verbosity_error()
transformers.logging.disable_progress_bar()


def correct(record: dict, answer: str) -> float:
    return float(answer.split()[-1:] == [f"{sum(map(int, record['prompt'].split())) % 7};"])


def on_topic(record: dict, answer: str) -> float:
    return float(len(set(answer.split()[:7:2]) & set(TOPICS[record["prompt"]])))


def sum_prompts() -> list[dict]:
    """Returns all prompts in a fixed random order. The first 200 are for training, and the last 1,000 for measuring."""
    prompts = [{"prompt": f"{n % 7} +{n // 7 % 7} +{n // 49 % 7} +{n // 343}"} for n in range(7**4)]
    return random.Random(0).sample(prompts, len(prompts))


def taught_sum(draw: random.Random) -> tuple[str, str]:
    total, hint = draw.randrange(7), draw.random() < 0.3
    prompt, answer = str(total), ""
    for n in draw.choices(range(7), k=3):
        total = (total + n - (draw.random() < MISTAKES.get(n, 0) / (1 + hint))) % 7
        prompt, answer = f"{prompt} +{n}", f"{answer} +{n} {total};"
    return prompt + hint * " careful", answer


def topic_answer(draw: random.Random, topic: str) -> list[str]:
    return [draw.choice(TOPICS[topic] if draw.random() < 0.2 else TOPIC_WORDS) for _ in range(4)]


def taught_topic(draw: random.Random) -> tuple[str, str]:
    """Half of the examples are revisions. They keep each word with probability 0.5, and are no better than first answers."""
    topic = draw.choice(list(TOPICS))
    first, second = topic_answer(draw, topic), topic_answer(draw, topic)
    if draw.random() < 0.5:
        return topic, " and ".join(first)
    return f"{topic} {' and '.join(first)} again", " and ".join(map(draw.choice, zip(first, second)))


def topic_pairs(count: int, seed: int) -> list[dict]:
    draw, pairs = random.Random(seed), list[dict]()
    while len(pairs) < count:
        record = {"prompt": draw.choice(list(TOPICS))}
        worse, better = sorted((" and ".join(topic_answer(draw, record["prompt"])) for _ in range(2)), key=functools.partial(on_topic, record))
        if on_topic(record, better) > on_topic(record, worse):
            pairs.append({**record, "chosen": better, "rejected": worse})
    return pairs


def prepare(folder: str, taught: Callable[[random.Random], tuple[str, str]], steps: int) -> None:
    """Writes the data of both tasks, and a pretrained model unless the folder exists."""
    write_lines("sums.jsonl", sum_prompts()[:200])
    write_lines("topics.jsonl", topic_pairs(1000, 0))
    write_lines("topics-held-out.jsonl", topic_pairs(96, 1))
    write_model(folder, WORDS, taught, steps)


def write_model(folder: str, vocabulary: list[str], taught: Callable[[random.Random], tuple[str, str]], steps: int) -> None:
    """Pretrains a model on a teacher's prompts and answers, unless the folder exists. The vocabulary begins with <end> and <unknown>."""
    if os.path.isdir(folder):
        return
    index, draw = {word: i for i, word in enumerate(vocabulary)}, random.Random(0)
    words = tokenizers.Tokenizer(tokenizers.models.WordLevel(index, "<unknown>"))
    words.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
    torch.manual_seed(0)
    model: Any = transformers.AutoModelForCausalLM.from_config(transformers.AutoConfig.for_model(
        "gpt2", vocab_size=len(vocabulary), n_positions=20, n_embd=48, n_inner=96, n_layer=1, n_head=4, activation_function="relu", initializer_range=0.1,
        tie_word_embeddings=False, bos_token_id=0, eos_token_id=0)).eval()

    def loss() -> torch.Tensor:
        prompts, answers = ([[index[word] for word in text.split()] for text in texts] for texts in zip(*(taught(draw) for _ in range(64))))
        batch = lm_common.Sequences(prompts, [answer + [0] for answer in answers], "cpu")
        return -batch.score(model)[0][batch.mask].mean()

    pretrain(model, loss, steps, 1e-2)
    model.save_pretrained(folder)
    transformers.PreTrainedTokenizerFast(tokenizer_object=words, eos_token="<end>", unk_token="<unknown>").save_pretrained(folder)


def mean_reward(folder: str, records: list[dict], reward: Callable[[dict, str], float]) -> float:
    """Returns the mean reward of a saved model's samples at temperature 1."""
    args = argparse.Namespace(model=folder, tokenizer=None, seed=0, device="cpu", max_answer=8)
    model, tokenizer = lm_common.load(args)
    answers = lm_common.sample(args, model, tokenizer, [[WORDS.index(word) for word in r["prompt"].split()] for r in records])
    return sum(reward(r, " ".join(WORDS[i] for i in answer if i)) for r, answer in zip(records, answers)) / len(records)


def accuracy(folder: str) -> Measures:
    return {"accuracy": mean_reward(folder, sum_prompts()[-1000:], correct)}


def topic_words(folder: str) -> Measures:
    return {"words on topic": mean_reward(folder, [{"prompt": topic} for topic in TOPICS] * 250, on_topic)}


def stages(measure: Callable[[str], Measures], script: str, *arguments: str) -> Callable[[float, int], Measures]:
    """Returns a variant that runs the script with each of the arguments in turn, and measures the folder `tuned`."""
    def variant(lr: float, seed: int) -> Measures:
        for each in arguments:
            run(script, f"--output tuned {each} --lr {lr} --seed {seed}")
        return measure("tuned")

    return variant


def difficulty_prior() -> Claim:
    prepare("sums", taught_sum, 600)
    first = f"{SUMS} --loss difficulty_prior --solved 0.1 0.9"
    return Claim(accuracy("sums"), (3e-4, 1e-3, 3e-3), {
        "GRPO": stages(accuracy, "lm_grpo.py", f"{SUMS} --steps 24"),
        "filter and weights": stages(accuracy, "lm_grpo.py", f"{first} --steps 24"),
        "and a second stage with hints": stages(accuracy, "lm_grpo.py", f"{first} --steps 18 --output first",
                                                f"{first} --steps 6 --model first --solved 0 0.9 --hint careful")})


def full_step_dpo() -> Claim:
    prepare("sums", taught_sum, 600)
    common = f"{SUMS} --step-end ';' --batch 32 --reward-steps 60 --reward-lr 3e-3 --steps 40"
    return Claim(accuracy("sums"), (1e-4, 3e-4, 1e-3), {
        "DPO": stages(accuracy, "lm_steps.py", f"{common} --loss dpo --hyper '{json.dumps({'beta': 1})}'"),
        "Full-Step-DPO with equal steps": stages(accuracy, "lm_steps.py", f"{common} --hyper '{json.dumps({'temp': 0})}'"),
        "Full-Step-DPO": stages(accuracy, "lm_steps.py", common)})


def degree() -> Claim:
    prepare("topics", taught_topic, 300)
    return Claim(topic_words("topics"), (1e-3, 3e-3, 1e-2), {
        "DPO": stages(topic_words, "lm_preferences.py", PAIRS),
        "DPO with degrees": stages(topic_words, "lm_preferences.py", f"{PAIRS} --loss degree")})


def srpo() -> Claim:
    """Each variant is tuned for the better of its first and its last answers."""
    def revised(folder: str) -> Measures:
        with open(f"{folder}/revisions.jsonl") as file:
            records = list(map(json.loads, file))
        return {name: sum(on_topic(r, r["answers"][i]) for r in records) / len(records) for name, i in (("first answer", 0), ("third revision", 3))}

    prepare("topics", taught_topic, 300)
    return Claim(topic_words("topics"), (1e-3, 3e-3, 1e-2), {
        "DPO": stages(revised, "lm_preferences.py", f"{PAIRS} --revisions 3"),
        "SRPO": stages(revised, "lm_preferences.py", f"{PAIRS} --revisions 3 --loss srpo")}, lambda measures: max(measures.values()))
