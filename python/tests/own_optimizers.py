"""Optimizers that the servers lack, each with another kind of state, and a model that has a layer for each of them."""

import random

import numpy as np
import torch

torch.set_num_threads(1)


def with_gradients(optimizer):
    return [(group, p) for group in optimizer.param_groups for p in group["params"] if p.grad is not None]


class LARS(torch.optim.Optimizer):
    """Momentum with a trust ratio for each tensor."""

    def __init__(self, params, lr=0.5):
        super().__init__(params, {"lr": lr, "momentum": 0.9, "weight_decay": 0.01})

    @torch.no_grad()
    def step(self):
        for group, p in with_gradients(self):
            direction = p.grad.add(p, alpha=group["weight_decay"])
            velocity = self.state[p].setdefault("velocity", torch.zeros_like(p))
            velocity.mul_(group["momentum"]).add_(direction * (0.02 * p.norm() / direction.norm()))
            p.sub_(velocity, alpha=group["lr"])


class Lookahead:
    """A wrapper that is no torch optimizer. Its counter and its slow weights are in no state_dict()."""

    def __init__(self, inner):
        self.inner = inner
        self.param_groups = inner.param_groups
        self.count = 0
        self.slow = {id(p): p.detach().clone() for group in self.param_groups for p in group["params"]}

    @torch.no_grad()
    def step(self):
        self.inner.step()
        self.count += 1
        for _, p in with_gradients(self) if self.count % 3 == 0 else ():
            p.copy_(self.slow[id(p)].lerp_(p, 0.5))


class Basis:
    """A helper object. QR returns its matrix in column-major order."""

    def __init__(self, n):
        self.moment = torch.eye(n)
        self.q = torch.eye(n)

    def follow(self, grad, refresh):
        self.moment.lerp_(grad @ grad.T, 0.1)
        if refresh:
            self.q = torch.linalg.qr(self.moment @ self.q)[0]


class Rotated(torch.optim.Optimizer):
    """Takes sign steps in a basis that it refreshes every fourth step."""

    def __init__(self, params, lr=0.01):
        super().__init__(params, {"lr": lr})

    @torch.no_grad()
    def step(self):
        for group, p in with_gradients(self):
            state = self.state[p]
            grad = p.grad.reshape(len(p), -1)
            basis = state.setdefault("basis", Basis(len(p)))
            state["step"] = state.get("step", -1) + 1
            basis.follow(grad, state["step"] % 4 == 0)
            p.sub_((basis.q @ (basis.q.T @ grad * 10).tanh()).view_as(p), alpha=group["lr"])


class GlobalScale(torch.optim.Optimizer):
    """Keeps one scale for all tensors in its group, and adds noise from all three global generators."""

    def __init__(self, params, lr=0.1):
        super().__init__(params, {"lr": lr, "squares": 0.0})
        self.noise = 0.0

    def step(self, closure=None):
        loss = closure and closure()
        self._descend()
        return loss

    @torch.no_grad()
    def _descend(self):
        first = self.param_groups[0]
        first["squares"] += sum(float(p.grad.square().sum()) for _, p in with_gradients(self))
        for group, p in with_gradients(self):
            p.sub_(p.grad, alpha=group["lr"] / (1e-3 + first["squares"]) ** 0.5)
            if self.noise:
                p.add_(torch.randn_like(p) + np.random.randn() + random.random(), alpha=self.noise)


class Rounding(torch.optim.Optimizer):
    """Rounds the weights to a grid at random, with a generator of its own, and keeps its momentum in bfloat16."""

    def __init__(self, params, lr=0.1):
        super().__init__(params, {"lr": lr})
        self.generator = torch.Generator().manual_seed(7)

    @torch.no_grad()
    def step(self):
        for group, p in with_gradients(self):
            velocity = self.state[p].setdefault("velocity", torch.zeros_like(p, dtype=torch.bfloat16))
            velocity.mul_(0.5).add_(p.grad.bfloat16())
            exact = 256 * (p - group["lr"] * velocity.float())
            p.copy_((exact + torch.rand(p.shape, generator=self.generator)).floor() / 256)


