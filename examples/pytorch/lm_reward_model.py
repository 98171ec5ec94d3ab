"""The reward model of lm_acecoder.py: a language model's body, with a scalar head on the last token."""

import argparse
import functools
from typing import Any

import torch

import lm_common


def as_prompt(tokenizer: Any, question: Any) -> Any:
    """Returns the question, which for a chat model is a user's message."""
    chat = isinstance(question, str) and getattr(tokenizer, "chat_template", None)
    return [{"role": "user", "content": question}] if chat else question


class RewardModel(torch.nn.Module):
    """It takes over the body of `model`."""

    def __init__(self, model: Any, tokenizer: Any, max_prompt: int) -> None:
        super().__init__()
        self.body, self.head = model.base_model, lm_common.new_head(model, 1)
        self.tokenizer, self.max_prompt = tokenizer, max_prompt

    def forward(self, answered: list[tuple[Any, str]]) -> torch.Tensor:
        """Returns the score of each question and program, read at the end token."""
        starts = [lm_common.prompt_tokens(self.tokenizer, as_prompt(self.tokenizer, question), self.max_prompt) for question, _ in answered]
        programs = [self.tokenizer.encode(program, add_special_tokens=False) + [self.tokenizer.eos_token_id] for _, program in answered]
        batch = lm_common.Sequences(starts, programs, self.body.device)
        return self.head(batch.states(self.body)[batch.last])[:, 0]


@functools.cache
def load(path: str, **options: Any) -> RewardModel:
    """Returns a saved reward model, which is loaded once. `options` are the model, tokenizer, max_prompt and device of its training."""
    with torch.random.fork_rng():  # Loading must not change the caller's random numbers.
        reward_model = RewardModel(*lm_common.load(argparse.Namespace(seed=0, **options)), options["max_prompt"])
    reward_model.load_state_dict(torch.load(path, map_location="cpu"))
    return reward_model.requires_grad_(False)
