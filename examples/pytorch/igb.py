"""Balances two regression tasks by the second version of improvable gap balancing (arXiv:2307.15429).

    tributary run examples/pytorch/igb.py                  # a soft actor-critic chooses the weights
    tributary run examples/pytorch/igb.py --rule pcgrad    # a gradient rule combines the weighted terms
    tributary run examples/pytorch/igb.py --weights equal --rule igb    # the first version, on the servers

The job has one rank for each task. Every rank computes all losses of the step's batch, so all controllers see the same
values, and `store=` keeps the controller through restarts. A rank pushes the gradient of its own term, w·ln(loss).
The formulas follow YanqiDai/IGB4MTL. The tasks and the lengths are ours.
"""

import argparse
import copy
import hashlib
import math
import os

import torch
from torch import nn

import tributary

TASKS = 2
NOISE = torch.tensor([0.1, 1.0])
RING = 10_000  # transitions
BASE_EPOCH = 1  # counted from 0, like the next two
FIRST_LEARNING_EPOCH = 3
FIRST_CONTROLLED_EPOCH = 5
LEARN_EVERY = 50  # steps
DISCOUNT = 0.99


def network(inputs: int, outputs: int) -> nn.Module:
    return nn.Sequential(nn.Linear(inputs, 128), nn.ReLU(), nn.Linear(128, 128), nn.ReLU(), nn.Linear(128, outputs))


def task_weights(action: torch.Tensor) -> torch.Tensor:
    return TASKS * action.softmax(-1)


def reward(before: torch.Tensor, now: torch.Tensor, base: torch.Tensor) -> torch.Tensor:
    """Returns the least improvement of a task. The rate is constant here, so the paper's ratio of rates is 1."""
    return ((before - now) / base).min()


class Adam(nn.Module):
    """Adam with its state in buffers, which `store=` keeps."""

    def __init__(self, parameters: list[nn.Parameter]) -> None:
        super().__init__()
        self.trained = parameters
        self.moments = nn.Parameter(torch.zeros(2, sum(p.numel() for p in parameters)), requires_grad=False)
        self.count = nn.Parameter(torch.zeros(1), requires_grad=False)

    def descend(self, loss: torch.Tensor) -> None:
        gradient = torch.cat([g.flatten() for g in torch.autograd.grad(loss, self.trained)])
        with torch.no_grad():
            self.count.add_(1)
            mean = self.moments[0].lerp_(gradient, 0.1) / (1 - 0.9**self.count)
            square = self.moments[1].lerp_(gradient.square(), 0.001) / (1 - 0.999**self.count)
            steps = (3e-4 * mean / (square.sqrt() + 1e-8)).split([p.numel() for p in self.trained])
            for parameter, step in zip(self.trained, steps):
                parameter.sub_(step.view_as(parameter))


