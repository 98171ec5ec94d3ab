"""What the scripts for language models share: options, the model, tokens, sampling and the columns of a loss."""

import argparse
import math
import os
import sys
from typing import Any, Callable, Optional, Sequence

import torch
import transformers

import lm_data
import script_common
import tributary


def options(description: Optional[str], loss: Optional[str]) -> argparse.ArgumentParser:
    """Returns the common options. With a default loss, they include --loss and --hyper."""
    parser = script_common.options(description, steps=1000, batch=8, lr=1e-6)
    if loss:
        script_common.loss_options(parser, loss)
    parser.add_argument("--model", required=True, help="folder of a Hugging Face causal language model, or a config .json for random weights")
    parser.add_argument("--tokenizer", help="folder of the tokenizer (default: the model's; with a config, one token per byte)")
    parser.add_argument("--max-prompt", type=int, default=256, help="a longer prompt keeps its last tokens")
    parser.add_argument("--max-answer", type=int, default=256, help="a longer answer keeps its first tokens")
    parser.add_argument("--output", help="folder for the trained model and its tokenizer")
    return parser


def reward_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--data", required=True, help="JSON-lines file with the key prompt")
    parser.add_argument("--reward", required=True, metavar="FILE.py:FUNCTION", help="function of a line's object and an answer's text")
    parser.add_argument("--group", type=int, default=8, help="answers sampled for each prompt")
    parser.add_argument("--correct", type=float, default=1.0, metavar="REWARD", help="an answer with this reward or more is correct (default: 1)")


def read_lines(path: str, keys: Sequence[str]) -> list[dict]:
    """Returns the records of a data file, which must have text or a list of messages under each of the keys."""
    return [{**record, **{key: lm_data.text_or_messages(place, record, key) for key in keys}} for place, record in lm_data.read(path)]


def make_loss(args: argparse.Namespace, available: set[str]) -> Any:
    """Returns the chosen loss, if the script can supply all its columns."""
    return script_common.make_loss(args, available | {"logp", "logits", "token", "ref", "ref_logits", "answer", "len"})


def load(args: argparse.Namespace) -> tuple[Any, Any]:
    """Returns the model and the tokenizer. Dropout is off, so that the policy equals its reference at the start."""
    torch.manual_seed(args.seed)
    from_config = args.model.endswith(".json")
    if from_config and not os.path.isfile(args.model):
        sys.exit(f"--model {args.model}: there is no such file")
    if from_config:
        model = transformers.AutoModelForCausalLM.from_config(transformers.AutoConfig.from_pretrained(args.model))
    else:
        model = transformers.AutoModelForCausalLM.from_pretrained(args.model)
    bytewise = from_config and not args.tokenizer
    tokenizer = transformers.ByT5Tokenizer(extra_ids=0) if bytewise else transformers.AutoTokenizer.from_pretrained(args.tokenizer or args.model)
    if len(tokenizer) > model.get_input_embeddings().num_embeddings:
        sys.exit(f"the tokenizer has {len(tokenizer)} tokens, more than the model: raise vocab_size in the config, or choose another --tokenizer")
    if tokenizer.eos_token_id is None:
        sys.exit("the tokenizer has no end-of-sequence token: choose another --tokenizer")
    return model.float().to(args.device).eval(), tokenizer


def optimizer(args: argparse.Namespace, model: Any, shadow: Optional[dict]) -> Any:
    """Joins the job. With a shadow, the servers keep the reference model."""
    job = args.job or "lm-" + args.loss
    return tributary.Optimizer(model, job, rule="adamw", lr=args.lr, weight_decay=0.0, steps=args.steps, **({"ranks": args.ranks} if args.ranks else {}),
                               settings={"optimizer": {"clip": {"norm": 1.0}, **({"shadow": shadow} if shadow else {})}})


def prompt_tokens(tokenizer: Any, text: Any, limit: int, chat: bool = False) -> list[int]:
    """Returns the tokens of a text or of a list of messages. With `chat`, the text is from a chat template, which has added the special tokens."""
    if isinstance(text, list):
        text, chat = lm_data.chat_text(tokenizer, text, True), True
    start = [] if chat or tokenizer.bos_token_id is None else [tokenizer.bos_token_id]
    return start + tokenizer.encode(text, add_special_tokens=False)[-limit:] or [tokenizer.eos_token_id]


def text_of(tokenizer: Any, tokens: list[int]) -> str:
    return tokenizer.decode([token for token in tokens if token < len(tokenizer)], skip_special_tokens=True)


