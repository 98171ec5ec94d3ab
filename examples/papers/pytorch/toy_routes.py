"""Compares the two baselines of rl4co.py on its own environments."""

import functools
import itertools
import re

import torch

from toy_runs import Claim, Measures, run

REPORTED = ("trained", "0 samples", "1600 samples", "6400 samples", "twice the nodes", "clustered")


def shortest_tours(instances: torch.Tensor) -> torch.Tensor:
    """Returns the length of each instance's best tour, by enumeration."""
    tours = torch.tensor([(0, *order, 0) for order in itertools.permutations(range(1, instances.shape[1]))])
    return torch.stack([torch.cdist(x, x)[tours[:, :-1], tours[:, 1:]].sum(1).min() for x in instances[..., :2]])


def costs(env: str, baseline: str, lr: float, seed: int) -> Measures:
    variables = run("rl4co.py", f"--env {env} --baseline {baseline} --lr {lr} --seed {seed}")
    printed = dict(re.findall(r"(.+?)(?: per rank)?: cost (.+)", variables["printed"]))
    measures = {name: float(printed[name]) for name in REPORTED}
    if env == "tours":
        measures["optimum"] = shortest_tours(variables["held_out"]["trained"]).mean().item()
    return measures


def baselines(env: str) -> Claim:
    variants = {baseline: functools.partial(costs, env, baseline) for baseline in ("shared", "rollout")}
    return Claim({}, (1e-3, 3e-3, 1e-2), {**variants}, lambda measures: -measures["trained"])


def rl4co_tours() -> Claim:
    return baselines("tours")


def rl4co_deliveries() -> Claim:
    return baselines("deliveries")