class Controller(nn.Module):
    """A soft actor-critic whose state is the tasks' losses, and whose action is their weights."""

    def __init__(self, epoch_steps: int) -> None:
        super().__init__()
        self.epoch_steps = epoch_steps
        self.actor = network(TASKS, 2 * TASKS)
        self.critics = nn.ModuleList(network(2 * TASKS, 1) for _ in range(2))
        self.targets = copy.deepcopy(self.critics).requires_grad_(False)
        self.log_temperature = nn.Parameter(torch.tensor([math.log(0.2)]))
        self.actor_adam = Adam([*self.actor.parameters(), self.log_temperature])
        self.critic_adam = Adam(list(self.critics.parameters()))
        # A transition has the losses, the weights, the reward and the next losses.
        self.ring = nn.Parameter(torch.zeros(RING, 3 * TASKS + 1), requires_grad=False)
        self.previous = nn.Parameter(torch.zeros(2 * TASKS), requires_grad=False)
        self.base = nn.Parameter(torch.zeros(TASKS), requires_grad=False)

    def choose(self, step: int, losses: torch.Tensor, rng: torch.Generator) -> torch.Tensor:
        """Records the step's losses, learns if that is due, and returns the tasks' weights."""
        epoch = step // self.epoch_steps
        recorded = step + 1 - (BASE_EPOCH + 1) * self.epoch_steps
        if epoch == BASE_EPOCH:
            self.base.add_(losses / self.epoch_steps)
        if recorded > 0:
            gain = reward(self.previous[:TASKS], losses, self.base)
            self.ring[(recorded - 1) % RING] = torch.cat([self.previous, gain[None], losses])
        if epoch >= FIRST_LEARNING_EPOCH and step % LEARN_EVERY == 0:
            filled = min(recorded, RING)
            share = 1 + filled / RING
            for _ in range(int(25 * share)):
                self.learn(self.ring[torch.randint(filled, (int(128 * share),), generator=rng)], rng)
        if epoch < FIRST_CONTROLLED_EPOCH:
            weights = task_weights(torch.randn(TASKS, generator=rng))
        else:
            weights = self.act(losses, rng)[0].detach()
        self.previous.copy_(torch.cat([losses, weights]))
        return weights

    def act(self, losses: torch.Tensor, rng: torch.Generator) -> tuple[torch.Tensor, torch.Tensor]:
        """Draws weights, and returns them with their log density, which the authors correct as for tanh."""
        mean, log_deviation = self.actor(losses).chunk(2, -1)
        log_deviation = log_deviation.clamp(-20, 2)
        noise = torch.randn(mean.shape, generator=rng)
        action = mean + log_deviation.exp() * noise
        gaussian = -noise.square() / 2 - log_deviation - math.log(2 * math.pi) / 2
        log_slope = 2 * (math.log(2) - action - nn.functional.softplus(-2 * action))
        return task_weights(action), (gaussian - log_slope).sum(-1, keepdim=True)

    def learn(self, transitions: torch.Tensor, rng: torch.Generator) -> None:
        losses, weights, gains, later = transitions.split([TASKS, TASKS, 1, TASKS], -1)
        temperature = self.log_temperature.detach().exp()
        with torch.no_grad():
            next_weights, log_density = self.act(later, rng)
            wanted = gains + DISCOUNT * (least_value(self.targets, later, next_weights) - temperature * log_density)
        values = torch.stack([critic(torch.cat([losses, weights], -1)) for critic in self.critics])
        self.critic_adam.descend((values - wanted).square().mean(1).sum())

        weights, log_density = self.act(losses, rng)
        actor_loss = (temperature * log_density - least_value(self.critics, losses, weights)).mean()
        temperature_loss = -(self.log_temperature * (log_density.detach() - TASKS)).mean()
        self.actor_adam.descend(actor_loss + temperature_loss)
        for target, critic in zip(self.targets.parameters(), self.critics.parameters()):
            target.lerp_(critic.detach(), 0.005)


def least_value(critics: nn.ModuleList, losses: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
    return torch.minimum(*(critic(torch.cat([losses, weights], -1)) for critic in critics))


def task_losses(model: nn.Module, examples: int, rng: torch.Generator) -> torch.Tensor:
    x = torch.randn(examples, 8, generator=rng)
    y = torch.stack([x[:, :4].sum(1).tanh(), x[:, 2:6].sum(1).sin() * 2], 1)
    return (model(x) - y - NOISE * torch.randn(y.shape, generator=rng)).square().mean(0)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--job", default=os.environ.get("TRIBUTARY_JOB", "igb"))
    parser.add_argument("--weights", choices=["controller", "equal"], default="controller", help="equal pushes plain losses")
    parser.add_argument("--rule", default="sum", help="the aggregation rule that combines the tasks")
    parser.add_argument("--epochs", type=int, default=12)
    parser.add_argument("--epoch-steps", type=int, default=50)
    parser.add_argument("--seed", type=int, default=0)
    args = parser.parse_args()

    torch.manual_seed(args.seed)
    model = nn.Sequential(nn.Linear(8, 32), nn.Tanh(), nn.Linear(32, TASKS))
    controller = Controller(args.epoch_steps)
    opt = tributary.wrap(
        model,
        torch.optim.Adam(model.parameters(), lr=0.01),
        args.job,
        steps=args.epochs * args.epoch_steps,
        ranks=TASKS,
        store=controller,
        settings={"aggregate": {"rule": args.rule}},
    )
    while not opt.ended:
        task, step = opt.unit
        rng = torch.Generator().manual_seed(1_000_003 * args.seed + step)
        losses = task_losses(model, 64, rng)
        term = losses[task]
        if args.weights == "controller":
            term = controller.choose(step, losses.detach(), rng)[task] * term.log()
        opt.zero_grad()
        term.backward()
        opt.step(loss=losses[task])
    with torch.no_grad():
        held_out = task_losses(model, 10_000, torch.Generator().manual_seed(2**31))
        digest = hashlib.sha256(nn.utils.parameters_to_vector(model.parameters()).numpy().tobytes()).hexdigest()
    print(f"held-out losses {held_out[0]:.4f} {held_out[1]:.4f}, digest {digest[:16]}")


if __name__ == "__main__":
    main()
