"""Functions that build the columns of `tributary.loss` from padded tensors.

Gradients flow through them, and padding never reaches the loss.
"""

from typing import Any, Mapping, Optional

import torch

from .errors import Invalid

Columns = dict[str, Any]

# Columns of losses over answers that have a row for each token. All others have one for each answer or pair.
PER_TOKEN = frozenset(
    "logp ref old initial sampler logits ref_logits token token_reward turn step_reward step_label segment_advantage "
    "value old_value next_value q target_q".split()
)


def classes(logits: torch.Tensor, labels: torch.Tensor, ignore_index: int = -100, **columns: torch.Tensor) -> Columns:
    """Returns the input tensors of a classification loss, as a dictionary.

    Args:
        logits: A tensor of shape (…, classes).
        labels: A tensor of shape (…).
        ignore_index: Examples with this label are left out.
        **columns: Further input tensors, such as `weights`, whose first dimensions are those of the labels.
    """
    keep = labels != ignore_index
    return {
        name: _select(name, x, keep, "labels") for name, x in {"logits": logits, "labels": labels, **columns}.items()
    }


def token_logp(logits: torch.Tensor, tokens: torch.Tensor) -> torch.Tensor:
    """Returns the log-probability of each token, in float32 or better.

    Args:
        logits: The scores over the vocabulary for each token. For a causal language model, pass `logits[:, :-1]`.
        tokens: The tokens, such as `input_ids[:, 1:]`. Negative ones count as padding and get 0.
    """
    if logits.shape[:-1] != tokens.shape:
        raise Invalid(
            f"logits have the shape {tuple(logits.shape)} and tokens {tuple(tokens.shape)}: "
            "want one row of logits for each token"
        )
    logp = logits.log_softmax(-1, dtype=torch.promote_types(logits.dtype, torch.float32))
    return logp.gather(-1, tokens.clamp(min=0).unsqueeze(-1)).squeeze(-1).masked_fill(tokens < 0, 0)


def answers(mask: torch.Tensor, **columns: Any) -> Columns:
    """Returns the input tensors of a loss over a language model's padded answers, as a dictionary.

    Args:
        mask: Has the shape (answers, tokens). It is true for an answer's tokens, and false for its prompt and padding.
        **columns: Input tensors with a value per token, such as `logp` and `ref`, have the first dimensions of `mask`.
            Other tensors are returned unchanged.
    """
    if mask.dim() != 2:
        raise Invalid(f"the mask has the shape {tuple(mask.shape)}: want (answers, tokens)")
    keep = mask.bool()
    out = {
        name: _select(name, x, keep, "the mask") if name in PER_TOKEN else x
        for name, x in columns.items()
        if x is not None
    }
    return {**out, "answer": keep.nonzero()[:, 0], "len": keep.sum(1)}


def pairs(
    chosen: torch.Tensor, rejected: torch.Tensor, chosen_mask: torch.Tensor, rejected_mask: torch.Tensor, **columns: Any
) -> Columns:
    """Returns the input tensors of a preference loss, such as DPO, as a dictionary.

    Args:
        chosen, rejected: The log-probabilities of the tokens of both answers, of shape (pairs, tokens).
        chosen_mask, rejected_mask: Their masks, as for `answers`.
        **columns: Pass an input with values per token or per answer as a tuple of tensors for the chosen and the
            rejected answers, such as `ref=(ref_chosen, ref_rejected)`. Pass an input with one value per pair as a
            single tensor.
    """
    n = len(chosen_mask)
    if len(rejected_mask) != n:
        raise Invalid(
            f"there are {n} chosen answers and {len(rejected_mask)} rejected ones: want one of each for every pair"
        )
    both = {
        name: x
        for name, x in {"logp": (chosen, rejected), **columns}.items()
        if isinstance(x, tuple) or (name in PER_TOKEN and x is not None)
    }
    for name, x in both.items():
        if not isinstance(x, tuple) or len(x) != 2:
            raise Invalid(f"{name} belongs to both answers of a pair: want a tuple, {name}=(of_chosen, of_rejected)")
    first, second = (
        answers(mask, **{name: x[side] for name, x in both.items()})
        for side, mask in enumerate((chosen_mask, rejected_mask))
    )
    second["answer"] = second["answer"] + n
    joined = {name: torch.cat([torch.as_tensor(x), torch.as_tensor(second[name])]) for name, x in first.items()}
    return {**columns, **joined, "chosen": torch.arange(n), "rejected": torch.arange(n, 2 * n)}


def groups(
    logp: torch.Tensor, mask: torch.Tensor, rewards: torch.Tensor, old: Optional[torch.Tensor] = None, **columns: Any
) -> Columns:
    """Returns the input tensors of a loss over several sampled answers per prompt, such as GRPO, as a dictionary.

    Args:
        logp, mask: Tensors of shape (answers, tokens), with the answers to one prompt in consecutive rows.
        rewards: A tensor of shape (prompts, answers per prompt).
        old: The tokens' log-probabilities under the model that sampled the answers, by default those of `logp`.
        **columns: Further input tensors, as for `answers`.
    """
    rewards = torch.as_tensor(rewards)
    if rewards.dim() != 2 or rewards.numel() != len(mask):
        raise Invalid(
            f"rewards have the shape {tuple(rewards.shape)}: "
            f"want (prompts, answers per prompt) for the {len(mask)} answers of the mask"
        )
    group = torch.arange(len(rewards)).repeat_interleave(rewards.shape[1])
    return answers(
        mask,
        logp=logp,
        old=(logp if old is None else old).detach(),
        reward=rewards.detach().flatten(),
        group=group,
        **columns,
    )


def rollout(rewards: torch.Tensor, **columns: torch.Tensor) -> Columns:
    """Returns the detached tensors of a reinforcement-learning rollout, as a dictionary for `Loss.prepare`.

    Args:
        rewards: A tensor of shape (steps, environments).
        **columns: Tensors whose first dimensions are those of `rewards`. PPO needs `values`, `next_values`,
            `terminated`, `truncated` and `old_logp`. Where an episode ends, `next_values` is the value of its final
            observation.
    """
    if rewards.dim() != 2:
        raise Invalid(f"rewards have the shape {tuple(rewards.shape)}: want (steps, environments)")
    for name, x in columns.items():
        _check_shape(name, x, rewards, "rewards")
    return {
        **{name: x.detach().transpose(0, 1).flatten(0, 1) for name, x in {"rewards": rewards, **columns}.items()},
        "episode_steps": len(rewards),
    }


def minibatch(prepared: Mapping[str, Any], rows: torch.Tensor) -> Columns:
    """Returns the selected transitions of a rollout, without `values`: recompute those with the current critic.

    Args:
        prepared: The result of `Loss.prepare`.
        rows: The indexes of the transitions. If the loss takes `episode_steps`, select whole sequences in order, and
            pass `episode_steps` to the loss again.
    """
    return {
        name: x[rows]
        for name, x in prepared.items()
        if isinstance(x, torch.Tensor) and x.dim() > 0 and name != "values"
    }


def _check_shape(name: str, x: torch.Tensor, like: torch.Tensor, what: str) -> None:
    if x.shape[: like.dim()] != like.shape:
        raise Invalid(
            f"{name} has the shape {tuple(x.shape)}: want it to begin with the shape of {what}, {tuple(like.shape)}"
        )


def _select(name: str, x: torch.Tensor, keep: torch.Tensor, what: str) -> torch.Tensor:
    _check_shape(name, x, keep, what)
    return x[keep.to(x.device)]
