"""A training loop for Hugging Face's Accelerate, with gradient accumulation, on a job.

    tributary run -n 2 examples/pytorch/accelerated.py

The job's name and ranks= are for processes that are started by hand; tributary run has defaults for both.
"""

import accelerate
import torch

import tributary

torch.manual_seed(1)
x = torch.randn(512, 8)
data = torch.utils.data.TensorDataset(x, x.sum(1, keepdim=True))
model = torch.nn.Sequential(torch.nn.Linear(8, 16), torch.nn.Tanh(), torch.nn.Linear(16, 1))

accelerator = accelerate.Accelerator(gradient_accumulation_steps=4)
model = accelerator.prepare(model)
opt = tributary.wrap(model, torch.optim.AdamW(model.parameters(), lr=1e-2), "accelerated", steps=100, ranks=2, clip=1.0)
optimizer = accelerator.prepare(opt)
for a, b in opt.loader(data, batch_size=8, seed=0, accumulate=4):  # in place of a prepared DataLoader: it ends with the job
    with accelerator.accumulate(model):
        loss = torch.nn.functional.mse_loss(model(a.to(accelerator.device)), b.to(accelerator.device))
        accelerator.backward(loss)
        opt.record(loss=loss)
        optimizer.step()
        optimizer.zero_grad()  # after step(): before backward() it would drop the accumulated batches
with torch.no_grad():
    inputs, targets = (t.to(accelerator.device) for t in data.tensors)
    print(f"loss {torch.nn.functional.mse_loss(model(inputs), targets).item():.3f}")
