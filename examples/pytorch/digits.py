"""Handwritten digits in PyTorch. Start any number of these, on any machine, at any time:

    tributary broker & tributary serve &
    python3 examples/pytorch/digits.py & python3 examples/pytorch/digits.py

The job has four ranks, streams of training data, which the processes share. Its result is the same, bit for bit.
"""

import pathlib

import numpy as np
import torch
import torch.nn.functional as F

import tributary

torch.set_num_threads(1)  # sums in another order have other last digits
torch.manual_seed(1)

table = torch.from_numpy(np.loadtxt(pathlib.Path(__file__).parents[1] / "data/digits.csv.gz", np.float32, delimiter=","))
images, labels = table[:, :-1].reshape(-1, 1, 8, 8) / 16, table[:, -1].long()
train = torch.utils.data.TensorDataset(images[:1437], labels[:1437])

model = torch.nn.Sequential(torch.nn.Conv2d(1, 16, 3, padding=1), torch.nn.ReLU(), torch.nn.MaxPool2d(2),
                            torch.nn.Flatten(), torch.nn.Dropout(0.2), torch.nn.Linear(256, 10))
steps = tributary.steps(train, batch_size=32, ranks=4, epochs=20)
opt = tributary.Optimizer(model, "pytorch-digits", rule="adamw", lr=1e-2, steps=steps, ranks=4,
                          schedule=lambda optimizer: torch.optim.lr_scheduler.OneCycleLR(optimizer, 1e-2, steps, cycle_momentum=False))
for x, y in opt.loader(train, batch_size=32, seed=0):  # ends with the job
    loss = F.cross_entropy(model(x), y)
    opt.zero_grad()
    loss.backward()
    opt.step(loss=loss)

model.eval()
with torch.no_grad():
    right = model(images[1437:]).argmax(1) == labels[1437:]
print(f"accuracy {right.float().mean():.3f}")
torch.save(model.state_dict(), "digits.pt")  # the same in every process
