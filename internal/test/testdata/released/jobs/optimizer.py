"""The script of the stored run with the rule `external`. With PAUSE_AT it waits in that step until it is ended.

The optimizer's state exceeds 1 MiB. Its arithmetic is element-wise, so every version of torch computes the same bits.
"""

import hashlib
import os
import time

import torch

import tributary


class Momentum(torch.optim.Optimizer):
    def __init__(self, parameters):
        super().__init__(parameters, {"lr": 0.125})
        self.decay = 0.5
        self.steps = 0

    @torch.no_grad()
    def step(self, closure=None):
        self.steps += 1
        for group in self.param_groups:
            for p in group["params"]:
                moments = self.state[p].setdefault("moments", torch.zeros(1100, len(p)))
                moments.mul_(self.decay).add_(p.grad)
                p.sub_(moments[self.steps] * (group["lr"] / 2 ** (self.steps // 8)))


model = torch.nn.Linear(1, 1, bias=False)
model.weight = torch.nn.Parameter(torch.ones(512))
opt = tributary.wrap(model, Momentum(model.parameters()), steps=24, settings={"checkpoint": {"every": 8}})
for target in opt.loader([torch.arange(512) * i % 17 / 16 for i in range(48)], batch_size=1):
    print("pulled", opt.version, flush=True)
    while str(opt.version) == os.environ.get("PAUSE_AT"):
        time.sleep(0.1)
    opt.zero_grad()
    loss = ((model.weight - target[0]) ** 2).sum()
    loss.backward()
    opt.step(loss=loss)
print("result", hashlib.sha256(model.weight.detach().numpy().tobytes()).hexdigest())
