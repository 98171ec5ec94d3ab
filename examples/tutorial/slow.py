"""A small job that is slow enough to be disturbed by hand, as docs/machines.md describes."""

import argparse
import time

import torch
import tributary

parser = argparse.ArgumentParser()
parser.add_argument("--pause", type=float, default=0.1, help="seconds that each batch takes")
args = parser.parse_args()

torch.set_num_threads(1)  # The number of threads can change a gradient's last bits.
torch.manual_seed(0)
inputs = torch.randn(4000, 200)
dataset = torch.utils.data.TensorDataset(inputs, (inputs[:, :5].sum(1) > 0).long())
model = torch.nn.Sequential(torch.nn.Linear(200, 256), torch.nn.ReLU(), torch.nn.Linear(256, 2))

opt = tributary.wrap(model, torch.optim.AdamW(model.parameters(), lr=1e-4), steps=500)
for x, y in opt.loader(dataset, batch_size=32, seed=0):
    time.sleep(args.pause)
    loss = torch.nn.functional.cross_entropy(model(x), y)
    if opt.version % 20 == 0:
        print(f"step {opt.version}: loss {loss:.3f}")
    opt.zero_grad()
    loss.backward()
    opt.step(loss=loss)
