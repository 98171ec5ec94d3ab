"""A small character model learns sums from a verifier alone, by GRPO (arXiv:2402.03300).

    tributary broker & tributary serve &
    python3 examples/pytorch/grpo.py & python3 examples/pytorch/grpo.py

Samples follow from seed, rank, step and parameters, and the reference model lies on the
servers: kill a process at any time, and the result is bitwise identical.
"""

import hashlib

import torch
from torch import nn

import tributary

torch.set_num_threads(1)
torch.manual_seed(1)

CHARS, GROUP, ANSWER = "0123456789+=. ", 16, 2  # an answer is a digit and a full stop
PROMPTS = torch.tensor([[CHARS.index(c) for c in f"{a}+{b}="] for a in range(5) for b in range(5)])
LENGTH = PROMPTS.shape[1] + ANSWER
model = nn.Sequential(nn.Embedding(len(CHARS), 16), nn.Flatten(), nn.Linear(16 * LENGTH, 128), nn.ReLU(), nn.Linear(128, len(CHARS)))


def following(text: torch.Tensor) -> torch.Tensor:
    """Log-probabilities of the next character."""
    return model(nn.functional.pad(text, (0, LENGTH - text.shape[1]), value=CHARS.index(" "))).log_softmax(1)


@torch.no_grad()
def complete(text: torch.Tensor, greedy: bool = False) -> torch.Tensor:
    for _ in range(ANSWER):
        p = following(text).exp()
        text = torch.cat([text, p.argmax(1, keepdim=True) if greedy else p.multinomial(1)], 1)
    return text


def log_probabilities(text: torch.Tensor) -> torch.Tensor:
    return torch.cat([following(text[:, :i]).gather(1, text[:, i:i + 1]) for i in range(LENGTH - ANSWER, LENGTH)], 1)


def verify(text: torch.Tensor) -> torch.Tensor:
    return ((text[:, 0] + text[:, 2] == text[:, 4]) & (text[:, 5] == CHARS.index("."))).float()


opt = tributary.Optimizer(model, "pytorch-sums", rule="adamw", lr=3e-3, steps=300, ranks=2,
                          settings={"optimizer": {"shadow": {"reference": True, "rate": 1, "every": 100}}})
while not opt.ended:
    opt.seed_unit()
    prompts = PROMPTS[torch.randint(len(PROMPTS), (len(PROMPTS),))]  # each rank has its own batch
    text = complete(prompts.repeat_interleave(GROUP, 0))
    reward = verify(text).view(-1, GROUP)
    advantage = (reward - reward.mean(1, keepdim=True)) / (reward.std(1, keepdim=True) + 1e-8)
    logp = log_probabilities(text)
    with opt.shadow():
        reference = log_probabilities(text)
    divergence = (reference - logp).exp() - 1 - (reference - logp)
    loss = (0.3 * divergence - advantage.view(-1, 1) * logp).mean()  # one update per sample: no ratio to clip
    if opt.unit[0] == 0 and opt.version % 50 == 0:
        print(f"version {opt.version}: reward {reward.mean():.2f}", flush=True)
    opt.zero_grad()
    loss.backward()
    opt.step(loss=loss)

digest = hashlib.sha256(nn.utils.parameters_to_vector(model.parameters()).detach().numpy().tobytes()).hexdigest()
print(f"{verify(complete(PROMPTS, greedy=True)).sum():.0f} of {len(PROMPTS)} sums are right; digest {digest[:16]}")
