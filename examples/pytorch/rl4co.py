"""A small version of the benchmark RL4CO (Berto et al., 2023): an attention model learns to construct routes by REINFORCE.

    tributary run -n 2 examples/pytorch/rl4co.py --env deliveries --baseline rollout --output policy.pt

It reports the mean cost of greedy solutions to new instances: by the number of solutions sampled in training, on instances with twice
the nodes, and on clustered nodes. Both baselines sample --batch solutions per rank and step:

    shared   compares a solution with the mean of --group solutions to the same instance
    rollout  compares it with the greedy solution of an earlier policy, which the servers keep, or of the current one if that is better

For a problem of your own, pass --env FILE.py:NAME, a class with the methods and attributes of `Tours` in this file.
"""

import math
import os
import sys
from typing import Any, NamedTuple

import torch
from torch import nn

import script_common
import tributary


class Tours:
    """The travelling salesman problem: visit every node once, and return to node 0. An object solves a batch of instances."""

    current: torch.Tensor  # the node at which each solution stands
    load: torch.Tensor  # the share of its capacity that remains

    def draw(self, count: int, nodes: int, clustered: bool) -> torch.Tensor:
        """Returns random instances as (count, nodes, features). Here the features are two coordinates and a mark for node 0."""
        places = torch.rand(count, nodes, 2)
        if clustered:
            places = (places[:, torch.arange(nodes) % 3] + 0.07 * torch.randn_like(places)).clamp(0, 1)
        return torch.cat([places, torch.eye(nodes, 1).expand(count, -1, -1)], 2)

    def reset(self, instances: torch.Tensor) -> None:
        self.instances = instances
        self.rows = torch.arange(len(instances), device=instances.device)
        self.current = torch.zeros_like(self.rows)
        self.load = instances.new_ones(len(instances))
        self.unvisited = instances[..., 2] == 0

    def mask(self) -> torch.Tensor:
        """Returns which nodes may come next, as booleans (count, nodes). A solution is complete when no node may."""
        allowed = self.unvisited.clone()
        allowed[:, 0] = (self.current != 0) & ~self.unvisited.any(1)
        return allowed

    def step(self, chosen: torch.Tensor) -> torch.Tensor:
        """Moves to the chosen nodes, and returns the costs. A complete solution gets its current node, and that cost is ignored."""
        distance = (self.instances[self.rows, chosen, :2] - self.instances[self.rows, self.current, :2]).norm(dim=1)
        self.unvisited[self.rows, chosen] = False
        self.current = chosen
        return distance


class Deliveries(Tours):
    """Capacitated vehicle routing. The fourth feature is a node's demand, and the vehicle reloads at node 0."""

    def draw(self, count: int, nodes: int, clustered: bool) -> torch.Tensor:
        instances = super().draw(count, nodes, clustered)
        demands = torch.randint(1, 10, (count, nodes, 1)) / 16  # Sixteenths add up without rounding.
        return torch.cat([instances, demands * (1 - instances[..., 2:])], 2)

    def mask(self) -> torch.Tensor:
        allowed = self.unvisited & (self.instances[..., 3] <= self.load[:, None])
        allowed[:, 0] = self.current != 0
        return allowed

    def step(self, chosen: torch.Tensor) -> torch.Tensor:
        self.load = (self.load - self.instances[self.rows, chosen, 3]).masked_fill(chosen == 0, 1)
        return super().step(chosen)


class Solutions(NamedTuple):
    nodes: torch.Tensor  # in the order of the visits; a short solution repeats its last node
    cost: torch.Tensor
    logp: torch.Tensor


class Policy(nn.Module):
    def __init__(self, features: int, width: int, layers: int, bound: float) -> None:
        super().__init__()
        attention = [nn.TransformerEncoderLayer(width, 4, 2 * width, dropout=0.0, batch_first=True) for _ in range(layers)]
        self.encoder = nn.Sequential(nn.Linear(features, width), *attention)
        self.key = nn.Linear(width, width, bias=False)
        self.query = nn.Linear(2 * width + 1, width)
        self.bound = bound  # of the logits

    def forward(self, env: Any, instances: torch.Tensor, samples: int = 0) -> Solutions:
        """Samples the given number of solutions for each instance. With 0 samples, it returns the greedy one."""
        encoded = self.encoder(4 * instances - 2)  # This centres features that lie between 0 and 1.
        instances, encoded, keys = (x.repeat_interleave(samples or 1, 0) for x in (instances, encoded, self.key(encoded)))
        rows, mean = torch.arange(len(instances), device=instances.device), encoded.mean(1)
        env.reset(instances)
        moves = []
        while (allowed := env.mask()).any():
            active = allowed.any(1)
            query = self.query(torch.cat([mean, encoded[rows, env.current], env.load[:, None]], 1))
            scores = (keys * query[:, None]).sum(2) / math.sqrt(query.shape[1])
            logp = (self.bound * scores.tanh()).masked_fill(active[:, None] & ~allowed, -math.inf).log_softmax(1)
            chosen = logp.exp().multinomial(1)[:, 0] if samples else logp.argmax(1)
            chosen = torch.where(active, chosen, env.current)
            moves.append((chosen, env.step(chosen) * active, logp[rows, chosen] * active))
            if len(moves) > 100 * instances.shape[1]:
                sys.exit(f"a solution is not complete after {len(moves)} moves: the environment's mask() must allow no node at the end")
        nodes, costs, logps = (torch.stack(x, 1) for x in zip(*moves))
        return Solutions(nodes, costs.sum(1), logps.sum(1))