class Averaged(torch.optim.Optimizer):
    """As schedule-free optimizers do, it moves the weights in eval() and back in train(), and begins in eval mode."""

    def __init__(self, params, lr=0.1):
        super().__init__(params, {"lr": lr, "trains": False})

    @torch.no_grad()
    def _move(self, trains, weight):
        group = self.param_groups[0]
        for p in group["params"] if group["trains"] != trains else ():
            if "z" in self.state[p]:
                p.lerp_(self.state[p]["z"], weight)
        group["trains"] = trains

    def eval(self):
        self._move(False, 1 - 1 / 0.9)

    def train(self):
        self._move(True, 1 - 0.9)

    @torch.no_grad()
    def step(self):
        for group, p in with_gradients(self):
            assert group["trains"]
            z = self.state[p].setdefault("z", p.detach().clone())
            p.lerp_(z.sub_(p.grad, alpha=group["lr"]), 0.3)


class Members:
    """A wrapper with names like those of torch's own attributes. Each step uses the next of its two functions."""

    def __init__(self, model, shrink=0.99, period=(2,), count=0):
        self._optimizer_list = [torch.optim.Adam(model.layers.parameters(), lr=0.01)]
        self._optimizer_scale = lambda: 1.0
        self._warned_of_nothing = False
        self.last = torch.optim.SGD(model.rare.parameters(), lr=0.1, momentum=0.9)
        self.param_groups = [*self._optimizer_list[0].param_groups, *self.last.param_groups]
        self.scales = [lambda: 1.0, lambda: 0.5]
        self.config = {"shrink": shrink}
        self.period = period
        self.count = count

    @torch.no_grad()
    def step(self):
        for optimizer in *self._optimizer_list, self.last:
            optimizer.step()
        self.count = (self.count + 1) % self.period[0]
        self.scales.reverse()
        for _, p in with_gradients(self) if self.count == 0 else ():
            p.mul_(self.config["shrink"] ** self.scales[0]())


class Layers(torch.nn.Module):
    """Has a layer for each optimizer of `all_five`, and a head that few batches use."""

    def __init__(self, seed=0, width=12):
        super().__init__()
        torch.manual_seed(seed)
        self.layers = torch.nn.ModuleList(torch.nn.Linear(width, width) for _ in range(5))
        self.rare = torch.nn.Linear(width, width)

    def forward(self, rank, step):
        """Returns the loss of a rank's batch. In every fifth step only rank 1 uses the head, and otherwise no rank."""
        x = y = torch.randn(8, self.rare.in_features, generator=torch.Generator().manual_seed(1000 * rank + step))
        for layer in self.layers:
            y = layer(y).tanh()
        return ((self.rare(y) if rank == 1 and step % 5 == 1 else y) - x).square().mean()


def all_five(model):
    first, second, third, fourth, fifth = (layer.parameters() for layer in model.layers)
    return [LARS([*first, *model.rare.parameters()]), Lookahead(torch.optim.Adam(second, lr=0.01)), Rotated(third), GlobalScale(fourth),
            Rounding(fifth)]


def set_rates(optimizers, step):
    """Changes options as a loop does. Only the leading group of the first optimizer has a schedule."""
    optimizers[0].param_groups[0].update(lr=0.5 / (1 + step), weight_decay=0.01 * step)


def train_plain(model, optimizers, steps, ranks=2, before_step=set_rates):
    """Trains in one process, with the mean that DDP computes."""
    for step in range(steps):
        model.zero_grad(set_to_none=True)
        for rank in range(ranks):
            (model(rank, step) / ranks).backward()
        before_step(optimizers, step)
        for optimizer in optimizers:
            optimizer.step()
    return model


def train(model, optimizers, opt, until=None, before_step=set_rates):
    while not opt.ended and opt.unit[1] != until:
        rank, step = opt.unit
        opt.zero_grad()
        model(rank, step).backward()
        before_step(optimizers, step)
        opt.step()
    return model


def weights(model):
    return [x for p in model.parameters() for x in p.detach().flatten().tolist()]