def sample(args: argparse.Namespace, model: Any, tokenizer: Any, starts: list[list[int]]) -> list[list[int]]:
    """Returns an answer to each prompt, up to and including its end token."""
    end, width, own_settings = tokenizer.eos_token_id, max(map(len, starts)), model.generation_config
    ids = torch.tensor([[end] * (width - len(s)) + s for s in starts], device=args.device)
    attention = torch.tensor([[0] * (width - len(s)) + [1] * len(s) for s in starts], device=args.device)
    # The losses assume samples of the policy itself, so the model's own settings for generation, such as top-k, must not apply.
    model.generation_config = transformers.GenerationConfig(do_sample=True, top_k=0, max_new_tokens=args.max_answer, eos_token_id=end, pad_token_id=end)
    rows = model.generate(input_ids=ids, attention_mask=attention)[:, width:].tolist()
    model.generation_config = own_settings
    return [row[:row.index(end) + 1] if end in row else row for row in rows]


def sample_groups(args: argparse.Namespace, model: Any, tokenizer: Any, starts: list[list[int]], size: int) -> list[list[list[int]]]:
    """Returns `size` answers to each prompt, sampled in batches. The caller seeds torch, so that all processes get the same answers."""
    answers: list[list[int]] = []
    for i in range(0, len(starts), args.batch):
        if i % (10 * args.batch) == 0 and script_common.saves():
            print(f"sampling answers: prompt {i + 1} of {len(starts)}", flush=True)
        answers += sample(args, model, tokenizer, [s for s in starts[i:i + args.batch] for _ in range(size)])
    return [answers[i:i + size] for i in range(0, len(answers), size)]


def reward_function(args: argparse.Namespace) -> Callable[[dict, str], float]:
    """Checks the options of `reward_options`, and returns the user's function with a check of its results."""
    if args.group < 2:
        sys.exit(f"--group {args.group}: want 2 or more, because an answer is compared with the others to its prompt")
    return checked_reward(args.reward, script_common.defined("--reward", args.reward))


def checked_reward(name: str, reward_of: Callable[[dict, str], Any]) -> Callable[[dict, str], float]:
    """Returns a user's reward function with a check of its results."""
    def reward(record: dict, text: str) -> float:
        value = reward_of(record, text)
        if not hasattr(value, "__float__") or not math.isfinite(value):
            sys.exit(f"{name} returned {value!r} for the answer {text!r} to {record['prompt']!r}: want a finite number")
        return float(value)

    return reward


def new_head(model: Any, outputs: int) -> torch.nn.Module:
    """Returns a linear layer for the result of `Sequences.states`."""
    return torch.nn.Linear(model.get_output_embeddings().weight.shape[1], outputs).to(model.device)


class Sequences:
    """Prompts with their answers, padded on the right. `mask` marks the answers' positions in `tokens`, which are the tokens to predict.
    `last` is the index of each answer's last position there."""

    def __init__(self, prompts: list[list[int]], answers: list[list[int]], device: str) -> None:
        rows = [torch.tensor(p + a) for p, a in zip(prompts, answers)]
        self.ids = torch.nn.utils.rnn.pad_sequence(rows, batch_first=True).to(device)
        position = torch.arange(self.ids.shape[1], device=device)
        self.attention = position < torch.tensor([len(row) for row in rows], device=device)[:, None]
        self.tokens = self.ids[:, 1:]
        self.mask = (self.attention & (position >= torch.tensor([len(p) for p in prompts], device=device)[:, None]))[:, 1:]
        self.last = torch.arange(len(rows), device=device), self.attention[:, 1:].sum(1) - 1

    def score(self, model: Any) -> tuple[torch.Tensor, torch.Tensor]:
        """Returns the log-probabilities of `tokens`, and the logits."""
        logits = model(input_ids=self.ids, attention_mask=self.attention.long(), use_cache=False).logits[:, :-1]
        return tributary.columns.token_logp(logits, self.tokens), logits

    def states(self, body: Any) -> torch.Tensor:
        """Returns the last hidden state after each of `tokens`. `body` is the `base_model` of a language model."""
        return body(input_ids=self.ids, attention_mask=self.attention.long(), use_cache=False).last_hidden_state[:, 1:]

    def columns(self, model: Any, opt: Any, wanted: Sequence[str], reference: bool) -> dict[str, torch.Tensor]:
        """Returns logp, and those of the policy's and the reference's other padded columns that are wanted."""
        found = {"token": self.tokens}
        if reference:
            with opt.shadow():
                found["ref"], found["ref_logits"] = self.score(model)
        logp, found["logits"] = self.score(model)
        return {"logp": logp, **{name: x for name, x in found.items() if name in wanted}}


def finish(args: argparse.Namespace, model: Any, tokenizer: Any) -> None:
    """Saves the trained model, and prints a digest by which runs can be compared."""
    if args.output and script_common.saves():
        model.save_pretrained(args.output)
        tokenizer.save_pretrained(args.output)
    script_common.print_digest(model)
