"""The script of the stored run in bfloat16 whose aggregate is rounded.

With PAUSE_AT it waits in that step until it is ended. Its arithmetic is element-wise, so every version of torch computes
the same bits.
"""

import hashlib
import os
import time

import torch

import tributary

model = torch.nn.Linear(1, 1, bias=False)
model.weight = torch.nn.Parameter(torch.ones(512, dtype=torch.bfloat16))
settings = {"encoding": "native", "round_aggregate": True, "chunk": 64, "checkpoint": {"every": 8}}
opt = tributary.wrap(model, torch.optim.AdamW(model.parameters(), lr=0.03), steps=24, settings=settings)
for target in opt.loader([torch.arange(512) * i % 17 / 16 for i in range(192)], batch_size=1):
    print("pulled", opt.version, flush=True)
    while str(opt.version) == os.environ.get("PAUSE_AT"):
        time.sleep(0.1)
    opt.zero_grad()
    loss = ((model.weight.float() - target[0]) ** 2).sum()
    loss.backward()
    opt.step(loss=loss)
print("result", hashlib.sha256(model.weight.detach().float().numpy().tobytes()).hexdigest())
