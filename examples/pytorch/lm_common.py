"""What lm_preferences.py and lm_grpo.py share: options, the model, tokens and the columns of a loss."""

import argparse
import hashlib
import json
import os
import sys
from typing import Any, Optional, Sequence

import torch
import transformers

import lm_data
import tributary


def options(description: Optional[str], loss: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--model", required=True, help="folder of a Hugging Face causal language model, or a config .json for random weights")
    parser.add_argument("--tokenizer", help="folder of the tokenizer (default: the model's; with a config, one token per byte)")
    parser.add_argument("--loss", default=loss, help="a name from `tributary rules --objective` (default: %(default)s)")
    parser.add_argument("--hyper", type=json.loads, default={}, help="""the loss's hyperparameters as JSON, such as '{"beta": 0.5}'""")
    parser.add_argument("--job", default=os.environ.get("TRIBUTARY_JOB"), help="name of the job (default: lm-LOSS)")
    parser.add_argument("--ranks", type=int, help="data streams, each with one batch per step (default: one for each process of the launcher)")
    parser.add_argument("--steps", type=int, default=1000)
    parser.add_argument("--batch", type=int, default=8, help="lines of the file per rank and step")
    parser.add_argument("--lr", type=float, default=1e-6, help="the default suits a pretrained model; random weights need about 1e-3")
    parser.add_argument("--max-prompt", type=int, default=256, help="a longer prompt keeps its last tokens")
    parser.add_argument("--max-answer", type=int, default=256, help="a longer answer keeps its first tokens")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--device", default="cpu")
    parser.add_argument("--output", help="folder for the trained model and its tokenizer")
    return parser


def read_lines(path: str, keys: Sequence[str]) -> list[dict]:
    """Returns the records of a data file, which must have text or a list of messages under each of the keys."""
    return [{**record, **{key: lm_data.text_or_messages(place, record, key) for key in keys}} for place, record in lm_data.read(path)]


def make_loss(args: argparse.Namespace, available: set[str]) -> Any:
    """Returns the chosen loss, if the script can supply all its columns."""
    try:
        loss = tributary.loss(args.loss, **args.hyper)
    except tributary.Invalid as e:
        sys.exit(str(e))
    missing = [c for c in loss.columns if c not in available | {"logp", "logits", "token", "ref", "ref_logits", "answer", "len"}]
    if missing:
        sys.exit(f"{args.loss} needs {', '.join(missing)}, which this script does not have: add them, or choose another --loss")
    return loss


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


class Sequences:
    """Prompts with their answers, padded on the right. `mask` marks the answers' positions in `tokens`, which are the tokens to predict."""

    def __init__(self, prompts: list[list[int]], answers: list[list[int]], device: str) -> None:
        rows = [torch.tensor(p + a) for p, a in zip(prompts, answers)]
        self.ids = torch.nn.utils.rnn.pad_sequence(rows, batch_first=True).to(device)
        position = torch.arange(self.ids.shape[1], device=device)
        self.attention = position < torch.tensor([len(row) for row in rows], device=device)[:, None]
        self.tokens = self.ids[:, 1:]
        self.mask = (self.attention & (position >= torch.tensor([len(p) for p in prompts], device=device)[:, None]))[:, 1:]

    def score(self, model: Any) -> tuple[torch.Tensor, torch.Tensor]:
        """Returns the log-probabilities of `tokens`, and the logits."""
        logits = model(input_ids=self.ids, attention_mask=self.attention.long(), use_cache=False).logits[:, :-1]
        return tributary.columns.token_logp(logits, self.tokens), logits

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
    if args.output and os.environ.get("TRIBUTARY_LOCAL_RANK", os.environ.get("LOCAL_RANK", "0")) == "0":
        model.save_pretrained(args.output)
        tokenizer.save_pretrained(args.output)
    digest = hashlib.sha256()
    for p in model.parameters():
        digest.update(p.detach().cpu().numpy().tobytes())
    print(f"digest {digest.hexdigest()[:16]}")
