"""A DPO step through tributary.loss against the same loss written in torch: `make bench-loss`.

The model is a causal transformer of 10 M parameters. A step is the forward and backward pass and AdamW's update; the reference's
log-probabilities are given. Both versions run interleaved on the same batch, and the result is the ratio of their median times.
"""

import argparse
import statistics
import time

import torch
import torch.nn.functional as F
from torch import nn

import tributary

VOCABULARY, WIDTH, PAIRS, TOKENS, BETA = 6700, 256, 4, 64, 0.1


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=20)
    turns = parser.parse_args().turns
    torch.manual_seed(0)
    embedding, head = nn.Embedding(VOCABULARY, WIDTH), nn.Linear(WIDTH, VOCABULARY)
    body = nn.TransformerEncoder(nn.TransformerEncoderLayer(WIDTH, 4, 1088, dropout=0.0, batch_first=True), 8)
    parameters = list(nn.ModuleList([embedding, body, head]).parameters())
    optimizer = torch.optim.AdamW(parameters, lr=0.0)  # The weights stay, so both versions see the same ones.
    ids, causal = torch.randint(VOCABULARY, (2 * PAIRS, TOKENS + 1)), torch.full((TOKENS, TOKENS), -torch.inf).triu(1)
    mask = (torch.arange(TOKENS) >= 16) & (torch.arange(TOKENS) < torch.randint(32, TOKENS + 1, (2 * PAIRS, 1)))

    def log_probabilities() -> torch.Tensor:
        return tributary.columns.token_logp(head(body(embedding(ids[:, :-1]), causal)), ids[:, 1:])

    ref = log_probabilities().detach() + torch.randn(mask.shape) / 4
    dpo = tributary.loss("dpo", beta=BETA)

    def ours(logp: torch.Tensor) -> torch.Tensor:
        return dpo(
            tributary.columns.pairs(
                logp[:PAIRS], logp[PAIRS:], mask[:PAIRS], mask[PAIRS:], ref=(ref[:PAIRS], ref[PAIRS:])
            )
        )

    def plain(logp: torch.Tensor) -> torch.Tensor:
        gain = ((logp - ref) * mask).sum(1)
        return -F.logsigmoid(BETA * (gain[:PAIRS] - gain[PAIRS:])).mean()

    times: dict = {ours: [], plain: []}
    results = {}
    for turn in range(turns + 1):
        for loss in (ours, plain) if turn % 2 else (plain, ours):
            start = time.perf_counter()
            optimizer.zero_grad()
            value = loss(log_probabilities())
            value.backward()
            optimizer.step()
            times[loss].append(time.perf_counter() - start)
            if turn == 0:  # the warm-up
                results[loss] = value.item(), torch.cat([p.grad.flatten() for p in parameters if p.grad is not None])
    (value_ours, grad_ours), (value_plain, grad_plain) = results[ours], results[plain]
    off = abs(value_ours - value_plain), ((grad_ours - grad_plain).norm() / grad_plain.norm()).item()
    with_ours, with_plain = (statistics.median(times[loss][1:]) for loss in (ours, plain))
    print(
        f"{len(grad_plain) / 1e6:.1f} M parameters, {PAIRS} pairs of {TOKENS} tokens, torch {torch.__version__}, "
        f"medians of {turns} steps"
    )
    print(
        f"tributary.loss {1e3 * with_ours:.1f} ms, torch {1e3 * with_plain:.1f} ms, ratio {with_ours / with_plain:.3f}"
    )
    print(f"the losses differ by {off[0]:.1e}, and the gradients by {off[1]:.1e} of their norm")
    if max(off) > 1e-5:
        raise SystemExit("the results differ by more than 1e-5")


if __name__ == "__main__":
    main()
