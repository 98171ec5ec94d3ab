"""Functions that build the columns of `tributary.loss` from padded tensors.

Gradients flow through them, and padding never reaches the loss.
"""

from typing import Any, Mapping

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
        labels: The class indexes, in the shape of `logits` without its last dimension.
        ignore_index: Examples with this label are left out.
        **columns: Further input tensors, such as `weights`, whose first dimensions are those of the labels.
    """
    keep = labels != ignore_index
    return {
        name: _select(name, x, keep, "labels") for name, x in {"logits": logits, "labels": labels, **columns}.items()
    }


def token_logp(logits: torch.Tensor, tokens: torch.Tensor) -> torch.Tensor:
    """Returns the log-probability of each token, in float32, or in float64 if the logits are float64.

    Args:
        logits: The scores over the vocabulary for each token. For a causal language model, pass `logits[:, :-1]`.
        tokens: The token ids, such as `input_ids[:, 1:]`. Negative ids mark padding, where the result is 0.
    """
    if logits.shape[:-1] != tokens.shape:
        raise Invalid(
            f"logits have the shape {tuple(logits.shape)} and tokens {tuple(tokens.shape)}: "
            "want one row of logits for each token"
        )
    logp = logits.log_softmax(-1, dtype=torch.promote_types(logits.dtype, torch.float32))
    return logp.gather(-1, tokens.clamp(min=0).unsqueeze(-1)).squeeze(-1).masked_fill(tokens < 0, 0)


def answers(mask: torch.Tensor, **columns: Any) -> Columns:
    """Removes prompts and padding from a batch of a language model's answers, and returns a dictionary for a loss.

    Args:
        mask: A boolean tensor of shape (answers, tokens). It is true for an answer's tokens, and false for its prompt
            and padding.
        **columns: The input tensors of the loss. Per-token inputs, such as the log-probabilities `logp` of the model
            and `ref` of the reference model, must have the shape (answers, tokens, …). Other inputs are returned
            unchanged.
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
        chosen_mask, rejected_mask: Boolean tensors of the same shapes as `chosen` and `rejected`, which are false for
            prompt and padding tokens.
        **columns: Further input tensors of the loss. If an input has separate values for the two answers, pass a tuple,
            such as `ref=(ref_chosen, ref_rejected)` for the reference model's log-probabilities. If it has one value
            per pair, pass a single tensor.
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
    logp: torch.Tensor, mask: torch.Tensor, rewards: torch.Tensor, old: torch.Tensor | None = None, **columns: Any
) -> Columns:
    """Returns the input tensors of a loss over several sampled answers per prompt, such as GRPO, as a dictionary.

    Args:
        logp, mask: The tokens' log-probabilities, and a mask that is false for prompt and padding tokens. Both have the
            shape (answers, tokens), with the answers to one prompt in consecutive rows.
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
        **columns: Further tensors of shape (steps, environments, …). PPO needs `values`, `next_values`, `terminated`,
            `truncated` and `old_logp`. Where an episode ends, `next_values` must hold the critic's estimate for that
            episode's final observation, not for the observation after the reset.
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
    """Selects a minibatch of transitions from a rollout, and returns it as a dictionary for the loss.

    The result omits the critic's old `values`. Compute new ones, and pass them as in `loss(batch, values=…)`.

    Args:
        prepared: The result of `Loss.prepare`.
        rows: The indexes of the transitions. Step `t` of environment `e` has the index `e * steps + t`. If the loss
            works on whole sequences, select all steps of each chosen environment in order, and pass
            `episode_steps=steps` to the loss.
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
