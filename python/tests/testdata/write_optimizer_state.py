"""Has written optimizer-state-0.6.0.json, with the package of commit c796c0ff and python/tests in PYTHONPATH."""

import json
import sys

import torch

from own_optimizers import Layers, Members
from tributary._wrap.local_optimizers import LocalOptimizers

model = Layers(width=2)
local = LocalOptimizers(model, [Members(model)], {}, print)
for step in range(3):
    local.step(step, {id(p): torch.ones_like(p) for p in model.parameters()}, local.options.texts())
description = local.describe()
data = torch.empty(description.memory.bounds(0, 1)[1], dtype=torch.uint8)
description.memory.read(0, 1, data)
json.dump({"tree": description.tree, "bytes": data.tolist()}, sys.stdout, separators=(",", ":"))
