"""Trains a policy by PPO (arXiv:1707.06347) on an environment with Gymnasium's interface.

    tributary run -n 2 examples/pytorch/ppo.py --env CartPole-v1          # needs the package gymnasium
    tributary run -n 2 examples/pytorch/ppo.py --env my_env.py:MyEnv

Observations are arrays of numbers, and actions are discrete or continuous. Each rank samples its own rollouts, with the copy of the policy
that the servers take before each rollout. Every rollout begins with a seeded reset, so another process can repeat it, and a killed process
changes no bit of the result. Choose --rollout-steps long enough to reach the late states of an episode.
"""

import argparse
import hashlib
import os
import runpy
import sys
from typing import Any

import numpy as np
import torch
from torch import nn

import tributary

parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("--env", default="CartPole-v1", help="a Gymnasium id, or FILE.py:NAME of a class or function that makes an environment")
parser.add_argument("--job", default=os.environ.get("TRIBUTARY_JOB", "ppo"))
parser.add_argument("--ranks", type=int, default=2, help="data streams, each with its own rollouts")
parser.add_argument("--rollouts", type=int, default=30)
parser.add_argument("--rollout-steps", type=int, default=512)
parser.add_argument("--epochs", type=int, default=8, help="passes over each rollout")
parser.add_argument("--minibatches", type=int, default=4, help="updates per pass")
parser.add_argument("--lr", type=float, default=1e-3)
parser.add_argument("--seed", type=int, default=0)
parser.add_argument("--drop", type=float, default=0, metavar="SHARE", help="the share of samples that D-PPO drops")
args = parser.parse_args()
if not 0 <= args.drop <= 0.9:
    sys.exit(f"--drop {args.drop}: want a share from 0 to 0.9")


def make_environment() -> Any:
    path, _, name = args.env.rpartition(":")
    if path.endswith(".py"):
        make = runpy.run_path(path).get(name) if os.path.isfile(path) else None
        return make() if make else sys.exit(f"--env {args.env}: want a file that exists and a name that it defines")
    try:
        import gymnasium
    except ImportError:
        sys.exit(f"--env {args.env} needs the package gymnasium: install it, or pass --env FILE.py:NAME")
    return gymnasium.make(args.env)


def network(inputs: int, outputs: int) -> nn.Module:
    return nn.Sequential(nn.Linear(inputs, 64), nn.Tanh(), nn.Linear(64, 64), nn.Tanh(), nn.Linear(64, outputs))


class Agent(nn.Module):
    """A categorical or Gaussian policy, and a critic."""

    def __init__(self, inputs: int, space: Any) -> None:
        super().__init__()
        outputs = int(space.n if hasattr(space, "n") else np.prod(space.shape))
        self.actor, self.critic = network(inputs, outputs), network(inputs, 1)
        self.log_std = None if hasattr(space, "n") else nn.Parameter(torch.zeros(outputs))

    def policy(self, observations: torch.Tensor) -> Any:
        if self.log_std is None:
            return torch.distributions.Categorical(logits=self.actor(observations))
        return torch.distributions.Independent(torch.distributions.Normal(self.actor(observations), self.log_std.exp()), 1)


def vector(observation: Any) -> torch.Tensor:
    return torch.tensor(np.asarray(observation, dtype=np.float32)).flatten()


@torch.no_grad()
def play(seed: int, steps: int) -> dict[str, torch.Tensor]:
    """Returns the steps of a rollout, as tensors of the shape (steps, 1 environment, …)."""
    torch.manual_seed(seed)
    space, rows = env.action_space, []
    observation = vector(env.reset(seed=seed)[0])
    for _ in range(steps):
        action = agent.policy(observation).sample()
        sent = action.item() if agent.log_std is None else np.clip(action.numpy().reshape(space.shape), space.low, space.high)
        following, reward, terminated, truncated, _ = env.step(sent)
        rows.append({"observations": observation, "actions": action, "next_observations": vector(following), "rewards": torch.tensor(float(reward)),
                     "terminated": torch.tensor(bool(terminated)), "truncated": torch.tensor(bool(truncated))})
        observation = vector(env.reset()[0] if terminated or truncated else following)
    return {name: torch.stack([row[name] for row in rows]).unsqueeze(1) for name in rows[0]}