ENVIRONMENTS = {"tours": Tours, "deliveries": Deliveries}
parser = script_common.options(__doc__, steps=200, batch=64, lr=3e-3)
parser.add_argument("--env", default="tours", help="tours, deliveries or FILE.py:NAME (default: %(default)s)")
parser.add_argument("--baseline", choices=("shared", "rollout"), default="shared")
parser.add_argument("--group", type=script_common.count, default=4, help="for shared: solutions to each instance (default: %(default)s)")
parser.add_argument("--nodes", type=script_common.count, default=8, help="nodes of an instance in training (default: %(default)s)")
parser.add_argument("--width", type=script_common.count, default=32, help="size of a node's encoding (default: %(default)s)")
parser.add_argument("--layers", type=script_common.count, default=1, help="layers of self-attention (default: %(default)s)")
parser.add_argument("--output", help="file for the policy's state_dict")
args = parser.parse_args()

group = args.group if args.baseline == "shared" else 1
if args.group < 2 or args.batch % group:
    sys.exit(f"--group {args.group}: want 2 or more, and a divisor of --batch={args.batch}")
if args.nodes < 3:
    sys.exit(f"--nodes {args.nodes}: want 3 or more")
if args.width % 4:
    sys.exit(f"--width {args.width}: want a multiple of 4, the number of attention heads")
if args.output and not os.path.isdir(os.path.dirname(args.output) or "."):
    sys.exit(f"--output {args.output}: want a file in a folder that exists")
if args.env not in ENVIRONMENTS and ":" not in args.env:
    sys.exit(f"--env {args.env}: want tours, deliveries or FILE.py:NAME")
env = (ENVIRONMENTS.get(args.env) or script_common.defined("--env", args.env))()
if missing := [name for name in ("draw", "reset", "mask", "step") if not hasattr(env, name)]:
    sys.exit(f"--env {args.env} lacks {', '.join(missing)}: want the methods of the class Tours in {__file__}")

torch.manual_seed(2**32 - 1)  # All runs are measured on the same instances.
held_out = {name: env.draw(500, nodes, clustered).to(args.device) for name, nodes, clustered in
            [("trained", args.nodes, False), ("twice the nodes", 2 * args.nodes, False), ("clustered", args.nodes, True)]}
torch.manual_seed(args.seed)
loss = tributary.loss("rl4co", baseline=args.baseline)
policy = Policy(held_out["trained"].shape[2], args.width, args.layers, loss.hyper["tanh_clipping"]).to(args.device)


@torch.no_grad()
def greedy_cost(instances: torch.Tensor) -> torch.Tensor:
    return policy(env, instances).cost


def reinforce(instances: torch.Tensor) -> torch.Tensor:
    """Returns the loss of sampled solutions. For the loss, a whole solution is an episode of one step."""
    greedy = {}
    if args.baseline == "rollout":
        greedy["greedy_return"] = -greedy_cost(instances)[None]
        with opt.shadow():
            greedy["target.greedy_return"] = -greedy_cost(instances)[None]
    sampled = policy(env, instances, group)
    prepared = loss.prepare(tributary.columns.rollout(-sampled.cost[None], **greedy), group_size=group)
    return loss(prepared, logp=sampled.logp, epoch=opt.version)


optimizer = {"schedule": {"kind": "cosine"}, **({"shadow": loss.shadow} if loss.shadow else {})}
opt = tributary.wrap(policy, torch.optim.Adam(policy.parameters(), args.lr), args.job or "rl4co-" + args.baseline, steps=args.steps, clip=1.0,
                     settings={"optimizer": optimizer}, **({"ranks": args.ranks} if args.ranks else {}))
while not opt.ended:
    rank, step = opt.unit
    if rank == 0 and step % 25 == 0:
        cost = greedy_cost(held_out["trained"]).mean().item()
        opt.report("cost", cost)
        print(f"{step * args.batch} samples per rank: cost {cost:.4f}", flush=True)
    opt.seed_unit(args.seed)
    value = reinforce(env.draw(args.batch // group, args.nodes, False).to(args.device))
    opt.zero_grad()
    value.backward()
    opt.step(loss=value)

if script_common.saves():
    for name, instances in held_out.items():
        print(f"{name}: cost {greedy_cost(instances).mean():.4f}")
    if args.output:
        torch.save(policy.state_dict(), args.output)
script_common.print_digest(policy)
