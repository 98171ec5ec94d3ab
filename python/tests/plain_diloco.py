"""DiLoCo with fragments as a plain torch loop, driven by the decisions of a real run.

It uses nothing of tributary. Updates and commits are float32.
"""

import copy
from typing import Any, Callable

import torch


class Nesterov:
    """The servers' float32 operations: sgd with nesterov or, with a period, delayed_nesterov."""

    def __init__(self, w: torch.Tensor, period: int = 1) -> None:
        self.w, self.m, self.delta, self.t, self.period = w, torch.zeros_like(w), torch.zeros_like(w), 0, period

    def step(self, g: torch.Tensor) -> None:
        self.t, self.delta, ahead = self.t + 1, self.delta + g, 0.0
        if self.t % self.period == 0:
            self.m, self.delta, ahead = 0.9 * self.m + 1 / self.period * self.delta, torch.zeros_like(g), 0.9
        self.w = self.w - 0.7 * (ahead * self.m + 1 / self.period * g)


class TorchNesterov:
    """The same by torch's optimizer."""

    def __init__(self, w: torch.Tensor) -> None:
        self.w, self.sgd = w, torch.optim.SGD([w], lr=0.7, momentum=0.9, nesterov=True)

    def step(self, g: torch.Tensor) -> None:
        self.w.grad = g
        self.sgd.step()


def vector(model: torch.nn.Module) -> torch.Tensor:
    return torch.cat([p.detach().reshape(-1) for p in model.parameters()])


def journals(decisions: list[dict]) -> dict[int, list[dict]]:
    """All recorded actions of each process."""
    out: dict[int, list[dict]] = {}
    for d in decisions:
        for member, u in zip(d.get("ranks", ()), d.get("updates", ())):
            actions = out.setdefault(member["inc"], out.get(u.get("parent"), [])[:u["first"]])
            actions += u["actions"][len(actions) - u["first"]:]
    return out


def replay(decisions: list[dict], make: Callable, step: Callable, chunk: int, fragments: int,
           outer: Callable = Nesterov, align: str = "shift", mix: float = 0.5) -> torch.Tensor:
    """The last parameters. make() returns the first model and its inner optimizer;
    step(model, inner, streams) makes an inner step on pairs of rank and position."""
    w = vector(make()[0])
    masks = [torch.arange(len(w)) // chunk % fragments == q for q in range(fragments)]
    committed: dict[tuple, torch.Tensor] = {}  # by timeline, fragment and version
    updates: dict[tuple, torch.Tensor] = {}  # by process and the same

    def learner(actions: list[dict]) -> Any:
        (model, inner), steps = make(), 0
        streams: list = []
        sent: dict[int, torch.Tensor] = {}
        for a in actions:
            for steps in range(steps + 1, a["at"] + 1):
                step(model, inner, streams)
                streams = [(rank, at + 1) for rank, at in streams]
            if a["do"] == "read":
                streams = a.get("streams", [])
                continue
            q = a.get("fragment", 0)
            version = a["timeline"], q, a.get("version", 0)
            x, c, mask = vector(model), committed[version], masks[q]
            if a["do"] == "send":
                updates[a["run"], version] = g = c - x[mask]
                sent[q] = c - g
                yield
                continue
            s = sent.pop(q, x[mask]) if align == "shift" else x[mask]
            x[mask] = c if a["do"] == "load" or align == "replace" else x[mask] + (1 - mix) * (c - s)
            for p, values in zip(model.parameters(), x.split([p.numel() for p in model.parameters()])):
                p.data.copy_(values.view_as(p))

    learners = {run: learner(actions) for run, actions in journals(decisions).items()}
    checkpoints = {(0, 0): [outer(w[mask]) for mask in masks]}
    for d in decisions:
        timeline, t = d.get("timeline", 0), d.get("step", 0)
        version, q = divmod(t, fragments)
        if d["kind"] == "begin":
            servers = copy.deepcopy(checkpoints[d.get("cut_timeline", 0), t])
            committed.update({(timeline, q, version): s.w.clone() for q, s in enumerate(servers)})
        elif d["kind"] == "close":
            weights = [u["tokens"] ** 2 / max(u["steps"], 1) for u in d["updates"]]
            g = torch.zeros_like(servers[q].w)
            for member, weight in zip(d["ranks"], weights):
                key = member["inc"], (timeline, q, version)
                while key not in updates:
                    next(learners[member["inc"]])
                g += weight / (sum(weights) or 1) * updates[key]
            if sum(weights) > 0:
                servers[q].step(g)
            elif isinstance(servers[q], Nesterov):
                servers[q].t += 1
            committed[timeline, q, version + 1] = servers[q].w.clone()
            checkpoints[timeline, t + 1] = copy.deepcopy(servers)
    for mask, s in zip(masks, servers):
        w[mask] = s.w
    return w