def mean_return(steps: dict[str, torch.Tensor]) -> float:
    """Returns the mean return of the finished episodes, or the return so far if none has finished."""
    ends = (steps["terminated"] | steps["truncated"]).flatten().nonzero().flatten().tolist() or [len(steps["rewards"]) - 1]
    return steps["rewards"][:ends[-1] + 1].sum().item() / len(ends)


def collect(rank: int, number: int) -> tuple[dict[str, Any], list[torch.Tensor]]:
    """Returns a rank's rollout with its advantages, and the rows of each of its minibatches."""
    with opt.shadow():
        steps = play(int(np.random.SeedSequence([args.seed, rank, number]).generate_state(1)[0]), args.rollout_steps)
        x = steps["observations"]
        rollout = tributary.columns.rollout(**steps, old_logp=agent.policy(x).log_prob(steps["actions"]), values=agent.critic(x),
                                            next_values=agent.critic(steps["next_observations"]))
    if rank == 0:
        print(f"rollout {number}: return {mean_return(steps):.1f}", flush=True)
    return ppo.prepare(rollout), [rows for _ in range(args.epochs) for rows in torch.randperm(args.rollout_steps).tensor_split(args.minibatches)]


def kept_rows(surrogate: torch.Tensor, share: float) -> torch.Tensor:
    """Returns the mask of D-PPO (arXiv:2310.20380, recalled): it drops the lowest pairwise terms of each sign."""
    pairwise = surrogate * (surrogate.sum() - surrogate)
    ascending = pairwise.sort(stable=True).indices
    keep = torch.ones_like(surrogate, dtype=torch.bool)
    for rows in (ascending[pairwise[ascending] < 0], ascending[pairwise[ascending] >= 0]):
        keep[rows[:int(share * len(rows))]] = False
    return keep


torch.set_num_threads(1)
torch.manual_seed(args.seed)
env = make_environment()
agent = Agent(len(vector(env.reset(seed=args.seed)[0])), env.action_space)
ppo = tributary.loss("ppo", ent_coef=0.01, continuous=agent.log_std is not None)
updates = args.epochs * args.minibatches  # for each rollout
opt = tributary.Optimizer(agent, args.job, rule="adam", lr=args.lr, steps=args.rollouts * updates, ranks=args.ranks,
                          settings={"optimizer": {"shadow": {"reference": True, "rate": 1, "every": updates}}})
rollouts: dict[tuple[int, int], Any] = {}  # by rank and number
variances = []  # of the surrogate objective in each minibatch, before and after the drop
while not opt.ended:
    rank, step = opt.unit
    number, update = divmod(step, updates)
    if (rank, number) not in rollouts:
        rollouts = {key: kept for key, kept in rollouts.items() if key[1] == number}
        rollouts[rank, number] = collect(rank, number)
    prepared, order = rollouts[rank, number]
    batch = tributary.columns.minibatch(prepared, order[update])
    with torch.no_grad():
        log_ratio = agent.policy(batch["observations"]).log_prob(batch["actions"]) - batch["old_logp"].flatten()
    surrogate = log_ratio.exp() * batch["advantages"].flatten()
    keep = kept_rows(surrogate, args.drop)
    variances.append([surrogate.numpy().var(), surrogate[keep].numpy().var()])
    batch = tributary.columns.minibatch(batch, keep)
    policy = agent.policy(batch["observations"])
    loss = ppo(batch, logp=policy.log_prob(batch["actions"]), entropy=policy.entropy(), values=agent.critic(batch["observations"]))
    opt.zero_grad()
    loss.backward()
    opt.step(loss=loss)

if variances:
    print("variance of the surrogate objective: {:.2f}; of its kept samples: {:.2f}".format(*np.mean(variances, 0)))
digest = hashlib.sha256(nn.utils.parameters_to_vector(agent.parameters()).detach().numpy().tobytes()).hexdigest()
print(f"digest {digest[:16]}; return of the trained policy: {mean_return(play(args.seed, 4 * args.rollout_steps)):.2f}")
